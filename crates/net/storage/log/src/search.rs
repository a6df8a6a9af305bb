//! Finds the next valid record after a corrupt range of a segment.
//!
//! Invariant: the search takes linear time for any input, even if payloads look like the header of a long
//! record at every offset.

use std::ops::Range;

use crc32fast::Hasher;
use net_wire::Reader;

use crate::entry::RecordKind;
use crate::record::{RECORD_ALIGN, RECORD_HEADER_BYTES, RecordHeader, Seed};

/// Finds the next valid record after damaged bytes.
pub(crate) struct Search<'b> {
    bytes: &'b [u8],
    seed: Seed,
    checksums: Option<Checksums<'b>>,
}

impl<'b> Search<'b> {
    /// Searches the bytes of a segment.
    pub(crate) fn new(bytes: &'b [u8], seed: Seed) -> Self {
        Self { bytes, seed, checksums: None }
    }

    /// The offset of the first valid record at or after `at` that `is_wanted`, which gets the bytes from an
    /// offset on, and the offset.
    pub(crate) fn next(
        &mut self,
        mut at: usize,
        is_wanted: impl Fn(&[u8], u64) -> bool,
    ) -> Option<usize> {
        while let Some(rest) = self.bytes.get(at..)
            && rest.len() >= RECORD_HEADER_BYTES
        {
            if is_wanted(rest, at as u64)
                && self
                    .checksums
                    .get_or_insert_with(|| Checksums::new(self.bytes))
                    .fit(at, self.seed)
                && RecordHeader::decode(rest, self.seed).is_some()
            {
                return Some(at);
            }
            at += RECORD_ALIGN;
        }
        None
    }
}

/// Checksums of any part of a segment, for which its bytes are read once.
struct Checksums<'b> {
    bytes: &'b [u8],
    /// CRC-32 of the bytes before each multiple of [`Self::STEP`].
    before: Vec<u32>,
}

impl<'b> Checksums<'b> {
    const STEP: usize = 64;

    fn new(bytes: &'b [u8]) -> Self {
        let mut hasher = Hasher::new();
        let mut before = vec![0];
        for part in bytes.chunks_exact(Self::STEP) {
            hasher.update(part);
            before.push(hasher.clone().finalize());
        }
        Self { bytes, before }
    }

    /// CRC-32 of the first `len` bytes.
    fn first(&self, len: usize) -> u32 {
        let at = len / Self::STEP;
        let mut hasher = Hasher::new_with_initial(self.before[at]);
        hasher.update(&self.bytes[at * Self::STEP..len]);
        hasher.finalize()
    }

    /// CRC-32 of a part, from an initial value on. It is linear: what the bytes before the part have left in
    /// the sum of all is taken out of it.
    fn of(&self, part: Range<usize>, initial: u32) -> u32 {
        let mut before = Hasher::new_with_initial(initial ^ self.first(part.start));
        before.combine(&Hasher::new_with_initial_len(0, part.len() as u64));
        before.finalize() ^ self.first(part.end)
    }

    /// Whether the bytes at offset `at`, read as a record, have their checksum.
    fn fit(&self, at: usize, seed: Seed) -> bool {
        let mut r = Reader::new(&self.bytes[at..]);
        let (Ok(crc), Ok(payload_bytes)) = (r.u32(), r.u32()) else { return false };
        let end = (at + RECORD_HEADER_BYTES).checked_add(payload_bytes as usize);
        end.is_some_and(|end| end <= self.bytes.len() && self.of(at + 4..end, seed.0) == crc)
    }
}

/// Whether bytes look like the start of a record.
pub(crate) fn is_record(bytes: &[u8]) -> bool {
    let mut r = Reader::new(bytes.get(8..).unwrap_or_default());
    let (Ok(kind), Ok(zero)) = (r.u8(), r.array::<3>()) else { return false };
    RecordKind::from_number(kind).is_some() && zero == [0; 3]
}

/// Whether the bytes at offset `at`, read as a record, state that a byte at `end` was durable.
pub(crate) fn claims_durable_beyond(bytes: &[u8], end: u64, at: u64) -> bool {
    let Ok(units) = Reader::new(bytes.get(12..).unwrap_or_default()).u32() else { return false };
    let durable = u64::from(units) * RECORD_ALIGN as u64;
    is_record(bytes) && durable > end && durable <= at
}
