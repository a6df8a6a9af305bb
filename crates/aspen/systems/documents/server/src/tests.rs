//! Tests with a store in memory.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod full;
mod honest;
mod hostile;
mod requests;
mod sharing;
mod sync;
mod values;
mod versions;

use std::sync::Arc;

use aspen_api::service::{Caller, Confirmation, Guard, Origin, Registry, Services};
use aspen_api::{ApiError, ErrorCode, Kind, Level, Needs, Request, RequestFrame, Revision};
use aspen_documents::*;
use automerge::transaction::Transactable;
use automerge::{AutoCommit, ROOT};

use crate::Settings;
use crate::library::Library;

/// The default memory of a document.
const LIMIT: u64 = (crate::limits::DEFAULT_DOCUMENT_MIB as u64) << 20;

struct Open;

impl Guard for Open {
    fn authorize<'r>(
        &self,
        _: Origin,
        frame: &RequestFrame,
        _: Kind,
        _: &dyn Fn() -> Needs<'r>,
    ) -> Result<(Caller, Option<Confirmation>), ApiError> {
        Ok((Caller { request_id: frame.request_id.some(), ..Caller::process() }, None))
    }

    fn admit(&self, _: Kind) -> Result<(), ApiError> {
        Ok(())
    }

    fn level(&self) -> Level {
        Level::TOP
    }

    fn applied(&self) -> Revision {
        Revision(0)
    }
}

struct Node {
    library: Arc<Library>,
    registry: Arc<Registry>,
}

impl Node {
    async fn start() -> Self {
        Self::with(&Settings::default()).await
    }

    async fn with(settings: &Settings) -> Self {
        let store = aspen_kv::Store(Arc::new(aspen_kv::MemoryStore::new()));
        let site = aspen_part::testing::site(store, tempfile::tempdir().unwrap()).await.unwrap();
        let library = Arc::new(Library::new(&site, settings));
        let registry = Arc::new(
            Registry::new(Arc::new(Open)).with(crate::service::Documents(library.clone())).unwrap(),
        );
        site.others.set(&Services::new(registry.clone(), Origin::Process));
        Self { library, registry }
    }

    async fn ask<R: Request>(&self, request: R) -> Result<R::Reply, ErrorCode> {
        self.library.site.others.ask(&request).await.map_err(|error| error.code)
    }

    async fn create(&self, name: &str, json: &str) -> Document {
        self.ask(CreateDocument { name: name.into(), json: json.into() }).await.unwrap()
    }

    async fn get(&self, name: &str, path: &str) -> Result<String, ErrorCode> {
        Ok(self.ask(GetDocument { name: name.into(), path: path.into(), at: vec![] }).await?.json)
    }

    /// The stored document, as a new editor loads it.
    async fn load(&self, name: &str) -> AutoCommit {
        let page = self.ask(ExportDocument { name: name.into(), from: None }).await.unwrap();
        AutoCommit::load(&page.bytes).unwrap()
    }

    async fn import(&self, name: &str, bytes: &[u8]) -> Result<Document, ErrorCode> {
        let name = name.into();
        let bytes = bytes.to_vec().into();
        self.ask(ImportDocument {
            name,
            id: None,
            if_absent: IfAbsent::Create,
            staged: None,
            bytes,
        })
        .await
    }
}

/// An edit of the document `a`.
fn edit(path: &str, json: Option<&str>) -> EditDocument {
    EditDocument {
        name: "a".into(),
        path: path.into(),
        json: json.map(Into::into),
        message: String::new(),
    }
}

/// Sets a key, and returns the change.
fn change(doc: &mut AutoCommit, key: &str) -> Vec<u8> {
    doc.put(ROOT, key, 1).unwrap();
    doc.save_incremental()
}
