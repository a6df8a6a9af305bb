//! Proposes a command: admits it, timestamps it, adds it to a group commit, and replies once it is applied.
//!
//! Invariant: only a `TIMEOUT` error leaves it unknown whether the command was applied.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::codec::Wire;
use aspen_api::limits::DEFAULT_REQUEST_DEADLINE;
use aspen_api::team::TeamName;
use aspen_api::{ApiError, ClusterTime, ErrorCode, KeySet, RequestId, UnixMillis};
use aspen_kv::{Command, Proposal, Reply, TeamQuota};
use net_disk::RowLimit;
use net_types::{Backoff, Histogram, lock};
use openraft::errors::{ClientWriteError, ForwardReason};
use openraft::impls::ProgressResponder;
use tokio::task::JoinSet;

use super::group_commit::GroupCommit;
use super::level::ensure_level;
use super::log_time::{LogTime, StampInput};
use super::throttle::{START_STRAIN, Throttle};
use crate::condition::{Condition, stopped, unavailable};
use crate::node::consensus::Consensus;
use crate::node::errors::{of_write, unknown};
use crate::runtime::runs_on;
use crate::types::Proposed;

/// Waits for a quorum to answer a leader: the first, doubled each time, and the one not reached.
const FIRST_WAIT: Duration = Duration::from_millis(2);
const LAST_WAIT: Duration = Duration::from_millis(512);

/// Brings commands into the log.
pub(crate) struct Proposer {
    pub(super) consensus: Arc<Consensus>,
    condition: Arc<Condition>,
    gate: GroupCommit,
    pace: Mutex<Throttle>,
    log_time: Mutex<LogTime>,
    /// Commands proposed so far.
    pub(crate) proposals: AtomicU64,
    /// Times from commands to their application on this node.
    pub(crate) commits: Mutex<Histogram>,
    /// Microseconds for which commands were held back since the disk was behind.
    pub(crate) held_us: AtomicU64,
}

impl Proposer {
    pub(crate) fn new(consensus: Arc<Consensus>, condition: Arc<Condition>) -> Self {
        Self {
            consensus,
            condition,
            gate: GroupCommit::default(),
            pace: Mutex::default(),
            log_time: Mutex::default(),
            proposals: AtomicU64::new(0),
            commits: Mutex::default(),
            held_us: AtomicU64::new(0),
        }
    }

    /// Log time now, as this node would stamp an entry.
    pub(crate) fn log_now_ms(&self, brings_deadline: bool) -> u64 {
        // Callers have several threads. Inputs that are older than the inputs of the last stamp would move the
        // clock.
        let mut log_time = lock(&self.log_time);
        // Read before the state's log time, so that the state is not older than this says.
        let (term, applied_term) = self.consensus.terms();
        let (applied, has_deadlines) = self.consensus.applied.log_time();
        let Consensus { config, peers, .. } = &*self.consensus;
        let wall = peers.agreed.wall();
        let heard = peers.log_time();
        // Read last: with an earlier instant, the clock would run ahead by any delay of this thread.
        let now = config.clock.now();
        let input = StampInput { term, now, wall, applied_term, applied, heard, has_deadlines };
        let stamp_ms = log_time.stamp_ms(input, brings_deadline);
        if applied_term == Some(term) && self.consensus.leads_in(term) {
            peers.lead_log_time(term, stamp_ms, now);
        }
        stamp_ms
    }

    /// Proposes a command of this node, or of a caller who may touch every key.
    pub(crate) async fn commit(
        self: &Arc<Self>,
        command: Command,
        request_id: Option<RequestId>,
    ) -> Result<Reply, ApiError> {
        self.commit_within(command, request_id, None, None).await
    }

    /// Proposes a command and waits until it is applied. `reach` are the keys of leases that its caller
    /// may touch, and `team` pays for its rows.
    ///
    /// A command with an id is applied once however often it is proposed. Errors: `TIMEOUT` if it was
    /// proposed and the outcome is unknown. If it was not: `NOT_LEADER` with the leader,
    /// `SERVICE_UNAVAILABLE` if the node is stopping or no quorum answers it, `DISK_FULL`, and
    /// what the command's own limits say.
    pub(crate) async fn commit_within(
        self: &Arc<Self>,
        command: Command,
        request_id: Option<RequestId>,
        reach: Option<KeySet>,
        team: Option<TeamName>,
    ) -> Result<Reply, ApiError> {
        command.admit()?;
        let runtime = &self.consensus.runtime;
        if runs_on(runtime) {
            return self.commit_here(command, request_id, reach, team).await;
        }
        // A proposal holds a slot of the group commit. On a busy runtime it would keep all others waiting.
        let proposer = self.clone();
        let mut task = JoinSet::new();
        task.spawn_on(
            async move { proposer.commit_here(command, request_id, reach, team).await },
            runtime,
        );
        task.join_next().await.and_then(Result::ok).unwrap_or_else(|| Err(unknown()))
    }

    async fn commit_here(
        &self,
        command: Command,
        request_id: Option<RequestId>,
        reach: Option<KeySet>,
        team: Option<TeamName>,
    ) -> Result<Reply, ApiError> {
        ensure_level(&command, self.consensus.applied.level())?;
        // The disk of a follower decides nothing: the leader may have space.
        let capacity_check = self.condition.disk_space.get().ensure_for(&command);
        capacity_check.or_else(|full| self.consensus.ensure_leader().and(Err(full)))?;
        if let Some(reply) = self.known_answer(request_id).await {
            return of_applied(Some(reply));
        }
        self.proposals.fetch_add(1, Ordering::Relaxed);
        let team = team.filter(|_| self.consensus.config.disk_quotas.has_quotas());
        let quota = team.map(|team| {
            let RowLimit { all_bytes, least_bytes } = self.condition.row_limits.get().quorum;
            TeamQuota { team, limit_bytes: all_bytes, least_bytes }
        });
        let proposal = Proposal { wall: None, log_time_ms: 0, request_id, reach, quota, command };
        let propose = async {
            self.hold_back(&proposal.command).await;
            self.propose_admitted(proposal).await
        };
        tokio::time::timeout(DEFAULT_REQUEST_DEADLINE, propose).await.unwrap_or_else(|_| {
            Err(ApiError::new(ErrorCode::Timeout, "the write was not confirmed in time"))
        })
    }

    /// Waits for as long as the leader's disk is behind.
    async fn hold_back(&self, command: &Command) {
        let strain = self.consensus.store.strain();
        if strain < START_STRAIN || !self.consensus.is_leader() {
            return;
        }
        let now = self.consensus.config.clock.now();
        let (wait, is_news) = {
            let mut pace = lock(&self.pace);
            let wait = pace.wait_for(command.size_hint(), strain, now);
            (wait, !wait.is_zero() && pace.is_news(now))
        };
        if is_news {
            tracing::warn!(
                "writes are slowed down: more data comes in than the data disk keeps up with"
            );
        }
        if !wait.is_zero() {
            self.held_us.fetch_add(wait.as_micros() as u64, Ordering::Relaxed);
            tokio::time::sleep(wait).await;
        }
    }

    /// What a leader can answer without an entry: the first request id of a client that is new, or has
    /// been away for long, follows nothing that it has seen. The request would be refused, but only
    /// once every member had written it down.
    async fn known_answer(&self, request_id: Option<RequestId>) -> Option<Reply> {
        let id = request_id.filter(|id| {
            self.consensus.applied.may_be_too_old(*id) && self.consensus.is_leader()
        })?;
        // If the state cannot be read, applying the request will tell.
        let view = self.consensus.store.view().ok()?;
        let recorded = move || view.view().recorded(id).ok();
        self.consensus.config.blocking.run(recorded).await.ok()??
    }

    async fn propose_admitted(&self, mut proposal: Proposal) -> Result<Reply, ApiError> {
        let _permit = self.gate.enter(proposal.command.size_hint()).await;
        let brings_deadline = proposal.command.brings_deadline();
        let mut backoff = Backoff::new((FIRST_WAIT, LAST_WAIT));
        loop {
            // A new leader knows what time it is once it has applied what it inherits. A lower stamp would
            // stop log time for as long as there was no leader.
            if !self.consensus.is_new_leader() {
                proposal.log_time_ms = self.log_now_ms(brings_deadline);
                let differs = |wall: &UnixMillis| {
                    wall.0.abs_diff(proposal.log_time_ms) >= ClusterTime::PRECISION_MS
                };
                proposal.wall = Some(self.consensus.peers.agreed.wall()).filter(differs);
                let proposed = Proposed(proposal.encode());
                let (responder, outcome) = ProgressResponder::complete_only();
                let clock = &self.consensus.config.clock;
                let begun = clock.now();
                let sent = self.consensus.raft.client_write_ff(proposed, Some(responder)).await;
                sent.map_err(|_| stopped())?;
                match outcome.await.map_err(|_| unknown())? {
                    Ok(written) => {
                        lock(&self.commits).add(clock.now().since(begun));
                        return of_applied(written.data.0);
                    }
                    Err(ClientWriteError::ForwardToLeader(forward))
                        if forward.reason == ForwardReason::LeaseExpired => {}
                    Err(error) => return Err(of_write(error)),
                }
            }
            let wait = backoff.pause();
            if wait >= LAST_WAIT {
                return Err(unavailable("no quorum answers the leader"));
            }
            // It leads, but no quorum has answered it yet or for a while; nothing was written. A new
            // leader is in this state for one exchange.
            tokio::time::sleep(wait).await;
        }
    }
}

fn of_applied(reply: Option<Reply>) -> Result<Reply, ApiError> {
    match reply {
        Some(Reply::Refused { error }) => Err(error),
        Some(reply) => Ok(reply),
        None => Err(ApiError::new(ErrorCode::InternalError, "a command was not applied")),
    }
}
