//! Behaviour of whole clusters on one thread, with a clock that only moves when all wait.

#![allow(clippy::unwrap_used)]

mod callers;
mod client;
mod cluster;
mod copies;
mod members;
mod mesh;
mod pool;
mod restart;
mod revocations;
mod sim;
mod transport;
mod trust;
mod udp;
