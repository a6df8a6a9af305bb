//! Applies changes to an Automerge document to get its next version. The leader runs this, and it has no I/O.

use std::collections::HashSet;

use aspen_api::{ApiError, ErrorCode};
use aspen_documents::limits::{MAX_DOCUMENT_BYTES, MAX_HEADS};
use automerge::{Automerge, Change, ChangeHash, ChangeMetadata, ReadDoc};
use bytes::Bytes;

use crate::library::{has_change, heads_of};
use crate::limits::{MAX_INLINE_SEGMENT_BYTES, MAX_SEGMENTS};
use crate::measure::{Chunk, malformed, measure};
use crate::rows::DocumentRow;
use crate::validate::validate;
use crate::write::Edit;

/// Applies all chunks in one pass over the document.
pub(crate) fn apply<'c>(
    doc: &mut Automerge,
    chunks: impl Iterator<Item = &'c Chunk>,
) -> Result<(), ApiError> {
    let mut changes = Vec::new();
    for Chunk { bytes, hash, .. } in chunks {
        match hash {
            Some(hash) if has_change(doc, hash) => {}
            Some(_) => changes.push(Change::from_bytes(bytes.to_vec()).map_err(malformed)?),
            None if doc.is_empty() => *doc = Automerge::load(bytes).map_err(malformed)?,
            None => {
                changes.extend(doc.get_changes_added(&Automerge::load(bytes).map_err(malformed)?));
            }
        }
    }
    doc.apply_changes(changes).map_err(malformed)?;
    match doc.get_missing_deps(&[]).first() {
        Some(hash) => Err(malformed(format_args!("it builds on the unknown change {hash}"))),
        None => Ok(()),
    }
}

pub(crate) fn snapshot(doc: &Automerge) -> Result<Bytes, ApiError> {
    let bytes = doc.save();
    if bytes.len() > MAX_DOCUMENT_BYTES {
        let most = MAX_DOCUMENT_BYTES >> 20;
        let text = format!(
            "a document with its history has at most {most} MiB. Continue in a new document"
        );
        return Err(ApiError::new(ErrorCode::TooLarge, text));
    }
    Automerge::load(&bytes).map_err(malformed)?;
    Ok(bytes.into())
}

/// Runs an edit, brings the row up to date, and returns the new segment. `None` if nothing has changed.
pub(crate) fn advance(
    doc: &mut Automerge,
    row: &mut DocumentRow,
    edit: Edit,
) -> Result<Option<Bytes>, ApiError> {
    let before = doc.get_heads();
    edit(doc, row.about.id)?;
    if doc.get_heads() == before {
        return Ok(None);
    }
    let mut segment = Bytes::from(doc.save_after(&before));
    let (chunks, size) = measure(&segment)?;
    row.size.add(size)?;
    check_loadable(doc, &before, &chunks)?;
    validate(doc, &chunks, row.size.operations)?;
    (row.about.heads, row.about.changes) = (heads_of(doc), row.size.changes);
    if row.about.heads.len() > MAX_HEADS {
        let text =
            format!("a document has at most {MAX_HEADS} concurrent changes. Any edit joins them");
        return Err(ApiError::new(ErrorCode::TooLarge, text));
    }
    let remaining =
        (2 * row.about.bytes as usize + MAX_INLINE_SEGMENT_BYTES).min(MAX_DOCUMENT_BYTES);
    let is_large = row.about.bytes as usize + segment.len() > remaining;
    if before.is_empty() || is_large || row.next - row.first >= MAX_SEGMENTS {
        (segment, row.first, row.about.bytes) = (snapshot(doc)?, row.next, 0);
    }
    row.about.bytes += segment.len() as u64;
    row.next += 1;
    Ok(Some(segment))
}

/// Automerge applies some changes after which no editor can load the document. Loading it is too slow for each
/// keystroke, so that is done only for the kinds of changes that are known to do harm.
fn check_loadable(
    doc: &Automerge,
    before: &[ChangeHash],
    rebuilt: &[Chunk],
) -> Result<(), ApiError> {
    let hashes: HashSet<_> = rebuilt.iter().filter_map(|chunk| chunk.hash).collect();
    let changes = doc.get_changes_meta(before);
    if !changes.iter().all(|change| hashes.contains(&change.hash)) {
        return Err(malformed("a change is not in Automerge's canonical form"));
    }
    let has_odd_numbers = |change: &ChangeMetadata<'_>| {
        let earlier = change.deps.iter().filter_map(|hash| doc.get_change_meta_by_hash(hash));
        change.max_op < change.start_op
            || change.start_op != earlier.map(|it| it.max_op).max().unwrap_or(0) + 1
    };
    if changes.iter().any(has_odd_numbers) || rebuilt.iter().any(|chunk| chunk.has_marks) {
        Automerge::load(&doc.save_nocompress()).map_err(malformed)?;
    }
    Ok(())
}
