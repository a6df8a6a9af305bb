//! The writes to a file that the cluster does not have yet, with the attributes that were set meanwhile.
//!
//! Invariants: all waiting writes of a file are appends, or none is; a batch of appends never changes after its
//! first attempt, because the cluster may have applied it.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::SystemTime;

use aspen_volumes::{Attributes, Extent, Extents, Inode, Timestamp};
use fuser::Errno;
use tokio::time::Instant;

use crate::changes::ChangeId;
use crate::limits::WRITE_DELAY;
use crate::node::State;

/// Memory of a write beside its bytes.
const OVERHEAD_BYTES: usize = 256;

/// Changes of one file that are sent together.
pub(crate) struct Batch {
    /// The starts of appends count from the end of the file.
    pub(crate) extents: Extents,
    pub(crate) attributes: Attributes,
    /// The id of appends, from their first attempt on.
    pub(crate) id: Option<Arc<ChangeId>>,
    changed: Timestamp,
    begun: Instant,
    /// Its part of `total`. Overwritten bytes count too, since they may share a buffer with others.
    bytes: usize,
    total: Arc<AtomicUsize>,
}

impl Drop for Batch {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[derive(Default)]
pub(crate) struct Unsent {
    /// On its way, or left by a failure.
    sending: Option<Box<Batch>>,
    filling: Option<Box<Batch>>,
    /// If the writes are appends, the size that the file has at least after them.
    append_end: Option<u64>,
    /// How and when the last attempt has failed.
    pub(crate) failure: Option<(Errno, Instant)>,
}

impl Unsent {
    fn batches(&self) -> impl Iterator<Item = &Batch> {
        [&self.sending, &self.filling].into_iter().flatten().map(|batch| &**batch)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batches().next().is_none()
    }

    pub(crate) fn has_appends(&self) -> bool {
        self.append_end.is_some()
    }

    /// Whether the next batch to send cannot take later writes along.
    pub(crate) fn is_frozen(&self) -> bool {
        self.sending.as_ref().is_some_and(|batch| batch.id.is_some())
    }

    /// The memory of the writes that are not on their way.
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.filling.as_ref().map_or(0, |batch| batch.bytes)
    }

    /// Whether the timer should send it. A refusal is left to the writer, which hears of it.
    pub(crate) fn is_due(&self) -> bool {
        self.failure.is_none_or(|(errno, _)| errno == Errno::EIO)
            && self.batches().any(|batch| batch.begun.elapsed() >= WRITE_DELAY)
    }

    /// The extents in a range, older ones first. Appends have no offset yet.
    pub(crate) fn within(&self, range: &Range<u64>) -> Vec<Extent> {
        let batches = self.batches().filter(|_| !self.has_appends());
        batches.flat_map(|batch| batch.extents.within(range)).collect()
    }

    pub(crate) fn apply(&self, inode: &mut Inode) {
        for batch in self.batches() {
            batch.attributes.apply(inode);
            inode.size = inode.size.max(self.append_end.unwrap_or(batch.extents.end()));
            inode.changed =
                std::cmp::max_by_key(inode.changed, batch.changed, |time| SystemTime::from(*time));
        }
    }

    /// Adds a change. `total` counts the memory of all files.
    pub(crate) fn add(
        &mut self,
        total: &Arc<AtomicUsize>,
        attributes: Attributes,
        extent: Option<Extent>,
    ) {
        let changed = Timestamp::now();
        let begun = Instant::now();
        let batch = self.filling.get_or_insert_with(|| {
            Box::new(Batch {
                extents: Extents::default(),
                attributes,
                id: None,
                changed,
                begun,
                bytes: 0,
                total: total.clone(),
            })
        });
        let bytes = extent.as_ref().map_or(0, |extent| extent.length() as usize + OVERHEAD_BYTES);
        total.fetch_add(bytes, Ordering::Relaxed);
        batch.bytes += bytes;
        batch.extents.extend(extent);
        (batch.attributes, batch.changed) = (attributes.over(batch.attributes), changed);
    }

    /// Notes an append to a file of this size, and returns the extent for [`Self::add`].
    pub(crate) fn place_append(&mut self, size: u64, extent: Extent) -> Extent {
        self.append_end = Some(size + extent.length());
        Extent { start: self.filling.as_ref().map_or(0, |batch| batch.extents.end()), ..extent }
    }

    /// The next batch to send. It has all changes so far, unless it [is frozen](Self::is_frozen).
    pub(crate) fn seal(&mut self) -> Option<&mut Batch> {
        if !self.is_frozen() {
            match (&mut self.sending, self.filling.take()) {
                (Some(older), Some(mut newer)) => {
                    older.extents.extend(newer.extents.iter().cloned());
                    (older.attributes, older.changed) =
                        (newer.attributes.over(older.attributes), newer.changed);
                    older.bytes += std::mem::take(&mut newer.bytes);
                }
                (Some(_), None) => {}
                (None, newer) => self.sending = newer,
            }
        }
        self.sending.as_deref_mut()
    }

    /// Notes the outcome of the sealed batch, which may have been discarded meanwhile.
    pub(crate) fn settle(&mut self, failure: Option<Errno>) {
        self.failure =
            failure.filter(|_| self.sending.is_some()).map(|errno| (errno, Instant::now()));
        if failure.is_none() {
            self.sending = None;
            self.append_end = self.append_end.filter(|_| self.filling.is_some());
        }
    }

    /// Follows an update that the cluster got before these writes. Appends allow only the size 0.
    pub(crate) fn overtake(&mut self, attributes: Attributes, size: Option<u64>) {
        for batch in [&mut self.sending, &mut self.filling].into_iter().flatten() {
            batch.attributes = attributes.over(batch.attributes);
            if let Some(size) = size {
                batch.extents.erase(&(size..u64::MAX));
                batch.id = None;
                self.append_end = None;
            }
        }
    }
}

impl State {
    pub(crate) fn discard_writes(&mut self, reason: &str) {
        if !std::mem::take(&mut self.unsent).is_empty() {
            // The kernel's pages still have them.
            self.foreign_edits += 1;
            tracing::error!(inode = self.inode.number, "writes to a file are discarded: {reason}");
        }
    }
}
