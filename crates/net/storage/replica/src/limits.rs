//! Limits of a log's replicas.

/// Maximum number of entries of a log in one message between members.
pub const MAX_REPLICATED_ENTRIES: usize = 1_024;
/// Maximum number of messages with entries on the way to a member that were not answered.
pub const MAX_REPLICATION_UNDER_WAY: usize = 16;
/// Maximum number of members of a log, and those that are to replace them.
pub const MAX_MEMBERS: usize = 16;
/// Maximum size in bytes of the checksum of a log.
pub const MAX_CHECKSUM_BYTES: usize = 32;
/// Heartbeats without a sign of the leader after which a member stands for election.
pub const SILENT_HEARTBEATS: u32 = 3;
/// Heartbeats after the last request of a client until a log sleeps.
pub const QUIET_HEARTBEATS: u32 = 10;
