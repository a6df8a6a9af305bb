//! Limits of the screen.

use core::time::Duration;

/// Maximum number of names of machines that are remembered after their nodes have gone; about 50 bytes each.
pub const MAX_KNOWN_NAMES: usize = 4_096;
/// Maximum number of lines of a daemon that are kept, the newest; 4 KiB each at most.
pub const MAX_DAEMON_LINES: usize = 1_000;
/// Maximum number of characters in a line. Only `aspen daemon logs` has the rest.
pub const MAX_LINE_CHARS: usize = 1_000;
/// Maximum number of characters in a filter.
pub const MAX_FILTER_CHARS: usize = 100;
/// Time between two questions about the mesh.
pub const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two questions about the thing whose page is open.
pub const DETAIL_INTERVAL: Duration = Duration::from_secs(2);
/// Time between two frames, unless a key was pressed.
pub const FRAME_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum number of keys that wait to be handled.
pub const MAX_WAITING_KEYS: usize = 64;
/// Maximum number of answers that wait to be shown.
pub const MAX_WAITING_REPLIES: usize = 64;
/// Maximum number of rows of a list that a program supplies.
pub const MAX_LIST_ROWS: usize = 1_000;
/// Time for such a list. After it, the screen marks its rows as old.
pub const LIST_TIME: Duration = Duration::from_secs(15);
/// The pause after a list, as a multiple of the time that it took: an open deck must not keep nodes busy.
pub const LIST_PAUSE_FACTOR: u32 = 3;
/// Maximum number of nodes that have a column in the map. A filter chooses others.
pub const MAX_MAP_COLUMNS: usize = 40;
