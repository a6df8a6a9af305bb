//! Listeners over real sockets: limits, draining and counts.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

mod echo;
mod limits;
