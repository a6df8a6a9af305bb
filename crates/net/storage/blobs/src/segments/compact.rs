//! Frees the room of replaced and deleted frames: the live frames of a segment are appended again, and its file
//! is removed.
//!
//! Invariant: a segment is removed only once the durable index names none of its frames.

use std::io::{self, ErrorKind};

use net_types::{lock, lock_for_disk};

use super::frame::{Frame, Kind, frames};
use super::writer::Fill;
use super::{Segments, file_name};

/// Each start begins a segment. So many that are nearly empty are joined.
const SMALL_SEGMENTS: usize = 16;
/// Entries that one step of a search reads.
const PAGE: usize = 4_096;

/// How much unused room a segment may keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Thoroughness {
    /// Half, as between collections.
    Light,
    /// A fifth, so that a byte is copied four times at most to free one.
    Usual,
    /// A thirty-second, for a disk that is short of room.
    Tight,
}

impl Thoroughness {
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
    pub(super) fn compact(&self, thoroughness: Thoroughness) -> io::Result<()> {
        self.make_room()?;
        let chosen = self.choose(thoroughness)?;
        // Empty segments need no copy, so they go first and make room for the others.
        let (empty, others) = chosen.split_at(chosen.partition_point(|fill| fill.live_bytes == 0));
        if !empty.is_empty() {
            self.remove(empty)?;
        }
        for fill in others {
            self.evacuate(fill.number)?;
            if self.is_empty(fill.number) {
                self.remove(&[*fill])?;
                self.index.merge()?;
            }
        }
        Ok(())
    }

    /// The segments to compact, those with the fewest live bytes first.
    fn choose(&self, thoroughness: Thoroughness) -> io::Result<Vec<Fill>> {
        let writer = &mut *lock_for_disk(&self.writer);
        let open = writer.open.as_ref().and_then(|open| writer.fills.get(&open.number));
        if thoroughness != Thoroughness::Light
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

    /// Appends a frame, if the key's entry is still at this place.
    fn relocate(&self, place: (u64, u32), frame: Frame<'_>) -> io::Result<()> {
        let checksum = frame.checksum();
        let writer = &mut lock_for_disk(&self.writer);
        match self.get(frame.key)? {
            Some(old) if (old.segment, old.offset) == place => {
                self.append(writer, (frame, checksum), Some(old))
            }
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
            self.relocate((number, offset), frame)?;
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
                let Some(body) = rest.unwrap_or_default().get(..entry.body_bytes as usize) else {
                    continue;
                };
                let frame = Frame { kind: Kind::Set, key, value: &entry.value, body };
                self.relocate((number, entry.offset), frame)?;
            }
        }
        Ok(())
    }

    /// Removes segments without live frames.
    fn remove(&self, empty: &[Fill]) -> io::Result<()> {
        let mut writer = lock_for_disk(&self.writer);
        // The sums of an index that is not sound may be wrong.
        self.get(&[1])?;
        self.checkpoint(&mut writer)?;
        drop(writer);
        for Fill { number, .. } in empty {
            let Some(salt) = lock(&self.salts).get(number).copied() else { continue };
            match self.disk.remove(&file_name(*number, salt)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => lock(&self.salts).remove(number),
            };
        }
        self.disk.sync_dir()?;
        // Only now, since a start builds the index again if it finds a file that the checkpoint lacks.
        let mut writer = lock_for_disk(&self.writer);
        for fill in empty {
            writer.fills.remove(&fill.number);
        }
        Ok(())
    }
}
