//! The wall clock of the machine, as [`UnixMillis`].
//!
//! Cores take the time as an argument instead. Code that runs in a node asks `net_node::wall_clock`, which a
//! cluster replaces with the time that its members agree on.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use net_types::UnixMillis;

/// Reads the machine's clock. A clock before 1970 gives 0.
pub fn now() -> UnixMillis {
    UnixMillis(u64::try_from(since_epoch().as_millis()).unwrap_or(u64::MAX))
}

/// Reads the machine's clock with its full precision. A clock before 1970 gives zero.
pub fn since_epoch() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// A time for libraries that format dates. It is at most [`UnixMillis::LAST_DATE`], since they fail on later
/// times.
pub fn date(time: UnixMillis) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(time.min(UnixMillis::LAST_DATE).0)
}
