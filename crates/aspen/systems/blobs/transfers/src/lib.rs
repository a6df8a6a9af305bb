//! Moves blobs between the clients of doors and the cluster, within a budget of memory. The S3 door and Nix
//! caches use it.

mod budget;
pub mod limits;
mod streams;

pub use budget::{Reservation, Transfer, TransferError, Transfers};
pub use streams::{Incoming, Outgoing, SendError, wait};
