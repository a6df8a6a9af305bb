//! Limits of schedules.

/// Maximum number of schedules per cluster; teams [divide](aspen_jobs_server::JobQuota) them. The leader has
/// them in memory, about 500 bytes each.
pub const MAX_SCHEDULES: usize = 10_000;
/// Maximum size in bytes of the name of a schedule, which becomes part of a tag.
pub const MAX_SCHEDULE_NAME_BYTES: usize = 64;
/// Maximum number of schedules whose jobs are submitted at the same time.
pub const MAX_FIRING_SCHEDULES: usize = 32;
