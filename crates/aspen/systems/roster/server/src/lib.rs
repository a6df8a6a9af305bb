//! The roster in the leader's memory. [`aspen_roster`] has the requests, the programs' side and the invariants.

pub mod limits;
mod roster;
mod service;

pub use service::{Settings, part};
