//! The plugin types that nodes, clients and plugin authors share.
//!
//! An author writes a [`Manifest`] (`plugin.json`) and signs it with the module ([`Signature`]). `plugin
//! install` sends both as an [`InstalledManifest`], which nodes keep and follow. The [`requests`] install, call
//! and watch plugins.
//!
//! Invariants: nothing here performs I/O or reads a clock; checks find all problems at once; a signature covers
//! the module and everything that its author says about it.

mod call;
pub mod limits;
mod manifest;
mod order;
pub mod requests;
mod signature;

pub use call::{Call, variant};
pub use manifest::{
    Dependency, HOOK_SERVICE, InstalledManifest, Manifest, Permissions, Rights, SERVICES,
    default_prefix, is_custom,
};
pub use order::{Resolution, resolve};
pub use signature::{BadSignature, SIGNATURE_SUFFIX, Signature, module_hash};
