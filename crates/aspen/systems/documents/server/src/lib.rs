//! The server side of Automerge documents. `docs/design/documents.md` has the reasons.
//!
//! The leader checks and stores each change (`write`). Each member loads the documents that its clients use
//! (`library`), and syncs them with automerge-repo (`socket`).
//!
//! Invariants: clients see only stored changes; bytes from outside are measured (`measure`) before Automerge
//! reads them; Automerge runs only inside `Library::compute`.

mod advance;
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
mod write;

use std::sync::Arc;

use aspen_listener::WebPart;
use aspen_part::{InvalidSetting, Part, Site};

use crate::library::Library;
pub use crate::members::*;

/// Documents have no settings.
pub type Settings = ();

/// The documents of a node.
pub fn part(site: &Site, (): Settings) -> Result<WebPart, InvalidSetting> {
    let library = Arc::new(Library::new(site));
    site.shareables.add(&library);
    let weak = Arc::downgrade(&library);
    site.tables.restorable("doc", move |undo| undo::documents(weak.clone(), undo));
    let part = Part::service(service::Documents(library.clone()))
        .tables(&[&rows::DOCUMENTS, &rows::IDS, &rows::SEGMENTS, &rows::PIECES])
        .work(library.clone().follow_store())
        .work(library.clone().unload_idle())
        .work(presence::send(library.clone()))
        .work(presence::receive(library.clone()));
    Ok(WebPart::from(part).page(socket::page(library)))
}
