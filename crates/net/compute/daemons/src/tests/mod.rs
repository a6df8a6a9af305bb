//! Daemons on nodes that are killed, cut off and lied to, in a world with a seed; and nodes of other versions.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod balance;
mod chaos;
mod fleet;
mod forks;
mod gaps;
mod groups;
mod history;
mod logs;
mod messages;
mod nodes;
mod sim;
mod sleep;
