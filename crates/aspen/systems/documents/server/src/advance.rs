//! Applies changes to an Automerge document to get its next version. The leader runs this, and it has no I/O.

use aspen_api::{ApiError, ErrorCode};
use aspen_documents::limits::{MAX_DOCUMENT_BYTES, MAX_HEADS};
use automerge::{Automerge, Change, ReadDoc};
use bytes::Bytes;

use crate::library::{has_change, heads_of};
use crate::limits::{MAX_INLINE_SEGMENT_BYTES, MAX_SEGMENTS};
use crate::measure::{Chunk, malformed, measure, too_large, with_reserve};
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

/// Saves a document, and proves that it loads.
pub(crate) fn snapshot(doc: &Automerge, may_use_reserve: bool) -> Result<Bytes, ApiError> {
    let bytes = doc.save();
    let limit = MAX_DOCUMENT_BYTES as u64;
    if bytes.len() as u64 > if may_use_reserve { with_reserve(limit) } else { limit } {
        let text = format!(
            "a document with its history has at most {} MiB. Drop the history with `aspen doc compact`",
            limit >> 20
        );
        return Err(ApiError::new(ErrorCode::TooLarge, text));
    }
    Automerge::load(&bytes).map_err(malformed)?;
    Ok(bytes.into())
}

/// Runs an edit, brings the row up to date, and returns the new segment. `None` if nothing has changed.
/// `limit` is the memory of a document.
pub(crate) fn advance(
    doc: &mut Automerge,
    row: &mut DocumentRow,
    limit: u64,
    edit: Edit,
) -> Result<Option<Bytes>, ApiError> {
    let before = doc.get_heads();
    edit(doc, row.about.id)?;
    if doc.get_heads() == before {
        return Ok(None);
    }
    let mut segment = Bytes::from(doc.save_after(&before));
    let (chunks, size) = measure(&segment, limit)?;
    row.size.add(size, limit)?;
    let findings = validate(doc, &before, &chunks, row.size.operations)?;
    if findings.adds_content && row.size.memory() > limit {
        return Err(too_large(limit));
    }
    (row.about.heads, row.about.changes) = (heads_of(doc), row.size.changes);
    if row.about.heads.len() > MAX_HEADS {
        let text =
            format!("a document has at most {MAX_HEADS} concurrent changes. Any edit joins them");
        return Err(ApiError::new(ErrorCode::TooLarge, text));
    }
    let remaining =
        (2 * row.about.bytes as usize + MAX_INLINE_SEGMENT_BYTES).min(MAX_DOCUMENT_BYTES);
    let is_large = row.about.bytes as usize + segment.len() > remaining;
    let has_many_segments = row.next - row.first >= MAX_SEGMENTS;
    if before.is_empty() || is_large || has_many_segments || findings.needs_snapshot {
        segment = snapshot(doc, !findings.adds_content)?;
        (row.first, row.about.bytes) = (row.next, 0);
    } else if findings.needs_load {
        Automerge::load(&doc.save_nocompress()).map_err(malformed)?;
    }
    row.about.bytes += segment.len() as u64;
    row.about.used_percent = row.used_percent(limit);
    row.next += 1;
    Ok(Some(segment))
}
