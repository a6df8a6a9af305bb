//! The server side of Automerge documents. `docs/design/documents.md` has the reasons.
//!
//! The leader checks and stores each change (`write`). Each member loads the documents that its clients use
//! (`library`), and syncs them with automerge-repo (`socket`).
//!
//! Invariants: clients see only stored changes; bytes from outside are measured (`measure`) before Automerge
//! reads them; Automerge runs only inside `Library::compute`.

mod advance;
mod alerts;
mod copy;
mod diff;
mod federation;
mod json;
mod library;
pub mod limits;
mod measure;
mod members;
mod presence;
mod rows;
mod service;
mod socket;
#[cfg(test)]
mod tests;
mod undo;
mod validate;
mod versions;
mod write;

use std::sync::Arc;

use aspen_listener::WebPart;
use aspen_part::{InvalidSetting, Part, Site};
use clap::{Args, value_parser};

use crate::library::Library;
use crate::limits::{DEFAULT_CACHE_MIB, DEFAULT_DOCUMENT_MIB, DEFAULT_SYNC_MIB};
pub use crate::members::*;
pub use crate::socket::decode_anything;

/// How much memory documents may use.
#[derive(Clone, Debug, Args)]
#[group(skip)]
pub struct Settings {
    /// The estimated memory of one document with its history, in MiB. Give all nodes the same value.
    #[arg(long, env = "ASPEN_DOCUMENT_MEMORY_MIB", value_name = "MIB")]
    #[arg(default_value_t = DEFAULT_DOCUMENT_MIB, value_parser = value_parser!(u32).range(1..=16_384))]
    pub document_memory_mib: u32,
    /// The estimated memory of all loaded documents, in MiB. The node uses at least five times
    /// --document-memory-mib.
    #[arg(long, env = "ASPEN_DOCUMENT_CACHE_MIB", value_name = "MIB")]
    #[arg(default_value_t = DEFAULT_CACHE_MIB, value_parser = value_parser!(u32).range(128..))]
    pub document_cache_mib: u32,
    /// The memory for connected editors, in MiB. Each open document of each editor needs 16 KiB, and one team
    /// may use half.
    #[arg(long, env = "ASPEN_DOCUMENT_SYNC_MIB", value_name = "MIB")]
    #[arg(default_value_t = DEFAULT_SYNC_MIB, value_parser = value_parser!(u32).range(1..))]
    pub document_sync_mib: u32,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            document_memory_mib: DEFAULT_DOCUMENT_MIB,
            document_cache_mib: DEFAULT_CACHE_MIB,
            document_sync_mib: DEFAULT_SYNC_MIB,
        }
    }
}

/// The documents of a node.
pub fn part(site: &Site, settings: Settings) -> Result<WebPart, InvalidSetting> {
    let library = Arc::new(Library::new(site, &settings));
    site.shareables.add(&library);
    let weak = Arc::downgrade(&library);
    site.tables.restorable("doc", move |undo| undo::documents(weak.clone(), undo));
    let part = Part::service(service::Documents(library.clone()))
        .tables(rows::TABLES)
        .work(library.clone().follow_store())
        .work(library.clone().unload_idle())
        .work(presence::send(library.clone()))
        .work(presence::receive(library.clone()));
    Ok(WebPart::from(part).page(socket::page(library)))
}
