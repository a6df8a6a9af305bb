//! How often blobs are read through this node. Only memory has it, so a start forgets it.

use std::collections::{BTreeSet, HashMap};

use crate::BlobHash;
use crate::limits::MAX_READ_BLOBS;

/// Time in which the count of reads halves.
const HALF_LIFE_MS: f64 = 300_000.0;
/// Reads from which on a blob is hot.
pub(crate) const HOT: f64 = 8.0;
/// Time until a hot blob is offered again.
const OFFER_MS: u64 = 300_000;

#[derive(Clone, Copy, Default)]
struct Reads {
    count: f64,
    last_ms: u64,
    offered_ms: Option<u64>,
}

impl Reads {
    fn at(self, now_ms: u64) -> f64 {
        self.count * 0.5_f64.powf(now_ms.saturating_sub(self.last_ms) as f64 / HALF_LIFE_MS)
    }
}

/// The blobs that were read last.
#[derive(Clone, Default)]
pub(crate) struct Heat {
    blobs: HashMap<BlobHash, Reads>,
    offered: BTreeSet<BlobHash>,
}

impl Heat {
    /// Notes a read. It counts only if it is for a client of this node.
    pub(crate) fn note(&mut self, blob: BlobHash, counts: bool, now_ms: u64) {
        if self.blobs.len() >= MAX_READ_BLOBS {
            self.forget_coldest(now_ms);
        }
        let reads = self.blobs.entry(blob).or_default();
        (reads.count, reads.last_ms) = (reads.at(now_ms) + f64::from(counts), now_ms);
        if reads.count >= HOT && reads.offered_ms.is_none_or(|ms| now_ms.abs_diff(ms) >= OFFER_MS) {
            reads.offered_ms = Some(now_ms);
            self.offered.insert(blob);
        }
    }

    fn forget_coldest(&mut self, now_ms: u64) {
        let mut all: Vec<_> = self.blobs.drain().collect();
        all.sort_by_cached_key(|(_, reads)| (reads.at(now_ms).round() as u64, reads.last_ms));
        self.blobs.extend(all.drain(MAX_READ_BLOBS / 2..));
        self.offered.retain(|blob| self.blobs.contains_key(blob));
    }

    /// The recent reads of a blob by clients of this node.
    pub(crate) fn reads(&self, blob: &BlobHash, now_ms: u64) -> f64 {
        self.blobs.get(blob).map_or(0.0, |reads| reads.at(now_ms))
    }

    /// When a blob was last read here, Unix milliseconds; 0 if that is not known.
    pub(crate) fn last_ms(&self, blob: &BlobHash) -> u64 {
        self.blobs.get(blob).map_or(0, |reads| reads.last_ms)
    }

    /// A blob that has become hot.
    pub(crate) fn take_hot(&mut self) -> Option<BlobHash> {
        self.offered.pop_first()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hot_blob_is_offered_once_cools_and_outlasts_a_scan() {
        let (mut heat, blob) = (Heat::default(), BlobHash([1; 32]));
        (0..7).for_each(|_| heat.note(blob, true, 0));
        heat.note(blob, false, 0);
        assert_eq!(heat.take_hot(), None);
        (0..9).for_each(|_| heat.note(blob, true, 0));
        assert_eq!((heat.take_hot(), heat.take_hot()), (Some(blob), None));
        for other in 0..2 * MAX_READ_BLOBS {
            heat.note(BlobHash::of(&other.to_le_bytes(), false), true, 1);
        }
        assert!(heat.blobs.len() <= MAX_READ_BLOBS);
        assert_eq!(heat.reads(&blob, 2 * HALF_LIFE_MS as u64).round() as u64, 4);
    }
}
