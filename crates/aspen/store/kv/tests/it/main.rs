//! Behaviour of the store: against a naive model, over its life, and on damaged input.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod commands;
mod damage;
mod dedup;
mod expiry;
mod follow;
mod golden;
mod history;
mod memory_store;
mod model;
mod operations;
mod quick;
mod quotas;
mod reach;
mod store;
mod system_history;
mod watch_stream;
