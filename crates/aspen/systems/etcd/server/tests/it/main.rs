//! The server over a store in memory, asked as programs ask it.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod coordination;
mod http;
mod keys;
mod server;
mod unauthenticated;
mod watches;
