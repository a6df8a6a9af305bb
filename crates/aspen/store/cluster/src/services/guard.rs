//! A safety check ([`MemberGuard`]) that runs before every membership change that a client requests.
//!
//! Raft protects only the key-value store. The guard also considers the members' other data, such as blobs and
//! logs.

use aspen_api::cluster::{
    AddLearner, ChangeMembership, ClusterMember, ClusterStateResult, ExpungeNode, PromoteLearner,
    RemoveMember,
};
use aspen_api::service::{BoxFuture, Caller};
use aspen_api::{ApiError, Lineage, MemberId};

use crate::node::ClusterNode;

type Changed = Result<ClusterStateResult, ApiError>;

/// A proposed membership change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proposal {
    /// A description of the change, such as `remove db-2`.
    pub what: String,
    /// The voters afterwards; empty if they stay the same.
    pub voters: Vec<ClusterMember>,
    /// The members that leave.
    pub leaving: Vec<ClusterMember>,
    /// Whether they leave at once, although data or a majority may be lost.
    pub accepts_loss: bool,
}

/// Decides about changes of the members.
pub trait MemberGuard: Send + Sync {
    /// Awaits `change` if the proposal may be carried out now, and fails otherwise.
    fn admit<'a>(
        &'a self,
        caller: &'a Caller,
        proposal: Proposal,
        change: BoxFuture<'a, Changed>,
    ) -> BoxFuture<'a, Changed>;

    /// Fails if the proposal must not be carried out at once, without a handover.
    fn check<'a>(&'a self, proposal: &'a Proposal) -> BoxFuture<'a, Result<(), ApiError>>;

    /// Awaits `change` in any case, and notes it for the audit.
    fn note<'a>(
        &'a self,
        caller: &'a Caller,
        what: String,
        change: BoxFuture<'a, Changed>,
    ) -> BoxFuture<'a, Changed>;
}

impl ClusterNode {
    /// Has the guard decide about a change. `role` tells whether a member votes afterwards, and is `None` if it
    /// leaves.
    async fn guarded<'a>(
        &'a self,
        (caller, what, accepts_loss): (&'a Caller, String, bool),
        role: impl Fn(&ClusterMember) -> Option<bool>,
        change: BoxFuture<'a, Changed>,
    ) -> Changed {
        match self.propose(what, role) {
            Some((guard, proposal)) => {
                guard.admit(caller, Proposal { accepts_loss, ..proposal }, change).await
            }
            None => change.await,
        }
    }

    /// Has the guard decide whether members may be expunged at once.
    pub(crate) async fn check_expunging(&self, ids: &[MemberId]) -> Result<(), ApiError> {
        let names: Vec<String> = ids.iter().map(|id| self.member_name(*id)).collect();
        let role =
            |member: &ClusterMember| (!ids.contains(&member.node_id)).then_some(member.is_voter);
        match self.propose(format!("expunge {}", names.join(", ")), role) {
            Some((guard, proposal)) if !ids.is_empty() => guard.check(&proposal).await,
            Some(_) | None => Ok(()),
        }
    }

    /// The guard and what it is to decide, unless there is nothing to decide.
    fn propose(
        &self,
        what: String,
        role: impl Fn(&ClusterMember) -> Option<bool>,
    ) -> Option<(&dyn MemberGuard, Proposal)> {
        let mut voters = Vec::new();
        let mut leaving = Vec::new();
        let members = self.cluster_state().nodes;
        for member in &members {
            match role(member) {
                Some(true) => voters.push(member.clone()),
                Some(false) => {}
                None => leaving.push(member.clone()),
            }
        }
        // Consensus refuses a cluster without voters.
        let guard =
            self.consensus().config.member_guard.as_deref().filter(|_| !voters.is_empty())?;
        if members.iter().filter(|member| member.is_voter).eq(&voters) {
            voters.clear();
        }
        Some((guard, Proposal { what, voters, leaving, accepts_loss: false }))
    }

    fn is_member_id(&self, id: MemberId) -> bool {
        self.cluster_state().nodes.iter().any(|member| member.node_id == id)
    }

    pub(super) async fn add_guarded(&self, caller: &Caller, add: AddLearner) -> Changed {
        let id = add.node_id;
        let entity = add.addr.entity_id;
        let change = Box::pin(self.add_learner_for(caller, add));
        // Only its addresses change.
        if self.is_member_id(id) {
            return change.await;
        }
        let machine = (self.consensus().config.machine_of)(entity.node_id());
        let machine = machine.map(|name| format!(" on {name}")).unwrap_or_default();
        let what = format!("add the learner {id}{machine}");
        self.guarded((caller, what, false), |member| Some(member.is_voter), change).await
    }

    /// Adds a node that has shown an invitation. Its key ends with the `lineage` of the inviter.
    #[net_task::boxed]
    pub async fn add_invited(
        &self,
        caller: &Caller,
        add: AddLearner,
        (inviter, lineage): (&str, Lineage),
    ) -> Changed {
        let machine = (self.consensus().config.machine_of)(add.addr.entity_id.node_id());
        let machine = machine.map(|name| format!(" on {name}")).unwrap_or_default();
        let what = format!("add the learner {}{machine}, invited by {inviter}", add.node_id);
        let change = Box::pin(self.add_learner_of(add, lineage));
        self.guarded((caller, what, false), |member| Some(member.is_voter), change).await
    }

    /// Makes these members the voters, and all others learners. The leader must be among them.
    #[net_task::boxed]
    pub async fn assign_voters(&self, caller: &Caller, voters: &[MemberId]) -> Changed {
        let names: Vec<String> = voters.iter().map(|id| self.member_name(*id)).collect();
        let what = format!("set the voters to {}", names.join(", "));
        let role = |member: &ClusterMember| Some(voters.contains(&member.node_id));
        self.guarded((caller, what, false), role, Box::pin(self.set_roles(voters))).await
    }

    pub(super) async fn promote_guarded(
        &self,
        caller: &Caller,
        request: PromoteLearner,
    ) -> Changed {
        self.check_promotion(&request).await?;
        let PromoteLearner { learner_id, replace_node, is_force } = request;
        let old = replace_node.map(|old| format!(" in place of {}", self.member_name(old)));
        let what = format!("promote {}{}", self.member_name(learner_id), old.unwrap_or_default());
        let role = |member: &ClusterMember| {
            (Some(member.node_id) != replace_node)
                .then_some(member.is_voter || member.node_id == learner_id)
        };
        let change = Box::pin(self.promote(learner_id, replace_node, is_force));
        self.guarded((caller, what, false), role, change).await
    }

    pub(super) async fn change_guarded(
        &self,
        caller: &Caller,
        request: ChangeMembership,
    ) -> Changed {
        let ChangeMembership { members, accepts_loss } = request;
        let change = Box::pin(self.change_membership(&members));
        if !members.iter().all(|id| self.is_member_id(*id)) {
            return change.await;
        }
        let names: Vec<String> = members.iter().map(|id| self.member_name(*id)).collect();
        let role = |member: &ClusterMember| {
            let votes = members.contains(&member.node_id);
            (votes || !member.is_voter).then_some(votes)
        };
        let what = format!("set the voters to {}", names.join(", "));
        self.guarded((caller, what, accepts_loss), role, change).await
    }

    pub(super) async fn remove_guarded(&self, caller: &Caller, request: RemoveMember) -> Changed {
        let RemoveMember { node_id, accepts_loss } = request;
        let what = format!("remove {}", self.member_name(node_id));
        let role = |member: &ClusterMember| (member.node_id != node_id).then_some(member.is_voter);
        self.guarded((caller, what, accepts_loss), role, Box::pin(self.remove(node_id))).await
    }

    pub(super) async fn expunge_guarded(&self, caller: &Caller, request: ExpungeNode) -> Changed {
        let ExpungeNode { node_id, accepts_loss } = request;
        let change = Box::pin(self.expunge(node_id));
        // Consensus refuses that.
        if node_id == self.member_id() {
            return change.await;
        }
        let what = format!("expunge {}", self.member_name(node_id));
        let role = |member: &ClusterMember| (member.node_id != node_id).then_some(member.is_voter);
        self.guarded((caller, what, accepts_loss), role, change).await
    }
}
