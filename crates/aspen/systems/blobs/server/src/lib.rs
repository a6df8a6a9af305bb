//! The server side of a cluster's blobs: grants clients access ([`Clients`]), and releases the blobs that no
//! row needs. [`aspen_blobs`] has the client's side.

mod access;
mod contents;
pub mod limits;
mod pins;
mod service;
mod sweep;

pub use access::Clients;
pub use contents::Contents;
pub use pins::{MissingPins, Pins, pin_of};
pub use service::part;
pub use sweep::{needs_of, pause_sweep};
