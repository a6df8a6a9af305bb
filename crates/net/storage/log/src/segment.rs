//! A segment: one file of the log.
//!
//! Invariants:
//! - The file handle is set once the header is durable. After a close, the next write opens the file again.
//! - The file never grows beyond `capacity`.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use net_disk::{Disk, DiskFile};
use net_types::lock;

use crate::record::{SEGMENT_HEADER_BYTES, Seed};

/// The file of a purged segment, kept for the next one, so that a new segment allocates nothing.
pub(crate) const SPARE_NAME: &str = "spare";
/// A segment without a durable header; it gets its own name once the header is durable.
pub(crate) const FRESH_NAME: &str = "fresh";
/// Bytes of a block of the file system.
const BLOCK_BYTES: u64 = 4 << 10;
/// Maximum number of zeros that are written ahead of the records. One sync takes them along.
const MAX_ZEROED_BYTES: u64 = 256 << 10;

/// Name of the file of a segment.
pub(crate) fn file_name(sequence: u64) -> String {
    format!("{sequence:016x}.seg")
}

/// The number of the segment whose file has this name.
pub(crate) fn parse_name(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".seg")?;
    (digits.len() == 16).then(|| u64::from_str_radix(digits, 16).ok())?
}

/// A segment. It has a file once the writer has made its header durable.
#[derive(Debug)]
pub(crate) struct Segment {
    /// Number of the segment; segments are numbered from 0 for the life of the log.
    pub sequence: u64,
    /// Where the checksums of its records start.
    pub seed: Seed,
    /// Bytes of the file.
    pub capacity: u64,
    /// Offset at which the records of the segment before end; 0 for the first of the log.
    pub previous_end: u64,
    file: Mutex<Option<Arc<dyn DiskFile>>>,
    /// The end of the zeros that [`Segment::zero_ahead`] has written.
    zeroed: AtomicU64,
}

impl Segment {
    /// A segment without a file.
    pub(crate) fn new(log_id: &[u8; 16], sequence: u64, capacity: u64, previous_end: u64) -> Self {
        let seed = Seed::new(log_id, sequence);
        Self {
            sequence,
            seed,
            capacity,
            previous_end,
            file: Mutex::new(None),
            zeroed: AtomicU64::new(0),
        }
    }

    /// Gives the segment its file.
    pub(crate) fn set_file(&self, file: Arc<dyn DiskFile>) {
        *lock(&self.file) = Some(file);
    }

    /// Writes zeros after `end`, the end of the records, unless the next block has them already.
    ///
    /// The first write to a reserved block changes the file's metadata, which doubles the time of its sync.
    /// This lets many blocks share that cost. The zeros grow with the records, so that quiet logs write few.
    pub(crate) fn zero_ahead(&self, end: u64) {
        let from = end.next_multiple_of(BLOCK_BYTES);
        if from < self.zeroed.load(Ordering::Relaxed) {
            return;
        }
        let Some(file) = self.file() else { return };
        let to = (from + end.min(MAX_ZEROED_BYTES)).min(self.capacity) / BLOCK_BYTES * BLOCK_BYTES;
        self.zeroed.store(to, Ordering::Relaxed);
        // One large write would make Linux cache large folios, which slow down each later sync.
        let mut blocks = (from..to).step_by(BLOCK_BYTES as usize);
        // No record depends on these writes. The next sync reports a failed disk.
        let _ = blocks.try_for_each(|at| file.prepare(at, BLOCK_BYTES as usize));
    }

    /// Closes the file. A process may have fewer open files than a log has segments.
    pub(crate) fn close(&self) {
        *lock(&self.file) = None;
    }

    /// The file, while it is open.
    pub(crate) fn file(&self) -> Option<Arc<dyn DiskFile>> {
        lock(&self.file).clone()
    }

    /// The file, to read from.
    pub(crate) fn open(&self, disk: &dyn Disk) -> io::Result<Arc<dyn DiskFile>> {
        self.file().map_or_else(|| disk.open(&file_name(self.sequence)), Ok)
    }

    /// Panics unless `next` may follow this segment.
    pub(crate) fn check_next(&self, next: &Self) {
        assert_eq!(self.sequence + 1, next.sequence, "segments are consecutive");
        assert!(next.previous_end <= self.capacity, "records end within their segment");
        assert!(next.previous_end >= SEGMENT_HEADER_BYTES as u64, "a segment has a header");
    }
}

/// Bytes of the file of a segment that must take a record of `record_bytes`.
pub(crate) fn capacity_for(nominal: u64, record_bytes: usize) -> u64 {
    nominal.max(SEGMENT_HEADER_BYTES as u64 + record_bytes as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_others_are_not_segments() {
        assert_eq!(parse_name(&file_name(0x1f)), Some(0x1f));
        for name in ["spare", "fresh", "1.seg", "000000000000000g.seg", "lock"] {
            assert_eq!(parse_name(name), None);
        }
    }
}
