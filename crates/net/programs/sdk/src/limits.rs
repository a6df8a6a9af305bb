//! Limits of the packages for other languages.

use std::time::Duration;

/// Maximum number of items of a stream that a language gets at once; more wait, and hold their sender back.
pub const MAX_ITEMS_AT_ONCE: usize = 1_024;
/// Maximum number of channels that a program publishes at once, a few hundred bytes each. A new channel then
/// replaces the channel that was idle longest.
pub const MAX_OPEN_CHANNELS: usize = 4_096;
/// Maximum size in bytes of one result of an operator's command.
pub const MAX_COMMAND_RESULT_BYTES: u64 = 64 << 20;
/// Maximum number of bytes that are kept of the end of such a command's error output.
pub const MAX_COMMAND_ERROR_BYTES: usize = 64 << 10;

/// Default time for one call of a daemon's class. A longer call is a crash.
pub const DAEMON_CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Default time for the running calls of a node that closes.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of logs that a node keeps open, a few hundred bytes each. Others are looked up again.
pub const MAX_OPEN_LOGS: usize = 4_096;
/// Bytes of events that a new channel keeps for subscribers on their way. Further events wait for them.
pub const MAX_EARLY_BYTES: usize = 256 << 10;
/// Maximum number of nodes to which a program offers a kind of daemon.
pub const MAX_DAEMON_HOSTS: usize = 7;
