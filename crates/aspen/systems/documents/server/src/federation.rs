//! Exports and imports documents for federation with other clusters.
//!
//! A summary is a list of hashes of changes. An export is the document's id, then Automerge's bytes.
//!
//! Invariants: an import changes only the document with the given name, and only if that has the export's id; a
//! removed document stays removed, or two clusters that share it could never get rid of it.

use std::collections::HashSet;
use std::path::Path;

use aspen_api::codec::Wire;
use aspen_api::kv::Consistency::Linearizable;
use aspen_api::service::BoxFuture;
use aspen_api::{ApiError, ErrorCode, Key, Scope};
use aspen_documents::limits::{MAX_FILE_PAGE_BYTES, MAX_IMPORT_BYTES};
use aspen_documents::{DocumentId, IfAbsent, ImportDocument, check_name};
use aspen_part::{About, MAX_SUMMARY_BYTES, Shareable};
use aspen_table::AnyTable;
use automerge::ChangeHash;
use bytes::Bytes;

use crate::library::{Library, Loaded, has_change};
use crate::measure::malformed;
use crate::rows::{DOCUMENTS, IDS, try_again};

const ID_BYTES: usize = size_of::<DocumentId>();
/// Actors whose last change is in a summary.
const SUMMARY_ACTORS: usize = 256;

/// The heads, and the last changes of recent actors: the source does not know the heads of an edited copy.
fn summarize(Loaded { doc, .. }: &mut Loaded) -> Result<Bytes, ApiError> {
    let changes = doc.get_changes_meta(&[]);
    let mut actors = HashSet::new();
    let last = changes.iter().rev().filter(|change| actors.insert(&change.actor));
    let hashes = last.take(SUMMARY_ACTORS).map(|change| change.hash).chain(doc.get_heads());
    Ok(hashes.flat_map(|hash| hash.0).collect())
}

fn export(Loaded { doc, row, .. }: &Loaded, summary: &[u8]) -> Vec<u8> {
    let summary = &summary[..summary.len().min(MAX_SUMMARY_BYTES)];
    let hashes = summary.as_chunks().0.iter().copied().map(ChangeHash);
    let shared: Vec<_> = hashes.filter(|hash| has_change(doc, hash)).collect();
    let changes = (!shared.is_empty()).then(|| doc.save_after(&shared));
    let bytes = changes
        .filter(|changes| changes.len() <= MAX_FILE_PAGE_BYTES)
        .unwrap_or_else(|| doc.save());
    [&row.about.id.0[..], &bytes].concat()
}

impl Shareable for Library {
    fn scope(&self) -> Scope {
        Scope::Documents
    }

    fn row_prefix(&self) -> &'static str {
        DOCUMENTS.prefix()
    }

    fn about(&self, key: &Key, row: Bytes) -> Result<About, ApiError> {
        let document = DOCUMENTS.decode(key, row)?.about;
        let heads: Vec<u8> = document.heads.iter().flat_map(Wire::to_bytes).collect();
        Ok(About {
            id: Some(Bytes::copy_from_slice(&document.id.0)),
            digest: Some(Bytes::copy_from_slice(&blake3::hash(&heads).as_bytes()[..16])),
            bytes: document.bytes,
            ..About::default()
        })
    }

    fn local_name(&self, under: &str, name: &str) -> Result<String, ApiError> {
        let name = [under, name].concat();
        check_name(&name).map(|()| name)
    }

    fn is_mirrored(&self) -> bool {
        false
    }

    fn max_export_bytes(&self) -> u64 {
        (ID_BYTES + MAX_IMPORT_BYTES) as u64
    }

    fn summary<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Bytes, ApiError>> {
        Box::pin(async move {
            match self.read(&*self.slot(name)?, Linearizable, summarize).await {
                Err(error) if error.code == ErrorCode::NotFound => Ok(Bytes::new()),
                summary => summary,
            }
        })
    }

    fn export<'a>(
        &'a self,
        name: &'a str,
        summary: Bytes,
        file: &'a Path,
    ) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async move {
            let bytes = self
                .read(&*self.slot(name)?, Linearizable, move |it| Ok(export(it, &summary)))
                .await?;
            tokio::fs::write(file, bytes).await.map_err(try_again)
        })
    }

    fn was_removed<'a>(
        &'a self,
        name: &'a str,
        id: &'a [u8],
    ) -> BoxFuture<'a, Result<bool, ApiError>> {
        Box::pin(async move {
            let Ok(id) = id.try_into().map(DocumentId) else { return Ok(false) };
            let owner = IDS.get(&self.site.store, &id.to_string()).await?;
            Ok(owner.is_some_and(|it| it.value.is_removed && it.value.name == name))
        })
    }

    fn import<'a>(
        &'a self,
        name: &'a str,
        _source: &'a str,
        file: &'a Path,
    ) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async move {
            let file = Bytes::from(tokio::fs::read(file).await.map_err(try_again)?);
            let id = DocumentId(*file.first_chunk().ok_or_else(|| malformed("it has no id"))?);
            // A copy that was removed under another name may return, as after a change of `--under`.
            let owner = IDS.get(&self.site.store, &id.to_string()).await?;
            let has_moved = owner.is_some_and(|it| it.value.name != name);
            let import = ImportDocument {
                name: name.to_owned(),
                id: Some(id),
                if_absent: if has_moved { IfAbsent::Restore } else { IfAbsent::Create },
                staged: None,
                bytes: file.slice(ID_BYTES..),
            };
            let team = aspen_api::team::current().map(|it| it.to_string());
            self.forward(&team, import).await.map(drop)
        })
    }
}
