//! The server side of user names and tokens. [`aspen_identity`] has the requests and the invariants.

mod app_users;
mod expiry;
pub mod limits;
mod names;
mod people;
mod removal;
mod roles;
mod rows;
mod service;
mod sso;
mod tokens;

pub use names::lineage_for;
pub use roles::grant_of;
pub use service::{Settings, guest_ticket, part};
