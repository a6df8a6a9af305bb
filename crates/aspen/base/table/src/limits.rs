//! Limits of tables.

use core::time::Duration;

use aspen_api::limits::MAX_CONTINUATION_TOKEN_BYTES;

/// Maximum number of attempts of a transaction while other callers change the same rows. In each round, one
/// caller succeeds.
pub const MAX_TXN_ATTEMPTS: usize = 64;
/// The first and the longest pause between two attempts of a transaction.
pub const TXN_PAUSES: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(100));
/// Maximum number of bytes by which a transaction may enlarge its rows while the disks are almost full: enough
/// for a flag or a counter.
pub const MAX_FULL_DISK_GROWTH_BYTES: usize = 16;
/// Time for which the reply to a request is kept for its repetitions, in milliseconds.
pub const KEEP_REPLY_MS: u64 = 10 * 60_000;
/// The first and the longest pause of a watch after an error.
pub const WATCH_PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));
/// Maximum number of tables per node. Their list takes at most 300 KiB.
pub const MAX_TABLES: usize = 256;
/// Maximum size in bytes of the name of a table or a column.
pub const MAX_TABLE_NAME_BYTES: usize = 64;
/// Maximum number of parts of a row's key.
pub const MAX_KEY_PARTS: usize = 4;
/// Maximum number of columns per table.
pub const MAX_COLUMNS: usize = 16;
/// Maximum size in bytes of a text in a column, so that a row takes 512 KiB. Longer texts are cut.
pub const MAX_CELL_BYTES: usize = 32 << 10;
/// Maximum number of rows that a node decodes for one page of a table, whether the caller may read them or not:
/// a few milliseconds of work. The store ends a page earlier if the rows are large.
pub const MAX_EXAMINED_ROWS: usize = 1_000;
/// Maximum number of times that a search examines so many rows for one page. Other tasks run in between.
pub const MAX_SEARCH_STEPS: usize = 10;
/// Number of matches after which a search takes no further step.
pub const ENOUGH_MATCHES: usize = 100;
/// Size in bytes of cells after which a page of a table ends. Its last row may exceed them.
pub const MAX_TABLE_PAGE_BYTES: usize = 256 << 10;
/// Maximum size in bytes of the cursor of a page: the store's token, a position, and what encryption adds. Each
/// cursor has this size, so that it does not reveal the length of a key.
pub const MAX_CURSOR_BYTES: usize = MAX_CONTINUATION_TOKEN_BYTES + 64;
/// Maximum number of kept things that the result of a restore names. It counts the others.
pub const MAX_KEPT_NAMES: usize = 10;
/// Maximum size in bytes of one list that a restore holds in memory, such as the entries of a folder.
pub const MAX_UNDO_LIST_BYTES: usize = 64 << 20;
