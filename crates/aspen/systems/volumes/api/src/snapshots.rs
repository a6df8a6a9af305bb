//! Snapshots: read-only states of a volume, which appear in its folder `.snapshots`.
//!
//! Clients read a snapshot with the usual requests. Its inodes have the numbers of the live inodes, with the
//! snapshot's tag in the upper bits.

use aspen_api::record;

use crate::limits::{LIVE_INODE_BITS, MAX_SNAPSHOT_NAME_BYTES};
use crate::{Entry, ROOT};

/// The name of the folder with all snapshots. It is in the top folder, whose listing omits it.
pub const SNAPSHOTS_NAME: &str = ".snapshots";
/// The inode number of that folder.
pub const SNAPSHOTS_FOLDER: u64 = 2;

record! {
    /// The state of a volume at one point in time.
    pub struct Snapshot {
        /// Its name in `.snapshots`.
        pub name: String [MAX_SNAPSHOT_NAME_BYTES],
        /// Orders the snapshots of a volume, whatever the clocks say.
        pub generation: u64,
        /// Unix milliseconds.
        pub created_at_ms: u64,
        /// The interval of the schedule that created it. `None` if it was created by hand.
        pub every_s: Option<u64>,
        /// The sum of its files' sizes, without the writes that arrived while it was created.
        pub size_bytes: u64,
        /// Its files, folders and links, counted in the same way.
        pub inodes: u64,
    }

    /// Creates snapshots of a volume, and removes the oldest of them.
    #[derive(Copy)]
    pub struct SnapshotSchedule {
        /// The interval in seconds. It identifies the schedule within its volume.
        pub every_s: u64,
        /// The number of its snapshots that stay.
        pub keep: u32,
        /// When it last created a snapshot, in Unix milliseconds.
        pub last_at_ms: Option<u64>,
    }
}

/// Whether an inode number names the folder `.snapshots` or anything below it.
pub fn is_in_snapshots(inode: u64) -> bool {
    inode == SNAPSHOTS_FOLDER || inode >> LIVE_INODE_BITS != 0
}

impl Entry {
    /// Whether it names the folder `.snapshots` or anything below it.
    pub fn is_in_snapshots(&self) -> bool {
        is_in_snapshots(self.folder) || (self.folder == ROOT && self.name == SNAPSHOTS_NAME)
    }
}
