//! The extent map of a file: where each range of bytes is stored. Rows, the buffers of mounts and reads all use
//! it.
//!
//! Invariant: the extents of a map are not empty and do not overlap. Gaps read as zeros.

use std::collections::BTreeMap;
use std::ops::Range;

use aspen_api::{choice, record};
use bytes::Bytes;
use net_blobs::Part;

use crate::limits::{CHUNK_BYTES, MAX_CHUNK_EXTENTS, MAX_INLINE_BYTES};

choice! {
    /// Where the bytes of an extent are.
    pub enum Source {
        /// In the extent itself.
        Inline {
            /// The bytes. The limit applies only to requests and rows.
            bytes: Bytes [MAX_INLINE_BYTES],
        } = 0,
        /// In a range of a blob.
        Blob {
            /// The whole blob.
            blob: Part,
            /// The start of the range.
            offset: u64,
            /// Its bytes.
            length: u64,
        } = 1,
    }
}

record! {
    /// Consecutive bytes of a file.
    pub struct Extent {
        /// The offset in the file.
        pub start: u64,
        /// The bytes.
        pub source: Source,
    }

    /// The extents within [`CHUNK_BYTES`] of a file.
    #[derive(Default)]
    pub struct Chunk {
        /// By their starts.
        pub extents: Vec<Extent> [MAX_CHUNK_EXTENTS],
    }
}

/// The bytes of a file that a chunk describes.
pub fn chunk_range(index: u64) -> Range<u64> {
    index * CHUNK_BYTES..(index + 1) * CHUNK_BYTES
}

/// The chunks that a range of bytes touches.
pub fn chunks_of(bytes: &Range<u64>) -> Range<u64> {
    if bytes.is_empty() { 0..0 } else { bytes.start / CHUNK_BYTES..bytes.end.div_ceil(CHUNK_BYTES) }
}

impl Extent {
    /// An extent that holds its bytes.
    pub fn inline(start: u64, bytes: Bytes) -> Self {
        Self { start, source: Source::Inline { bytes } }
    }

    /// Its bytes, if it holds them.
    pub fn bytes(&self) -> Option<&Bytes> {
        match &self.source {
            Source::Inline { bytes } => Some(bytes),
            Source::Blob { .. } => None,
        }
    }

    /// Its blob, if it has one.
    pub fn blob(&self) -> Option<Part> {
        match self.source {
            Source::Inline { .. } => None,
            Source::Blob { blob, .. } => Some(blob),
        }
    }

    /// The number of its bytes.
    pub fn length(&self) -> u64 {
        match &self.source {
            Source::Inline { bytes } => bytes.len() as u64,
            Source::Blob { length, .. } => *length,
        }
    }

    /// Its offset in the file.
    pub fn range(&self) -> Range<u64> {
        self.start..self.start.saturating_add(self.length())
    }

    /// Its part within a range of the file, if it has one.
    pub fn within(&self, range: &Range<u64>) -> Option<Self> {
        let start = self.start.max(range.start);
        let end = self.range().end.min(range.end);
        let skipped = start - self.start;
        let length = end.checked_sub(start).filter(|it| *it > 0)?;
        let source = match &self.source {
            Source::Inline { bytes } => {
                Source::Inline { bytes: bytes.slice(skipped as usize..(skipped + length) as usize) }
            }
            Source::Blob { blob, offset, .. } => {
                Source::Blob { blob: *blob, offset: offset.saturating_add(skipped), length }
            }
        };
        Some(Self { start, source })
    }
}

/// A map of extents, in which a later extent replaces the bytes of earlier ones.
#[derive(Clone, Debug, Default)]
pub struct Extents(BTreeMap<u64, Extent>);

impl Extents {
    fn touching(&self, range: &Range<u64>) -> impl Iterator<Item = &Extent> {
        let before =
            self.0.range(..range.start).next_back().filter(|(_, it)| it.range().end > range.start);
        before
            .into_iter()
            .chain(self.0.range(range.start..range.end.max(range.start)))
            .map(|(_, it)| it)
    }

    /// The parts of its extents within a range, in order.
    pub fn within(&self, range: &Range<u64>) -> impl Iterator<Item = Extent> {
        self.touching(range).filter_map(|extent| extent.within(range))
    }

    /// Makes a range a gap.
    pub fn erase(&mut self, range: &Range<u64>) {
        for old in self.touching(range).cloned().collect::<Vec<_>>() {
            self.0.remove(&old.start);
            let rests = [old.within(&(0..range.start)), old.within(&(range.end..u64::MAX))];
            self.0.extend(rests.into_iter().flatten().map(|rest| (rest.start, rest)));
        }
    }

    /// All extents, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Extent> {
        self.0.values()
    }

    /// The end of the last extent; 0 without extents.
    pub fn end(&self) -> u64 {
        self.0.last_key_value().map_or(0, |(_, last)| last.range().end)
    }

    /// The ranges that inline extents cover without a gap. None crosses the border of a chunk.
    pub fn inline_runs(&self) -> Vec<Range<u64>> {
        let mut runs: Vec<Range<u64>> = Vec::new();
        for extent in self.iter().filter(|extent| extent.bytes().is_some()) {
            for part in
                chunks_of(&extent.range()).filter_map(|index| extent.within(&chunk_range(index)))
            {
                match runs.last_mut() {
                    Some(run) if run.end == part.start && run.end % CHUNK_BYTES != 0 => {
                        run.end = part.range().end;
                    }
                    _ => runs.push(part.range()),
                }
            }
        }
        runs
    }

    /// The bytes of some [runs](Self::inline_runs), one after the other.
    pub fn pack(&self, runs: &[Range<u64>]) -> Bytes {
        let parts = runs.iter().flat_map(|run| self.within(run));
        parts.filter_map(|part| part.bytes().cloned()).collect::<Vec<_>>().concat().into()
    }
}

impl Source {
    /// All of a blob.
    pub fn whole(blob: Part) -> Self {
        Self::Blob { blob, offset: 0, length: blob.bytes }
    }

    /// An extent for each run, if this source has the result of [`Extents::pack`].
    pub fn unpack(self, runs: &[Range<u64>]) -> Vec<Extent> {
        let packed = Extent { start: 0, source: self };
        let mut taken = 0..0;
        let take = |run: &Range<u64>| {
            taken = taken.end..taken.end + (run.end - run.start);
            Some(Extent { start: run.start, ..packed.within(&taken)? })
        };
        runs.iter().filter_map(take).collect()
    }
}

impl Extend<Extent> for Extents {
    fn extend<I: IntoIterator<Item = Extent>>(&mut self, extents: I) {
        for extent in extents.into_iter().filter(|extent| extent.length() > 0) {
            self.erase(&extent.range());
            self.0.insert(extent.start, extent);
        }
    }
}

impl FromIterator<Extent> for Extents {
    fn from_iter<I: IntoIterator<Item = Extent>>(extents: I) -> Self {
        let mut map = Self::default();
        map.extend(extents);
        map
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::assemble;

    proptest! {
        #[test]
        fn a_map_has_the_bytes_of_an_array_also_after_packing(
            steps in vec((0..80_usize, vec(1..=255_u8, 0..20), any::<bool>()), 0..30),
        ) {
            let mut map = Extents::default();
            let mut array = [0; 100];
            let first = CHUNK_BYTES - 50;
            for (at, bytes, is_erased) in steps {
                let extent = Extent::inline(first + at as u64, bytes.clone().into());
                if is_erased {
                    map.erase(&extent.range());
                    array[at..at + bytes.len()].fill(0);
                } else {
                    map.extend([extent]);
                    array[at..at + bytes.len()].copy_from_slice(&bytes);
                }
            }
            let runs = map.inline_runs();
            prop_assert!(runs.iter().all(|run| chunks_of(run).count() == 1));
            let unpacked = Source::Inline { bytes: map.pack(&runs) }.unpack(&runs);
            prop_assert_eq!(&*assemble(&unpacked, &(first..first + 100)), &array[..]);
        }
    }
}
