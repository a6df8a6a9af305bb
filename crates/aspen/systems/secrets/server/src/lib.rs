//! The server side of secrets, encryption keys and certificates. [`aspen_secrets`] has the requests.
//!
//! An engine sees the tables of its mount (`rows.rs`). It knows no token and no cipher: rows are sealed
//! below it, and rights are checked above it. It reads the arguments that it obeys, and the system rejects all
//! others (`call_arguments.rs`).

mod accesses;
mod arguments;
mod audit;
mod audit_trail;
mod call_arguments;
mod cipher;
mod cluster_keys;
mod engine;
mod failure;
mod guard;
mod identity;
mod jwt;
mod key_bytes;
mod key_file;
mod keyring;
mod kv;
pub mod limits;
mod listing;
mod members;
mod mounts;
mod networks;
mod node_authority;
mod pki;
mod policy;
mod random;
mod reply;
mod revocation;
mod rotation;
mod rows;
mod service;
mod state;
mod status;
mod system;
mod token;
mod transit;
mod unsealer;

pub use arguments::parse_seconds;
pub use service::part;

use crate::arguments::Arguments;
use crate::call_arguments::CallArguments;
use crate::engine::{Call, Engine, Failure, Lifetimes, Reply};
use crate::kv::KvEngine;
use crate::pki::PkiEngine;
use crate::rows::Rows;
use crate::transit::TransitEngine;

/// The engines that mounts can have.
fn engines() -> [Box<dyn Engine>; 3] {
    [Box::new(KvEngine), Box::new(TransitEngine), Box::new(PkiEngine)]
}

/// Parses a text as a policy, a time and a request of ACME. For fuzzing: no input may panic.
pub fn decode_anything(text: &str) {
    let _ = (policy::parse(text), parse_seconds(text));
    pki::decode_acme(text);
}
