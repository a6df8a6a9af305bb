//! Limits of indexes that clients know.

/// Maximum number of indexes per cluster. Each follows the store on each member.
pub const MAX_INDEXES: usize = 64;
/// Maximum size in bytes of the name of an index, and of its field.
pub const MAX_INDEX_NAME_BYTES: usize = 128;
/// Maximum number of prefixes of a query over some keys.
pub const MAX_KEY_QUERY_PREFIXES: usize = 16;
/// Maximum size in bytes of its result, as JSON. The node needs up to 64 MiB while it counts the rows.
pub const MAX_KEY_QUERY_RESULT_BYTES: usize = 2 << 20;
