//! Guards every membership change: the change must obey a freeze, must keep all data and a majority, and is
//! recorded in the audit.
//!
//! The leader marks members that are to leave with a row. All nodes then move logs, blobs and daemons away from
//! them. The row expires unless the leader renews it, which it does while a client repeats its request. So a
//! removal that was given up needs no second command.
//!
//! Invariant: unless the caller accepts a loss, the members change only right after a count of all data has
//! found nothing that depends on the members that leave.

mod removal;
mod voters;

use std::sync::{Arc, OnceLock};

use aspen_api::cluster::{ClusterMember, ClusterStateResult};
use aspen_api::kv::Consistency;
use aspen_api::service::{BoxFuture, Caller};
use aspen_api::{ApiError, ErrorCode};
use aspen_cluster::{ClusterNode, MemberGuard, Proposal};
use aspen_table::{AnyStore, Hex, Table, Update};
use bytes::Bytes;
use net_host::health::Monitor;
use net_node::NodeId;
use net_reconcile::{Membership, Reconciler};
use tokio::sync::Mutex;

use self::removal::Removal;
use crate::node::status::ClusterAccess;

/// An empty row for each member that is being removed, by its node id.
pub(crate) const LEAVING: Table<Hex, Bytes> = Table::raw("leaving_members", "_sys:leaving/{}");

type Changed = Result<ClusterStateResult, ApiError>;

/// The parts of a node that the guard asks.
#[derive(Clone)]
pub(crate) struct Member {
    pub(crate) node: ClusterNode,
    pub(crate) reach: ClusterAccess,
    pub(crate) monitor: Monitor,
    pub(crate) reconciler: Reconciler,
}

/// The guard of a node. It refuses all changes until the node has started.
#[derive(Default)]
pub(crate) struct Guard {
    member: OnceLock<std::sync::Weak<Member>>,
    /// The checks of the change that a client waits for. The lock lasts until that change is made.
    removal: Mutex<Option<Removal>>,
}

fn node_id(member: &ClusterMember) -> NodeId {
    member.addr.entity_id.node_id()
}

/// What a cluster with so many voters wants of the logs, blobs and daemons of each member.
pub(crate) fn membership(voters: usize, leaving: Vec<NodeId>) -> Membership {
    Membership { leaving, tolerated_failures: voters.saturating_sub(1) / 2 }
}

fn refusal(text: &str) -> ApiError {
    ApiError::new(ErrorCode::Conflict, format!("not changed: {text}"))
}

impl Guard {
    /// Begins to admit changes, for as long as `member` lives.
    pub(crate) fn begin(&self, member: &Arc<Member>) {
        // A node begins once.
        let _ = self.member.set(Arc::downgrade(member));
    }

    fn member(&self) -> Result<Arc<Member>, ApiError> {
        let starting = || ApiError::new(ErrorCode::ServiceUnavailable, "the node starts or stops");
        self.member.get().and_then(std::sync::Weak::upgrade).ok_or_else(starting)
    }
}

impl MemberGuard for Guard {
    fn admit<'a>(
        &'a self,
        caller: &'a Caller,
        proposal: Proposal,
        change: BoxFuture<'a, Changed>,
    ) -> BoxFuture<'a, Changed> {
        Box::pin(async move {
            let member = self.member()?;
            if let Some(freeze) = &member.reconciler.conditions().freeze {
                let text = format!("not changed: {freeze}. End the freeze with `aspen admin thaw`");
                let text = member.reach.names().apply(&text);
                return Err(ApiError::new(ErrorCode::Forbidden, text));
            }
            // A new learner endangers nothing, and may take long to answer.
            if proposal.voters.is_empty() && proposal.leaving.is_empty() {
                return self.note(caller, proposal.what, change).await;
            }
            let mut what = proposal.what.clone();
            let mut removal = self.removal.lock().await;
            if proposal.accepts_loss {
                what.push_str(", by force");
            } else if proposal.leaving.is_empty() {
                member.check_majority(&proposal).await?;
            } else {
                Removal::check(&mut removal, &member, &proposal).await?;
            }
            // A member may leave before the leader's next look. A failure must not prevent the change.
            let _ = member.node.record_members().await;
            let changed = self.note(caller, what, change).await?;
            // A leader that has left cannot; the rows then expire.
            if member.node.is_leader() && changed.nodes.iter().any(|it| it.is_leader) {
                member.unmark(&proposal.leaving).await;
            }
            Ok(changed)
        })
    }

    fn check<'a>(&'a self, proposal: &'a Proposal) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async move { self.member()?.check_sudden(proposal).await })
    }

    fn note<'a>(
        &'a self,
        caller: &'a Caller,
        what: String,
        change: BoxFuture<'a, Changed>,
    ) -> BoxFuture<'a, Changed> {
        Box::pin(async move {
            // The line comes first, since a leader that removes itself writes nothing afterwards.
            let line = self.member()?.node.note_change(caller, what).await?;
            let changed = change.await;
            line.close(changed.as_ref().err().map(|error| error.code)).await;
            changed
        })
    }
}

impl Member {
    /// Tells the logs, blobs and daemons of this node who leaves, and how many failures they must survive.
    pub(crate) async fn follow(self: Arc<Self>) {
        let mut rows =
            LEAVING.watch(&AnyStore::new(self.node.store())).consistency(Consistency::Stale);
        let mut members = self.node.watch_members();
        let mut agents = self.reach.agents.changes();
        let mut marked = std::collections::BTreeSet::new();
        let mut leaving = Vec::new();
        loop {
            let all = self.reach.members();
            let voters = all.iter().filter(|member| member.is_voter).count();
            let leaving_members =
                all.iter().map(node_id).filter(|id| leaving.contains(id)).collect();
            self.reconciler.set_membership(membership(voters, leaving_members));
            tokio::select! {
                is_running = members.changed() => if !is_running { return },
                // This member keeps the sender.
                _ = agents.changed() => {}
                update = rows.next() => match update {
                    Update::Reset => marked.clear(),
                    Update::Rows(rows) => for (Hex(id), row) in rows {
                        if row.is_some() { marked.insert(NodeId(id)) } else { marked.remove(&NodeId(id)) };
                    },
                    Update::Current(_) => leaving = marked.iter().copied().collect(),
                    Update::Failed(_) => {}
                },
            }
        }
    }
}
