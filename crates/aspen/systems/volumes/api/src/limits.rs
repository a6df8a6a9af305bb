//! Limits of volumes.

use std::time::Duration;

/// Maximum size of a volume's name in bytes.
pub const MAX_VOLUME_NAME_BYTES: usize = 128;
/// Maximum size in bytes of a name in a folder, as in Linux.
pub const MAX_FILE_NAME_BYTES: usize = 255;
/// Maximum size in bytes of the target of a symbolic link, as in Linux.
pub const MAX_LINK_TARGET_BYTES: usize = 4_095;
/// Maximum number of names of one file, as in ext4.
pub const MAX_HARD_LINKS: u32 = 65_000;
/// Maximum size in bytes of a file, as in ext4.
pub const MAX_FILE_BYTES: u64 = 16 << 40;
/// Bytes of a file that one row describes, and of one blob.
pub const CHUNK_BYTES: u64 = 8 << 20;
/// Maximum number of extents of a chunk, about 50 bytes each. The leader merges a chunk that would have more.
pub const MAX_CHUNK_EXTENTS: usize = 1_024;
/// Maximum number of bytes of contents in the row of a chunk. Smaller files need no blob.
pub const MAX_INLINE_BYTES: usize = 32 << 10;
/// Maximum number of blobs that one write refers to. It may touch twice as many chunks.
pub const MAX_WRITE_BLOBS: usize = 8;
/// Maximum number of extents per write.
pub const MAX_WRITE_EXTENTS: usize = 2_048;
/// Maximum number of extended attributes per inode.
pub const MAX_XATTRS: usize = 128;
/// Maximum total size in bytes of all their values together.
pub const MAX_XATTR_BYTES: usize = 64 << 10;
/// Maximum number of entries of a folder, volumes or mounts in one answer; at most 4.5 KiB each.
pub const MAX_LISTED_ENTRIES: usize = 256;
/// Maximum number of cached names that one read checks.
pub const MAX_CHECKED_LINKS: usize = 128;
/// Maximum number of locks of one mount on one file; 40 bytes each.
pub const MAX_FILE_LOCKS: usize = 128;
/// Maximum number of files and folders that one mount has open. Its session lists the files, with 9 bytes for
/// each.
pub const MAX_OPEN_FILES: usize = 16_384;
/// Time after which others may take the locks of a silent mount.
pub const LOCK_LEASE: Duration = Duration::from_secs(30);
/// Time between two renewals of a mount's session.
pub const SESSION_RENEWAL: Duration = Duration::from_secs(8);
/// Time for which a mount may repeat a change. The leader keeps the reply for a day longer.
pub const MAX_REPEAT_TIME: Duration = Duration::from_secs(7 * 86_400);
/// Memory of a client for the pieces of blobs that it has read.
pub const PIECE_CACHE_BYTES: u64 = 128 << 20;
/// Maximum number of pieces that a client fetches at once; up to 4 MiB each.
pub const MAX_PIECE_FETCHES: usize = 6;
/// Maximum number of blobs that a client uploads at once. Each needs a copy of its chunk.
pub const MAX_CHUNK_UPLOADS: usize = 3;
/// Maximum size of a snapshot's name in bytes.
pub const MAX_SNAPSHOT_NAME_BYTES: usize = 128;
/// Maximum number of snapshots per volume; two rows each. One answer lists them all.
pub const MAX_SNAPSHOTS: usize = 1_024;
/// Maximum number of snapshots that the schedules of a volume keep together. The rest is free for people.
pub const MAX_SCHEDULED_SNAPSHOTS: usize = 800;
/// Maximum number of snapshot schedules per volume. Each request decodes them with the volume's row.
pub const MAX_SNAPSHOT_SCHEDULES: usize = 8;
/// The shortest and the longest interval of a snapshot schedule.
pub const SNAPSHOT_INTERVALS: (Duration, Duration) =
    (Duration::from_secs(10), Duration::from_secs(366 * 86_400));
/// Bits of the number of a live inode. In a snapshot, the other bits hold the snapshot's tag.
pub const LIVE_INODE_BITS: u32 = 50;
/// Number of tags, which the snapshots of a volume use in turn. The kernel reserves the highest inode number.
pub const SNAPSHOT_TAGS: u64 = (1 << (u64::BITS - LIVE_INODE_BITS)) - 2;

// A free tag always exists, and a used tag returns only much later.
const _: () = assert!(8 * MAX_SNAPSHOTS as u64 <= SNAPSHOT_TAGS);
