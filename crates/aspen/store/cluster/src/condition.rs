//! A node's operating state, such as damaged, stopping or out of disk space. It decides which requests the node
//! serves, and whether it votes.
//!
//! Damaged and stopping are final. A node with a full disk recovers when space is freed.

use std::sync::atomic::{AtomicBool, Ordering};

use aspen_api::{ApiError, ErrorCode};

use crate::disk_space::{Known, QuorumSpace, RowLimits};

/// The request was not carried out, and another node or a later try may do better.
pub(crate) fn unavailable(text: &str) -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, text)
}

/// The node has stopped, by request or after a storage error.
pub(crate) fn stopped() -> ApiError {
    unavailable("the node has stopped")
}

/// The `error`, unless it `is_so`.
pub(crate) fn ensure<E>(is_so: bool, error: impl FnOnce() -> E) -> Result<(), E> {
    if is_so { Ok(()) } else { Err(error()) }
}

/// The condition of a node.
#[derive(Default)]
pub(crate) struct Condition {
    is_damaged: AtomicBool,
    is_different: AtomicBool,
    is_stopping: AtomicBool,
    /// The free space on the data disks.
    pub(crate) disk_space: Known<QuorumSpace>,
    /// How much of them teams may fill with rows.
    pub(crate) row_limits: Known<RowLimits>,
}

impl Condition {
    /// Stops the node; `false` if it was stopped before.
    pub(crate) fn stop(&self) -> bool {
        !self.is_stopping.swap(true, Ordering::AcqRel)
    }

    /// Notes that the log was found damaged while running.
    pub(crate) fn note_damage(&self) {
        self.is_damaged.store(true, Ordering::Relaxed);
    }

    /// Notes whether the node's state differs from that of the others; whether that is a change.
    pub(crate) fn note_difference(&self, is_different: bool) -> bool {
        self.is_different.swap(is_different, Ordering::Relaxed) != is_different
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    /// `SERVICE_UNAVAILABLE` once the node is stopping.
    pub(crate) fn ensure_serving(&self) -> Result<(), ApiError> {
        ensure(!self.is_stopping.load(Ordering::Relaxed), stopped)
    }

    /// `SERVICE_UNAVAILABLE` if what the node holds is not what the others hold.
    pub(crate) fn ensure_intact(&self) -> Result<(), ApiError> {
        ensure(!self.is_different.load(Ordering::Relaxed), || {
            unavailable(
                "the state of this node differs from that of the others: ask another member",
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_stops_once() {
        let condition = Condition::default();
        assert_eq!(condition.ensure_serving(), Ok(()));
        assert!(condition.stop());
        assert!(!condition.stop());
        assert_eq!(condition.ensure_serving(), Err(stopped()));
    }
}
