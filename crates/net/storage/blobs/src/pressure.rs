//! Disk pressure: classifies how full a node's space for blobs is.

use net_disk::DiskUsage;
use net_disk::limits::DISK_LOW_BYTES;
use serde::{Deserialize, Serialize};

use crate::Usage;
use crate::limits::MAX_PIECE_BYTES;

/// Below this multiple of what counts as almost full, the node is low on space.
const LOW_SPACE_FACTOR: u64 = 4;
/// Bytes of the frames and the entries of a piece and of a record, rounded up.
const ENTRY_BYTES: u64 = 512;

/// What a piece takes of the disk. It includes a record, so that small blobs count in full.
pub fn on_disk(piece_bytes: u64) -> u64 {
    piece_bytes + ENTRY_BYTES
}

impl Usage {
    /// Whether the node or a team is low on space. What nothing keeps is then removed after an hour instead of
    /// a day.
    pub(crate) fn needs_space(&self) -> bool {
        self.is_short() || self.has_full_quota
    }

    /// Whether the node soon refuses blobs, or does so already.
    pub fn is_short(&self) -> bool {
        let free_space =
            DiskUsage { total_bytes: self.disk_bytes, available_bytes: self.free_bytes };
        free_space.available_bytes < LOW_SPACE_FACTOR * free_space.low_bytes()
    }
}

/// Percent of the space from which on a node gets rid of things, and below which it stops.
const HIGH_WATERMARKS: (u64, u64) = (85, 70);
/// The same for taking copies only if no other node does.
const FULL_WATERMARKS: (u64, u64) = (95, 85);

/// How full a node's disk is, or the part of it that blobs may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Pressure {
    /// There is free space.
    #[default]
    Low,
    /// 85 % is used, and since then always 70 % or more: the node looks for pieces that nothing keeps every ten
    /// minutes instead of every hour.
    High,
    /// 95 % is used, and since then always 85 % or more: the node takes copies for others only if no other node
    /// does.
    Full,
}

impl Pressure {
    /// The pressure after a look that found so many of all bytes used.
    pub(crate) fn next(self, used: u64, all: u64) -> Self {
        let is_above =
            |percent: u64| u128::from(used) * 100 >= u128::from(all) * u128::from(percent);
        let holds = |level: Self, (begin, end)| is_above(if self >= level { end } else { begin });
        match (holds(Self::Full, FULL_WATERMARKS), holds(Self::High, HIGH_WATERMARKS)) {
            (true, _) => Self::Full,
            (false, true) => Self::High,
            (false, false) => Self::Low,
        }
    }

    /// Whether uploads may soon fail, if so many more bytes fit. The percentage alone does not tell: a large
    /// disk that is shared with other programs has many gigabytes left at 95 %.
    pub(crate) fn threatens_uploads(self, free_bytes: u64) -> bool {
        free_bytes < if self == Self::Full { DISK_LOW_BYTES } else { MAX_PIECE_BYTES as u64 }
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Low => "low",
            Self::High => "high",
            Self::Full => "full",
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use net_disk::DiskQuotas;
    use net_node::NodeId;

    use super::*;
    use crate::store::Store;

    #[test]
    #[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    fn a_store_counts_its_pieces_once_and_again_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        for _ in 0..2 {
            let quotas = DiskQuotas::default();
            let options =
                crate::StorageOptions { disk_quotas: Some(quotas.clone()), ..Default::default() };
            let store = Store::open(NodeId(1), folder.path(), &options).unwrap();
            for piece in [b"a", b"b", b"a"] {
                store.put(piece, false, None).unwrap();
            }
            assert_eq!(quotas.blob_bytes().load(Ordering::Relaxed), 2 * on_disk(1));
        }
    }

    #[test]
    fn a_disk_full_of_blobs_has_space_for_a_log() {
        const MIB: u64 = 1 << 20;
        for total_bytes in [256 * MIB, 1 << 40] {
            let disk = |available_bytes| DiskUsage { total_bytes, available_bytes };
            let mut free = total_bytes;
            while disk(free).spare_bytes() >= MIB {
                free -= free.min(MIB.max((free - 3 * disk(0).low_bytes()) / 2));
            }
            assert!(free >= 2 * disk(0).low_bytes(), "{free} of {total_bytes}");
            let usage = Usage { free_bytes: free, disk_bytes: total_bytes, ..Usage::default() };
            assert!(usage.is_short());
        }
        assert!(!Usage { free_bytes: 1 << 39, disk_bytes: 1 << 40, ..Usage::default() }.is_short());
    }

    #[test]
    fn a_large_disk_with_gigabytes_left_takes_uploads() {
        assert!(!Pressure::Full.threatens_uploads(5 << 30));
        assert!(Pressure::Full.threatens_uploads(100 << 20));
        assert!(!Pressure::Low.threatens_uploads(100 << 20));
        assert!(Pressure::Low.threatens_uploads(0));
    }

    #[test]
    fn pressure_ends_below_where_it_began() {
        let mut pressure = Pressure::Low;
        let mut after = |used| {
            pressure = pressure.next(used, 100);
            pressure.name()
        };
        let found = [84, 85, 71, 69, 85, 95, 86, 84, 70, 69, 99, 0].map(&mut after);
        let expected = [
            "low", "high", "high", "low", "high", "full", "full", "high", "high", "low", "full",
            "low",
        ];
        assert_eq!(found, expected);
        assert_eq!(Pressure::Low.next(0, 0), Pressure::Full, "a disk of no size is full");
    }
}
