//! Limits of backups. A process has the index in memory, about 100 bytes for each chunk.

use std::time::Duration;

/// Plain bytes of chunks at which a pack ends. A writer has up to four packs in memory.
pub const PACK_BYTES: usize = 16 << 20;
/// Maximum plain size in bytes of a compressed chunk, which a reader allocates. Larger chunks stay plain.
pub const MAX_COMPRESSED_CHUNK_BYTES: usize = 16 << 20;
/// Number of chunks at which a pack ends; its list has 37 bytes for each.
pub const MAX_PACK_CHUNKS: usize = 65_536;
/// Maximum size in bytes of a manifest, of the list of a pack, and of a lock.
pub const MAX_SMALL_FILE_BYTES: u64 = 4 << 20;
/// Maximum number of blobs that are copied at once.
pub const PARALLEL_BLOBS: usize = 32;
/// Maximum number of pieces of blobs that are on their way at once, each of up to 4 MiB.
pub const PARALLEL_PIECES: usize = 16;
/// Maximum number of logs that are copied at once, each with a few MiB in memory.
pub const PARALLEL_LOGS: usize = 8;
/// Maximum number of small files that are read at once.
pub const PARALLEL_FILES: usize = 16;
/// Maximum number of things that a manifest names as missing. It counts the others.
pub const MAX_NAMED_GAPS: usize = 100;
/// Time after which the lock of a silent process is broken. That process then fails, and damages nothing.
pub const LOCK_TIME: Duration = Duration::from_secs(600);
