//! The mutable state of a log: index, cache, segments and the writer's queue.
//!
//! Invariants:
//! - An entry enters the index, the cache and the queue at the same time.
//! - The cache holds the newest entries, including all unwritten entries.
//! - Records are queued in the order of their positions.
//! - Only the newest segment grows.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;

use net_disk::DiskFile;
use net_types::Histogram;

use crate::cache::Cache;
use crate::entry::{EntryId, LogEntry, RecordKind, StoredVote};
use crate::error::LogError;
use crate::index::{Index, Position};
use crate::record::{
    ChainHash, RECORD_ALIGN, RecordHeader, SEGMENT_HEADER_BYTES, SegmentHeader, chain, record_bytes,
};
use crate::recover::Recovered;
use crate::segment::{Segment, capacity_for};

/// Sizes of a log. It takes `cache_bytes`, one batch, and 12 bytes an entry of memory at most.
#[derive(Clone, Copy, Debug)]
pub struct LogOptions {
    /// Bytes of a segment. Purging frees whole segments; each costs two more syncs.
    pub segment_bytes: u64,
    /// Bytes of the first segment of an opening, if that is less. A log that stays small then reserves little.
    pub first_segment_bytes: u64,
    /// Bytes that a segment may have if the log grows: each is twice as large as the one before, from the
    /// opening on, until it is about as large as the entries that the log keeps.
    pub max_segment_bytes: u64,
    /// Bytes of durable entries that stay in memory, for followers that keep up.
    pub cache_bytes: usize,
    /// Bytes of payload that one read for replication returns at most, beyond its first entry.
    pub read_bytes: usize,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 8 << 20,
            first_segment_bytes: u64::MAX,
            max_segment_bytes: 8 << 20,
            cache_bytes: 8 << 20,
            read_bytes: 1 << 20,
        }
    }
}

/// The part of a segment that new ones have on a disk that is almost full.
const LOW_SPACE_DIVISOR: u64 = 32;
/// The factor by which segments grow until they have [`LogOptions::segment_bytes`].
const EARLY_GROWTH: u64 = 16;

/// What a log has done since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogCounters {
    /// Entries appended.
    pub entries: u64,
    /// Bytes written, headers and padding included.
    pub bytes: u64,
    /// Syncs of segments, and how long each took.
    pub syncs: Histogram,
    /// Segments opened.
    pub segments: u64,
}

/// A step of the writer's work.
#[derive(Debug)]
pub(crate) enum Op {
    /// Open a segment's file and make its header durable.
    Open(Arc<Segment>, Vec<u8>),
    /// Write records at an offset.
    Write(Arc<Segment>, u64, Vec<u8>),
    /// Remove the files of segments.
    Remove(Vec<Arc<Segment>>),
    /// Close a segment's file until the next write.
    Close(Arc<Segment>),
}

/// A point of the log below which everything is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DurablePoint {
    sequence: u64,
    offset: u64,
    /// Index after the last durable entry.
    next: u64,
}

/// A failed write. `io::Error` cannot be cloned, so each completion gets a copy made of this.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    kind: io::ErrorKind,
    text: String,
}

impl Failure {
    pub(crate) fn new(error: &io::Error) -> Self {
        Self { kind: error.kind(), text: error.to_string() }
    }

    pub(crate) fn to_io(&self) -> io::Error {
        io::Error::new(self.kind, self.text.clone())
    }
}

/// What the writer does between two checks of the queue.
pub(crate) struct Batch<D> {
    /// The work that is left, in the order in which it was queued.
    pub ops: VecDeque<Op>,
    /// To be called once it is durable.
    pub completions: Vec<D>,
    /// To be called once it is written.
    pub early: Vec<D>,
    /// Whether it may stay in the system's cache: only [`Batch::early`] waits for it.
    pub is_buffered: bool,
    /// The file that earlier batches wrote and did not sync.
    pub dirty: Option<Arc<dyn DiskFile>>,
    /// The end of the batch.
    pub end: DurablePoint,
}

/// The state of a log.
pub(crate) struct State<D> {
    pub log_id: [u8; 16],
    /// Number of this opening, counted from 1.
    pub opening: u64,
    /// See [`Recovered::membership_next`].
    pub membership_next: u64,
    /// The entries, the vote and the commit index.
    pub index: Index,
    /// The newest entries.
    pub cache: Cache,
    segments: BTreeMap<u64, Arc<Segment>>,
    /// The newest segment.
    active: Arc<Segment>,
    /// Offset in it at which the next record will stand.
    end: u64,
    /// Whether its file is closed once the queue is done.
    is_file_closed: bool,
    queue: VecDeque<Op>,
    /// To be called when everything queued is durable.
    pub completions: Vec<D>,
    /// To be called when everything queued is written.
    pub early: Vec<D>,
    /// Whether the next batch is synced although only [`State::early`] waits for it.
    pub wants_sync: bool,
    /// The file that was written since its last sync.
    dirty: Option<Arc<dyn DiskFile>>,
    /// Index after the last written entry.
    written_next: u64,
    durable: DurablePoint,
    /// Smallest index truncated since the current batch began.
    truncated_from: u64,
    /// Whether the writer waits to be woken.
    pub idle: bool,
    /// Whether the writer ends once nothing is queued.
    pub closing: bool,
    /// What waits for free space on the disk, and whether it is to be tried again.
    waiting: Option<Batch<D>>,
    is_retry_due: bool,
    /// Whether a batch waits for free space instead of failing.
    pub waits_for_space: bool,
    /// Bytes of the next segment.
    next_bytes: u64,
    /// Bytes that a new segment has at most, unless it is frugal or its first record needs more.
    pub segment_limit: u64,
    /// The first segment of this opening. The unused ends of earlier ones take no space.
    pub first_opened: u64,
    /// Whether new segments are small, since the disk is almost full.
    pub is_frugal: bool,
    /// The first failed write.
    pub failure: Option<Failure>,
    /// The first entry that could not be read since its record is damaged, and the error.
    pub damage: Option<(u64, String)>,
    /// Whether a scrub has found the file of the newest segment missing or cut off.
    pub is_end_lost: bool,
    /// Purged segments whose files could not be removed yet, oldest first.
    pub unremoved: VecDeque<Arc<Segment>>,
    /// Counters since the log was opened.
    pub counters: LogCounters,
    options: LogOptions,
}

impl<D> State<D> {
    /// The state after recovery, with a new segment queued for opening.
    pub(crate) fn new(
        log_id: [u8; 16],
        options: LogOptions,
        is_frugal: bool,
        recovered: Option<Recovered>,
    ) -> Self {
        let Recovered { index, segments, end, opening, membership_next, .. } =
            recovered.unwrap_or_default();
        // A segment without records is replaced, so that idle restarts do not pile up files. It is
        // not continued, because a torn write may have left records after its header.
        let is_unused = segments.len() > 1 && end == SEGMENT_HEADER_BYTES as u64;
        let active = segments
            .last()
            .cloned()
            .unwrap_or_else(|| Arc::new(Segment::new(&log_id, 0, options.segment_bytes, 0)));
        let durable =
            DurablePoint { sequence: active.sequence, offset: end, next: index.range().end };
        let is_new = segments.is_empty();
        let mut state = Self {
            log_id,
            opening: opening + 1,
            membership_next,
            index,
            cache: Cache::default(),
            segments: segments.into_iter().map(|s| (s.sequence, s)).collect(),
            active,
            end,
            is_file_closed: false,
            queue: VecDeque::new(),
            completions: Vec::new(),
            early: Vec::new(),
            wants_sync: false,
            dirty: None,
            written_next: durable.next,
            durable,
            truncated_from: u64::MAX,
            idle: false,
            closing: false,
            waiting: None,
            is_retry_due: false,
            waits_for_space: false,
            next_bytes: options.first_segment_bytes.min(options.segment_bytes),
            segment_limit: u64::MAX,
            first_opened: 0,
            is_frugal,
            failure: None,
            damage: None,
            is_end_lost: false,
            unremoved: VecDeque::new(),
            counters: LogCounters::default(),
            options,
        };
        match (is_new, is_unused) {
            (true, _) => state.open_segment(0, 0, 0),
            (false, true) => {
                let sequence = state.active.sequence;
                let previous_end = state.active.previous_end;
                state.open_segment(sequence, previous_end, 0);
            }
            (false, false) => state.roll(0),
        }
        state.first_opened = state.active.sequence;
        state.check_invariants();
        state
    }

    /// Continues in the next segment, which will hold a record of `record_bytes`.
    fn roll(&mut self, record_bytes: usize) {
        self.open_segment(self.active.sequence + 1, self.end, record_bytes);
    }

    fn open_segment(&mut self, sequence: u64, previous_end: u64, record_bytes: usize) {
        let least = self.options.segment_bytes / LOW_SPACE_DIVISOR;
        let limit = if self.is_frugal { 0 } else { self.segment_limit / least.max(1) * least };
        let capacity = capacity_for(self.next_bytes.min(limit.max(least)), record_bytes);
        self.next_bytes = if self.next_bytes < self.options.segment_bytes {
            (capacity.max(self.next_bytes) * EARLY_GROWTH).min(self.options.segment_bytes)
        } else {
            // Only whole segments are freed, so a log that keeps little must not get large ones.
            let wanted = (self.next_bytes * 2).min(self.kept_bytes().next_power_of_two());
            wanted.max(self.options.segment_bytes).min(self.options.max_segment_bytes)
        };
        let header = SegmentHeader {
            log_id: self.log_id,
            sequence,
            previous_end,
            last: self.index.last(),
            head: self.index.head,
            purged: self.index.purged(),
            vote: self.index.vote,
            committed_next: self.index.committed_next,
            capacity,
            opening: self.opening,
        };
        let segment = Arc::new(Segment::new(&self.log_id, sequence, capacity, previous_end));
        self.segments.insert(sequence, segment.clone());
        self.active = segment.clone();
        self.end = SEGMENT_HEADER_BYTES as u64;
        self.counters.segments += 1;
        self.queue.push_back(Op::Open(segment, header.encode()));
    }

    /// Queues a record after the last one and returns its position.
    fn push(
        &mut self,
        kind: RecordKind,
        [term, index]: [u64; 2],
        hash: ChainHash,
        payload: &[u8],
    ) -> Result<Position, LogError> {
        let payload_bytes = u32::try_from(payload.len())
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "record too large"))?;
        let size = record_bytes(payload.len());
        if self.end + size as u64 > self.active.capacity {
            self.roll(size);
        }
        let durable_units = if self.durable.sequence == self.active.sequence {
            (self.durable.offset / RECORD_ALIGN as u64) as u32
        } else {
            0
        };
        let committed_next = self.index.committed_next;
        let header =
            RecordHeader { kind, payload_bytes, durable_units, term, index, committed_next, hash };
        let position = Position::new(self.active.sequence, self.end, payload_bytes);
        let seed = self.active.seed;
        match self.queue.back_mut() {
            Some(Op::Write(segment, offset, bytes))
                if segment.sequence == self.active.sequence
                    && *offset + bytes.len() as u64 == self.end =>
            {
                header.encode(payload, seed, bytes);
            }
            _ => {
                let mut bytes = Vec::with_capacity(size);
                header.encode(payload, seed, &mut bytes);
                self.queue.push_back(Op::Write(self.active.clone(), self.end, bytes));
            }
        }
        self.end += size as u64;
        self.is_file_closed = false;
        self.counters.bytes += size as u64;
        Ok(position)
    }

    /// Appends an entry.
    pub(crate) fn push_entry(&mut self, entry: LogEntry) -> Result<(), LogError> {
        let id = entry.id;
        if let Some(expected) = self.index.next()
            && expected != id.index
        {
            return Err(LogError::Gap { expected, found: id.index });
        }
        let hash = chain(&self.index.head, id, entry.kind, &entry.payload);
        let position = self.push(entry.kind, [id.term, id.index], hash, &entry.payload)?;
        self.index.push(id, position, hash);
        self.cache.push(entry, hash);
        self.counters.entries += 1;
        self.check_invariants();
        Ok(())
    }

    /// Replaces the vote.
    pub(crate) fn push_vote(&mut self, vote: StoredVote) -> Result<(), LogError> {
        let flag = [u8::from(vote.committed)];
        let head = self.index.head;
        self.push(RecordKind::Vote, [vote.term, vote.node], head, &flag)?;
        self.index.vote = Some(vote);
        Ok(())
    }

    /// Drops entries from index `from` on; `head` is the hash of the entry before it.
    pub(crate) fn push_truncate(&mut self, from: u64, head: ChainHash) -> Result<(), LogError> {
        let term = from.checked_sub(1).and_then(|kept| self.index.term(kept)).unwrap_or(0);
        self.push(RecordKind::Truncate, [term, from], head, &[])?;
        self.index.truncate(from, head);
        self.cache.truncate(from);
        self.truncated_from = self.truncated_from.min(from);
        self.durable.next = self.durable.next.min(from);
        self.written_next = self.written_next.min(from);
        self.check_invariants();
        Ok(())
    }

    /// Drops entries up to `id`, whose hash is `base`.
    pub(crate) fn push_purge(&mut self, id: EntryId, base: ChainHash) -> Result<(), LogError> {
        let past_end = self.index.last().is_none_or(|last| id.index > last.index);
        let head = if past_end { base } else { self.index.head };
        self.push(RecordKind::Purge, [id.term, id.index], head, &[])?;
        self.index.purge(id, base);
        self.cache.purge(id.index + 1);
        self.check_invariants();
        Ok(())
    }

    /// Bytes of all files.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.segments.values().map(|segment| segment.capacity).sum()
    }

    /// Bytes of the files that take space on the disk.
    pub(crate) fn disk_bytes(&self) -> u64 {
        let pairs = self.segments.values().zip(self.segments.values().skip(1));
        let old = pairs.take_while(|(segment, _)| segment.sequence < self.first_opened);
        let unused = old.map(|(segment, next)| segment.capacity.saturating_sub(next.previous_end));
        self.file_bytes() - unused.sum::<u64>()
    }

    /// Bytes of the records from the oldest entry on.
    pub(crate) fn kept_bytes(&self) -> u64 {
        let Some(first) = self.index.position(self.index.range().start) else { return 0 };
        let later = self.segments.range(u64::from(first.sequence) + 1..);
        let ends: u64 = later.map(|(_, segment)| segment.previous_end).sum();
        (ends + self.end).saturating_sub(first.offset())
    }

    /// The first segment from a number on that has durable bytes, and where these end.
    pub(crate) fn durable_segment(&self, from: u64) -> Option<(Arc<Segment>, u64)> {
        let mut segments = self.segments.range(from..).map(|(_, segment)| segment);
        let segment = segments.next().filter(|it| it.sequence <= self.durable.sequence)?;
        let end = if segment.sequence == self.durable.sequence {
            self.durable.offset
        } else {
            segments.next()?.previous_end
        };
        (end > 0).then(|| (segment.clone(), end))
    }

    /// The bytes of records with these payloads, unless they fit into the newest segment.
    pub(crate) fn overflow(&self, payload_bytes: impl Iterator<Item = usize>) -> Option<u64> {
        let bytes = payload_bytes.map(|bytes| record_bytes(bytes) as u64).sum();
        Some(bytes).filter(|bytes| self.end + bytes > self.active.capacity)
    }

    /// Queues the removal of the segments before the oldest entry.
    pub(crate) fn drop_segments(&mut self) {
        let keep = self.index.oldest_sequence().map_or(self.active.sequence, u64::from);
        let keep = keep.min(self.active.sequence);
        let kept = self.segments.split_off(&keep);
        let dropped = std::mem::replace(&mut self.segments, kept);
        if !dropped.is_empty() {
            self.queue.push_back(Op::Remove(dropped.into_values().collect()));
        }
    }

    /// Queues the closing of the newest segment's file. Returns whether that file was open.
    pub(crate) fn close_file(&mut self) -> bool {
        // A damaged file may have lost its name, and could not be opened again.
        let is_due = !self.is_file_closed && self.damage.is_none();
        if is_due {
            self.is_file_closed = true;
            self.queue.push_back(Op::Close(self.active.clone()));
        }
        is_due
    }

    /// The segment before one.
    pub(crate) fn before(&self, sequence: u64) -> Option<Arc<Segment>> {
        self.segments.range(..sequence).next_back().map(|(_, segment)| segment.clone())
    }

    /// The segment that holds `position`.
    pub(crate) fn segment(&self, position: Position) -> Result<Arc<Segment>, LogError> {
        self.segments.get(&u64::from(position.sequence)).cloned().ok_or(LogError::Corrupt {
            sequence: position.sequence.into(),
            offset: position.offset(),
            what: "segment missing",
            from: self.index.range().start,
        })
    }

    /// Whether there is anything that the writer can do now.
    pub(crate) fn has_work(&self) -> bool {
        match self.waiting {
            Some(_) => self.is_retry_due,
            None => {
                let is_empty = self.queue.is_empty() && self.completions.is_empty();
                !is_empty || !self.early.is_empty() || self.wants_sync
            }
        }
    }

    /// Whether a batch waits for free space on the disk.
    pub(crate) fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// Lets the writer try again what waits for free space.
    pub(crate) fn retry(&mut self) {
        self.is_retry_due = true;
    }

    /// Takes everything queued, or first what waited for free space, unless nothing can be done.
    pub(crate) fn begin_batch(&mut self) -> Option<Batch<D>> {
        if !self.has_work() {
            return None;
        }
        self.is_retry_due = false;
        if let Some(batch) = self.waiting.take() {
            return Some(batch);
        }
        self.truncated_from = u64::MAX;
        let next = self.index.range().end;
        let wants_sync = std::mem::take(&mut self.wants_sync);
        Some(Batch {
            ops: std::mem::take(&mut self.queue),
            is_buffered: !wants_sync && self.completions.is_empty() && !self.early.is_empty(),
            completions: std::mem::take(&mut self.completions),
            early: std::mem::take(&mut self.early),
            dirty: self.dirty.take(),
            end: DurablePoint { sequence: self.active.sequence, offset: self.end, next },
        })
    }

    /// Keeps the rest of a batch until there is free space for it. Nothing after it is written before.
    pub(crate) fn hold(&mut self, batch: Batch<D>) {
        self.waiting = Some(batch);
    }

    /// Ends a batch: everything below its end is written, and durable unless a file is still `dirty`, or the
    /// log has failed.
    pub(crate) fn end_batch(
        &mut self,
        result: Result<DurablePoint, Failure>,
        dirty: Option<Arc<dyn DiskFile>>,
    ) {
        match result {
            Ok(end) => {
                // Entries that were replaced during the batch are not written with their new
                // content.
                let next = end.next.min(self.truncated_from);
                if dirty.is_none() {
                    self.durable = DurablePoint { next, ..end };
                }
                self.dirty = dirty;
                self.written_next = next;
                self.cache.evict(next, self.options.cache_bytes);
            }
            Err(failure) => {
                self.failure.get_or_insert(failure);
            }
        }
        self.check_invariants();
    }

    /// Index after the last durable entry.
    pub(crate) fn durable_next(&self) -> u64 {
        self.durable.next
    }

    /// Whether the writer is to be woken for new work. It counts as woken from then on.
    pub(crate) fn take_idle(&mut self) -> bool {
        std::mem::take(&mut self.idle)
    }

    /// Panics, in debug builds, if an invariant does not hold.
    fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        self.index.check_invariants();
        self.cache.check_invariants(self.index.range().end);
        let segments = self.segments.values();
        segments.zip(self.segments.values().skip(1)).for_each(|(one, next)| one.check_next(next));
        let newest = self.segments.last_key_value().map(|(sequence, _)| *sequence);
        assert_eq!(newest, Some(self.active.sequence), "the newest segment is the active one");
        assert!(self.end <= self.active.capacity, "records end within their segment");
        assert!(self.end.is_multiple_of(RECORD_ALIGN as u64), "records are aligned");
        let end = (self.active.sequence, self.end);
        assert!((self.durable.sequence, self.durable.offset) <= end, "what is durable was queued");
        let oldest = self.index.oldest_sequence().map(u64::from);
        assert!(
            oldest.is_none_or(|oldest| self.segments.contains_key(&oldest)),
            "the oldest entry has a segment"
        );
    }
}
