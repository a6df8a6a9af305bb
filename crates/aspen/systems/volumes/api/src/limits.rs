//! Limits of volumes.

use std::time::Duration;

/// Bytes of a volume's name.
pub const MAX_VOLUME_NAME_BYTES: usize = 128;
/// Bytes of a name in a folder, as in Linux.
pub const MAX_FILE_NAME_BYTES: usize = 255;
/// Bytes of the target of a symbolic link, as in Linux.
pub const MAX_LINK_TARGET_BYTES: usize = 4_095;
/// Names of one file, as in ext4.
pub const MAX_HARD_LINKS: u32 = 65_000;
/// Bytes of a file, as in ext4.
pub const MAX_FILE_BYTES: u64 = 16 << 40;
/// Bytes of a file that one row describes, and of one blob.
pub const CHUNK_BYTES: u64 = 8 << 20;
/// Extents of a chunk, about 50 bytes each. The leader merges a chunk that would have more.
pub const MAX_CHUNK_EXTENTS: usize = 1_024;
/// Bytes of contents in the row of a chunk. Smaller files need no blob.
pub const MAX_INLINE_BYTES: usize = 32 << 10;
/// Blobs that one write refers to. It may touch twice as many chunks.
pub const MAX_WRITE_BLOBS: usize = 8;
/// Extents of one write.
pub const MAX_WRITE_EXTENTS: usize = 2_048;
/// Extended attributes of an inode.
pub const MAX_XATTRS: usize = 128;
/// Bytes of all their values together.
pub const MAX_XATTR_BYTES: usize = 64 << 10;
/// Entries of a folder, volumes or mounts in one answer; at most 4.5 KiB each.
pub const MAX_LISTED_ENTRIES: usize = 256;
/// Cached names that one read checks.
pub const MAX_CHECKED_LINKS: usize = 128;
/// Locks of one mount on one file; 40 bytes each.
pub const MAX_FILE_LOCKS: usize = 128;
/// Files and folders that one mount has open. Its session lists the files, with 9 bytes for each.
pub const MAX_OPEN_FILES: usize = 16_384;
/// Time after which others may take the locks of a silent mount.
pub const LOCK_LEASE: Duration = Duration::from_secs(30);
/// Time between two renewals of a mount's session.
pub const SESSION_RENEWAL: Duration = Duration::from_secs(8);
/// Memory of a client for the pieces of blobs that it has read.
pub const PIECE_CACHE_BYTES: u64 = 128 << 20;
/// Pieces that a client fetches at once; up to 4 MiB each.
pub const MAX_PIECE_FETCHES: usize = 6;
/// Blobs that a client uploads at once. Each needs a copy of its chunk.
pub const MAX_CHUNK_UPLOADS: usize = 3;
