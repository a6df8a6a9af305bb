//! Both adapters against real servers: retries, crashes, lost data, trimmed events.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../../../../../testing/installed.rs"]
mod installed;
mod jetstream;
mod redis_streams;
mod scenarios;
mod server;
