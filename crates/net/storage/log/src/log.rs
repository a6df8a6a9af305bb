//! [`Log`], the public handle: append, read, truncate and purge entries, and save votes.
//!
//! Invariants:
//! - An entry is readable as soon as [`Log::append`] accepts it, and durable when its completion reports
//!   success.
//! - After a failed write, the log rejects all writes until it is reopened.
//! - A full disk is not a failed write: appends wait, and complete after space is freed.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use crate::entry::{EntryId, Known, LogEntry, StoredVote};
use crate::error::LogError;
use crate::executor::WriterDrive;
use crate::record::anchor;
use crate::scrub::Scrubbed;
use crate::shared::Shared;
use crate::state::{LogCounters, LogOptions, State};
use crate::writer::{Completion, WriterHandle, start, start_writing};
use net_disk::Disk;

/// What a caller waits for. A written record survives a crash of the process; a durable record also survives a
/// crash of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// Written to the files, and not synced.
    Written,
    /// Synced.
    Durable,
}

/// A durable log. Clones share it; the writer ends with the last of them.
pub struct Log<D: Completion> {
    shared: Arc<Shared<D>>,
    _writer: Arc<WriterHandle<D>>,
}

impl<D: Completion> Clone for Log<D> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), _writer: self._writer.clone() }
    }
}

impl<D: Completion> Log<D> {
    /// Opens the log `log_id` in `disk`, or starts it if the folder holds none.
    ///
    /// A torn end, which was never acknowledged, is cut off. Each opening starts a new segment, so
    /// that nothing is written after torn bytes. Fails with [`LogError::Corrupt`], writing nothing,
    /// if durable bytes are damaged.
    pub fn open(
        disk: Arc<dyn Disk>,
        log_id: [u8; 16],
        options: LogOptions,
        drive: WriterDrive,
    ) -> Result<Self, LogError> {
        Self::reopen(disk, log_id, Known::default(), options, drive)
    }

    /// Opens a log that is known to have had what `known` says.
    ///
    /// Fails with [`LogError::Missing`] if it is not there and with [`LogError::Outdated`] if it has less,
    /// as an older copy does, or one without its newest segments; nothing is written then.
    pub fn reopen(
        disk: Arc<dyn Disk>,
        log_id: [u8; 16],
        known: Known,
        options: LogOptions,
        drive: WriterDrive,
    ) -> Result<Self, LogError> {
        let shared = Arc::new(Shared::recover(disk, log_id, known, options)?);
        start_writing(&shared)?;
        let handle = start(shared.clone(), drive)?;
        Ok(Self { shared, _writer: Arc::new(handle) })
    }

    /// A log whose writer moves only by [`write_batch`](crate::writer::write_batch).
    #[cfg(test)]
    pub(crate) fn open_manual(
        disk: Arc<dyn Disk>,
        log_id: [u8; 16],
        options: LogOptions,
    ) -> Result<Self, LogError> {
        let shared = Arc::new(Shared::recover(disk, log_id, Known::default(), options)?);
        start_writing(&shared)?;
        let handle = WriterHandle::manual(shared.clone());
        Ok(Self { shared, _writer: Arc::new(handle) })
    }

    #[cfg(test)]
    pub(crate) fn shared(&self) -> &Shared<D> {
        &self.shared
    }

    /// Applies `change` to the state, unless the log is closed, and queues `done` after it.
    fn write(
        &self,
        change: impl FnOnce(&mut State<D>) -> Result<(), LogError>,
        done: Option<D>,
        until: Until,
    ) -> Result<(), LogError> {
        let mut state = self.shared.lock();
        let result = match state.failure {
            Some(_) => Err(LogError::Closed),
            None => change(&mut state),
        };
        if let Err(error) = result {
            drop(state);
            if let Some(done) = done {
                done.complete(Err(io::Error::other(error.to_string())));
            }
            return Err(error);
        }
        let Some(done) = done else { return Ok(()) };
        match until {
            Until::Durable => state.completions.push(done),
            Until::Written => state.early.push(done),
        }
        let is_idle = state.take_idle();
        drop(state);
        if is_idle {
            self.shared.wake.wake();
        }
        Ok(())
    }

    /// Appends `entries`; they are readable when this returns and durable when `done` is called.
    ///
    /// The first entry must follow the last one of the log, and each of the others its predecessor.
    pub fn append(
        &self,
        entries: impl IntoIterator<Item = LogEntry>,
        done: D,
    ) -> Result<(), LogError> {
        self.append_until(entries, Until::Durable, done)
    }

    /// Appends `entries` as [`Log::append`] does; `done` is called when they are durable, or written.
    pub fn append_until(
        &self,
        entries: impl IntoIterator<Item = LogEntry>,
        until: Until,
        done: D,
    ) -> Result<(), LogError> {
        let append = |state: &mut State<D>| {
            entries.into_iter().try_for_each(|entry| state.push_entry(entry))
        };
        self.write(append, Some(done), until)
    }

    /// Stores the vote; `done` is called when it is durable.
    pub fn save_vote(&self, vote: StoredVote, done: D) -> Result<(), LogError> {
        self.write(|state| state.push_vote(vote), Some(done), Until::Durable)
    }

    /// Records the last committed entry. The next record carries it, so it costs no sync; after a
    /// crash an older value may come back.
    pub fn note_committed(&self, index: u64) {
        let mut state = self.shared.lock();
        state.index.committed_next = state.index.committed_next.max(index.saturating_add(1));
    }

    /// Drops entries from index `from` on. The next append makes it durable; a crash before that
    /// brings the entries back, as if the truncation had not happened yet.
    pub fn truncate(&self, from: u64) -> Result<(), LogError> {
        let range = self.shared.lock().index.range();
        if from >= range.end {
            return Ok(());
        }
        let head = match from.checked_sub(1).filter(|before| range.contains(before)) {
            Some(before) => self.shared.hash_of(before)?,
            None => self.shared.lock().index.base,
        };
        self.write(|state| state.push_truncate(from, head), None, Until::Durable)
    }

    /// Drops entries up to and including `id`. Segments without an entry are removed.
    ///
    /// The state that the entries led to must be durable elsewhere before this is called.
    pub fn purge(&self, id: EntryId) -> Result<(), LogError> {
        self.purge_with(id, anchor(id))
    }

    /// Like [`Log::purge`]. If the log lacks the entry, its hash chain continues from `hash`, so that later
    /// hashes equal those of the replica that has sent it.
    pub fn purge_with(&self, id: EntryId, hash: [u8; 32]) -> Result<(), LogError> {
        let is_present = self.shared.lock().index.range().contains(&id.index);
        let base = if is_present { self.shared.hash_of(id.index)? } else { hash };
        self.write(
            |state| {
                if state.index.purged().is_some_and(|purged| purged.index >= id.index) {
                    return Ok(());
                }
                state.push_purge(id, base)?;
                state.drop_segments();
                Ok(())
            },
            None,
            Until::Durable,
        )?;
        self.shared.wake_writer();
        Ok(())
    }

    /// Calls `done` when everything appended so far is durable.
    pub fn barrier(&self, done: D) -> Result<(), LogError> {
        self.write(|_| Ok(()), Some(done), Until::Durable)
    }

    /// Has everything appended so far made durable soon.
    pub fn request_sync(&self) {
        self.shared.lock().wants_sync = true;
        self.shared.wake_writer();
    }

    /// Syncs and closes the log's file soon, so that a quiet log holds none. The next write opens it again.
    pub fn close_file(&self) {
        let was_open = self.shared.lock().close_file();
        if was_open {
            self.shared.wake_writer();
        }
    }

    /// The entries of `range` that are in the log. The first is returned whatever its size, the
    /// others while the payloads of all stay within `max_bytes`.
    pub fn read(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<LogEntry>, LogError> {
        self.shared.read(range, max_bytes).inspect_err(|error| self.shared.note_damage(error))
    }

    /// Whether a read from index `from` on takes no disk.
    pub fn is_in_memory(&self, from: u64) -> bool {
        self.shared.lock().cache.get(from).is_some()
    }

    /// Recomputes the hash chain over at most `count` entries from index `from` on, from disk alone.
    ///
    /// Returns the index to continue with, or `None` at the end of what is durable.
    pub fn verify(&self, from: u64, count: u64) -> Result<Option<u64>, LogError> {
        self.shared.verify(from, count).inspect_err(|error| self.shared.note_damage(error))
    }

    /// Reads the first segment from the number `from` on, with its header, votes and dropped entries; `None`
    /// after the last one. It takes the memory of a segment. Damage shows in [`Log::damage`].
    pub fn scrub(&self, from: u64) -> io::Result<Option<Scrubbed>> {
        self.shared.scrub(from)
    }

    /// The first entry that a read found damaged since the log was opened, and the error. [`repair`] fixes a
    /// log that is closed.
    ///
    /// [`repair`]: crate::repair
    pub fn damage(&self) -> Option<(u64, String)> {
        self.shared.lock().damage.clone()
    }

    /// Whether a scrub has found the newest file missing or cut off. The next opening would lose new entries.
    pub fn is_end_lost(&self) -> bool {
        self.shared.lock().is_end_lost
    }

    /// How often the log was opened, this time included.
    pub fn opening(&self) -> u64 {
        self.shared.lock().opening
    }

    /// Whether the log held, when it was opened, a membership at or after index `from`.
    pub fn had_membership_from(&self, from: u64) -> bool {
        self.shared.lock().membership_next > from
    }

    /// The last entry, or the last purged one in a log without entries.
    pub fn last(&self) -> Option<EntryId> {
        self.shared.lock().index.last()
    }

    /// The last purged entry.
    pub fn purged(&self) -> Option<EntryId> {
        self.shared.lock().index.purged()
    }

    /// The term of an entry, or of the last purged one.
    pub fn term(&self, index: u64) -> Option<u64> {
        self.shared.lock().index.term(index)
    }

    /// The hash of an entry, or of the last purged one. It covers all earlier entries. `None` if the log lacks
    /// the entry or cannot read it.
    pub fn hash(&self, index: u64) -> Option<[u8; 32]> {
        {
            let state = self.shared.lock();
            if state.index.purged().is_some_and(|purged| purged.index == index) {
                return Some(state.index.base);
            }
            if !state.index.range().contains(&index) {
                return None;
            }
        }
        self.shared.hash_of(index).inspect_err(|error| self.shared.note_damage(error)).ok()
    }

    /// The vote.
    pub fn vote(&self) -> Option<StoredVote> {
        self.shared.lock().index.vote
    }

    /// The last entry known to be committed whose term the log still has.
    pub fn committed(&self) -> Option<EntryId> {
        let state = self.shared.lock();
        let last = state.index.last()?;
        let index = state.index.committed_next.checked_sub(1)?.min(last.index);
        state.index.term(index).map(|term| EntryId { term, index })
    }

    /// Index after the last entry that is known to be committed and durable. Neither a crash nor another
    /// leader takes one before it back, so it only rises, but for what a crash forgets of the commit point.
    pub fn settled(&self) -> u64 {
        let state = self.shared.lock();
        state.index.committed_next.min(state.durable_next())
    }

    /// The last entry of each term.
    pub fn term_ends(&self) -> Vec<EntryId> {
        self.shared.lock().index.term_ends()
    }

    /// Whether what was appended waits for free space on the disk.
    pub fn is_waiting(&self) -> bool {
        self.shared.lock().is_waiting()
    }

    /// Tries again what waits for free space on the disk.
    pub fn retry(&self) {
        self.shared.lock().retry();
        self.shared.wake_writer();
    }

    /// Whether a write waits on a full disk instead of failing.
    pub fn waits_for_space(&self) -> bool {
        self.shared.lock().waits_for_space
    }

    /// Lets writes fail from now on that find no free space, those that wait included. For the end of a node.
    pub fn stop_waiting_for_space(&self) {
        self.shared.lock().waits_for_space = false;
        self.retry();
    }

    /// Whether new segments are small, for a disk that is almost full. Each costs two syncs more.
    pub fn set_small_segments(&self, is_frugal: bool) {
        self.shared.lock().is_frugal = is_frugal;
    }

    /// Whether a write has failed; the log then takes no more writes.
    pub fn has_failed(&self) -> bool {
        self.shared.lock().failure.is_some()
    }

    /// The first of the newest entries that take at most `bytes` on the disk.
    pub fn newest_within(&self, bytes: u64) -> u64 {
        self.shared.lock().index.newest_within(bytes)
    }

    /// Bytes of the log's files, without a look at the disk.
    pub fn file_bytes(&self) -> u64 {
        self.shared.lock().file_bytes()
    }

    /// Bytes of the records from the oldest entry on: what a new replica would get.
    pub fn kept_bytes(&self) -> u64 {
        self.shared.lock().kept_bytes()
    }

    /// The part of [`Log::file_bytes`] that takes space on the disk.
    pub fn disk_bytes(&self) -> u64 {
        self.shared.lock().disk_bytes()
    }

    /// The bytes that entries with these payloads take, if they need a further segment.
    pub fn overflow(&self, payload_bytes: impl Iterator<Item = usize>) -> Option<u64> {
        self.shared.lock().overflow(payload_bytes)
    }

    /// Keeps new segments below a size. A size below that of [`Log::set_small_segments`] counts as that size.
    pub fn limit_segments(&self, bytes: u64) {
        self.shared.lock().segment_limit = bytes;
    }

    /// Counters for metrics.
    pub fn counters(&self) -> LogCounters {
        self.shared.lock().counters
    }
}
