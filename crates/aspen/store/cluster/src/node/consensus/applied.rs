//! Caches the revision, log time and feature level of the last applied batch, for readers that avoid the
//! store's lock.
//!
//! Invariant: one task applies batches, so each value read is from the same batch as the previous read, or a
//! later batch.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use aspen_api::{Level, RequestId, Revision};
use aspen_kv::{Header, HistoryPolicy, may_be_due};
use net_types::{Instant, lock};
use tokio::sync::Notify;

use super::checkpoint::CheckpointTrigger;
use crate::limits::{HISTORY_DISK_PARTS, LOW_DISK_HISTORY_BYTES, SYSTEM_HISTORY_DISK_PARTS};
use crate::state::{AppliedBatch, Store, StoreError};

/// Log time as the state has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AppliedTime {
    /// The newest stamp applied, in milliseconds.
    pub(crate) log_time_ms: u64,
    /// The term of the entry with that stamp.
    pub(crate) term: u64,
    /// When an entry with a stamp was last applied, so not before it was stamped.
    pub(crate) at: Instant,
}

/// What the state tells after each batch.
pub(crate) struct AppliedState {
    time: Mutex<AppliedTime>,
    next_deadline_ms: AtomicU64,
    /// Newest revision of which an answer was forgotten.
    forgotten_revision: AtomicU64,
    revision: AtomicU64,
    level: AtomicU32,
    /// Tells of each batch.
    moved: Notify,
    due: Notify,
    history: HistoryPolicy,
    /// Whether the disks are almost full.
    is_low: AtomicBool,
    /// Free bytes on this member's disk.
    available_bytes: AtomicU64,
    /// When the next checkpoint is due.
    pub(crate) checkpoint: CheckpointTrigger,
}

impl AppliedState {
    /// What `store` has applied by now.
    pub(crate) fn new(
        store: &Store,
        checkpoint: CheckpointTrigger,
        history: HistoryPolicy,
        now: Instant,
    ) -> Result<Self, StoreError> {
        let state = Self {
            time: Mutex::new(AppliedTime { log_time_ms: 0, term: 0, at: now }),
            next_deadline_ms: AtomicU64::new(u64::MAX),
            forgotten_revision: AtomicU64::new(0),
            revision: AtomicU64::new(0),
            level: AtomicU32::new(Level::FIRST.0),
            moved: Notify::new(),
            due: Notify::new(),
            history,
            is_low: AtomicBool::new(false),
            available_bytes: AtomicU64::new(u64::MAX),
            checkpoint,
        };
        // What the log holds beyond the state follows.
        let stamped_in = store.applied().map(|id| id.term);
        let batch = AppliedBatch { memory_bytes: 0, stamped_in };
        state.note(store.view()?.header(), batch, now);
        Ok(state)
    }

    /// Takes in the state after a batch. Called while it is applied, so it does not block.
    pub(crate) fn note(&self, header: &Header, batch: AppliedBatch, now: Instant) {
        if let Some(term) = batch.stamped_in {
            *lock(&self.time) = AppliedTime { log_time_ms: header.log_time_ms, term, at: now };
        }
        let before = self.next_deadline_ms.swap(header.next_deadline_ms, Ordering::Relaxed);
        self.forgotten_revision.store(header.forgotten_revision.0, Ordering::Relaxed);
        self.revision.store(header.applied_revision.0, Ordering::Relaxed);
        self.moved.notify_waiters();
        if self.level.swap(header.level.0, Ordering::Relaxed) != header.level.0 {
            tracing::info!(level = %header.level, "the feature level of the cluster");
        }
        if header.next_deadline_ms < before || may_be_due(header, &self.history()) {
            self.due.notify_one();
        }
        self.checkpoint.note(header.applied_revision.0, batch.memory_bytes);
    }

    /// Waits until maintenance may be due sooner than before. For one task.
    pub(crate) async fn maintenance_due(&self) {
        self.due.notified().await;
    }

    /// How much history is kept at present: superseded versions are the first that is given up for space.
    pub(crate) fn history(&self) -> HistoryPolicy {
        let free_space = if self.is_low.load(Ordering::Relaxed) {
            0
        } else {
            self.available_bytes.load(Ordering::Relaxed)
        };
        let part = |parts: u64| (free_space / parts).max(LOW_DISK_HISTORY_BYTES);
        HistoryPolicy {
            bytes: self.history.bytes.min(part(HISTORY_DISK_PARTS)),
            system_bytes: self.history.system_bytes.min(part(SYSTEM_HISTORY_DISK_PARTS)),
            ..self.history
        }
    }

    /// Notes the free bytes on the disk. The next batch has the history follow them.
    pub(crate) fn set_available(&self, bytes: u64) {
        self.available_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Notes whether the disks are almost full.
    pub(crate) fn set_low(&self, is_low: bool) {
        if !self.is_low.swap(is_low, Ordering::Relaxed) && is_low {
            self.due.notify_one();
        }
    }

    /// The newest revision applied.
    pub(crate) fn revision(&self) -> Revision {
        Revision(self.revision.load(Ordering::Relaxed))
    }

    /// Returns once a revision is applied.
    pub(crate) async fn reached(&self, revision: Revision) {
        loop {
            let moved = self.moved.notified();
            if self.revision() >= revision {
                return;
            }
            moved.await;
        }
    }

    /// The feature level of the cluster, as far as it is applied here.
    pub(crate) fn level(&self) -> Level {
        Level(self.level.load(Ordering::Relaxed))
    }

    /// Log time of the state, and whether anything in it expires.
    pub(crate) fn log_time(&self) -> (AppliedTime, bool) {
        let deadline = self.next_deadline_ms.load(Ordering::Relaxed);
        (*lock(&self.time), deadline < u64::MAX)
    }

    /// Whether an id is older than answers that were forgotten, so that it may be refused.
    pub(crate) fn may_be_too_old(&self, id: RequestId) -> bool {
        id.since.0 < self.forgotten_revision.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::Arc;

    use futures_util::FutureExt;
    use net_disk::MemoryDisk;

    use super::*;
    use crate::node::config::CheckpointPolicy;

    #[test]
    fn maintenance_is_announced_when_a_deadline_moves_forward() {
        let at = |ms: u64| Instant::from_nanos(ms * 1_000_000);
        let store = Store::open(Arc::new(MemoryDisk::new()), 1 << 20, Level::TOP).unwrap();
        let checkpoint = CheckpointTrigger::new(CheckpointPolicy::default(), 1, 0);
        let state = AppliedState::new(&store, checkpoint, HistoryPolicy::default(), at(0)).unwrap();
        let note = |next_deadline_ms, is_stamped: bool| {
            let header = Header { log_time_ms: 7, next_deadline_ms, ..Header::default() };
            let stamped_in = is_stamped.then_some(3);
            state.note(&header, AppliedBatch { memory_bytes: 0, stamped_in }, at(5));
            state.maintenance_due().now_or_never().is_some()
        };
        assert!(note(900, false));
        assert_eq!(
            state.log_time().0,
            AppliedTime { log_time_ms: 0, term: 0, at: at(0) },
            "no stamp"
        );
        assert!(!note(900, true), "the same");
        assert_eq!(state.log_time(), (AppliedTime { log_time_ms: 7, term: 3, at: at(5) }, true));
        assert!(!note(u64::MAX, true), "it is gone");
        assert!(!state.log_time().1);
        assert!(note(950, true));
    }

    #[test]
    fn history_is_given_up_while_disks_are_almost_full() {
        let store = Store::open(Arc::new(MemoryDisk::new()), 1 << 20, Level::TOP).unwrap();
        let checkpoint = CheckpointTrigger::new(CheckpointPolicy::default(), 1, 0);
        let usual = HistoryPolicy::default();
        let now = Instant::from_nanos(0);
        let state = AppliedState::new(&store, checkpoint, usual, now).unwrap();
        let is_due = || state.maintenance_due().now_or_never().is_some();
        assert!((state.history(), is_due()) == (usual, false));
        state.set_low(true);
        assert!(is_due());
        assert_eq!(state.history().bytes, LOW_DISK_HISTORY_BYTES);
        assert_eq!(state.history().system_bytes, LOW_DISK_HISTORY_BYTES);
        let mut header = Header::default();
        header.systems.bytes = LOW_DISK_HISTORY_BYTES + 1;
        header.systems.written_rows = 1;
        state.note(&header, AppliedBatch { memory_bytes: 0, stamped_in: Some(1) }, now);
        assert!(is_due(), "after each batch that adds some");
        state.set_low(false);
        assert!((state.history(), is_due()) == (usual, false));
        state.set_available(HISTORY_DISK_PARTS << 25);
        assert_eq!(state.history().bytes, 1 << 25, "history alone never fills a disk");
    }
}
