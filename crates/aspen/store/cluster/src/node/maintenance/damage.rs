//! Transfers leadership to a healthy voter if this node's state or log is damaged.
//!
//! The leader first checks the voters' health, because a damaged voter would hand leadership back. If no voter
//! is healthy, this node stays leader and serves what it can read.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::cluster::{GetHealth, HealthStatus};
use aspen_api::{ApiError, ErrorCode};
use futures_util::future::join_all;
use net_types::PeerAddr;
use net_wire::Class;

use super::Maintenance;

/// Time between two looks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time for a voter to say how it is.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

impl Maintenance {
    /// Hands leadership on whenever this node leads and is damaged.
    pub(super) async fn yield_when_damaged(self: Arc<Self>) {
        let mut was_refused = false;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let is_damaged = self.condition.is_damaged() || self.consensus.store.damage().is_some();
            if !is_damaged || !self.consensus.is_leader() {
                continue;
            }
            match self.hand_to_healthy().await {
                Ok(()) => {
                    was_refused = false;
                    tracing::warn!("another node leads, since this one is damaged: replace it");
                }
                Err(error) if !was_refused => {
                    was_refused = true;
                    tracing::error!(%error, "this node leads on, although it is damaged");
                }
                Err(_) => {}
            }
        }
    }

    /// Prefers a voter with space on its disk: one without hands leadership on.
    async fn hand_to_healthy(&self) -> Result<(), ApiError> {
        let healthy = self.healthy_voters().await;
        let has_space = |id| self.consensus.peers.has_space(id) == Some(true);
        match self.members.transfer_to_any(|id| healthy.contains(&id) && has_space(id)).await {
            Err(error) if error.code == ErrorCode::Conflict => {
                self.members.transfer_to_any(|id| healthy.contains(&id)).await
            }
            handed => handed,
        }
    }

    /// Asks the other voters for their health, and returns the voters that could lead.
    pub(super) async fn healthy_voters(&self) -> BTreeSet<u64> {
        let own = self.consensus.own().0;
        let voters: Vec<(u64, PeerAddr)> = self.consensus.members(|members| {
            let others = members.voter_ids().filter(|id| *id != own);
            others.filter_map(|id| Some((id, members.get_node(&id)?.0.clone()))).collect()
        });
        let asked = voters.iter().map(|(id, peer)| {
            let peers = &self.consensus.peers;
            let answer = peers.ask(peer, Class::Foreground, ANSWER_TIMEOUT, &GetHealth {});
            async {
                answer
                    .await?
                    .ok()
                    .filter(|found| found.status != HealthStatus::Unhealthy)
                    .map(|_| *id)
            }
        });
        join_all(asked).await.into_iter().flatten().collect()
    }
}
