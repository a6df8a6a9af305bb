//! Limits of a cluster's blobs that clients know too.

use std::time::Duration;

/// Maximum size of the value of a key that a program reads or writes at once, in bytes: it is in the program's
/// memory.
pub const MAX_VALUE_IN_MEMORY: u64 = 256 << 20;
/// Time for which a blob stays held after its writer has died, or has failed without knowing whether the row
/// was written. A hold is a row of 200 bytes.
pub const BLOB_HOLD_TIME: Duration = Duration::from_secs(3_600);
/// The longest hold: that of a blob whose row another program writes later.
pub const MAX_BLOB_HOLD_TIME: Duration = Duration::from_secs(24 * 3_600);
