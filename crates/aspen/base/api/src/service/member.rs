//! The node's Raft state and clocks as a service sees them, such as the current leader.

use net_types::{EntityId, NodeId, UnixMillis};

use super::BoxFuture;
use crate::{ApiError, Level, LogTime, MemberId};

/// A node as a member of its cluster. What it says is what the node knows: another node may lead by now.
pub trait Member: Send + Sync + 'static {
    /// The node's number.
    fn id(&self) -> MemberId;

    /// The start of the cluster's id, as people see it; absent while the node belongs to no cluster.
    fn short_cluster_id(&self) -> Option<String> {
        None
    }

    /// The leader, if one is known.
    fn leader_id(&self) -> Option<MemberId>;

    /// The feature level of the cluster. Work that older members would not understand waits for its level.
    fn feature_level(&self) -> Level {
        Level::TOP
    }

    /// Log time now, as this node would stamp an entry. Use it for the ends of keys, leases and locks.
    fn log_time(&self) -> LogTime;

    /// The wall clock that most members agree on. Use it for dates, and to start work.
    fn wall(&self) -> UnixMillis;

    /// The same for the ends of credentials. While the members cannot tell which clock is right, it is the
    /// later one, so that no credential lives too long.
    fn latest_wall(&self) -> UnixMillis {
        self.wall()
    }

    /// `DISK_FULL` while disks are almost full. Writes under `_sys:` pass even then, so a service asks this
    /// before it stores the data of users there.
    fn check_disk_space(&self) -> Result<(), ApiError> {
        Ok(())
    }

    /// Waits until this node begins or ceases to lead, or leads in another term than `known`. Returns the term
    /// in which it leads, if it does. A node that stops ceases to lead here, so that its work ends.
    ///
    /// A leader that was replaced hears of it late. Its work does no harm if each transaction compares the rows
    /// that it read.
    fn leadership(&self, known: Option<u64>) -> BoxFuture<'static, Option<u64>>;

    /// Whether the node finishes open requests and takes no new ones. Requests that wait for something end
    /// then, and their clients ask another node.
    fn is_draining(&self) -> bool {
        false
    }

    /// Whether the cluster requires tokens, even if this node was not yet restarted with that setting.
    fn requires_tokens(&self) -> bool {
        false
    }

    /// The identities of the members, this node included, as far as it knows them.
    fn member_entities(&self) -> Vec<EntityId> {
        Vec::new()
    }

    /// Ends once the members may have changed since this call. Call it before you look at them.
    fn members_change(&self) -> BoxFuture<'static, ()> {
        Box::pin(core::future::pending())
    }

    /// The members in the mesh, this node included, as far as it knows them.
    fn member_nodes(&self) -> Vec<NodeId> {
        self.member_entities().iter().map(EntityId::node_id).collect()
    }

    /// Adds lines to the cluster's audit for a time, each with who has done what, and whether it has succeeded.
    /// A request that changes something declares its line instead.
    fn audit(
        &self,
        _lines: Vec<(String, String, bool)>,
        _life: core::time::Duration,
    ) -> BoxFuture<'static, Result<(), ApiError>> {
        let none = ApiError::new(crate::ErrorCode::FeatureDisabled, "this node keeps no audit");
        Box::pin(core::future::ready(Err(none)))
    }

    /// Whether this node leads.
    fn is_leader(&self) -> bool {
        self.leader_id() == Some(self.id())
    }
}
