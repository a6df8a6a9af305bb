//! Limits of schedules that clients know too.

use core::time::Duration;

/// Maximum size in bytes of a cron expression, and of the name of a time zone.
pub const MAX_CRON_BYTES: usize = 256;
/// The shortest interval. Each run costs two rounds of consensus.
pub const MIN_SCHEDULE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of missed runs that a schedule makes up for, the newest ones.
pub const MAX_MADE_UP_RUNS: usize = 100;
/// Maximum number of missed runs that one step counts; about 20 ms of work. A longer outage takes several
/// steps.
pub const MAX_COUNTED_RUNS: usize = 10_000;
/// Maximum number of schedules of one page of a list.
pub const MAX_LISTED_SCHEDULES: usize = 500;
