//! Real nodes on real sockets.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

mod acceptance;
mod budgets;
mod calls;
mod channels;
mod discovery;
mod guests;
mod moves;
mod names;
mod pair;
mod protocols;
mod relays;
mod rights;
mod services;
mod soak;
mod stop_signals;
mod stopped;
mod streams;
mod typed;
