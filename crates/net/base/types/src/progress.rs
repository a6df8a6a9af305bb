//! The progress of a long operation.

use std::sync::atomic::AtomicU64;

/// The progress of a transfer, in bytes.
#[derive(Debug, Default)]
pub struct Progress {
    /// Sent to the node or received from it, or found there.
    pub done: AtomicU64,
    /// All that is to be received; 0 if that is not known.
    pub total: AtomicU64,
    /// Copied between nodes after that.
    pub copied: AtomicU64,
}
