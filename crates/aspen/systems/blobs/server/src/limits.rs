//! Limits of a cluster's blobs.

/// Maximum number of clients of a cluster that use the blobs of one member.
pub const MAX_BLOB_CLIENTS: usize = 10_000;
