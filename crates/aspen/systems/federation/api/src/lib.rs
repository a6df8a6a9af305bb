//! Requests with which operators share data with other clusters, and follow theirs. See docs/federation.md.

mod invitation;
pub mod limits;
mod requests;
mod status;

pub use invitation::{Contact, Invitation, Item, ItemKind, Relay, check_name};
pub use requests::*;
pub use status::*;
