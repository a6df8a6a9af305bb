//! The leader's lease, for reads on other threads (Ongaro's dissertation, 6.4.1).
//!
//! Asking openraft costs two changes of threads, which take longer than a read.
//!
//! Invariant: [`Consensus::holds_lease`] is false in any doubt. The caller then asks openraft.

use std::sync::atomic::Ordering;

use aspen_api::ApiError;
use openraft::{Instant as _, RaftMetrics, ServerState};

use super::Consensus;
use crate::condition::stopped;
use crate::limits::READ_LEASE;
use crate::types::{Types, entry_id};

impl Consensus {
    /// Whether a quorum still refuses other candidates. openraft's own lease assumes equal settings.
    pub(in crate::node) fn is_promised(&self, metrics: &RaftMetrics<Types>) -> bool {
        let own = self.own().0;
        let answered = metrics.last_quorum_acked;
        metrics.current_leader == Some(own)
            && (metrics.membership_config.voter_ids().eq([own])
                || answered.is_some_and(|at| at.elapsed() < READ_LEASE))
    }

    /// Whether no other node can lead now, and the state has all committed entries.
    pub(in crate::node) fn holds_lease(&self) -> bool {
        let leading = self.metrics(|metrics| {
            let leads = metrics.running_state.is_ok()
                && metrics.state == ServerState::Leader
                && metrics.membership_config.voter_ids().any(|id| id == self.own().0)
                && self.is_promised(metrics);
            let applied = metrics.last_applied.as_ref().map(entry_id);
            applied.filter(|id| leads && id.term == metrics.current_term)
        });
        // Metrics lag, but the log has each entry and each vote before any other node learns of it.
        leading.is_some_and(|applied| {
            self.log.last() == Some(applied)
                && self.log.vote().is_some_and(|vote| vote.term == applied.term)
                && self.transfer_term.load(Ordering::SeqCst) < applied.term
        })
    }

    /// Has `target` stand for election. Voters elect it in spite of their promise, so this ends the lease.
    pub(in crate::node) async fn begin_transfer(&self, target: u64) -> Result<(), ApiError> {
        // The command reaches openraft before this node can win a later term.
        self.transfer_term.fetch_max(self.log.vote().map_or(0, |vote| vote.term), Ordering::SeqCst);
        self.raft.trigger().transfer_leader(target).await.map_err(|_| stopped())
    }
}
