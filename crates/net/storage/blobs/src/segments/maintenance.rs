//! Maintenance of the segment files: detects lost files, checkpoints an idle map, and manages the reserve file.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::sync::atomic::Ordering;

use net_types::{lock, lock_for_disk};

use super::{Segments, parse_name};

/// A file of zeros. Even deletions need space, so a full disk gets this file's space for them.
const RESERVE: &str = "reserve";
/// Its bytes at most: the deletions of some thousand pieces, and a checkpoint.
const RESERVE_BYTES: u64 = 8 << 20;

impl Segments {
    /// Notes that frames which entries depend on may be gone.
    pub(crate) fn note_loss(&self) {
        self.has_loss.store(true, Ordering::Relaxed);
    }

    /// Whether the owner of the map is to check its entries. Tells that once.
    pub(crate) fn take_loss(&self) -> bool {
        self.has_loss.swap(false, Ordering::Relaxed)
    }

    /// Whether the index is damaged, so that reads and writes fail.
    pub(crate) fn is_damaged(&self) -> bool {
        self.index.is_damaged()
    }

    /// The number of the oldest segment.
    pub(crate) fn first_number(&self) -> Option<u64> {
        lock(&self.salts).keys().next().copied()
    }

    /// The segments that have entries, and no file.
    pub(crate) fn missing(&self) -> io::Result<BTreeSet<u64>> {
        let fills = lock_for_disk(&self.writer).fills.clone();
        let names = self.disk.list()?;
        let present: BTreeSet<_> =
            names.iter().filter_map(|name| Some(parse_name(name)?.0)).collect();
        let live = fills.into_values().filter(|fill| fill.live_bytes > 0).map(|fill| fill.number);
        Ok(live.filter(|number| !present.contains(number)).collect())
    }

    /// Notes that the file of a segment is gone. Further frames must not go to it.
    pub(super) fn note_missing(&self, number: u64) {
        lock_for_disk(&self.writer).open.take_if(|open| open.number == number);
        self.note_loss();
    }

    fn reserve_bytes(&self) -> u64 {
        RESERVE_BYTES.min(self.sizes.segment_bytes.into())
    }

    /// Gives the reserve up if the disk is full.
    pub(crate) fn release_reserve(&self) -> io::Result<()> {
        if self.disk.usage()?.available_bytes >= self.reserve_bytes() {
            return Ok(());
        }
        self.disk.remove(RESERVE).or_else(|error| match error.kind() {
            ErrorKind::NotFound => Ok(()),
            _ => Err(error),
        })
    }

    /// Call this a few times a minute. It has failed work tried again, and keeps the reserve. If nothing has
    /// changed since the last call, it writes the index, so that the newest values are on the disk twice too.
    pub(crate) fn rest(&self) -> io::Result<()> {
        if self.is_damaged() || self.has_loss.load(Ordering::Relaxed) {
            self.is_due.store(true, Ordering::Relaxed);
        }
        let mut writer = lock_for_disk(&self.writer);
        let has_capacity = self.disk.usage()?.spare_bytes() > self.reserve_bytes();
        if self.is_damaged() || writer.fills.is_empty() || !has_capacity {
            return Ok(());
        }
        if writer.is_quiet() && self.index.recent_changes() > 0 {
            self.checkpoint(&mut writer)?;
        }
        drop(writer);
        self.disk
            .open(RESERVE)
            .or_else(|_| self.disk.create(RESERVE, self.reserve_bytes()))
            .map(drop)
    }
}
