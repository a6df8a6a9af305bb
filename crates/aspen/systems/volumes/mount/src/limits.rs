//! Limits of a mounted volume.

use std::time::Duration;

use aspen_volumes::limits::{CHUNK_BYTES, MAX_WRITE_BLOBS};

/// Time for which `stat` and `ls` may miss a change from another machine.
pub const CACHE_TIME: Duration = Duration::from_secs(1);
/// Maximum number of names of one inode that the kernel may cache.
pub const MAX_CACHED_NAMES: usize = 4;
/// Memory for the rows of chunks.
pub const CHUNK_CACHE_BYTES: u64 = 64 << 20;
/// Written bytes of one file that start an upload. The writer waits at twice as many.
pub const BATCH_BYTES: usize = 32 << 20;
/// The same for appends, of which each batch is one request.
pub const APPEND_BATCH_BYTES: usize = 8 << 20;
/// Number of written bytes of all files, beyond which each writer waits for the cluster.
pub const MAX_UNSENT_BYTES: usize = 256 << 20;
/// Time after which written bytes are sent, although their file stays open.
pub const WRITE_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of bytes that are fetched ahead of a sequential reader.
pub const MAX_READ_AHEAD_BYTES: u64 = 16 << 20;
/// Maximum number of ranges that are fetched ahead at once.
pub const MAX_PREFETCHES: usize = 4;
/// The first and the longest pause of a process that waits for a lock of another machine.
pub const LOCK_PAUSES: (Duration, Duration) =
    (Duration::from_millis(2), Duration::from_millis(200));
/// Time for which `LOCK_NB` waits, since the kernel releases a `flock` only after `close` has returned.
pub const FLOCK_GRACE: Duration = Duration::from_millis(50);

// A full batch of appends and one more write fit into one request.
const _: () = assert!(3 * APPEND_BATCH_BYTES <= MAX_WRITE_BLOBS * CHUNK_BYTES as usize);
