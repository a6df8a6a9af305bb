//! Limits of indexes that clients know.

/// Indexes of a cluster. Each follows the store on each member.
pub const MAX_INDEXES: usize = 64;
/// Bytes of the name of an index, and of its field.
pub const MAX_INDEX_NAME_BYTES: usize = 128;
