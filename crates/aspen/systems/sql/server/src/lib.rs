//! The server side of SQL in a cluster. `net-query` runs the engines; this crate gives them keys and the tables
//! of all systems, keeps the indexes, and listens for PostgreSQL's clients. It names no system.
//!
//! Invariants: all rows of the store in one query have one revision; a token reads through SQL only what it
//! reads through other requests; an index changes the cost of a query and never its rows.

mod confined;
mod history;
mod index;
mod indexes;
mod keys;
pub mod limits;
mod listener;
mod service;
mod snapshot;
mod tables;
mod view;

pub use listener::decode_anything;
pub use service::{Settings, part};
