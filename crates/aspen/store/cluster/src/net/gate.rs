//! A latch that decides whether this node takes part in Raft. It opens when the voters accept the node's start,
//! and shuts if the node is rejected as a stale or duplicate copy.
//!
//! Invariant: a rejected process never takes part again.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU8, Ordering};

use net_types::lock;
use thiserror::Error;
use tokio::sync::Notify;

/// Why a node takes no part any more.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refused {
    /// The data folder is older than what the node has acknowledged.
    #[error("{0}")]
    Outdated(String),
    /// Another process runs with this identity.
    #[error("{0}")]
    Copied(String),
}

/// Whether the node takes part.
#[derive(Default)]
pub(crate) struct Gate {
    state: AtomicU8,
    refused: Mutex<Option<Refused>>,
    changed: Notify,
}

const CLOSED: u8 = 0;
const OPEN: u8 = 1;
/// The node is refused, and the voters are still being greeted, so that each can name it.
const SHUT: u8 = 2;
const TOLD: u8 = 3;

impl Gate {
    pub(crate) fn is_open(&self) -> bool {
        self.state.load(Ordering::Acquire) == OPEN
    }

    pub(super) fn open(&self) {
        // A shut gate stays shut.
        let change = self.state.compare_exchange(CLOSED, OPEN, Ordering::AcqRel, Ordering::Acquire);
        if change.is_ok() {
            self.changed.notify_waiters();
        }
    }

    pub(super) fn shut(&self, why: Refused) {
        lock(&self.refused).get_or_insert(why);
        self.state.fetch_max(SHUT, Ordering::AcqRel);
        self.changed.notify_waiters();
    }

    /// Lets those who wait for a refusal hear of it. The gate must be shut.
    pub(super) fn tell(&self) {
        self.state.store(TOLD, Ordering::Release);
        self.changed.notify_waiters();
    }

    async fn reaches(&self, state: u8) {
        loop {
            let changed = self.changed.notified();
            if self.state.load(Ordering::Acquire) == state {
                return;
            }
            changed.await;
        }
    }

    /// Waits until the node takes part.
    pub(crate) async fn opened(&self) {
        self.reaches(OPEN).await;
    }

    /// Waits for a refusal that is not told yet.
    pub(super) async fn was_shut(&self) {
        self.reaches(SHUT).await;
    }

    pub(super) fn reason(&self) -> Option<Refused> {
        lock(&self.refused).clone()
    }

    /// Waits until the node is refused, and says why.
    pub(crate) async fn refused(&self) -> Refused {
        loop {
            self.reaches(TOLD).await;
            if let Some(why) = self.reason() {
                return why;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_gate_opens_once_and_never_after_it_was_shut() {
        let gate = Gate::default();
        assert!(!gate.is_open() && gate.opened().now_or_never().is_none());
        gate.open();
        assert!(gate.is_open() && gate.opened().now_or_never().is_some());
        assert!(gate.refused().now_or_never().is_none());
        let why = Refused::Copied("a copy".into());
        gate.shut(why.clone());
        gate.open();
        assert!(!gate.is_open() && gate.refused().now_or_never().is_none());
        gate.tell();
        assert_eq!(gate.refused().now_or_never(), Some(why));
    }
}
