//! Limits of clients.

use aspen_api::limits::{MAX_WATCHES_PER_CLIENT, WATCH_PAGE_OVERHEAD_BYTES, WATCH_WINDOW_BYTES};

/// Maximum number of sessions a client keeps.
pub const MAX_CLIENT_SESSIONS: usize = 8;
/// Maximum number of pages that wait for one watcher: as many as its credit allows, and a last error.
pub const MAX_UNREAD_WATCH_PAGES: usize =
    (WATCH_WINDOW_BYTES / WATCH_PAGE_OVERHEAD_BYTES) as usize + 2;
/// Maximum number of commands of a watch stream that the member has not taken; a few bytes each, or a request
/// with its token. Beyond it, the watches start again.
pub const MAX_UNSENT_WATCH_COMMANDS: usize = 4 * MAX_WATCHES_PER_CLIENT;
