//! Limits of the backups of a cluster.

use std::time::Duration;

/// Maximum number of backups that read rows at once. Each keeps files of the store on the leader's disk.
pub const MAX_READINGS: usize = 4;
/// Time in which a backup must ask for its next rows.
pub const READ_IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// Time after its start by which a scheduled backup must have ended, or health reports it.
pub const OVERDUE_AFTER: Duration = Duration::from_secs(2 * 3_600);
/// Maximum number of restores of single things that a leader remembers. A further one ends the oldest.
pub const MAX_RESTORES: usize = 8;
/// Time for a client to do one step of a restore, which may upload large files.
pub const RESTORE_STEP_TIMEOUT: Duration = Duration::from_secs(12 * 3_600);
