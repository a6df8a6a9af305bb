//! Doors: TCP listeners for foreign protocols, such as HTTP.
//!
//! A [`Door`] is a value that speaks one protocol. [`Doors`] opens it on a [`Listener`], which accepts
//! connections within limits, encrypts them where [`Encrypt`] is configured, and survives a lack of
//! descriptors. [`serve_http`] serves HTTP on it, and [`MetricsDoor`] metrics. [`Hosts`] keeps web pages of
//! other sites away.
//!
//! TLS itself is in `aspen-door`, so that programs without it do not compile it.
//!
//! Each [`Client`] is a stranger until its door has seen valid credentials. Strangers of all doors share a
//! bounded amount of memory, and give way to known clients and to each other.
//!
//! Invariants: strangers keep no known client out; a flood from one address displaces only its own connections;
//! each connection ends at the latest when its door is closed; every refusal is counted.

mod body;
mod client;
mod connection;
mod doors;
mod frames;
mod hosts;
mod http;
mod lane;
mod ledger;
pub mod limits;
mod listener;
mod metrics;
mod scrape;
mod slots;
mod stop;

pub use body::{BodyPermit, TooManyBodies, has_large_body};
pub use client::Client;
pub use connection::{Connection, Stream};
pub use doors::{Door, Doors, OpenError};
pub use hosts::{Foreign, Hosts};
pub use http::{http_settings, serve_http, serve_requests};
pub use listener::{DoorConfig, DoorLimits, Encrypt, Encrypted, Handshake, Listener};
pub use scrape::MetricsDoor;
pub use stop::Stop;
