//! Limits of indexes and of the SQL port.

use core::time::Duration;

/// Maximum memory for all indexes of a member: about two million keys.
pub const MAX_INDEX_BYTES: usize = 512 << 20;
/// Maximum size in bytes of a text that an index keeps. Longer texts with the same start are all read.
pub const MAX_TERM_BYTES: usize = 128;
/// Maximum memory for the keys that one scan finds by an index: about 50,000 short keys. For more it reads its
/// whole range, which is faster for each key.
pub const MAX_MATCH_BYTES: usize = 5 << 20;
/// Maximum memory for the index matches of all open scans of a member.
pub const MAX_ALL_MATCH_BYTES: usize = 64 << 20;
/// Time after which a member tries again to build an index that was too large.
pub const INDEX_RETRY: Duration = Duration::from_secs(600);
/// Maximum number of ranges into which conditions on several parts of a key may split a table.
pub const MAX_TABLE_RANGES: usize = 1_000;
/// Maximum size in bytes of a message before the login, such as a password.
pub const MAX_LOGIN_BYTES: usize = 16 << 10;
/// Time for a login.
pub const LOGIN_TIME: Duration = Duration::from_secs(10);
/// Time without a byte after which a connection gives its engine back. The longest query fits into it.
pub const IDLE_TIME: Duration = Duration::from_secs(3_700);
