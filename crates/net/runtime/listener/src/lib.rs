//! TCP listeners for foreign protocols, such as HTTP, with protection against floods.
//!
//! A [`Listener`] serves one protocol. [`Listeners`] opens it on a [`Acceptor`], which accepts connections
//! within limits, encrypts them if [`Encrypt`] is configured, and survives running out of file descriptors.
//! [`serve_http`] serves HTTP, and [`MetricsListener`] serves metrics. [`Hosts`] rejects requests from web
//! pages of other sites.
//!
//! TLS itself is in `aspen-listener`, so that programs without it do not compile it.
//!
//! A [`Client`] is unauthenticated until its listener has seen valid credentials. The unauthenticated clients
//! of all listeners share a bounded amount of memory, and are evicted when it runs out.
//!
//! Invariants:
//! - Unauthenticated clients never keep an authenticated client out.
//! - A flood from one address evicts only its own connections.
//! - Every connection ends when its listener closes, at the latest.
//! - Every rejection is counted.

mod acceptor;
mod body;
mod client;
mod connection;
mod frames;
mod hosts;
mod http;
mod lane;
mod ledger;
pub mod limits;
mod listeners;
mod metrics;
mod scrape;
mod slots;
mod stop;

pub use acceptor::{Acceptor, Encrypt, Encrypted, Handshake, ListenerConfig, ListenerLimits};
pub use body::{BodyPermit, TooManyBodies, has_large_body};
pub use client::Client;
pub use connection::{Connection, Stream};
pub use frames::decode_anything;
pub use hosts::{Foreign, Hosts};
pub use http::{http_settings, serve_http, serve_requests};
pub use listeners::{Listener, Listeners, OpenError};
pub use scrape::MetricsListener;
pub use stop::Stop;
