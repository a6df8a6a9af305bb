//! Writes, hashes and caches the snapshot files that are sent to followers.
//!
//! Invariant: a file with its final name is complete.

use std::fmt;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::codec::{DecodeError, Input, Wire};
use aspen_kv::limits::{MAX_SNAPSHOT_CHUNK_BYTES, SNAPSHOT_CHUNK_BYTES};
use aspen_kv::snapshot::SnapshotStream;
use data_encoding::HEXLOWER;

use crate::condition::ensure;
use crate::limits::{MAX_SNAPSHOT_BYTES, SNAPSHOT_RETRY};
use crate::state::{Progress, StoreError, StoreView, next_of};
use net_disk::{Disk, DiskFile};
use net_log::EntryId;
use net_types::{Instant, lock, lock_for_disk};

const MAGIC: [u8; 8] = *b"ASPENSNP";
/// The version of the files that hold rows: data folders, snapshots and backups. Versions of the program must
/// agree on it, so it stays. Rows change with the feature level.
pub const ROWS_VERSION: u32 = 10;
const HEAD_BYTES: usize = 12;
/// Bytes hashed at a time.
const HASH_RUN_BYTES: usize = 1 << 20;

/// BLAKE3 of a snapshot file: names its content wherever it was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotId(pub [u8; 32]);

impl Wire for SnapshotId {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        input.array().map(Self)
    }

    fn size_hint(&self) -> usize {
        32
    }
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(&self.0, f)
    }
}

/// A whole snapshot file.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFile {
    /// How far the log is applied in it, and the members there.
    pub(crate) progress: Progress,
    /// Hash of its bytes.
    pub(crate) id: SnapshotId,
    /// Its length.
    pub(crate) len: u64,
    /// The open file.
    pub(crate) file: Arc<dyn DiskFile>,
    /// As many as there are clones of this.
    pub(crate) holders: Arc<()>,
}

fn damaged(what: &str) -> StoreError {
    StoreError::Damaged(format!("snapshot file: {what}"))
}

/// Gives each chunk of a snapshot file to `visit`.
pub(crate) fn read_chunks(
    file: &Arc<dyn DiskFile>,
    mut visit: impl FnMut(&[u8]) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let file_len = file.len()?;
    let mut head = [0; HEAD_BYTES];
    if file_len < HEAD_BYTES as u64 {
        return Err(damaged("it is cut"));
    }
    file.read_at(&mut head, 0)?;
    if head[..8] != MAGIC {
        return Err(damaged("it is of another kind"));
    }
    if head[8..] != ROWS_VERSION.to_le_bytes() {
        return Err(damaged("another version wrote it; only that version can read it"));
    }
    let mut at = HEAD_BYTES as u64;
    let mut chunk = Vec::new();
    while at < file_len {
        let mut len = [0; 4];
        if at + 4 > file_len {
            return Err(damaged("it is cut"));
        }
        file.read_at(&mut len, at)?;
        let len = u32::from_le_bytes(len) as usize;
        let end = at + 4 + len as u64;
        if len > MAX_SNAPSHOT_CHUNK_BYTES || end > file_len {
            return Err(damaged("a chunk's length"));
        }
        chunk.resize(len, 0);
        file.read_at(&mut chunk, at + 4)?;
        visit(&chunk)?;
        at = end;
    }
    Ok(())
}

/// Hash of the first `len` bytes of a file.
pub(crate) fn hash_file(file: &dyn DiskFile, len: u64) -> io::Result<SnapshotId> {
    let mut hasher = blake3::Hasher::new();
    let mut buf = vec![0; HASH_RUN_BYTES];
    let mut at = 0;
    while at < len {
        let run = (len - at).min(HASH_RUN_BYTES as u64) as usize;
        file.read_at(&mut buf[..run], at)?;
        hasher.update(&buf[..run]);
        at += run as u64;
    }
    Ok(SnapshotId(*hasher.finalize().as_bytes()))
}

/// The snapshot files of a node: one is made when a follower first needs it, serves all that do, and is
/// removed when none does. Invariant: a file that is read, or being written, is named by
/// [`Spool::first_needed`].
pub(crate) struct Spool {
    disk: Arc<dyn Disk>,
    /// Whole files, the newest last, and whether each was asked for since the last look.
    files: Mutex<Vec<(SnapshotFile, bool)>>,
    /// One file is written at a time; a second task finds the first one's.
    writing: Mutex<()>,
    /// Index after the last entry in the file that is being written; [`u64::MAX`] while none is.
    written_next: AtomicU64,
    /// Why the last file could not be written, and when that was.
    failure: Mutex<Option<(String, Instant)>>,
}

/// Name under which a file is written.
const UNFINISHED: &str = "outgoing.tmp";

fn ensure_allowed(bytes: u64) -> io::Result<()> {
    ensure(bytes <= MAX_SNAPSHOT_BYTES, || {
        let what = format!("the state exceeds the limit of {MAX_SNAPSHOT_BYTES} bytes");
        io::Error::new(io::ErrorKind::FileTooLarge, what)
    })
}

fn name_of(applied: EntryId) -> String {
    format!("{:016x}-{:016x}.snap", applied.term, applied.index)
}

impl Spool {
    /// The spool in `disk`. Files of an earlier run are removed: none is being sent.
    pub(crate) fn open(disk: Arc<dyn Disk>) -> io::Result<Self> {
        for name in disk.list()? {
            if name.ends_with(".snap") || name == UNFINISHED {
                disk.remove(&name)?;
            }
        }
        let written_next = AtomicU64::new(u64::MAX);
        let files = Mutex::default();
        let writing = Mutex::default();
        let failure = Mutex::default();
        Ok(Self { disk, files, writing, written_next, failure })
    }

    /// The newest file, if there is one.
    pub(crate) fn newest(&self) -> Option<SnapshotFile> {
        lock(&self.files).last_mut().map(|(file, was_read)| {
            *was_read = true;
            file.clone()
        })
    }

    /// Why no file is to be written for a follower now: one is being written, which will do, or that failed
    /// a moment ago.
    pub(crate) fn obstacle(&self, now: Instant) -> Option<String> {
        match self.written_next.load(Ordering::Acquire) {
            u64::MAX => self.failure(now, SNAPSHOT_RETRY),
            _ => Some("a snapshot is being written".into()),
        }
    }

    /// Why the last file could not be written, if that was not longer than `time` ago.
    pub(crate) fn failure(&self, now: Instant, time: Duration) -> Option<String> {
        let failure = lock(&self.failure);
        failure.as_ref().filter(|(_, at)| now.since(*at) < time).map(|(why, _)| why.clone())
    }

    /// Notes whether a file could be written for a follower.
    pub(crate) fn note<T>(&self, written: &Result<T, StoreError>, now: Instant) {
        *lock(&self.failure) = written.as_ref().err().map(|error| (error.to_string(), now));
    }

    /// The first entry that those lack who get a file of this spool.
    pub(crate) fn first_needed(&self) -> Option<u64> {
        // A file is in the list before it is no longer being written.
        let written = self.written_next.load(Ordering::Acquire);
        let files = lock(&self.files);
        let whole = files.iter().map(|(file, _)| next_of(file.progress.applied));
        whole.chain([written]).min().filter(|next| *next < u64::MAX)
    }

    /// Removes the files that nothing has read since the last call. A transfer that was cut off continues
    /// with the same file only.
    pub(crate) fn tidy(&self) -> io::Result<()> {
        self.remove_idle(|was_read| !std::mem::take(was_read))
    }

    fn remove_idle(&self, is_needless: impl Fn(&mut bool) -> bool) -> io::Result<()> {
        let is_idle = |(file, was_read): &mut (SnapshotFile, bool)| {
            Arc::strong_count(&file.holders) == 1 && is_needless(was_read)
        };
        let idle: Vec<_> = lock(&self.files).extract_if(.., is_idle).collect();
        let mut applied = idle.into_iter().filter_map(|(file, _)| file.progress.applied);
        applied.try_for_each(|applied| self.disk.remove(&name_of(applied)))
    }

    /// The file of `view`. Blocks while it is written and synced.
    pub(crate) fn file_of(&self, view: &StoreView) -> Result<SnapshotFile, StoreError> {
        let progress = view.progress();
        let applied = progress.applied.ok_or_else(|| damaged("nothing is applied"))?;
        let _writing = lock_for_disk(&self.writing);
        if let Some(file) = self.newest().filter(|file| file.progress.applied == Some(applied)) {
            return Ok(file);
        }
        // The log does not continue the others any more.
        self.remove_idle(|_| true)?;
        // A file that will not fit is not begun.
        let bytes = view.tables().bytes();
        ensure_allowed(bytes)?;
        self.disk.usage()?.check_disk_space(bytes)?;
        self.written_next.store(next_of(progress.applied), Ordering::Release);
        let written = self.write(view, progress.clone(), applied);
        match &written {
            Ok(file) => lock(&self.files).push((file.clone(), true)),
            // It may be what fills the disk.
            Err(_) => drop(self.disk.remove(UNFINISHED)),
        }
        self.written_next.store(u64::MAX, Ordering::Release);
        written
    }

    fn write(
        &self,
        view: &StoreView,
        progress: Progress,
        applied: EntryId,
    ) -> Result<SnapshotFile, StoreError> {
        let file = self.disk.create(UNFINISHED, 0)?;
        let mut hasher = blake3::Hasher::new();
        let mut len = 0u64;
        let mut put = |bytes: &[u8]| -> io::Result<()> {
            // Writes of clients need the space more.
            self.disk.usage()?.check_disk_space(bytes.len() as u64)?;
            ensure_allowed(len + bytes.len() as u64)?;
            file.write_at(bytes, len)?;
            hasher.update(bytes);
            len += bytes.len() as u64;
            Ok(())
        };
        put(&[&MAGIC[..], &ROWS_VERSION.to_le_bytes()].concat())?;
        let mut stream = SnapshotStream::new();
        let mut frame = Vec::with_capacity(SNAPSHOT_CHUNK_BYTES + 4);
        while let Some(chunk) = stream.next_chunk(view.tables())? {
            frame.clear();
            frame.extend_from_slice(&(chunk.len() as u32).to_le_bytes());
            frame.extend_from_slice(&chunk);
            put(&frame)?;
        }
        let id = SnapshotId(*hasher.finalize().as_bytes());
        file.sync_data()?;
        self.disk.rename(UNFINISHED, &name_of(applied))?;
        self.disk.sync_dir()?;
        Ok(SnapshotFile { progress, id, len, file, holders: Arc::default() })
    }
}
