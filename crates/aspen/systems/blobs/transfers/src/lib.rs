//! Streams blobs between HTTP clients and the cluster, within a memory budget. The S3 API and Nix caches use
//! it.

mod budget;
pub mod limits;
mod streams;

pub use budget::{Reservation, Transfer, TransferError, Transfers};
pub use streams::{Incoming, Outgoing, SendError, wait};
