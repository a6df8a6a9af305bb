//! Limits of access to a cluster's logs and daemons.

/// Maximum number of clients of a cluster that use the logs and daemons of one member; each costs up to 140
/// KiB.
pub const MAX_LOG_CLIENTS: usize = 10_000;
/// Maximum number of things that a client may do at a time; the grants that end first give way to others.
pub const MAX_GRANTS: usize = 128;
