//! The server side of a cluster's logs and daemons: grants clients access ([`Clients`]), and keeps the names of
//! logs in the store ([`StoreNames`]). [`aspen_logs`] has the client's side.

mod access;
pub mod limits;
mod names;
mod options;
mod service;

pub use access::Clients;
pub use names::{ListId, NAMES, NAMES_WAIT, StoreNames, forget_names};
pub use options::options;
pub use service::LogService;
