//! Implements the traits through which services see their node: its leadership, members and clocks.

use std::future::pending;

use aspen_api::service::{BoxFuture, Member};
use aspen_api::{Level, LogTime, MemberId, UnixMillis};
use net_node::WallClock;
use net_types::EntityId;

use super::handle::ClusterNode;

impl Member for ClusterNode {
    fn id(&self) -> MemberId {
        self.member_id()
    }

    fn feature_level(&self) -> Level {
        self.0.consensus.applied.level()
    }

    fn leader_id(&self) -> Option<MemberId> {
        Self::leader_id(self)
    }

    fn log_time(&self) -> LogTime {
        Self::log_time(self)
    }

    fn wall(&self) -> UnixMillis {
        Self::wall(self)
    }

    fn latest_wall(&self) -> UnixMillis {
        self.0.consensus.peers.agreed.latest_wall()
    }

    fn short_cluster_id(&self) -> Option<String> {
        let ticket = self.ticket().ok().filter(|_| self.is_initialized())?;
        Some(ticket.cluster_id.to_string()[..8].to_owned())
    }

    fn audit(
        &self,
        lines: Vec<(String, String, bool)>,
        life: core::time::Duration,
    ) -> BoxFuture<'static, Result<(), aspen_api::ApiError>> {
        let node = self.clone();
        Box::pin(async move {
            // Nothing waits for these lines, so they do not take the last space of the disks.
            Member::check_disk_space(&node)?;
            node.write_audit(lines, life).await
        })
    }

    fn check_disk_space(&self) -> Result<(), aspen_api::ApiError> {
        self.0.condition.disk_space.get().ensure_ample(self.is_leader())
    }

    fn leadership(&self, known: Option<u64>) -> BoxFuture<'static, Option<u64>> {
        let node = self.clone();
        // It begins before the first look, so that no change is missed.
        let mut changes = self.watch_members();
        Box::pin(async move {
            loop {
                let drains = node.0.drains.notified();
                let term = node.0.consensus.leading_term().filter(|_| !node.is_draining());
                if term != known {
                    return term;
                }
                let is_running = tokio::select! {
                    biased;
                    is_running = changes.changed() => is_running,
                    () = drains => true,
                };
                if !is_running {
                    // The node has stopped. What works while it leads is dropped with its service.
                    pending::<()>().await;
                }
            }
        })
    }

    fn requires_tokens(&self) -> bool {
        Self::requires_tokens(self)
    }

    fn is_draining(&self) -> bool {
        Self::is_draining(self)
    }

    fn member_entities(&self) -> Vec<EntityId> {
        self.cluster_state().nodes.iter().map(|member| member.addr.entity_id).collect()
    }

    fn members_change(&self) -> BoxFuture<'static, ()> {
        let mut changes = self.watch_members();
        Box::pin(async move {
            if !changes.changed().await {
                pending::<()>().await;
            }
        })
    }

    fn is_leader(&self) -> bool {
        Self::is_leader(self)
    }
}

impl WallClock for ClusterNode {
    fn now(&self) -> UnixMillis {
        self.0.consensus.peers.agreed.wall()
    }

    fn earliest(&self) -> UnixMillis {
        self.0.consensus.peers.agreed.earliest_wall()
    }
}
