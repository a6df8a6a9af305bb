//! The counters of remote calls, for metrics.

use net_types::Histogram;

use crate::RpcError;

/// Counters of calls.
#[derive(Clone, Copy, Debug, Default)]
pub struct CallCounts {
    /// Own calls.
    pub made: u64,
    /// Own calls without a reply, by [`RpcError::KINDS`].
    pub errors: [u64; RpcError::KINDS.len()],
    /// Times from own calls to their replies, errors of the server included.
    pub latency: Histogram,
    /// Calls that a handler was run for.
    pub handled: u64,
    /// Handlers that panicked.
    pub handler_panics: u64,
    /// Frames that could not be read.
    pub malformed: u64,
    /// Frames that their call does not take.
    pub unexpected: u64,
    /// Replies that came from another session than the call went to.
    pub auth_rejections: u64,
    /// Own calls with chunks, which are among those that were made.
    pub streams: u64,
    /// Chunks that were sent.
    pub chunks_sent: u64,
}
