//! Compaction: reclaims the space of replaced and deleted frames. It appends the live frames of a segment
//! again, and deletes the segment's file.
//!
//! Invariant: a segment is removed only once the durable index names none of its frames.

use std::io::{self, ErrorKind};

use net_types::{lock, lock_for_disk};

use super::frame::{Frame, Kind, frames, is_sound};
use super::writer::Fill;
use super::{Entry, Segments, file_name};

/// Each start begins a segment. So many that are nearly empty are joined.
const SMALL_SEGMENTS: usize = 16;
/// Entries that one step of a search reads.
const PAGE: usize = 4_096;

/// How much unused space a segment may keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CompactionLevel {
    /// Half, as between collections.
    Light,
    /// A fifth, so that a byte is copied four times at most to free one.
    Usual,
    /// A thirty-second, for a disk that is low on space.
    Tight,
}

impl CompactionLevel {
    fn is_wasteful(self, fill: &Fill) -> bool {
        let parts = match self {
            Self::Light => 2,
            Self::Usual => 5,
            Self::Tight => 32,
        };
        fill.bytes.saturating_sub(fill.live_bytes) * parts >= fill.bytes
    }
}

impl Segments {
    pub(super) fn compact(&self, thoroughness: CompactionLevel) -> io::Result<()> {
        self.release_reserve()?;
        let chosen = self.choose(thoroughness)?;
        // Empty segments need no copy, so they go first and make space for the others.
        let (empty, others) = chosen.split_at(chosen.partition_point(|fill| fill.live_bytes == 0));
        if !empty.is_empty() {
            self.remove(&empty.iter().map(|fill| fill.number).collect::<Vec<_>>())?;
        }
        others.iter().try_for_each(|fill| self.compact_one(fill.number))
    }

    /// Moves the live frames out of a segment, and removes it if none stays.
    fn compact_one(&self, number: u64) -> io::Result<()> {
        self.evacuate(number)?;
        if self.is_empty(number) {
            self.remove(&[number])?;
            self.index.merge()?;
        }
        Ok(())
    }

    /// Writes the frame of a key again if it is damaged, since the next rebuild of the index would lose the
    /// key. The index has key and value. The body moves as it is, so the caller should have checked it.
    pub(crate) fn repair_frame(&self, key: &[u8]) -> io::Result<()> {
        let Some((entry, bytes)) = self.read_frame(key, |entry, _| entry.offset.into())? else {
            return Ok(());
        };
        let salt = lock(&self.salts).get(&entry.segment).copied().unwrap_or(0);
        let body = match &bytes {
            Some(bytes) if is_sound(bytes, salt, entry.offset) => return Ok(()),
            Some(bytes) => &bytes[bytes.len() - entry.body_bytes as usize..],
            None if entry.body_bytes == 0 => &[],
            None => return Ok(()),
        };
        tracing::warn!(target: "net::blobs", segment = entry.segment, offset = entry.offset, "a frame is damaged; writing it again");
        self.relocate(&entry, key, body)
    }

    /// The segments to compact, those with the fewest live bytes first.
    fn choose(&self, thoroughness: CompactionLevel) -> io::Result<Vec<Fill>> {
        let writer = &mut *lock_for_disk(&self.writer);
        let open = writer.open.as_ref().and_then(|open| writer.fills.get(&open.number));
        if thoroughness != CompactionLevel::Light
            && open.is_some_and(|fill| thoroughness.is_wasteful(fill))
        {
            writer.seal()?;
        }
        let open = writer.open.as_ref().map(|open| open.number);
        let sealed = || writer.fills.values().filter(|fill| Some(fill.number) != open);
        let is_small = |fill: &Fill| fill.bytes < u64::from(self.sizes.segment_bytes) / 16;
        let joins = sealed().filter(|fill| is_small(fill)).count() >= SMALL_SEGMENTS;
        let is_chosen = |fill: &&Fill| thoroughness.is_wasteful(fill) || joins && is_small(fill);
        let mut chosen: Vec<Fill> = sealed().filter(is_chosen).copied().collect();
        chosen.sort_unstable_by_key(|fill| fill.live_bytes);
        Ok(chosen)
    }

    fn is_empty(&self, number: u64) -> bool {
        lock_for_disk(&self.writer).fills.get(&number).is_none_or(|fill| fill.live_bytes == 0)
    }

    /// Appends the frame of an entry again, unless the key has a newer one.
    fn relocate(&self, entry: &Entry, key: &[u8], body: &[u8]) -> io::Result<()> {
        let frame = Frame { kind: Kind::Set, key, value: &entry.value, body };
        let checksum = frame.checksum();
        let writer = &mut lock_for_disk(&self.writer);
        match self.get(key)? {
            Some(old) if old == *entry => self.append(writer, (frame, checksum), Some(old)),
            Some(_) | None => Ok(()),
        }
    }

    /// Moves the live frames out of a segment. Bodies that cannot be read stay, since the fault may pass.
    fn evacuate(&self, number: u64) -> io::Result<()> {
        let salt = lock(&self.salts).get(&number).copied();
        let (bytes, is_whole) = match salt.map(|salt| self.read_segment(number, salt, 0)) {
            Some(Err(error)) if error.kind() != ErrorKind::NotFound => return Err(error),
            read => read.and_then(Result::ok).unwrap_or_default(),
        };
        for (offset, frame) in frames(&bytes, salt.unwrap_or(0), 0) {
            let is_here = |entry: &Entry| (entry.segment, entry.offset) == (number, offset);
            if let Some(entry) = self.get(frame.key)?.filter(is_here) {
                self.relocate(&entry, frame.key, frame.body)?;
            }
        }
        // Only the index knows the keys of damaged frames. Their bodies move as they are: readers check them.
        let mut from = vec![1];
        while !self.is_empty(number) {
            let page = self.scan(&from, &[u8::MAX], PAGE)?;
            let Some((last, _)) = page.last() else {
                self.note_loss();
                break;
            };
            from = [last, &[0][..]].concat();
            for (key, entry) in page.iter().filter(|(_, entry)| entry.segment == number) {
                let rest = bytes.get(entry.body_offset(key) as usize..).filter(|_| is_whole);
                if let Some(body) = rest.unwrap_or_default().get(..entry.body_bytes as usize) {
                    self.relocate(entry, key, body)?;
                }
            }
        }
        Ok(())
    }

    /// Removes segments without live frames.
    fn remove(&self, empty: &[u64]) -> io::Result<()> {
        let mut writer = lock_for_disk(&self.writer);
        // The sums of an index that is not sound may be wrong.
        self.get(&[1])?;
        self.checkpoint(&mut writer)?;
        drop(writer);
        for number in empty {
            let Some(salt) = lock(&self.salts).get(number).copied() else { continue };
            match self.disk.remove(&file_name(*number, salt)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => lock(&self.salts).remove(number),
            };
        }
        self.disk.sync_dir()?;
        // Only now, since a start builds the index again if it finds a file that the checkpoint lacks.
        let mut writer = lock_for_disk(&self.writer);
        for number in empty {
            writer.fills.remove(number);
        }
        Ok(())
    }
}
