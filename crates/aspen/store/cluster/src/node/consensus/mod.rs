//! Wraps openraft: the leader, terms and membership, membership changes, and the applied and durable indexes.
//!
//! These functions return this node's view, which may be stale.

mod applied;
mod checkpoint;
mod lease;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::{Machine, with_member_names};
use aspen_api::limits::MAX_MACHINE_NAME_BYTES;
use aspen_api::{ApiError, ErrorCode, Key, MemberId};
use net_types::{EntityId, Instant, PeerAddr, lock};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::{ChangeMembers, Instant as _, Raft, RaftMetrics, ServerState};

use super::config::ClusterConfig;
use super::errors::{StartError, not_leader, of_raft_write, of_start};
use crate::condition::{ensure, stopped};
use crate::limits::MEMBERSHIP_TIMEOUT;
use crate::net::{Greeter, Peers};
use crate::state::Store;
use crate::storage::{RaftLog, StateMachine};
use crate::types::{Member, Membership, Types};

pub(super) use applied::{AppliedState, AppliedTime};
pub(super) use checkpoint::{Backlog, CheckpointTrigger};

/// A node's part in consensus, with its log, its state and its peers.
pub(crate) struct Consensus {
    pub(crate) config: ClusterConfig,
    pub(super) raft: Raft<Types, StateMachine>,
    pub(super) log: RaftLog,
    pub(super) store: Arc<Store>,
    pub(super) applied: Arc<AppliedState>,
    pub(crate) peers: Arc<Peers>,
    pub(super) greeter: Arc<Greeter>,
    pub(super) started_at: Instant,
    /// Runs consensus. Work that several callers share runs there too, so that no other runtime delays it.
    pub(super) runtime: tokio::runtime::Handle,
    /// The keys that name members whose state differs, as of the last look, and how they differ.
    pub(super) differences: Mutex<BTreeMap<Key, String>>,
    /// The last term in which this node may have asked another one to lead.
    pub(super) transfer_term: AtomicU64,
    pub(super) bars: Mutex<BTreeSet<ElectionBlocker>>,
}

/// A reason for which a node does not stand for election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ElectionBlocker {
    Starting,
    DamagedLog,
    DifferentState,
}

/// Tells of changes of members, leader and term.
pub struct MembersWatch {
    server: openraft::alias::WatchReceiverOf<Types, RaftServerMetrics<Types>>,
}

impl MembersWatch {
    /// Waits for the next change; `false` once the node has stopped.
    pub async fn changed(&mut self) -> bool {
        self.server.changed().await.is_ok()
    }
}

/// What a node knows of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leadership {
    /// The node belongs to no cluster yet.
    NotInitialized,
    /// No leader is known.
    Unknown,
    /// This node leads; whether a quorum has answered it within a lease.
    Own { is_answered: bool },
    /// Another node leads; whether it was heard within a lease.
    Other { leader: u64, is_heard: bool },
}

impl Leadership {
    /// Why no leader can act, as far as this node knows.
    pub(super) fn lack(&self) -> Option<String> {
        match self {
            Self::NotInitialized => Some("this node belongs to no cluster yet".to_owned()),
            Self::Unknown => Some("no leader is known".to_owned()),
            Self::Own { is_answered: false } => {
                Some("no majority of the voters answers this leader".to_owned())
            }
            Self::Other { leader, is_heard: false } => {
                Some(format!("the leader, node {leader}, is not heard of"))
            }
            Self::Own { is_answered: true } | Self::Other { is_heard: true, .. } => None,
        }
    }
}

/// Waits at most as long as a change of the members may take.
pub(super) async fn with_membership_timeout<T>(
    work: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    tokio::time::timeout(MEMBERSHIP_TIMEOUT, work).await.unwrap_or_else(|_| {
        let text = "the change of the members was not confirmed in time; it may still happen";
        Err(ApiError::new(ErrorCode::Timeout, text))
    })
}

impl Consensus {
    /// Starts to take part, but not to stand for election.
    pub(super) async fn run(&self) -> Result<(), StartError> {
        self.set_bar(ElectionBlocker::Starting, true);
        self.raft.run();
        // Once consensus answers, it has told what it found: members, term and vote.
        self.raft.with_raft_state(|_| ()).await.map_err(of_start)
    }

    /// The node stands for election while no bar is set.
    pub(super) fn set_bar(&self, bar: ElectionBlocker, is_set: bool) {
        let mut bars = lock(&self.bars);
        if is_set {
            bars.insert(bar)
        } else {
            bars.remove(&bar)
        };
        self.raft.runtime_config().elect(bars.is_empty());
    }

    /// The node's own number.
    pub(super) fn own(&self) -> MemberId {
        self.config.member_id
    }

    /// Looks at leader, term and members.
    pub(super) fn server<T>(&self, look: impl FnOnce(&RaftServerMetrics<Types>) -> T) -> T {
        look(&self.raft.server_metrics().borrow_watched())
    }

    /// Looks at all that consensus measures.
    pub(super) fn metrics<T>(&self, look: impl FnOnce(&RaftMetrics<Types>) -> T) -> T {
        look(&self.raft.metrics().borrow_watched())
    }

    /// Whether a follower has answered this leader lately.
    pub(super) fn answers(&self, metrics: &RaftMetrics<Types>, follower: u64) -> bool {
        let Some(answered) = metrics.heartbeat.as_ref().and_then(|all| all.get(&follower)) else {
            return true;
        };
        follower == self.own().0 || answered.is_some_and(|at| at.elapsed() < self.max_wait())
    }

    /// Looks at the members.
    pub(super) fn members<T>(&self, look: impl FnOnce(&Membership) -> T) -> T {
        self.server(|server| look(server.membership_config.membership()))
    }

    /// The machine of a member, if it is known.
    pub(super) fn machine(&self, node_id: MemberId, entity: EntityId) -> Option<Machine> {
        let mut name = (self.config.machine_of)(entity.node_id())?;
        name.truncate(name.floor_char_boundary(MAX_MACHINE_NAME_BYTES));
        Some(Machine { node_id, name })
    }

    /// A text with the names of the members in place of their numbers.
    pub(super) fn with_names(&self, text: &str) -> String {
        let all: Vec<_> =
            self.members(|all| all.nodes().map(|(id, it)| (*id, it.0.entity_id)).collect());
        let machine = |(id, entity)| self.machine(MemberId(id), entity);
        with_member_names(text, &all.into_iter().filter_map(machine).collect::<Vec<_>>())
    }

    /// Tells of changes from now on.
    pub(super) fn watch(&self) -> MembersWatch {
        let mut server = self.raft.server_metrics();
        drop(server.borrow_and_update());
        MembersWatch { server }
    }

    pub(super) fn is_initialized(&self) -> bool {
        self.members(|members| members.nodes().next().is_some())
    }

    pub(crate) fn is_member(&self, entity: EntityId) -> bool {
        self.members(|members| members.nodes().any(|(_, member)| member.0.entity_id == entity))
    }

    /// Where a member is, as the membership has it.
    pub(super) fn member_addr(&self, id: MemberId) -> Option<PeerAddr> {
        self.members(|members| members.get_node(&id.0).map(|member| member.0.clone()))
    }

    pub(super) fn leader_id(&self) -> Option<MemberId> {
        self.server(|server| {
            // A node that led when it was removed finds its own vote when it starts again.
            let leads = server.state == ServerState::Leader;
            let leader = server.current_leader.map(MemberId);
            leader.filter(|leader| *leader != self.own() || leads)
        })
    }

    /// For how long a node that does not answer counts as alive: a leader's lease.
    pub(super) fn max_wait(&self) -> Duration {
        self.config.timing.lease()
    }

    /// What this node knows of the leader.
    pub(super) fn leadership(&self, metrics: &RaftMetrics<Types>) -> Leadership {
        let own = self.own().0;
        match metrics.current_leader {
            None if !self.is_initialized() => Leadership::NotInitialized,
            None => Leadership::Unknown,
            Some(leader) if leader == own => {
                let is_alone = metrics.membership_config.voter_ids().eq([own]);
                let answered = metrics.last_quorum_acked;
                let is_near = answered.is_some_and(|at| at.elapsed() < self.max_wait());
                Leadership::Own { is_answered: is_alone || is_near }
            }
            Some(leader) => {
                let signs = &self.peers.leader;
                let is_heard = signs.are_newer_than(self.max_wait(), self.config.clock.now());
                Leadership::Other { leader, is_heard }
            }
        }
    }

    /// The leader, if it can act as far as this node knows; [`Self::leader_id`] may be gone.
    pub(super) fn live_leader(&self) -> Option<MemberId> {
        let lack = self.metrics(|metrics| self.leadership(metrics).lack());
        self.leader_id().filter(|_| lack.is_none())
    }

    pub(super) fn is_leader(&self) -> bool {
        self.leading_term().is_some()
    }

    /// The term in which this node leads, if it does.
    pub(super) fn leading_term(&self) -> Option<u64> {
        self.server(|server| {
            let leads = server.state == ServerState::Leader;
            let is_own = server.current_leader == Some(self.own().0);
            (leads && is_own).then_some(server.vote.leader_id.term)
        })
    }

    /// The term, and that of the last entry applied.
    pub(super) fn terms(&self) -> (u64, Option<u64>) {
        let term = self.server(|server| server.vote.leader_id.term);
        let applied = self.raft.data_metrics().borrow_watched().last_applied;
        (term, applied.map(|id| id.committed_leader_id().term))
    }

    /// Whether this node leads in a term.
    pub(super) fn leads_in(&self, term: u64) -> bool {
        self.server(|server| {
            server.state == ServerState::Leader && server.vote.leader_id.term == term
        })
    }

    /// Whether this node leads and has not yet applied all that it inherits from the leaders before.
    pub(super) fn is_new_leader(&self) -> bool {
        let (term, applied_term) = self.terms();
        applied_term != Some(term) && self.leads_in(term)
    }

    /// `NOT_LEADER` unless this node leads and is a member. A leader that was removed leads on until
    /// its removal is known, but changes no members: openraft takes for granted that it is one.
    pub(super) fn ensure_leader(&self) -> Result<(), ApiError> {
        self.raft.as_leader().map(drop).map_err(|forward| not_leader(&forward))?;
        let is_member = self.members(|members| members.get_node(&self.own().0).is_some());
        ensure(is_member, || ApiError::not_leader(None))
    }

    /// Waits until consensus satisfies `condition`.
    pub(super) async fn wait_for(
        &self,
        condition: impl Fn(&RaftMetrics<Types>) -> bool,
    ) -> Result<(), ApiError> {
        let mut metrics = self.raft.metrics();
        while !condition(&metrics.borrow_and_update()) {
            metrics.changed().await.map_err(|_| stopped())?;
        }
        Ok(())
    }

    /// Changes the members and waits until that is committed. Voters that are removed stay as
    /// learners if `is_kept`.
    pub(super) async fn change(
        &self,
        change: impl Into<ChangeMembers<u64, Member>>,
        is_kept: bool,
    ) -> Result<(), ApiError> {
        let change = change.into();
        let own = self.own().0;
        let has_others = matches!(&change, ChangeMembers::ReplaceAllVoters(all) if all.iter().any(|id| *id != own));
        if has_others && self.members(|members| members.voter_ids().eq([own])) {
            self.greeter.grow().await.map_err(|error| {
                let text = format!("the leader cannot write to its data folder: {error}");
                ApiError::new(ErrorCode::ServiceUnavailable, text)
            })?;
        }
        let changed = self.raft.change_membership(change, is_kept);
        with_membership_timeout(async { changed.await.map(drop).map_err(of_raft_write) }).await
    }

    /// Why consensus has ended, once it has.
    pub(super) async fn ended(&self) -> String {
        // It ends as well when the task is gone.
        let _ = self.wait_for(|metrics| metrics.running_state.is_err()).await;
        self.metrics(|metrics| match &metrics.running_state {
            Err(reason) => reason.to_string(),
            Ok(()) => "its task is gone".into(),
        })
    }
}
