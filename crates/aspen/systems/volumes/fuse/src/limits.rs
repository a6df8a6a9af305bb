//! Limits of `aspen mount`, and of the file system that shows keys as files.

use std::time::Duration;

/// Longest `--timeout`.
pub(crate) const MAX_TIMEOUT: Duration = Duration::from_secs(3_600);
/// Time for programs to close their files after a signal has unmounted the folder.
pub(crate) const BUSY_GRACE: Duration = Duration::from_secs(3);
/// Size at which the log starts again. One older file is kept.
pub(crate) const MAX_LOG_BYTES: u64 = 8 << 20;
/// Threads that read the kernel's requests, each with a buffer of up to 16 MiB.
pub(crate) const SESSION_THREADS: usize = 2;

/// Maximum number of bytes of cached values, attributes and listings.
pub(crate) const MAX_CACHE_BYTES: usize = 64 << 20;
/// The cache is used for this long after the leader has confirmed that it is current.
pub(crate) const MAX_CACHE_AGE: Duration = Duration::from_secs(3);
/// Wait of each request of a watch. An idle mount sends two requests in this time.
pub(crate) const WATCH_WAIT: Duration = Duration::from_secs(1);
/// Maximum number of open files, and open folders.
pub(crate) const MAX_HANDLES: usize = 1_000;
/// Maximum total size in bytes of all open files, which are in memory.
pub(crate) const MAX_OPEN_BYTES: usize = 1 << 30;
/// Maximum number of entries of a folder that can be listed; about 100 bytes each.
pub(crate) const MAX_LISTED: usize = 100_000;
/// Maximum number of entries of all open folders.
pub(crate) const MAX_OPEN_LISTED: usize = 10 * MAX_LISTED;
/// Maximum number of empty folders that only this mount knows; up to 1 KiB each.
pub(crate) const MAX_LOCAL_FOLDERS: usize = 10_000;
/// Maximum size of a file's name in bytes.
pub(crate) const MAX_NAME_BYTES: usize = 255;
/// Maximum number of extended attributes per file.
pub(crate) const MAX_XATTRS: usize = 64;
/// Maximum number of bytes of their names and values together.
pub(crate) const MAX_XATTR_BYTES: usize = 64 << 10;
/// Maximum number of keys of a folder that is renamed in one transaction, with two steps each.
pub(crate) const MAX_RENAMED_KEYS: u32 = 300;
/// Maximum number of bytes of their values. A large value counts only with its reference.
pub(crate) const MAX_RENAMED_BYTES: usize = 2 << 20;
/// Maximum number of attempts of a change while other clients change the same key.
pub(crate) const MAX_ATTEMPTS: usize = 64;
/// Maximum number of descriptors of a process that one `close` inspects; about 10 µs each.
pub(crate) const MAX_INSPECTED_DESCRIPTORS: usize = 256;

// A confirmation dates from the start of its request, and has to last until the end of the next request.
const _: () = assert!(2 * WATCH_WAIT.as_millis() < MAX_CACHE_AGE.as_millis());
