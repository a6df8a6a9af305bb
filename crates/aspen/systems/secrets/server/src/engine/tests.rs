//! The engines, over rows in memory.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod acme;
mod kv;
mod memory;
mod pki;
mod pki_issuers;
mod pki_limits;
mod pki_roles;
mod transit;
