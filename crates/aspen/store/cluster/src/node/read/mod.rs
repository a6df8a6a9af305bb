//! The read path: waits until the local state is fresh enough for the requested consistency.
//!
//! Invariant: a linearizable read sees every write that was acknowledged before the read began.

mod barrier;
mod held_scans;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aspen_api::kv::Consistency;
use aspen_api::{ApiError, ErrorCode};
use aspen_kv::{Query, ReadError};
use net_types::Backoff;
use openraft::ReadPolicy;
use openraft::errors::{LinearizableReadError, RaftError};
use tokio::sync::Semaphore;

use super::consensus::Consensus;
use super::discovery::VoterProbe;
use super::errors::{not_leader, of_read};
use crate::condition::{stopped, unavailable};
use crate::limits::MAX_READS_APART;
use crate::runtime::runs_on;
use crate::state::StoreView;
use barrier::Barrier;
use held_scans::HeldScans;

/// Confirmations tried for one round of reads.
const ATTEMPTS: u32 = 5;
/// The first and the longest pause between confirmations.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(400));
/// Time for all of them.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads the state.
pub(super) struct Reader {
    pub(super) consensus: Arc<Consensus>,
    pub(super) voter_probe: Arc<VoterProbe>,
    pub(super) barrier: Barrier,
    /// Reads so far.
    pub(super) reads: AtomicU64,
    pub(super) held_scans: HeldScans,
    /// Turns for reads that take long or read the disk, on the runtime of consensus.
    permits: Semaphore,
    /// The same for other runtimes. A task keeps its permit until it runs again, which a busy pool delays.
    pool_permits: Semaphore,
}

impl Reader {
    pub(super) fn new(consensus: Arc<Consensus>, voter_probe: Arc<VoterProbe>) -> Self {
        Self {
            consensus,
            voter_probe,
            barrier: Barrier::default(),
            reads: AtomicU64::new(0),
            held_scans: HeldScans::default(),
            permits: Semaphore::new(MAX_READS_APART),
            pool_permits: Semaphore::new(MAX_READS_APART),
        }
    }

    /// Waits until the local state is as fresh as `consistency` asks. All linearizable reads that wait
    /// at the same time share one confirmation of leadership.
    ///
    /// Errors: `NOT_LEADER` with the leader, `NO_QUORUM` if too many voters are silent,
    /// `SERVICE_UNAVAILABLE` if they are slow.
    pub(super) async fn wait_until(&self, consistency: Consistency) -> Result<(), ApiError> {
        match consistency {
            Consistency::Stale => Ok(()),
            Consistency::Lease if self.lease_holds().await? => Ok(()),
            Consistency::Lease | Consistency::Linearizable => {
                let consensus = self.consensus.clone();
                let voter_probe = self.voter_probe.clone();
                self.barrier
                    .wait(&self.consensus.runtime, move || {
                        confirm(consensus.clone(), voter_probe.clone())
                    })
                    .await
            }
        }
    }

    /// Whether the leader may read inside its lease: clocks agree, and a quorum has heard from it
    /// recently enough.
    async fn lease_holds(&self) -> Result<bool, ApiError> {
        if !self.consensus.peers.agreed.allows_leases() {
            return Ok(false);
        }
        if self.consensus.holds_lease() {
            // A task that only reads must still let others run.
            tokio::task::coop::consume_budget().await;
            return Ok(true);
        }
        if !self.consensus.metrics(|metrics| self.consensus.is_promised(metrics)) {
            self.consensus.raft.as_leader().map_err(|forward| not_leader(&forward))?;
            return Ok(false);
        }
        match self.consensus.raft.ensure_linearizable(ReadPolicy::LeaseRead).await {
            Ok(_) => Ok(true),
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => Ok(false),
            Err(error) => Err(of_read(&error)),
        }
    }

    /// The state, at least as fresh as `consistency` asks.
    pub(super) async fn view(&self, consistency: Consistency) -> Result<Arc<StoreView>, ApiError> {
        self.wait_until(consistency).await?;
        self.consensus.store.view().map_err(|error| {
            // The inner text stays inside; it can name files.
            tracing::error!(%error, "the state cannot be read");
            ApiError::new(ErrorCode::InternalError, "the node's store failed")
        })
    }

    /// Answers a read of the store from a state that is as fresh as `consistency` asks.
    pub(super) async fn answer<Q: Query>(
        &self,
        consistency: Consistency,
        query: &Q,
    ) -> Result<Q::Reply, ApiError> {
        query.check()?;
        self.reads.fetch_add(1, Ordering::Relaxed);
        let view = self.view(consistency).await?;
        let Consensus { peers, config, .. } = &*self.consensus;
        let clock_ms = peers.log_time().now_ms(config.clock.now());
        let quick = {
            let shown = view.view().at_clock(clock_ms);
            query.is_quick(&shown).then(|| query.answer(&shown))
        };
        let answer = match quick {
            Some(answer) => answer,
            None => {
                let permits = if runs_on(&self.consensus.runtime) {
                    &self.permits
                } else {
                    &self.pool_permits
                };
                let _permit = permits.acquire().await.map_err(|_| stopped())?;
                let query = query.clone();
                let answer = move || query.answer(&view.view().at_clock(clock_ms));
                let blocking = self.consensus.config.blocking;
                blocking.run(answer).await.map_err(|_| stopped())?
            }
        };
        if let Some(revision) = answer.as_ref().ok().and_then(|reply| query.continues_at(reply)) {
            self.held_scans.note(revision, self.consensus.config.clock.now());
        }
        answer.map_err(|error| {
            if matches!(error, ReadError::State(_)) {
                tracing::error!(%error, "the state cannot be read");
                self.consensus.store.note_damage(&error);
                if self.consensus.members(|members| members.voter_ids().count() > 1) {
                    return unavailable(
                        "this node cannot read that part of its state: ask another member",
                    );
                }
            }
            // A replica that lags may get there. A revision beyond the newest is invalid.
            let is_ahead = matches!(error, ReadError::NotReached { .. });
            if is_ahead && consistency != Consistency::Stale {
                ApiError::new(ErrorCode::InvalidRequest, error.to_string())
            } else {
                error.into()
            }
        })
    }
}

/// Confirms that this node still leads, also if a quorum is slow to say so.
async fn confirm(consensus: Arc<Consensus>, voter_probe: Arc<VoterProbe>) -> Result<(), ApiError> {
    let confirm = async {
        let mut backoff = Backoff::new(PAUSES);
        let mut attempt = 1;
        loop {
            match consensus.raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
                Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)))
                    if attempt < ATTEMPTS =>
                {
                    tokio::time::sleep(backoff.pause()).await;
                    attempt += 1;
                }
                result => return result.map(drop).map_err(|error| of_read(&error)),
            }
        }
    };
    tokio::select! {
        biased;
        result = confirm => result,
        error = voter_probe.quorum_lost() => Err(error),
        () = tokio::time::sleep(CONFIRM_TIMEOUT) => {
            Err(unavailable("leadership was not confirmed in time"))
        }
    }
}
