//! Limits that a node and its engine share.

use core::time::Duration;

/// Maximum size of a frame in bytes: a page of rows, or the result of a step.
pub const MAX_FRAME_BYTES: usize = 32 << 20;
/// Maximum size in bytes of the result of a step, and of one row of an answer. They must fit a call.
pub const MAX_RESULT_BYTES: usize = 12 << 20;
/// Bytes after which a page of events or of an answer ends.
pub const PAGE_BYTES: usize = 256 << 10;
/// Maximum number of calls of one engine that the node works on at once. Each may hold a frame.
pub const MAX_ENGINE_CALLS: usize = 4;
/// Maximum size in bytes of the text of a query, and of its parameters.
pub const MAX_QUERY_BYTES: usize = 64 << 10;
/// Time for a query, unless its caller chooses one.
pub const DEFAULT_QUERY_TIME: Duration = Duration::from_secs(30);
/// Maximum time that a caller may choose.
pub const MAX_QUERY_TIME: Duration = Duration::from_secs(3_600);
/// Maximum number of bytes for the sorts, joins and groups of an engine. A query that needs more fails.
pub const MAX_OPERATOR_BYTES: usize = 512 << 20;
/// Maximum total memory of an engine, which the kernel enforces. An engine that needs more ends.
pub const MAX_ENGINE_BYTES: u64 = 1 << 30;
