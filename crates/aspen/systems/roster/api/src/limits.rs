//! Limits of the roster that clients know too.

use std::time::Duration;

/// Maximum number of topics that one program announces.
pub const MAX_TOPICS: usize = 4;
/// Maximum number of programs in one answer, so about 3 MiB.
pub const PAGE_PROGRAMS: usize = 64;
/// Maximum number of departures that the leader remembers. A program that has missed more reads the whole
/// roster again.
pub const MAX_DEPARTURES: usize = 4_096;
/// Maximum size in bytes of the name of a token's holder.
pub const MAX_NAME_BYTES: usize = 1_024;
/// Longest wait of a request for changes.
pub const SYNC_WAIT: Duration = Duration::from_secs(5);
/// Least time between two looks of one program at the roster, so that a restless program costs the others
/// little.
pub const SYNC_PAUSE: Duration = Duration::from_millis(20);
/// Time for which a program keeps peers that the roster of a new leader lacks.
pub const NEW_ROSTER_GRACE: Duration = Duration::from_secs(10);
/// Maximum time for which a program keeps its peers while no leader answers. It hears of no revocation
/// meanwhile.
pub const MAX_OFFLINE: Duration = Duration::from_secs(600);
/// Time between two attempts of a relayed session to find a direct path.
pub const PUNCH_INTERVAL: Duration = Duration::from_secs(15);
/// Maximum number of a program's rights for channels and calls: 32 of its token, and 96 grants.
pub const MAX_PROGRAM_RIGHTS: usize = 128;
