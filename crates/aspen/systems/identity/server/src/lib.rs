//! The server side of user names and tokens. [`aspen_identity`] has the requests and the invariants.

mod expiry;
pub mod limits;
mod names;
mod removal;
mod roles;
mod rows;
mod service;
mod tokens;

pub use names::lineage_for;
pub use service::{Settings, guest_ticket, part};
