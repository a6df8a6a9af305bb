//! TLS over real sockets, and credentials.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

use prometheus as _;

mod credentials;
#[path = "../../../../../net/runtime/listener/tests/it/echo.rs"]
#[allow(dead_code, reason = "the tests of net-listener use the rest")]
mod echo;
mod tls;
mod web;
