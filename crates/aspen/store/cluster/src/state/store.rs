//! Holds the current state of the Raft state machine, and gives readers consistent views of that state.
//!
//! There are two locks:
//! - The state lock is held while a small batch of log entries is applied in memory, and never during disk
//!   I/O.
//! - The writer lock is taken first. It is held for a large batch, and at the start and end of a checkpoint.
//!   The heartbeat thread never waits for it.
//!
//! Invariant: after a batch fails to apply, the state rejects all reads and batches.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use aspen_api::Level;
use aspen_kv::{Header, View, Watchers, load_header};
use net_disk::Disk;
use net_disk::limits::DISK_RESERVE_DIVISOR;
use net_log::EntryId;
use net_lsm::{Tree, TreeOptions, WrittenBytes};
use net_types::lock;
use tokio::sync::Notify;

use super::error::StoreError;
use super::progress::Progress;
use super::tables::StoreTables;
use crate::condition::ensure;
use crate::limits::{LOW_DISK_HISTORY_BYTES, MAX_STATE_MEMORY_BYTES, MAX_UNMERGED_RUNS};

/// The state at one moment. Shared by all readers until the next batch is applied.
#[derive(Clone)]
pub struct StoreView {
    pub(super) tables: StoreTables,
    pub(super) header: Header,
    pub(super) progress: Progress,
}

impl StoreView {
    /// The store as readers see it.
    pub fn view(&self) -> View<'_, StoreTables> {
        // Deadlines are judged by log time alone, so that no later leader shows what an earlier
        // one did not.
        View::with_header(&self.tables, self.header.clone(), 0)
    }

    /// What the store knows of itself.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The last entry applied in it.
    pub fn applied(&self) -> Option<EntryId> {
        self.progress.applied
    }

    pub(crate) fn progress(&self) -> &Progress {
        &self.progress
    }

    /// The store's rows as they are; equal states have equal rows.
    pub fn tables(&self) -> &StoreTables {
        &self.tables
    }
}

/// What a batch changed, apart from the store's header.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppliedBatch {
    /// Memory that a checkpoint begun now frees, about; 0 while one is being written.
    pub memory_bytes: usize,
    /// Term of the last command in it, each of which has a stamp of log time; if it replaced the state,
    /// that of the last entry. `None` if log time is as it was.
    pub stamped_in: Option<u64>,
}

/// Told after each batch.
type Listener = Box<dyn Fn(&Header, AppliedBatch) + Send + Sync>;

/// The newest state.
pub(super) struct Current {
    pub(super) state: StoreView,
    /// The same for readers, once one has asked for it.
    pub(super) view: Option<Arc<StoreView>>,
    /// Why a batch could not be applied. It may have left a part of itself behind, so nothing is
    /// read or applied any more.
    pub(super) failure: Option<String>,
}

impl Current {
    pub(super) fn new(tables: StoreTables, progress: Progress) -> Result<Self, StoreError> {
        let header = load_header(&tables)?;
        Ok(Self { state: StoreView { tables, header, progress }, view: None, failure: None })
    }

    pub(super) fn ensure_intact(&self) -> Result<(), StoreError> {
        match &self.failure {
            None => Ok(()),
            Some(text) => Err(StoreError::Io(io::Error::other(text.clone()))),
        }
    }

    /// The header and the progress name the same entry, and no later one is durable.
    pub(super) fn check_invariants(&self, durable_next: u64) {
        let index = self.state.progress.applied.map_or(0, |id| id.index);
        assert_eq!(self.state.header.applied_revision.0, index, "header and progress differ");
        assert!(
            durable_next <= next_of(self.state.progress.applied),
            "an entry is durable too early"
        );
    }
}

/// How much more than usual memory holds of deleted values for which the disk has no space, until a
/// compaction gives them up.
const DELETED_MEMORY_FACTOR: usize = 4;
/// The part of a disk that is less than what a checkpoint may take of its reserve.
const SAFE_CHECKPOINT_DISK_PARTS: u64 = 12;
const _: () = assert!(SAFE_CHECKPOINT_DISK_PARTS * 3 > DISK_RESERVE_DIVISOR * 4);

/// The state of a node.
pub(crate) struct Store {
    pub(super) tree: Tree,
    pub(super) current: Mutex<Current>,
    /// Held by what changes the state, also while a received snapshot replaces it on the disk; taken before
    /// `current`.
    pub(super) changing: Mutex<()>,
    /// Index after the last entry that a crash cannot take back.
    pub(super) durable_next: AtomicU64,
    listener: OnceLock<Listener>,
    /// Tasks that wait for changes of keys.
    pub(crate) watchers: Arc<Watchers>,
    /// Held by the one task that writes files.
    writing: Arc<tokio::sync::Mutex<()>>,
    /// Told after each checkpoint.
    pub(super) written: Notify,
    /// Why a read of the files failed, once one has.
    damage: OnceLock<String>,
    is_low: AtomicBool,
    /// Memory for rows that a checkpoint on a full disk surely has space for.
    calm_bytes: usize,
    /// See [`Store::strain`].
    strain: AtomicU32,
    /// The highest feature level that this program understands.
    pub(super) top: Level,
    /// Batches applied so far, and the microseconds that they took.
    pub(super) batches: AtomicU64,
    pub(super) batch_us: AtomicU64,
}

/// Index after the last applied entry.
pub(crate) fn next_of(applied: Option<EntryId>) -> u64 {
    applied.map_or(0, |id| id.index + 1)
}

/// Refuses a state that this program does not understand.
pub(super) fn ensure_level(level: Level, top: Level) -> Result<(), StoreError> {
    let what = || "the cluster's state".into();
    ensure(level <= top, || StoreError::TooNew { what: what(), level, top })
}

impl Store {
    /// Opens the state in the folder `disk`, or starts it if the folder is empty. `cache_bytes` bounds
    /// what stays in memory of the files.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        cache_bytes: usize,
        top: Level,
    ) -> Result<Arc<Self>, StoreError> {
        let disk_bytes = disk.usage()?.total_bytes;
        let calm_bytes =
            usize::try_from(disk_bytes / SAFE_CHECKPOINT_DISK_PARTS).unwrap_or(usize::MAX);
        let calm_bytes = calm_bytes.min(MAX_STATE_MEMORY_BYTES);
        let tree = Tree::open(disk, TreeOptions { cache_bytes, ..TreeOptions::default() })?;
        let progress = Progress::of_note(tree.note())?;
        let durable_next = AtomicU64::new(next_of(progress.applied));
        let tables = StoreTables::of_files(tree.view());
        // Reading the header now tells a damaged or newer state before the node takes part.
        let current = Current::new(tables, progress)?;
        ensure_level(current.state.header.level, top)?;
        Ok(Arc::new(Self {
            tree,
            current: Mutex::new(current),
            changing: Mutex::new(()),
            durable_next,
            listener: OnceLock::new(),
            watchers: Arc::default(),
            writing: Arc::default(),
            written: Notify::new(),
            damage: OnceLock::new(),
            is_low: AtomicBool::new(false),
            calm_bytes,
            strain: AtomicU32::new(0),
            top,
            batches: AtomicU64::new(0),
            batch_us: AtomicU64::new(0),
        }))
    }

    /// The newest state.
    pub(crate) fn view(&self) -> Result<Arc<StoreView>, StoreError> {
        let mut current = lock(&self.current);
        current.ensure_intact()?;
        if let Some(view) = &current.view {
            return Ok(view.clone());
        }
        let view = Arc::new(current.state.clone());
        current.view = Some(view.clone());
        Ok(view)
    }

    /// Removes what a crash has left behind in the folder, once it is known to be this node's.
    pub(crate) fn tidy(&self) -> Result<(), StoreError> {
        Ok(self.tree.tidy()?)
    }

    /// Ends the merging of files, so that another may open the folder. Blocks on the medium.
    pub(crate) fn close(&self) {
        self.tree.close();
    }

    /// Notes that the files cannot be read.
    pub(crate) fn note_damage(&self, error: &impl ToString) {
        self.damage.get_or_init(|| error.to_string());
    }

    /// Why the files cannot be read, as far as that was noticed.
    pub(crate) fn damage(&self) -> Option<&str> {
        self.damage.get().map(String::as_str)
    }

    /// Waits for a checkpoint after which files may have to be merged. For one task.
    pub(crate) async fn written(&self) {
        self.written.notified().await;
    }

    /// Held for as long as files are written.
    pub(crate) async fn begin_writing(&self) -> tokio::sync::OwnedMutexGuard<()> {
        self.writing.clone().lock_owned().await
    }

    pub(crate) fn progress(&self) -> Progress {
        lock(&self.current).state.progress.clone()
    }

    /// The last applied entry.
    pub(crate) fn applied(&self) -> Option<EntryId> {
        lock(&self.current).state.progress.applied
    }

    /// Index after the last entry that a crash cannot take back.
    pub(crate) fn durable_next(&self) -> u64 {
        self.durable_next.load(Ordering::Acquire)
    }

    /// Batches of entries applied so far, and how long that took.
    pub(crate) fn applying(&self) -> (u64, Duration) {
        let batches = &self.batches;
        let us = &self.batch_us;
        (batches.load(Ordering::Relaxed), Duration::from_micros(us.load(Ordering::Relaxed)))
    }

    /// Bytes that the files of the state take, and bytes written to them since the start.
    pub(crate) fn file_bytes(&self) -> (u64, WrittenBytes) {
        (self.tree.view().bytes(), self.tree.written())
    }

    /// Whether the disk has space for a checkpoint, with what it may take from the reserve.
    pub(crate) fn has_space(&self) -> bool {
        self.tree.available_bytes() >= self.memory_bytes() as u64
    }

    /// Whether nothing more is to be applied before a checkpoint. On a small disk that is so early that its
    /// reserve has space for one; without space, what is applied next may be what frees some.
    pub(crate) fn is_memory_full(&self) -> bool {
        let memory = self.memory_bytes();
        if memory < self.calm_bytes {
            return false;
        }
        let bound = match (self.awaits_compaction(), self.has_space()) {
            (true, false) => DELETED_MEMORY_FACTOR * MAX_STATE_MEMORY_BYTES,
            (true, true) | (false, false) => MAX_STATE_MEMORY_BYTES,
            (false, true) => self.calm_bytes,
        };
        memory >= bound
    }

    /// How far the disk is behind the writers, in thousandths of what makes them wait: for a checkpoint, since
    /// memory is full, or for a merge.
    pub(crate) fn strain(&self) -> u32 {
        self.strain.load(Ordering::Relaxed)
    }

    /// Takes in what the present state makes of it.
    pub(super) fn note_strain(&self, current: &Current) {
        let tables = &current.state.tables;
        let fraction = |part: usize, whole: usize| part.saturating_mul(1_000) / whole.max(1);
        // What gathers during a checkpoint is written by the next one, during which as much again has to fit.
        // An eighth is for writes that are under way.
        let gathered = if tables.is_frozen() { tables.newest_bytes() } else { 0 };
        let written = tables.memory_bytes() - tables.newest_bytes();
        let remaining = self.calm_bytes.saturating_sub(written).min(self.calm_bytes / 2);
        let strain = fraction(gathered, remaining.saturating_sub(self.calm_bytes / 8))
            .max(fraction(tables.unmerged_runs(), MAX_UNMERGED_RUNS));
        self.strain.store(u32::try_from(strain).unwrap_or(u32::MAX), Ordering::Relaxed);
    }

    /// Notes whether the disk is almost full and history is given up for it.
    pub(crate) fn set_low(&self, is_low: bool) {
        self.is_low.store(is_low, Ordering::Relaxed);
    }

    /// Whether a checkpoint now would write history, as of keys that were just deleted, that is about to be
    /// given up.
    pub(crate) fn awaits_compaction(&self) -> bool {
        self.is_low.load(Ordering::Relaxed) && {
            let header = &lock(&self.current).state.header;
            header.users.bytes.max(header.systems.bytes) > LOW_DISK_HISTORY_BYTES
        }
    }

    /// Has the files looked at as after a checkpoint.
    pub(crate) fn check_files(&self) {
        self.written.notify_one();
    }

    /// Whether a checkpoint is being written.
    pub(crate) fn is_checkpointing(&self) -> bool {
        lock(&self.current).state.tables.is_frozen()
    }

    /// Memory that a checkpoint begun now would free, about.
    pub(crate) fn newest_bytes(&self) -> usize {
        lock(&self.current).state.tables.newest_bytes()
    }

    /// Memory that the state takes until the next checkpoint, about.
    pub(crate) fn memory_bytes(&self) -> usize {
        lock(&self.current).state.tables.memory_bytes()
    }

    /// Tells `listener` of each batch from now on; the first call counts.
    pub(crate) fn listen(&self, listener: impl Fn(&Header, AppliedBatch) + Send + Sync + 'static) {
        let _ = self.listener.set(Box::new(listener));
    }

    pub(super) fn tell(&self, header: &Header, batch: AppliedBatch) {
        if let Some(listener) = self.listener.get() {
            listener(header, batch);
        }
    }
}
