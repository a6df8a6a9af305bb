//! A member in maintenance does not lead the cluster, so that stopping its machine interrupts no write.

use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use aspen_api::MemberId;
use aspen_api::cluster::ClusterMember;
use aspen_cluster::ClusterNode;
use net_host::RemainingWork;
use net_reconcile::{Reconciler, Task};

const LEADERSHIP: &str = "the leadership of the cluster";
/// Time between two looks while the member is in maintenance. It may be elected again.
const LOOK: Duration = Duration::from_secs(1);
/// The same at other times. A maintenance that begins ends the wait.
const IDLE: Duration = Duration::from_secs(3_600);

/// Names the leadership while this member has it, for its report about a maintenance. The only voter of a
/// cluster cannot give it away, and says so.
pub(crate) fn remains(node: &ClusterNode) -> RemainingWork {
    let node = node.clone();
    Arc::new(move || {
        let why = match node.cluster_state().nodes.iter().filter(|member| member.is_voter).count() {
            1 => "this node is the only voter",
            _ => "no other voter has taken over. One must be in service, and have the whole log",
        };
        let remains = node.is_leader().then(|| (LEADERSHIP.to_owned(), why.to_owned()));
        Box::pin(ready(remains.into_iter().collect()))
    })
}

/// Hands leadership to another voter whenever this member has it during a maintenance. Never returns.
pub(crate) async fn yield_leadership(node: ClusterNode, reconciler: Reconciler) {
    let _running = reconciler.run(Yield { node, reconciler: reconciler.clone() });
    pending::<()>().await;
}

struct Yield {
    node: ClusterNode,
    reconciler: Reconciler,
}

impl Task for Yield {
    async fn reconcile(&mut self) -> Duration {
        let conditions = self.reconciler.conditions();
        if !conditions.is_stopping(self.node.info().addr.entity_id.node_id()) {
            return IDLE;
        }
        let is_fit = |member: &&ClusterMember| {
            member.is_voter && !conditions.is_stopping(member.addr.entity_id.node_id())
        };
        let members = self.node.cluster_state().nodes;
        let fit: Vec<MemberId> =
            members.iter().filter(is_fit).map(|member| member.node_id).collect();
        if self.node.is_leader()
            && !fit.is_empty()
            && let Some(begun) =
                self.reconciler.begin("hand over", LEADERSHIP, "this node is about to stop")
        {
            begun.end(
                self.node
                    .transfer_to_any(|id| fit.contains(&id))
                    .await
                    .map_err(|error| error.message),
            );
        }
        LOOK
    }
}
