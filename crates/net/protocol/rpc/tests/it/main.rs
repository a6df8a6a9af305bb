//! Calls and streams of whole nodes in a simulated network.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

mod chaos;
mod cold_start;
mod counts;
mod drops;
mod hostile;
mod node;
mod streaming;
