//! Restores documents from a backup. Their bytes pass the same checks as an import.
//!
//! A document that exists is never overwritten: its editors would bring the newer changes back.

use std::sync::{Arc, Weak};

use aspen_api::ApiError;
use aspen_api::service::Caller;
use aspen_documents::check_name;
use aspen_documents::limits::MAX_DOCUMENT_BYTES;
use aspen_part::{Live, Undo};
use aspen_table::AnyTable;
use bytes::Bytes;

use crate::advance::apply;
use crate::library::Library;
use crate::measure::{malformed, measure};
use crate::rows::{DOCUMENTS, DocumentRow, IDS, SEGMENTS};
use crate::write::New;

pub(crate) async fn documents(library: Weak<Library>, undo: Arc<Undo>) -> Result<(), ApiError> {
    undo.reject_delete()?;
    let library = Undo::upgrade(&library)?;
    for (name, new_name, saved) in undo.named(&DOCUMENTS).await? {
        check_name(&new_name)?;
        let live = match DOCUMENTS.get(&undo.site.store, &new_name).await? {
            None => Live::Absent,
            Some(row) if row.value.about.heads == saved.about.heads => Live::Same,
            Some(_) => Live::Protected,
        };
        if undo.admit(&new_name, live) {
            create(&library, &undo, new_name, saved).await?;
        } else if name == new_name {
            let segments = format!("{}{name}:", SEGMENTS.prefix());
            undo.repair_range((&segments, &segments)).await?;
        }
    }
    Ok(())
}

async fn create(
    library: &Library,
    undo: &Undo,
    name: String,
    saved: DocumentRow,
) -> Result<(), ApiError> {
    let scan = SEGMENTS
        .scan()
        .from(&saved.segment_key(saved.first))
        .before(&saved.segment_key(saved.next));
    let segments = undo.raw_rows(scan.range()?).await?;
    undo.saved.bring_blobs(&segments, false).await?;
    let mut bytes = Vec::new();
    for row in segments {
        bytes
            .extend_from_slice(&SEGMENTS.decode(&row.key, row.item.value)?.read(&undo.site).await?);
        if bytes.len() > 2 * MAX_DOCUMENT_BYTES {
            return Err(malformed("it is too large"));
        }
    }
    let DocumentRow { about, team, .. } = saved;
    let limit = library.document_limit;
    let (chunks, size) =
        library.compute(&team, move || measure(&Bytes::from(bytes), limit)).await?;
    let mut charge = library.memory.empty(team.as_deref());
    library.reserve(&mut charge, size.memory())?;
    // A copy gets a new URL, so that the editors of the original do not change it.
    let owner = IDS.get(&undo.site.store, &about.id.to_string()).await?;
    let keeps_id = name == about.name && owner.is_none_or(|row| row.value.name == name);
    let new =
        New { name, id: keeps_id.then_some(about.id), team, restorer: Some(Caller::process()) };
    library.create(None, new, Box::new(move |doc, _| apply(doc, chunks.iter()))).await.map(drop)
}
