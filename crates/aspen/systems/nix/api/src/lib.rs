//! Binary caches for Nix: the formats of Nix, the requests about caches, and builds as jobs.
//!
//! The formats follow the Nix manual, chapter "Formats and Protocols".

mod address;
mod build;
mod hash;
pub mod limits;
mod nar;
mod narinfo;
mod requests;
#[cfg(test)]
mod tests;
mod upstream;

pub use build::{BUILD_SCRIPT, build_args};
pub use hash::{PathHash, STORE_DIR, Sha256, StorePath};
pub use nar::{NarCheck, NarFacts};
pub use narinfo::{NarInfo, Signature};
pub use requests::*;
pub use upstream::check_public_keys;
