//! Limits of volumes in a member.

use std::time::Duration;

use aspen_volumes::limits::{CHUNK_BYTES, MAX_REPEAT_TIME};

/// Maximum number of chunks that the leader rewrites at once; up to 32 MiB of memory each.
pub const MAX_COMPACTIONS: usize = 4;
/// Maximum size in bytes of the blobs that one chunk keeps, with their overwritten parts. The leader merges a
/// chunk beyond it.
pub const MAX_CHUNK_BLOB_BYTES: u64 = 2 * CHUNK_BYTES;
/// Maximum number of chunks that one transaction deletes; up to 90 KiB each.
pub const MAX_DELETED_CHUNKS: usize = 128;
/// The same for a truncation in a volume with snapshots, which copies the rows of these chunks.
pub const MAX_PRESERVED_CHUNKS: usize = 32;
/// Maximum number of snapshots that one run of a schedule removes; two writes each. Later runs remove the rest.
pub const MAX_EXPIRED_SNAPSHOTS: usize = 400;
/// Maximum number of folders above the new location of a moved folder. Each is a read.
pub const MAX_MOVE_DEPTH: usize = 900;
/// Maximum number of sessions per volume; up to 150 KiB each. Tokens that only read may begin the first half.
pub const MAX_VOLUME_MOUNTS: usize = 2_000;
/// Maximum number of mounts with locks on one file; up to 3 KiB each.
pub const MAX_LOCKING_MOUNTS: usize = 256;
/// Time for which the last reply of a slot stays; about 300 bytes for each concurrent change of a mount.
pub const REPLY_LIFE: Duration = MAX_REPEAT_TIME.saturating_add(Duration::from_secs(86_400));
/// Time for which a silent mount keeps its open files, and the locks that no other mount wants. Outages of the
/// cluster do not count.
pub const SESSION_LIFE: Duration = Duration::from_secs(600);
/// Time for which a file stays after its last name. A mount that has it open says so meanwhile.
pub const ORPHAN_LIFE: Duration = Duration::from_secs(60);
/// Rows that count the usage of a volume. Changes of files conflict only if they share one.
pub const USAGE_SHARDS: u64 = 64;
