//! Limits of the web console's overview page.

/// Lengths of the steps in which a member records itself: for 15 minutes, 3 hours and a day.
pub const HISTORY_STEPS_MS: [u64; 3] = [10_000, 120_000, 960_000];
/// Steps of each length that a member keeps. All together take about 8 KiB.
pub const HISTORY_POINTS: usize = 90;
/// Maximum number of members in the map and in the charts. Each sends its history while somebody looks.
pub const MAX_DRAWN_MEMBERS: usize = 8;
/// Maximum size in bytes of the name of a zone.
pub const MAX_ZONE_BYTES: usize = 1_024;
/// Maximum number of backup schedules: all that a cluster can have.
pub const MAX_SHOWN_BACKUPS: usize = 16;
/// Maximum size in bytes of each text of a backup schedule.
pub const MAX_BACKUP_TEXT_BYTES: usize = 512;
