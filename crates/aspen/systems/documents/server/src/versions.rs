//! Finds the version that a document had at a time, and restores it.
//!
//! The times in changes are useless for that. Editors may omit or forge them, and an offline edit is older than
//! its arrival. So the leader records when it stored a version.
//!
//! Invariant: the version for a time was stored at that time or earlier.

use std::sync::Arc;

use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, invalid};
use aspen_documents::{Document, DocumentVersion, FindDocumentVersion, RestoreDocument};
use aspen_table::Txn;

use crate::copy::copy_version;
use crate::library::Library;
use crate::limits::{
    EXACTLY_DATED_CHANGES, MAX_CLOCK_DIFFERENCE, MAX_DATED_HEADS, VERSION_INTERVAL,
};
use crate::rows::{DOCUMENTS, DocumentRow, TIMELINES, not_found};
use crate::service::or_first_reply;
use crate::write::Edit;

fn version_of(document: &Document) -> DocumentVersion {
    DocumentVersion { stored_at_ms: document.updated_at_ms, heads: document.heads.clone() }
}

/// Records the version that a commit replaces, if it was the last one of its interval.
pub(crate) async fn record(txn: &Txn, old: &Document, new: &Document) -> Result<(), ApiError> {
    let is_young = old.changes <= EXACTLY_DATED_CHANGES;
    let interval_ms = if is_young { 1 } else { VERSION_INTERVAL.as_millis() as u64 };
    if old.updated_at_ms / interval_ms != new.updated_at_ms / interval_ms {
        let mut timeline = txn.get(&TIMELINES, &old.name).await?.unwrap_or_default();
        timeline.versions.push(version_of(old));
        thin(&mut timeline.versions, new.updated_at_ms);
        txn.set(&TIMELINES, &old.name, &timeline);
    }
    Ok(())
}

/// Drops the versions whose neighbours are closest, relative to their age. So recent versions stay dense, and
/// the last version before a long pause stays too.
pub(crate) fn thin(versions: &mut Vec<DocumentVersion>, now_ms: u64) {
    while versions.iter().map(|it| it.heads.len()).sum::<usize>() > MAX_DATED_HEADS {
        let time = |index: usize| versions[index].stored_at_ms;
        let loss = |&index: &usize| {
            let gap = time(index + 1).saturating_sub(time(index - 1));
            (u128::from(gap) << 32) / (u128::from(now_ms.saturating_sub(time(index))) + 1)
        };
        let Some(index) = (1..versions.len() - 1).min_by_key(loss) else { return };
        versions.remove(index);
    }
}

async fn row_of(library: &Library, name: &String) -> Result<DocumentRow, ApiError> {
    aspen_documents::check_name(name)?;
    Ok(DOCUMENTS.get(&library.site.store, name).await?.ok_or_else(|| not_found(name))?.value)
}

pub(crate) async fn find(
    library: Arc<Library>,
    _: Caller,
    FindDocumentVersion { name, at_ms }: FindDocumentVersion,
) -> Result<DocumentVersion, ApiError> {
    if at_ms > library.site.member.wall().0 + MAX_CLOCK_DIFFERENCE.as_millis() as u64 {
        return Err(invalid("that time is in the future. Name its day, as in \"yesterday 14:00\""));
    }
    let newest = version_of(&row_of(&library, &name).await?.about);
    let timeline = TIMELINES.get(&library.site.store, &name).await?;
    let earlier = timeline.map(|row| row.value.versions).unwrap_or_default();
    earlier.into_iter().chain([newest]).rfind(|it| it.stored_at_ms <= at_ms).ok_or_else(|| {
        let text = format!(
            "the cluster has no version of {name} from that time: the document was created, imported or \
             compacted later. Choose a later time, or a change of `aspen doc history`"
        );
        ApiError::new(ErrorCode::NotFound, text)
    })
}

pub(crate) async fn restore(
    library: Arc<Library>,
    caller: Caller,
    RestoreDocument { name, at }: RestoreDocument,
) -> Result<Document, ApiError> {
    let slot = library.slot(&name)?;
    let row = row_of(&library, &name).await?;
    let mut charge = library.memory.empty(row.team.as_deref());
    library.reserve(&mut charge, row.size.memory())?;
    let now = library.site.member.wall();
    let edit: Edit =
        Box::new(move |doc, _| copy_version(&mut doc.clone(), &at, doc, "restore", now));
    let result =
        library.change(&slot, &mut *slot.loaded.lock().await, caller.request_id, edit).await;
    or_first_reply(&library, &caller, result).await
}
