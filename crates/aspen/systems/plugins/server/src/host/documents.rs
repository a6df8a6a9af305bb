//! Functions about documents. The requests have the node's rights, so every name is checked here first.

use aspen_api::{ErrorCode, Request};
use aspen_documents::limits::{MAX_DOCUMENT_NAME_BYTES, MAX_PATH_BYTES, MAX_WRITTEN_JSON_BYTES};
use aspen_documents::{
    CreateDocument, Document, EditDocument, GetDocument, GetDocumentHistory, ListDocuments,
    RemoveDocument,
};
use aspen_wasm_guest_sdk::host::{DocChange, DocInfo, DocPage};
use bytes::Bytes;
use net_wasm::Reply;

use super::{InstanceHost, answer, done, refused, text_within};

fn info(document: Document) -> DocInfo {
    DocInfo {
        name: document.name,
        url: document.id.url(),
        heads: document.heads.iter().map(ToString::to_string).collect(),
        updated_at_ms: document.updated_at_ms,
    }
}

/// An argument that is absent if it is empty.
fn optional(bytes: &Bytes, limit: usize) -> Result<Option<String>, Reply> {
    Ok(Some(text_within(bytes, limit)?).filter(|text| !text.is_empty()))
}

impl InstanceHost {
    /// The first argument of each function is a name, or the start of names.
    pub(super) fn about_documents(
        &self,
        function: &str,
        name: &Bytes,
        arguments: &[Bytes],
    ) -> Result<Reply, Reply> {
        let name = self.document_name(name)?;
        match (function, arguments) {
            ("doc_create", [json]) => {
                let json = text_within(json, MAX_WRITTEN_JSON_BYTES)?;
                answer(&info(self.ask(&CreateDocument { name, json })?))
            }
            ("doc_get", [path]) => {
                let path = text_within(path, MAX_PATH_BYTES)?;
                Ok(Reply::Found(
                    self.find(&GetDocument { name, path, at: Vec::new() })?.json.into(),
                ))
            }
            ("doc_change", [path, json]) => {
                let path = text_within(path, MAX_PATH_BYTES)?;
                let json = optional(json, MAX_WRITTEN_JSON_BYTES)?;
                let message = format!("plugin {}", self.context.name);
                answer(&info(self.ask(&EditDocument { name, path, json, message })?))
            }
            ("doc_list", [cursor]) => {
                let after = optional(cursor, MAX_DOCUMENT_NAME_BYTES)?;
                let page = self.ask(&ListDocuments { prefix: name, after })?;
                let items = page.documents.into_iter().map(info).collect();
                answer(&DocPage { items, next: page.after })
            }
            ("doc_history", [cursor]) => self.history(name, cursor),
            ("doc_delete", []) => self.find(&RemoveDocument { name }).map(|_| done()),
            _ => Err(Reply::unknown(function)),
        }
    }

    fn document_name(&self, name: &Bytes) -> Result<String, Reply> {
        let name = text_within(name, MAX_DOCUMENT_NAME_BYTES)?;
        if self.context.rights.doc_prefixes.iter().any(|prefix| name.starts_with(prefix)) {
            return Ok(name);
        }
        let text = format!("the document {name:?} is not under the plugin's doc_prefixes");
        Err(self.refuse(&self.context.counts.prefix_denied, "DOC_PREFIX_DENIED", text))
    }

    /// Sends a request for which an absent document is a result, and no error.
    fn find<R: Request>(&self, request: &R) -> Result<R::Reply, Reply> {
        self.ask(request).map_err(|reply| match reply {
            Reply::Error { code, .. } if code == ErrorCode::NotFound.name() => Reply::NotFound,
            reply => reply,
        })
    }

    fn history(&self, name: String, cursor: &Bytes) -> Result<Reply, Reply> {
        let before = optional(cursor, MAX_DOCUMENT_NAME_BYTES)?.map(|id| id.parse());
        let before = before.transpose().map_err(|error| refused(&error))?;
        let page = self.ask(&GetDocumentHistory { name, before })?;
        let changes = page.changes.into_iter().map(|change| DocChange {
            id: change.id.to_string(),
            actor: change.actor,
            time_ms: change.time_ms,
            message: change.message,
        });
        answer(&DocPage { items: changes.collect(), next: page.before.map(|id| id.to_string()) })
    }
}
