//! Limits of the backups of a cluster that clients know too.

use std::time::Duration;

/// Maximum number of rows per page, and the size in bytes at which a page ends.
pub const MAX_PAGE_ROWS: usize = 4_096;
/// See [`MAX_PAGE_ROWS`].
pub const PAGE_BYTES: usize = 1 << 20;
/// Time for which blobs are kept for a backup that has fallen silent.
pub const SWEEP_PAUSE_TTL: Duration = Duration::from_secs(1_800);
/// Maximum number of schedules, each for another location.
pub const MAX_BACKUP_SCHEDULES: usize = 16;
/// Maximum size in bytes of a location, a cron expression, the path of a secret, and the reason of a failure.
pub const MAX_TEXT_BYTES: usize = 512;
/// Maximum number of blobs that one row needs.
pub const MAX_ROW_BLOBS: usize = 65_536;
/// Maximum number of rows or blobs in one step of a restore. One transaction writes these rows.
pub const MAX_RESTORE_ROWS: usize = 500;
/// Maximum number of chunks of rows that a restore caches. Most have 32 KiB, and few more than 1 MiB.
pub const MAX_CACHED_CHUNKS: usize = 128;
