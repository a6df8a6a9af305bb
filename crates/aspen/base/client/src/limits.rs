//! Limits of clients.

/// Maximum number of sessions a client keeps.
pub const MAX_CLIENT_SESSIONS: usize = 8;
