//! Membership operations: initializes the cluster, adds, promotes and removes members, and transfers
//! leadership.
//!
//! [`membership`] decides which changes are allowed. Only a leader that is itself a member changes the
//! membership.

mod address_change;
mod joining;
mod membership;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::{ClusterMember, ClusterStateResult};
use aspen_api::kv::{Consistency, ReadKey, WriteOperation};
use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, Level, MemberId};
use aspen_kv::{Command, Store};
use bytes::Bytes;
use net_types::{EntityId, Instant, lock};
use openraft::errors::{InitializeError, RaftError};
use openraft::{ChangeMembers, Instant as _, RaftMetrics, ServerState};

use super::consensus::{Consensus, with_membership_timeout};
use super::replica::Replica;
use super::write::next_level;
use crate::condition::{ensure, stopped, unavailable};
use crate::limits::{MEMBERSHIP_TIMEOUT, PROMOTION_TIMEOUT};
use crate::member_file::new_cluster;
use crate::rows::{EXPUNGED, LEFT};
use crate::types::{Member, Types};
use membership::{Learner, UnfinishedChange, conflict, ensure_promotable, is_near};

pub(super) use membership::Changed;

/// Time for a new leader to show itself after leadership was handed on.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a node that is to join, or a member that is told of a move, to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Wait before a change that another leader began is finished, and before another try.
const FINISH_PAUSE: Duration = Duration::from_millis(200);

/// The key whose presence says that an identity was expunged.
fn expunged_key(entity: &EntityId) -> Key {
    EXPUNGED.key(&entity.to_string()).expect("shorter than any limit, and ASCII")
}

/// The key that holds the identity of a node that has left with this number.
fn left_key(id: u64) -> Key {
    LEFT.key(&id.to_string()).expect("shorter than any limit, and ASCII")
}

/// The tables `tokens_required` and `guarded_members`, as far as the node has read or written them.
#[derive(Default)]
pub(super) struct TokenRule {
    pub(super) exists: bool,
    pub(super) guarded: BTreeSet<EntityId>,
}

/// Changes and follows the members.
pub(super) struct Members {
    consensus: Arc<Consensus>,
    pub(super) replica: Replica,
    /// When this node last saw the voters change.
    voters_changed_at: Mutex<Option<Instant>>,
    /// Shared by nodes that join, exclusive to the start of a cluster and to a step of the level: the level
    /// that a node was found fit for is the level that it meets.
    level_gate: tokio::sync::RwLock<()>,
    /// Shared by nodes that join, exclusive to the revocation of a key, which must see each added node.
    pub(super) keys_gate: tokio::sync::RwLock<()>,
    pub(super) token_rule: Mutex<TokenRule>,
}

/// Members for the log, which replaces `node` and a number with the member's name.
fn listed<'a>(ids: impl IntoIterator<Item = &'a u64>) -> String {
    ids.into_iter().map(|id| format!("node {id}")).collect::<Vec<_>>().join(", ")
}

impl Members {
    pub(super) fn new(consensus: Arc<Consensus>, replica: Replica) -> Self {
        let voters_changed_at = Mutex::new(None);
        let level_gate = tokio::sync::RwLock::new(());
        let (keys_gate, token_rule) = Default::default();
        Self { consensus, replica, voters_changed_at, level_gate, keys_gate, token_rule }
    }

    pub(super) async fn init(&self) -> Changed {
        let own = (self.consensus.own().0, Member(self.consensus.config.addr.clone()));
        let _gate = self.level_gate.write().await;
        with_membership_timeout(async {
            if !self.consensus.is_initialized() {
                let joined = self.consensus.greeter.join(new_cluster(), Vec::new()).await;
                joined.map_err(|error| unavailable(&format!("the data folder: {error}")))?;
            }
            match self.consensus.raft.initialize(BTreeMap::from([own])).await {
                Ok(()) => {}
                Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {
                    return Err(conflict("this node belongs to a cluster already"));
                }
                Err(RaftError::APIError(InitializeError::NotInMembers(_))) => {
                    let text = "this node is not among the members";
                    return Err(ApiError::new(ErrorCode::InvalidRequest, text));
                }
                Err(RaftError::Fatal(_)) => return Err(stopped()),
            }
            self.consensus.wait_for(|metrics| metrics.state == ServerState::Leader).await?;
            // The first write of the term is applied: reads and writes are served from here on.
            self.replica.reader.wait_until(Consistency::Linearizable).await
        })
        .await?;
        Ok(self.state())
    }

    /// Members as this node knows them, itself included.
    pub(super) fn state(&self) -> ClusterStateResult {
        let leader = self.consensus.live_leader();
        let nodes = self.consensus.members(|members| {
            let voters: BTreeSet<u64> = members.voter_ids().collect();
            let member = |(id, member): (&u64, &Member)| ClusterMember {
                node_id: MemberId(*id),
                addr: member.0.clone(),
                is_voter: voters.contains(id),
                is_learner: !voters.contains(id),
                is_leader: leader == Some(MemberId(*id)),
                top_level: self.top_level_of(*id),
                is_disk_full: self.consensus.peers.has_space(*id) == Some(false),
            };
            members.nodes().map(member).collect()
        });
        ClusterStateResult { nodes, level: self.consensus.applied.level() }
    }

    /// The highest level that a member understands, as far as this node knows.
    fn top_level_of(&self, id: u64) -> Option<Level> {
        if id == self.consensus.own().0 {
            Some(self.consensus.config.top_level)
        } else {
            self.consensus.peers.top_level_of(id)
        }
    }

    /// Raises the level of a new cluster, which has no older version to go back to. `None` in other clusters.
    pub(super) async fn leave_first_level(&self) -> Option<Result<(), ApiError>> {
        let level = self.next_level().filter(|_| self.consensus.applied.level() == Level::FIRST)?;
        Some(self.raise_level(level).await)
    }

    pub(super) async fn raise_level(&self, level: Level) -> Result<(), ApiError> {
        let _gate = self.level_gate.try_write().map_err(|_| conflict("a node joins. Try again"))?;
        if self.consensus.applied.level() >= level {
            return Ok(());
        }
        if self.next_level().is_none_or(|common| common < level) {
            return Err(conflict(format!("not all members have reported feature level {level}")));
        }
        self.replica.proposer.commit(Command::Step { level }, None).await.map(drop)
    }

    /// The level that the cluster may step to.
    pub(super) fn next_level(&self) -> Option<Level> {
        let level = self.consensus.applied.level();
        self.consensus.members(|members| {
            next_level(level, members.nodes().map(|(id, _)| self.top_level_of(*id)))
        })
    }

    pub(super) async fn promote(
        &self,
        id: MemberId,
        replace: Option<MemberId>,
        is_force: bool,
    ) -> Changed {
        self.change_to(self.promoted(id, replace, is_force).await?).await?;
        Ok(self.state())
    }

    /// The voters after a promotion, if it is allowed now.
    pub(super) async fn promoted(
        &self,
        id: MemberId,
        replace: Option<MemberId>,
        is_force: bool,
    ) -> Result<BTreeSet<u64>, ApiError> {
        self.consensus.ensure_leader()?;
        let voters =
            self.consensus.members(|members| membership::promoted(members, id, replace))?;
        ensure_promotable(id, self.learner(id).await, is_force).map(|()| voters)
    }

    /// The state of a learner once it has what the log holds now, or did not get it in time. A learner that was
    /// just added has not answered yet.
    async fn learner(&self, id: MemberId) -> Learner {
        let now = self.consensus.config.clock.now();
        let since_change = lock(&self.voters_changed_at).map(|at| now.since(at));
        let silence = self.consensus.config.timing.election_max;
        let last = self.consensus.metrics(|metrics| metrics.last_log_index);
        let is_near = |metrics: &RaftMetrics<Types>| {
            let heard = metrics.heartbeat.as_ref().and_then(|all| all.get(&id.0)?.as_ref());
            heard.is_some_and(|at| at.elapsed() < silence)
        };
        let is_behind = |metrics: &RaftMetrics<Types>| matched(metrics, id.0) < last;
        let ready = self.consensus.wait_for(|metrics| is_near(metrics) && !is_behind(metrics));
        // What it is by then is judged.
        let _ = tokio::time::timeout(PROMOTION_TIMEOUT, ready).await;
        self.consensus.metrics(|metrics| Learner {
            since_change,
            is_near: is_near(metrics),
            is_behind: is_behind(metrics),
        })
    }

    pub(super) async fn has_caught_up(&self, id: MemberId) -> bool {
        let learner = self.learner(id).await;
        learner.is_near && !learner.is_behind
    }

    /// Changes the voters, and keeps the former ones as learners.
    pub(super) async fn set_roles(&self, wanted: &[MemberId]) -> Changed {
        self.consensus.ensure_leader()?;
        ensure(wanted.contains(&self.consensus.own()), || {
            conflict("the leader must stay a voter")
        })?;
        let voters = self.consensus.members(|members| membership::replaced(members, wanted))?;
        self.consensus.change(voters, true).await?;
        Ok(self.state())
    }

    pub(super) async fn change_voters(&self, wanted: &[MemberId]) -> Changed {
        self.consensus.ensure_leader()?;
        let voters = self.consensus.members(|members| membership::replaced(members, wanted))?;
        self.change_to(voters).await?;
        Ok(self.state())
    }

    /// Changes the voters. The identities of departing members are kept, so that they can still be expunged by
    /// their numbers.
    async fn change_to(&self, voters: BTreeSet<u64>) -> Result<(), ApiError> {
        self.hand_to_one_of(&voters).await?;
        // A new leader has not committed an entry of its own, without which the members cannot change.
        let has_own_entry = |metrics: &RaftMetrics<Types>| {
            let applied = metrics.last_applied.map(|id| id.committed_leader_id().term);
            applied == Some(metrics.current_term)
        };
        with_membership_timeout(self.consensus.wait_for(has_own_entry)).await?;
        let leaving: Vec<_> = self.consensus.members(|members| {
            let leaving = members.voter_ids().filter(|id| !voters.contains(id));
            let entity = |id| Some(members.get_node(&id)?.0.entity_id.to_string());
            leaving.filter_map(|id| Some(WriteOperation::set(left_key(id), entity(id)?))).collect()
        });
        let remember = async {
            if !leaving.is_empty()
                && let Err(error) = Store(self.replica.clone()).write(leaving).await
            {
                tracing::warn!(%error, "nodes that leave cannot be expunged by their numbers later");
            }
        };
        // Proposed first, as a leader that leaves writes nothing afterwards.
        tokio::join!(biased; remember, self.consensus.change(voters, false)).1
    }

    /// Has another voter lead first if this node is not one of `voters`, and sends the caller there: once it
    /// has left, the others wait for an election.
    async fn hand_to_one_of(&self, voters: &BTreeSet<u64>) -> Result<(), ApiError> {
        if voters.contains(&self.consensus.own().0) {
            return Ok(());
        }
        match self.transfer_to(None, |id| voters.contains(&id)).await {
            Ok(()) => {
                let leader = self.consensus.leader_id();
                Err(ApiError::not_leader(leader.and_then(|id| self.consensus.member_addr(id))))
            }
            // None of them votes yet, or none answers: the change itself may still succeed.
            Err(error) => {
                tracing::debug!(%error, "a leader leaves without a successor");
                Ok(())
            }
        }
    }

    pub(super) async fn remove(&self, id: MemberId) -> Changed {
        self.consensus.ensure_leader()?;
        let entity = self.consensus.members(|members| membership::removed(members, id))?;
        let mut voters: Vec<_> =
            self.consensus.members(|all| all.voter_ids().map(MemberId).collect());
        if voters.contains(&id) {
            voters.retain(|voter| *voter != id);
            if voters.is_empty() {
                let text = format!("node {id} is the only voter; promote another member first");
                return Err(ApiError::new(ErrorCode::Conflict, text));
            }
            return self.change_voters(&voters).await;
        }
        // Kept first, so that it can still be expunged by its number.
        Store(self.replica.clone()).set(left_key(id.0), entity.to_string()).await?;
        let change = ChangeMembers::RemoveNodes(BTreeSet::from([id.0]));
        self.consensus.change(change, false).await?;
        Ok(self.state())
    }

    /// Expunges a node that has left already; `None` if none has left with this number.
    async fn expunge_left(&self, id: MemberId) -> Result<Option<EntityId>, ApiError> {
        let store = Store(self.replica.clone());
        let item = store.get(left_key(id.0)).await?.item;
        let entity = item.and_then(|item| std::str::from_utf8(&item.value).ok()?.parse().ok());
        // It may have come back with another number.
        let entity = entity.filter(|entity| !self.consensus.is_member(*entity));
        if let Some(entity) = entity {
            store.set(expunged_key(&entity), Bytes::new()).await?;
            store.delete(left_key(id.0)).await?;
        }
        Ok(entity)
    }

    pub(super) async fn expunge(&self, id: MemberId) -> Changed {
        self.consensus.ensure_leader()?;
        let own = self.consensus.own();
        let found = self.consensus.members(|members| membership::expunged(members, own, id));
        if found.as_ref().is_err_and(|error| error.code == ErrorCode::NotFound)
            && let Some(entity) = self.expunge_left(id).await?
        {
            tracing::info!(entity_id = %entity, "expunged node {id} after it had left");
            return Ok(self.state());
        }
        let entity = found?;
        // Remembered first, so that it is not added again between the two.
        Store(self.replica.clone()).set(expunged_key(&entity), Bytes::new()).await?;
        // Other members may have changed meanwhile, so the change names this one alone.
        let is_voter = self.consensus.members(|m| m.voter_ids().any(|voter| voter == id.0));
        let change = if is_voter {
            ChangeMembers::RemoveVoters(BTreeSet::from([id.0]))
        } else {
            ChangeMembers::RemoveNodes(BTreeSet::from([id.0]))
        };
        self.consensus.change(change, false).await?;
        tracing::info!(entity_id = %entity, "expunged node {id}");
        Ok(self.state())
    }

    /// `CONFLICT` if an identity was expunged. The state is that of a leader, so nothing that was
    /// acknowledged is missing in it.
    async fn ensure_not_expunged(&self, entity: &EntityId) -> Result<(), ApiError> {
        let read = ReadKey::newest(expunged_key(entity));
        let found = self.replica.reader.answer(Consistency::Linearizable, &read).await?;
        let text = "this identity was expunged; start the node with an empty data folder";
        ensure(found.item.is_none(), || conflict(text))
    }

    pub(super) async fn transfer_leader(&self, wanted: Option<MemberId>) -> Result<(), ApiError> {
        self.transfer_to(wanted, |_| true).await
    }

    /// Hands leadership to a voter that is fit for it and has nearly the whole log; `CONFLICT` if there is
    /// none.
    pub(super) async fn transfer_to_any(
        &self,
        is_fit: impl Fn(u64) -> bool,
    ) -> Result<(), ApiError> {
        let near: BTreeSet<u64> = self.consensus.metrics(|metrics| {
            let purged = metrics.purged.as_ref().map(|id| id.index());
            let is_near = |id: &u64| {
                matched(metrics, *id)
                    .is_some_and(|matched| is_near(matched, metrics.last_log_index, purged))
            };
            metrics.membership_config.membership().voter_ids().filter(is_near).collect()
        });
        self.transfer_to(None, |id| near.contains(&id) && is_fit(id)).await
    }

    /// Hands leadership to `wanted`, or to that of the fit voters whose log is longest.
    async fn transfer_to(
        &self,
        wanted: Option<MemberId>,
        is_fit: impl Fn(u64) -> bool,
    ) -> Result<(), ApiError> {
        self.consensus.ensure_leader()?;
        let own = self.consensus.own();
        if wanted == Some(own) {
            return Ok(());
        }
        let target = self.consensus.metrics(|metrics| {
            let members = metrics.membership_config.membership();
            let matched = |id| matched(metrics, id).filter(|_| is_fit(id));
            membership::next_leader(members, own, wanted, matched)
        })?;
        tokio::time::timeout(TRANSFER_TIMEOUT, self.hand_over(target)).await.unwrap_or_else(|_| {
            Err(ApiError::new(ErrorCode::Timeout, "no other node took the lead in time"))
        })
    }

    /// Has `target` stand for election until another node leads: it can lose, and this node be
    /// elected again.
    async fn hand_over(&self, target: u64) -> Result<(), ApiError> {
        let own = self.consensus.own().0;
        let leads_elsewhere =
            |m: &RaftMetrics<Types>| m.current_leader.is_some_and(|leader| leader != own);
        while !self.consensus.metrics(leads_elsewhere) {
            let term = self.consensus.metrics(|metrics| metrics.current_term);
            self.consensus.begin_transfer(target).await?;
            let leads_again =
                |m: &RaftMetrics<Types>| m.state == ServerState::Leader && m.current_term > term;
            self.consensus.wait_for(|m| leads_elsewhere(m) || leads_again(m)).await?;
        }
        Ok(())
    }

    /// Tells the transport where the members are, and follows changes of the members and the leader.
    pub(super) async fn follow(self: Arc<Self>) {
        let mut watch = self.consensus.watch();
        let own = self.consensus.own().0;
        let mut voters = Vec::new();
        let mut leader = None;
        let mut introduced = None;
        loop {
            let (members, now_leading) = self
                .consensus
                .server(|server| (server.membership_config.clone(), server.current_leader));
            if introduced != Some(*members.log_id()) {
                introduced = Some(*members.log_id());
                let is_member = |id| members.nodes().any(|(member, _)| *member == id);
                self.consensus.peers.keep_reports(is_member);
                for (id, member) in members.nodes() {
                    if *id != own && !member.0.addrs.is_empty() {
                        self.replica.reader.voter_probe.addresses.introduce(&member.0);
                    }
                }
            }
            let now_voting: Vec<u64> = members.voter_ids().collect();
            // The first voters of a cluster are no change after which it has to settle.
            if !voters.is_empty() && voters != now_voting {
                tracing::info!("the voters are now {}", listed(&now_voting));
                *lock(&self.voters_changed_at) = Some(self.consensus.config.clock.now());
            }
            voters = now_voting;
            if leader != now_leading {
                match now_leading {
                    Some(id) => tracing::info!("node {id} is the leader now"),
                    None => tracing::info!("no leader is known"),
                }
                leader = now_leading;
            }
            if !watch.changed().await {
                return;
            }
        }
    }

    /// While leading, finishes changes that a leader which was lost, or a caller that went away, left
    /// open.
    pub(super) async fn finish_changes(self: Arc<Self>) {
        let mut watch = self.consensus.watch();
        loop {
            let change = self.unfinished_change();
            let is_own = change.as_ref().is_some_and(|change| change.is_own);
            let pause = if is_own { MEMBERSHIP_TIMEOUT } else { FINISH_PAUSE };
            tokio::select! {
                biased;
                // Term, leader or members are others now.
                is_running = watch.changed() => if is_running {
                    continue;
                } else {
                    return;
                },
                () = tokio::time::sleep(pause), if change.is_some() => {}
            }
            let Some(UnfinishedChange { voters, .. }) = change else { continue };
            tracing::info!("finishing a change of the voters to {}", listed(&voters));
            if let Err(error) = self.consensus.raft.change_membership(voters, false).await {
                tracing::debug!(%error, "the change is not finished yet");
                tokio::time::sleep(FINISH_PAUSE).await;
            }
        }
    }

    /// The change that is under way, if this node leads.
    fn unfinished_change(&self) -> Option<UnfinishedChange> {
        if !self.consensus.is_leader() {
            return None;
        }
        self.consensus.server(|server| {
            membership::unfinished(&server.membership_config, server.vote.leader_id.term)
        })
    }
}

/// Index of the last entry that a leader knows a member to have.
fn matched(metrics: &RaftMetrics<Types>, id: u64) -> Option<u64> {
    metrics.replication.as_ref()?.get(&id)?.as_ref().map(|matched| matched.index())
}
