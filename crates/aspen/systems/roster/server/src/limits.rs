//! Limits of the roster.

use std::time::Duration;

/// Maximum number of programs of a cluster, at up to 50 KiB each in the leader's memory; most need 1 KiB. One
/// team gets four fifths.
pub const MAX_PROGRAMS: usize = 4_096;
/// Time in which running programs find a new leader. A new program would miss subscribers and reservations
/// before.
pub const WARM_UP_TIME: Duration = Duration::from_secs(3);
/// Time without a request after which the leader drops a program.
pub const PROGRAM_TTL: Duration = Duration::from_secs(20);
/// Time between two checks of all tokens and sessions.
pub const SWEEP_INTERVAL: Duration = Duration::from_millis(500);
