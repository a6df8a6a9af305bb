//! Limits of individual pages of the web console.

use std::time::Duration;

/// Maximum number of pages of 1,000 rows that one list of a table reads. A link then continues the list.
pub const MAX_SEARCHED_PAGES: usize = 10;
/// Maximum number of characters in a cell in a list. The page of the row has all.
pub const MAX_LISTED_CELL_CHARS: usize = 120;
/// Maximum size in bytes of a job's data, of its result and of its log on its page.
pub const MAX_SHOWN_JOB_BYTES: usize = 64 << 10;
/// Maximum number of rows of a query's result on the page.
pub const MAX_SHOWN_SQL_ROWS: usize = 1_000;
/// Maximum size in bytes of the HTML of a query's result.
pub const MAX_SHOWN_SQL_BYTES: usize = 2 << 20;
/// The time limit of such a query.
pub const SQL_PAGE_TIME_MS: u64 = 30_000;
/// Maximum number of actions on the overview.
pub const LATEST_ACTIONS: usize = 5;
/// Maximum number of actions that one search of the audit reads. A link then continues the search.
pub const MAX_SEARCHED_AUDIT_ENTRIES: usize = 5_000;
/// Maximum number of entries of the mesh's audit that a member holds while somebody looks. A usual one takes
/// 200 bytes.
pub const MAX_MESH_AUDIT_ENTRIES: usize = 25_000;
/// Time after the last look for which a member holds these entries, and follows their logs.
pub const AUDIT_FOLLOW_TIME: Duration = Duration::from_secs(300);
/// Time for each answer of these logs, and between two attempts to read them.
pub const AUDIT_LOG_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which a page waits for the first reading of these logs.
pub const AUDIT_WAIT: Duration = Duration::from_millis(60);
/// Maximum size in bytes of a key's value on its page. The download has all.
pub const MAX_SHOWN_VALUE_BYTES: usize = 64 << 10;
/// Maximum size in bytes of a value in a form. A browser sends up to six bytes for each, and a form has 1 MiB.
pub const MAX_EDITED_VALUE_BYTES: usize = 160 << 10;
/// Maximum number of versions of a key on one page. Each costs two reads.
pub const MAX_LISTED_VERSIONS: usize = 10;
/// Maximum number of sessions without a token for which a member keeps a token of secrets. The oldest must then
/// enter it again.
pub const MAX_UNLOCKED_SESSIONS: usize = 256;
/// Maximum number of names of files that one search reads. A link then continues the search.
pub const MAX_SEARCHED_FILES: u32 = 10_000;
/// Maximum memory for all uploads and downloads, in MiB.
pub const TRANSFER_MIB: u32 = 64;
/// Size in bytes of events after which a page reads no further event.
pub const MAX_READ_EVENT_BYTES: usize = 2 << 20;
/// Maximum size in bytes of one event on a page.
pub const MAX_SHOWN_EVENT_BYTES: usize = 4 << 10;
/// Maximum number of outputs on the page of a daemon.
pub const MAX_DAEMON_OUTPUTS: u64 = 20;
/// Maximum number of records of a daemon's history in which its page looks for messages.
pub const MAX_DAEMON_RECORDS: u64 = 500;
/// Time for an answer about a blob or a log.
pub const MESH_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of keys in one scan of a search.
pub const KEYS_PER_SEARCH_SCAN: u32 = 5_000;
/// Maximum number of scans of one search for keys. A link then continues the search.
pub const MAX_KEY_SEARCH_SCANS: usize = 5;
/// Maximum number of reads in which a page looks for the deletion of a key. Each examines up to 10,000 changes.
pub const MAX_DELETION_READS: usize = 8;
/// Maximum number of lines of each side in which a diff looks for common lines. The work is its square.
pub const MAX_COMPARED_LINES: usize = 400;
/// Maximum number of lines of a diff on a page.
pub const MAX_DIFF_LINES: usize = 100;
/// Maximum number of pages of all blobs in which one page looks for a person's uploads. A link then continues.
pub const MAX_SEARCHED_BLOB_PAGES: usize = 20;
/// Bytes of a volume's file that a transfer moves at once. It holds about four times as many.
pub const VOLUME_STEP_BYTES: usize = 2 << 20;
/// Maximum number of items of a queue, or of dead letters of a log, on one page. Each is read whole.
pub const MAX_SHOWN_ITEMS: usize = 20;
/// Maximum size in bytes of a request of `aspen login NAME`, whose caller is not authenticated yet.
pub const MAX_SIGN_ON_BYTES: usize = 16 << 10;
