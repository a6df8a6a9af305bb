//! A map on disk whose changes are appended to segment files, with an ordered index of them.
//!
//! Each key has a small value, which the index has too, and a body, which only its segment has (WiscKey, Lu and
//! others 2016). Writers that wait together share one sync. `docs/format-blobs.md` describes the files.
//!
//! Invariants: the segments alone hold everything, so a damaged index is built again from them; the index names
//! only durable frames; a crash keeps the changes up to some point, which is not before the last sync.

mod compact;
mod frame;
mod index;
mod maintenance;
mod recover;
#[cfg(test)]
mod tests;
mod writer;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use net_disk::Disk;
use net_types::{lock, lock_for_disk};

pub(crate) use self::compact::CompactionLevel;
use self::frame::{Frame, Kind};
pub(crate) use self::index::Entry;
use self::index::Index;
use self::writer::Writer;
use crate::limits::{MAX_SEGMENT_BYTES, MAX_UNINDEXED_CHANGES};
use crate::totals::Totals;

/// A segment takes at most one of so many parts of a small disk, so that a compaction finds space.
const DISK_PARTS: u64 = 128;
/// Segments that a start reads at most.
const UNINDEXED_SEGMENTS: u64 = 4;

/// Sizes of the map.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    /// Bytes after which a segment ends.
    pub(crate) segment_bytes: u32,
    /// Changes after which the index is written.
    pub(crate) unindexed_changes: usize,
}

impl Sizes {
    /// The sizes on a disk of so many bytes.
    pub(crate) fn on(total_bytes: u64) -> Self {
        let segment_bytes = (total_bytes / DISK_PARTS).min(MAX_SEGMENT_BYTES) as u32;
        Self { segment_bytes, unindexed_changes: MAX_UNINDEXED_CHANGES }
    }
}

/// What makes the segments of one process differ from all others.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seeds {
    /// Secret and random. The salts of new segments derive from it.
    pub(crate) salt: u64,
    /// The least number of a new segment. With the time as this number, a segment that is missing at one start
    /// keeps its number and its position in the order.
    pub(crate) first_number: u64,
}

/// The map. All its methods may wait for the disk.
pub(crate) struct Segments {
    disk: Arc<dyn Disk>,
    sizes: Sizes,
    index: Index,
    /// The salt of each segment, by its number. Both are in the name of its file.
    salts: Mutex<BTreeMap<u64, u64>>,
    writer: Mutex<Writer>,
    totals: Mutex<Totals>,
    /// Held during a sync. The writers that wait for it share the next one.
    syncing: Mutex<()>,
    /// Held while files are merged or compacted.
    maintaining: Mutex<()>,
    is_due: AtomicBool,
    has_loss: AtomicBool,
}

fn file_name(number: u64, salt: u64) -> String {
    format!("{number:013}-{salt:016x}.seg")
}

fn parse_name(name: &str) -> Option<(u64, u64)> {
    let (number, salt) = name.strip_suffix(".seg")?.split_once('-')?;
    Some((number.parse().ok()?, u64::from_str_radix(salt, 16).ok()?))
}

impl Segments {
    /// Opens the map in a folder.
    pub(crate) fn open(disk: Arc<dyn Disk>, sizes: Sizes, seeds: Seeds) -> io::Result<Self> {
        // A process that was killed may have left names that are not durable.
        disk.sync_dir()?;
        let mut salts = BTreeMap::new();
        for (number, salt) in disk.list()?.iter().filter_map(|name| parse_name(name)) {
            if salts.insert(number, salt).is_some() {
                let text = format!(
                    "two segments have the number {number}; give one of them an unused number"
                );
                return Err(io::Error::other(text));
            }
        }
        let map = Self {
            index: Index::open(&disk)?,
            disk,
            sizes,
            salts: Mutex::new(salts),
            writer: Mutex::new(Writer::new(seeds)),
            totals: Mutex::default(),
            syncing: Mutex::default(),
            maintaining: Mutex::default(),
            is_due: AtomicBool::new(true),
            has_loss: AtomicBool::new(false),
        };
        let recovered = map.recover(&mut lock_for_disk(&map.writer));
        if !map.index.is_damaged() {
            recovered?;
        } else if let Err(error) = map.rebuild() {
            tracing::error!(target: "net::blobs", %error, "cannot build the index of blobs; retrying");
        }
        Ok(map)
    }

    /// The entry of a key.
    pub(crate) fn get(&self, key: &[u8]) -> io::Result<Option<Entry>> {
        self.index.get(key)
    }

    /// Up to `limit` entries with `from <= key < to`, in order.
    pub(crate) fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        limit: usize,
    ) -> io::Result<Vec<(Vec<u8>, Entry)>> {
        self.index.scan(from, to, limit)
    }

    /// The entry of a key with its body, which may be damaged. The body is `None` if the disk cannot read it.
    pub(crate) fn read(&self, key: &[u8]) -> io::Result<Option<(Entry, Option<Bytes>)>> {
        let found = self.read_frame(key, Entry::body_offset)?;
        Ok(found.map(|(entry, body)| (entry, body.map(Bytes::from))))
    }

    /// The entry of a key, with its frame from the offset `start` of the segment on.
    fn read_frame(
        &self,
        key: &[u8],
        start: impl Fn(&Entry, &[u8]) -> u64,
    ) -> io::Result<Option<(Entry, Option<Vec<u8>>)>> {
        let mut found = self.get(key)?;
        while let Some(entry) = found {
            let salt = lock(&self.salts).get(&entry.segment).copied();
            match salt.map(|salt| self.disk.open(&file_name(entry.segment, salt))) {
                Some(Ok(file)) => {
                    let start = start(&entry, key);
                    let end = u64::from(entry.offset) + entry.frame_bytes(key);
                    let mut bytes = vec![0; (end - start) as usize];
                    let read = file.read_at(&mut bytes, start);
                    return Ok(Some((entry, read.ok().map(|()| bytes))));
                }
                Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                // A compaction may have moved it.
                Some(Err(_)) | None => found = self.get(key)?,
            }
            if found.as_ref() == Some(&entry) {
                self.note_missing(entry.segment);
                return Ok(Some((entry, None)));
            }
        }
        Ok(None)
    }

    /// Sets a key of at most 255 bytes. The change is durable after the next [`Self::sync`].
    pub(crate) fn set(&self, key: &[u8], value: &[u8], body: &[u8]) -> io::Result<()> {
        self.change(Frame { kind: Kind::Set, key, value, body })
    }

    /// Deletes a key. If the index is ever built again, a deleted key may return with an earlier value.
    pub(crate) fn delete(&self, key: &[u8]) -> io::Result<()> {
        self.change(Frame { kind: Kind::Delete, key, value: &[], body: &[] })
    }

    fn change(&self, frame: Frame<'_>) -> io::Result<()> {
        let checksum = frame.checksum();
        let mut writer = lock_for_disk(&self.writer);
        let old = self.get(frame.key)?;
        if frame.kind == Kind::Delete && old.is_none() {
            return Ok(());
        }
        self.append(&mut writer, (frame, checksum), old)
    }

    /// Reads the sums of all entries. Does not wait for the disk.
    pub(crate) fn totals<T>(&self, read: impl FnOnce(&Totals) -> T) -> T {
        read(&lock(&self.totals))
    }

    /// Whether the caller is to run [`Self::maintain`]. Tells that once.
    pub(crate) fn take_due(&self) -> bool {
        self.is_due.swap(false, Ordering::Relaxed) | self.index.take_new_damage()
    }

    /// Builds a damaged index again, merges the files of the index, and compacts segments. May take long.
    pub(crate) fn maintain(&self, thoroughness: CompactionLevel) -> io::Result<()> {
        let _guard = lock_for_disk(&self.maintaining);
        let maintained = self.compact(thoroughness).and_then(|()| self.index.merge());
        if self.index.is_damaged() { self.rebuild() } else { maintained }
    }
}
