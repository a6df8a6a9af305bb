//! Limits of schedules.

/// Schedules of a cluster; teams [divide](aspen_jobs_server::JobQuota) them. The leader has them in memory,
/// about 500 bytes each.
pub const MAX_SCHEDULES: usize = 10_000;
/// Bytes of the name of a schedule, which becomes part of a tag.
pub const MAX_SCHEDULE_NAME_BYTES: usize = 64;
/// Schedules whose jobs are submitted at the same time.
pub const MAX_FIRING_SCHEDULES: usize = 32;
