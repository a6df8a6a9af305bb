//! Limits of the forge's pages. A page that leaves something out says so.

use core::time::Duration;

/// Maximum number of pages that a node builds at once. Each has up to two git processes and about 40 MiB.
pub const MAX_PAGES_AT_ONCE: usize = 6;
/// Maximum number of threads that write HTML at once; each keeps a core busy.
pub const MAX_PAGE_RENDERERS: usize = 2;
/// Time that a page waits for its permit; it then fails with `AT_CAPACITY`.
pub const PAGE_QUEUE_TIME: Duration = Duration::from_secs(30);
/// Time for a git command that searches the history or compares trees.
pub const PAGE_GIT_TIME: Duration = Duration::from_secs(10);
/// Maximum memory of such a command; enough to compare half a million files.
pub const MAX_PAGE_GIT_MEMORY_BYTES: u64 = 256 << 20;
/// Maximum size in bytes of a path in a repository.
pub const MAX_PAGE_PATH_BYTES: usize = 4_096;
/// Maximum number of bytes that git prints for a folder or for a list of refs: about 50,000 entries.
pub const MAX_PAGE_LISTING_BYTES: usize = 4 << 20;
/// Maximum number of entries of a folder on one page; about 200 bytes of HTML each.
pub const FOLDER_ENTRIES_PER_PAGE: usize = 1_000;
/// Maximum number of commits, refs, reviews or runs on one page.
pub const ROWS_PER_PAGE: usize = 50;
/// Maximum number of branches, the newest ones, that a form suggests. People can type any other.
pub const MAX_SUGGESTED_BRANCHES: usize = 200;
/// Maximum number of commits that the page of a patch lists.
pub const MAX_SHOWN_PATCH_COMMITS: usize = 100;
/// Maximum size in bytes of a commit's message that a page shows.
pub const MAX_SHOWN_MESSAGE_BYTES: usize = 64 << 10;
/// Maximum size in bytes of a file that a page shows. A raw file of up to this size is sent from memory.
pub const MAX_SHOWN_FILE_BYTES: usize = 1 << 20;
/// Maximum number of lines of a file or of all diffs on one page; about 200 bytes of HTML each.
pub const MAX_SHOWN_LINES: usize = 10_000;
/// Maximum number of bytes of code that one page highlights; they become up to 20 times as much HTML.
pub const MAX_HIGHLIGHTED_BYTES: usize = 256 << 10;
/// Maximum size in bytes of a line in JavaScript or TypeScript that gets colours. The time for a line can grow
/// with the square of its length.
pub const MAX_SCRIPT_LINE_BYTES: usize = 2_000;
/// Maximum number of bytes of Markdown that one page renders. Further texts are shown as they were written.
pub const MAX_MARKDOWN_BYTES: usize = 512 << 10;
/// Maximum number of links and images in the Markdown of one page; each reads a path of up to 4 KiB.
pub const MAX_MARKDOWN_LINKS: usize = 10_000;
/// Maximum number of bytes of HTML that the Markdown of one page becomes.
pub const MAX_MARKDOWN_HTML_BYTES: usize = 4 << 20;
/// Maximum number of files of a diff that a page lists.
pub const MAX_SHOWN_DIFF_FILES: usize = 500;
/// Maximum number of lines of one file's diff among others. A longer diff gets a page of its own.
pub const MAX_INLINE_DIFF_LINES: usize = 1_500;
/// Maximum number of runs that the page of a patch lists.
pub const MAX_SHOWN_PATCH_RUNS: usize = 5;
/// Maximum number of logs that a node sends at once. Each has a connection and about 2 MiB.
pub const MAX_LIVE_LOGS: usize = 64;
/// Time for which a page follows a log. The reader's token is checked only at its start.
pub const LIVE_LOG_TIME: Duration = Duration::from_secs(1_800);
/// Size in bytes of a log after which a page stops following it.
pub const MAX_SHOWN_LOG_BYTES: usize = 8 << 20;
/// Maximum number of artifacts that a node sends to browsers at once; about 12 MiB each.
pub const MAX_ARTIFACT_DOWNLOADS: usize = 8;
