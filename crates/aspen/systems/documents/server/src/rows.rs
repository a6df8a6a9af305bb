//! The tables that store documents.
//!
//! Invariants: the segments `first..next` of a document exist, and are together a file that Automerge loads; a
//! segment is only ever replaced by a snapshot of all segments up to it; a document's numbers begin at random,
//! so that a reader never takes the segments of a removed document for those of its successor.

use std::io::Cursor;
use std::ops::Range;

use aspen_api::kv::Consistency;
use aspen_api::limits::MAX_TOKEN_BYTES;
use aspen_api::{ApiError, ErrorCode, Scope, choice, record};
use aspen_blobs::{Hold, RowBlobs};
use aspen_documents::limits::{MAX_DOCUMENT_BYTES, MAX_DOCUMENT_NAME_BYTES};
use aspen_documents::{Document, DocumentId, DocumentVersion, Refusal};
use aspen_part::Site;
use aspen_table::{AnyTable, Column, Hex, Table, Txn};
use bytes::Bytes;
use net_blobs::{BlobHash, KeepOptions};

use crate::limits::{MAX_DATED_HEADS, MAX_INLINE_SEGMENT_BYTES};
use crate::measure::{Size, with_reserve};

/// The name that keeps the blobs of documents.
const BLOBS: &str = "documents";

record! {
    /// The row that each change of a document writes.
    pub struct DocumentRow {
        /// What clients see.
        pub about: Document,
        /// The team of its creator, whose quotas of disks and memory it uses.
        pub team: Option<String> [MAX_TOKEN_BYTES],
        /// The number of its snapshot.
        pub first: u64,
        /// The number of its next segment.
        pub next: u64,
        /// What it expands to.
        pub size: Size,
    }

    /// The owner of an id. The row outlives its document, or any editor's copy would bring the document back.
    pub struct IdRow {
        /// The document's name.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
        /// Whether the document was removed.
        pub is_removed: bool,
    }

    /// When the earlier versions of a document were stored.
    #[derive(Default)]
    pub struct Timeline {
        /// The versions, the oldest first.
        pub versions: Vec<DocumentVersion> [MAX_DATED_HEADS],
    }
}

choice! {
    /// A snapshot, or the changes of one commit.
    pub enum Segment {
        /// A small segment.
        Inline {
            /// Automerge's bytes.
            bytes: Bytes [MAX_INLINE_SEGMENT_BYTES],
        } = 1,
        /// A large segment.
        Blob {
            /// The blob with Automerge's bytes.
            hash: BlobHash,
        } = 2,
    }
}

pub(crate) const DOCUMENTS: Table<String, DocumentRow> =
    Table::<String, DocumentRow>::new("documents", "_sys:doc/document/{}")
        .columns(&[
            Column::text("name", |name, _| name.clone()),
            Column::text("url", |_, row| row.about.id.url()),
            Column::number("changes", |_, row| row.about.changes),
            Column::number("size_bytes", |_, row| row.about.bytes),
            Column::date("created_at_ms", |_, row| Some(row.about.created_at_ms)),
            Column::date("updated_at_ms", |_, row| Some(row.about.updated_at_ms)),
            Column::optional_text("team", |_, row| row.team.clone()),
        ])
        .key_columns(1)
        .readers(Scope::Documents, |name, _| name);

pub(crate) const IDS: Table<String, IdRow> = Table::new("document_ids", "_sys:doc/id/{}");

pub(crate) const TIMELINES: Table<String, Timeline> =
    Table::new("document_timelines", "_sys:doc/timeline/{}");

/// By id. The rows expire.
pub(crate) const REFUSALS: Table<String, Refusal> =
    Table::new("document_refusals", "_sys:doc/refusal/{}");

pub(crate) const SEGMENTS: Table<(String, Hex), Segment> =
    Table::<(String, Hex), Segment>::new("document_segments", "_sys:doc/segment/{}:{}")
        .blobs(BLOBS, |segment| match segment {
            Segment::Inline { .. } => Vec::new(),
            Segment::Blob { hash } => vec![hash.0],
        })
        .known_as("document");

record! {
    /// A staged piece of an import. As a raw value, a client's bytes could pose as a reference to a blob.
    pub struct Piece {
        /// Its position in the import.
        pub index: u64,
        /// The client's bytes.
        pub bytes: Bytes [aspen_documents::limits::MAX_PIECE_BYTES],
    }
}

/// By document, upload and position.
pub(crate) const PIECES: Table<(String, Hex, Hex), Piece> =
    Table::new("document_pieces", "_sys:doc/piece/{}:{}:{}");

pub(crate) const TABLES: &[&dyn AnyTable] =
    &[&DOCUMENTS, &IDS, &TIMELINES, &REFUSALS, &SEGMENTS, &PIECES];

pub(crate) fn not_found(name: &str) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("the document {name} does not exist"))
}

/// Tells the holder of an old URL that the name has a document with this id now.
pub(crate) fn replaced(name: &str, id: DocumentId) -> String {
    format!("the document {name} was compacted or replaced. Open {}", id.url())
}

pub(crate) fn try_again(why: impl core::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, format!("{why}; try again"))
}

impl DocumentRow {
    /// The row of a document before its first change.
    pub(crate) fn new(name: String, id: DocumentId, team: Option<String>, now_ms: u64) -> Self {
        let about = Document {
            name,
            id,
            heads: Vec::new(),
            changes: 0,
            bytes: 0,
            created_at_ms: now_ms,
            updated_at_ms: now_ms,
            used_percent: 0,
            refusal: None,
        };
        let first = rand::random::<u64>() >> 1;
        Self { about, team, first, next: first, size: Size::default() }
    }

    /// How much the document uses of the nearest limit. `limit` is the memory of a document.
    pub(crate) fn used_percent(&self, limit: u64) -> u64 {
        let stored = self.about.bytes.saturating_mul(100) / MAX_DOCUMENT_BYTES as u64;
        stored.max(self.size.memory().saturating_mul(100) / limit)
    }

    /// Deletes all but the row itself, and keeps editors from bringing the document back.
    pub(crate) fn retire(&self, txn: &Txn) {
        let Document { name, id, .. } = &self.about;
        self.delete_segments(txn, self.first..self.next);
        txn.delete(&TIMELINES, name);
        txn.set(&IDS, &id.to_string(), &IdRow { name: name.clone(), is_removed: true });
    }

    pub(crate) fn segment_key(&self, number: u64) -> (String, Hex) {
        (self.about.name.clone(), Hex(number))
    }

    pub(crate) fn delete_segments(&self, txn: &Txn, numbers: Range<u64>) {
        numbers.for_each(|number| txn.delete(&SEGMENTS, &self.segment_key(number)));
    }

    /// Whether a reader that has loaded `older` needs only the segments after it.
    pub(crate) fn continues(&self, older: &Self) -> bool {
        self.first < older.next && older.next <= self.next
    }

    /// The bytes of the segments from a number on. `None` if a snapshot or a removal has taken some away.
    pub(crate) async fn read_segments(
        &self,
        site: &Site,
        from: u64,
    ) -> Result<Option<Vec<u8>>, ApiError> {
        for consistency in [Consistency::Stale, Consistency::Linearizable] {
            let scan =
                SEGMENTS.scan().from(&self.segment_key(from)).before(&self.segment_key(self.next));
            let rows = scan.consistency(consistency).all(&site.store).await?.complete()?;
            if rows.len() as u64 == self.next - from {
                let mut all = Vec::new();
                for row in rows {
                    all.extend_from_slice(&row.value.read(site).await?);
                }
                return Ok(Some(all));
            }
        }
        Ok(None)
    }
}

impl Segment {
    /// Stores a large segment as a blob. End the hold after its row is written.
    pub(crate) async fn of(
        site: &Site,
        team: &Option<String>,
        bytes: Bytes,
    ) -> Result<(Self, Hold), ApiError> {
        if bytes.len() <= MAX_INLINE_SEGMENT_BYTES {
            return Ok((Self::Inline { bytes }, Hold::default()));
        }
        let blobs = RowBlobs::in_node(site.store.clone(), &site.blobs).for_team(team.as_deref());
        let (stored, hold) =
            Box::pin(blobs.put(Cursor::new(bytes), &KeepOptions::named(BLOBS))).await?;
        Ok((Self::Blob { hash: stored.hash }, hold))
    }

    pub(crate) async fn read(self, site: &Site) -> Result<Bytes, ApiError> {
        match self {
            Self::Inline { bytes } => Ok(bytes),
            // A missing blob must not look like a missing document.
            Self::Blob { hash } => {
                Box::pin(site.blobs.get_bytes(hash, with_reserve(MAX_DOCUMENT_BYTES as u64)))
                    .await
                    .map(Bytes::from)
                    .map_err(|error| try_again(format_args!("cannot read the document: {error}")))
            }
        }
    }
}
