//! Documents that people edit together, as JSON.
//!
//! A name must begin with one of the manifest's `doc_prefixes`; otherwise the error is `DOC_PREFIX_DENIED`. A
//! *path* is empty for the whole document, has steps between dots (`tasks.0.title`), or is a JSON Pointer.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::json;
use crate::{HostError, functions};

/// A document without its content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DocInfo {
    /// Its name.
    pub name: String,
    /// The URL by which automerge-repo finds it.
    pub url: String,
    /// Its version: the ids of its newest changes.
    pub heads: Vec<String>,
    /// When its last change was stored, in Unix milliseconds.
    pub updated_at_ms: u64,
}

/// A change of a document. Its author chooses the actor, the time and the message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DocChange {
    /// Its hash.
    pub id: String,
    /// The Automerge actor.
    pub actor: String,
    /// Unix milliseconds, if it has a time.
    pub time_ms: Option<u64>,
    /// Its message, which may be empty.
    pub message: String,
}

/// A page of documents or changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DocPage<T> {
    /// Up to 200 items.
    pub items: Vec<T>,
    /// If more may follow, the cursor for the next call.
    pub next: Option<String>,
}

/// Creates a document from a JSON object. `CONFLICT` if the name is taken. Needs `doc_write`.
pub fn doc_create(name: &str, content: &Value) -> Result<DocInfo, HostError> {
    json(functions::doc_create(name.as_bytes(), &serde_json::to_vec(content)?))
}

/// Reads the value at a path; `None` without the document or the value. Needs `doc_read`.
pub fn doc_get(name: &str, path: &str) -> Result<Option<Value>, HostError> {
    let found = functions::doc_get(name.as_bytes(), path.as_bytes()).found()?;
    Ok(found.map(|json| serde_json::from_slice(&json)).transpose()?)
}

/// Sets the value at a path; `None` removes it. The step `-` appends to a list. The message of the change names
/// the plugin. Needs `doc_write`.
pub fn doc_change(name: &str, path: &str, value: Option<&Value>) -> Result<DocInfo, HostError> {
    let value = value.map(serde_json::to_vec).transpose()?.unwrap_or_default();
    json(functions::doc_change(name.as_bytes(), path.as_bytes(), &value))
}

/// Lists the documents whose names have a prefix. Needs `doc_read`.
pub fn doc_list(prefix: &str, cursor: Option<&str>) -> Result<DocPage<DocInfo>, HostError> {
    json(functions::doc_list(prefix.as_bytes(), cursor.unwrap_or_default().as_bytes()))
}

/// Lists the changes of a document, the newest first. Needs `doc_read`.
pub fn doc_history(name: &str, cursor: Option<&str>) -> Result<DocPage<DocChange>, HostError> {
    json(functions::doc_history(name.as_bytes(), cursor.unwrap_or_default().as_bytes()))
}

/// Deletes a document with its history. Returns whether it existed. Needs `doc_delete`.
pub fn doc_delete(name: &str) -> Result<bool, HostError> {
    Ok(functions::doc_delete(name.as_bytes()).found()?.is_some())
}
