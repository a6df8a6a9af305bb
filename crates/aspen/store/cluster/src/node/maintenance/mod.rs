//! A node's background maintenance: proposes expiry and compaction, writes checkpoints, and monitors the log
//! and the followers.
//!
//! Invariant: none of these tasks runs after the node has stopped.

mod consistency;
mod damage;
mod disk_watch;
mod snapshot_cleanup;
mod stalls;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::ApiError;
use aspen_api::cluster::SnapshotResult;
use aspen_kv::{Holds, ReplicatedState, maintenance, next_maintenance_ms};
use net_disk::Reserve;
use net_types::lock;
use openraft::RaftMetrics;
use openraft::errors::Fatal;
use tokio::task::JoinSet;

use super::config::CheckpointPolicy;
use super::consensus::{Backlog, Consensus, ElectionBlocker};
use super::members::Members;
use super::replica::Replica;
use crate::condition::{Condition, stopped};
use crate::disk_space::DiskSpace;
use crate::limits::STALLED_AFTER;
use crate::snapshot::Spool;
use crate::state::StoreError;
use crate::types::{Types, next_index};
use consistency::Comparison;
use stalls::Stalls;

pub(super) use snapshot_cleanup::SnapshotCleanup;

/// Wait before a proposal is tried again.
const RETRY: Duration = Duration::from_millis(200);
/// Time between two looks at the age of what is not durable.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Time between two looks at the progress of followers.
const FOLLOWERS_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two looks whether a leader is heard of.
const LEADER_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two passes over the log's hash chain.
const VERIFY_INTERVAL: Duration = Duration::from_secs(300);
/// Entries of one pass.
const VERIFY_ENTRIES: u64 = 1_000;
/// Least time between two looks at the age of the history.
const MIN_HISTORY_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// For this long the log is kept for a member that does not answer: its machine may start again.
const OFFLINE_LOG_RETENTION: Duration = Duration::from_secs(300);
/// Time for a checkpoint that was asked for.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);

/// A node's own tasks, and what they work on.
pub(super) struct Maintenance {
    pub(super) consensus: Arc<Consensus>,
    pub(super) condition: Arc<Condition>,
    pub(super) stalls: Mutex<Stalls>,
    pub(super) replica: Replica,
    pub(super) members: Arc<Members>,
    /// The disk's reserved space.
    pub(super) reserve: Arc<Reserve>,
    /// Snapshots for followers.
    pub(super) spool: Arc<Spool>,
    /// Checkpoints begun.
    pub(super) checkpoints: AtomicU64,
    pub(super) tasks: Mutex<JoinSet<()>>,
}

impl Maintenance {
    /// Starts every task that runs in the background until the node stops. The node does not stand for election
    /// during `vote_delay`, nor until it is welcome.
    pub(super) fn start(
        self: &Arc<Self>,
        vote_delay: Option<Duration>,
        leftovers: SnapshotCleanup,
    ) {
        let comparison = Comparison {
            consensus: self.consensus.clone(),
            condition: self.condition.clone(),
            members: self.members.clone(),
            reader: self.replica.reader.clone(),
        };
        let mut tasks = lock(&self.tasks);
        tasks.spawn(self.clone().propose_due());
        tasks.spawn(self.clone().keep_durable());
        tasks.spawn(self.clone().watch_disk());
        tasks.spawn(self.clone().yield_leadership());
        tasks.spawn(self.clone().yield_when_damaged());
        tasks.spawn(self.clone().merge_files());
        tasks.spawn(self.clone().verify_log());
        tasks.spawn(self.members.clone().follow());
        tasks.spawn(self.members.clone().finish_changes());
        tasks.spawn(self.clone().greet());
        tasks.spawn(self.clone().watch_followers());
        tasks.spawn(self.clone().send_watchers_away());
        tasks.spawn(self.clone().stand_after(vote_delay));
        tasks.spawn(self.replica.reader.voter_probe.clone().run());
        tasks.spawn(comparison.run());
        tasks.spawn(leftovers.remove());
    }

    /// Lets the node stand for election once `vote_delay` is over, the others have welcomed it, and its log
    /// lists it.
    async fn stand_after(self: Arc<Self>, vote_delay: Option<Duration>) {
        // Standing for election would break the same promise as voting for another.
        if let Some(vote_delay) = vote_delay {
            tokio::time::sleep(vote_delay).await;
        }
        self.consensus.greeter.gate.opened().await;
        // Consensus knows only numbers. In an old entry, the only voter may be an earlier node with this
        // number.
        let own = self.consensus.config.addr.entity_id;
        // A voter whose removal is not committed may have to lead once more.
        let is_listed = |metrics: &RaftMetrics<Types>| {
            let both = [&metrics.membership_config, &metrics.committed_membership_config];
            both.iter().any(|members| members.nodes().any(|(_, member)| member.0.entity_id == own))
        };
        if self.consensus.wait_for(is_listed).await.is_ok() {
            self.consensus.set_bar(ElectionBlocker::Starting, false);
        }
    }

    /// Greets the voters, and ends consensus if this process is not the process that they know.
    async fn greet(self: Arc<Self>) {
        self.consensus.greeter.greet_voters(self.consensus.raft.server_metrics()).await;
        // It has ended already if this fails.
        let _ = self.consensus.raft.shutdown().await;
    }

    /// Wakes the callers that wait for changes while no leader is heard of: another member may know more.
    async fn send_watchers_away(self: Arc<Self>) {
        loop {
            tokio::time::sleep(LEADER_INTERVAL).await;
            if self.replica.is_cut_off() {
                self.replica.watchers().wake_all();
            }
        }
    }

    /// While leading, notes which followers store nothing although others do.
    async fn watch_followers(self: Arc<Self>) {
        loop {
            tokio::time::sleep(FOLLOWERS_INTERVAL).await;
            let now = self.consensus.config.clock.now();
            let (committed, followers) = self.consensus.metrics(|metrics| {
                let followers = metrics.replication.iter().flatten();
                let followers = followers.map(|(id, matched)| (*id, next_index(matched)));
                (next_index(&metrics.cluster_committed), followers.collect::<Vec<_>>())
            });
            let mut stalled = lock(&self.stalls).observe(committed, followers, now);
            // The log has said already that a silent follower does not answer.
            stalled.retain(|id| {
                self.consensus.metrics(|metrics| self.consensus.answers(metrics, *id))
            });
            for node in stalled {
                let seconds = STALLED_AFTER.as_secs();
                tracing::warn!(
                    "node {node} has stored nothing for {seconds} s although others have: its own log \
                     may say why"
                );
            }
        }
    }

    /// While leading, proposes what is due when it is due: the removal of what has ended, and steps
    /// of the feature level.
    async fn propose_due(self: Arc<Self>) {
        let mut watch = self.consensus.watch();
        loop {
            let wait = if self.consensus.is_leader() { self.maintain().await } else { None };
            tokio::select! {
                biased;
                () = self.consensus.applied.maintenance_due() => {}
                () = self.consensus.peers.level_changed() => {}
                is_running = watch.changed() => if !is_running { return },
                () = tokio::time::sleep(wait.unwrap_or_default()), if wait.is_some() => {}
            }
        }
    }

    /// Proposes what is due and returns when to look again.
    pub(super) async fn maintain(&self) -> Option<Duration> {
        let (term, applied_term) = self.consensus.terms();
        if applied_term != Some(term) {
            // Entries of earlier leaders are not all applied: due work and log time are unknown.
            return Some(RETRY);
        }
        let view = self.consensus.store.view().ok()?;
        let next_ms = next_maintenance_ms(view.header());
        let now_ms = self.replica.proposer.log_now_ms(false);
        let Consensus { config, .. } = &*self.consensus;
        // Space for writes is worth more than a scan, which then begins again.
        let held = if self.condition.disk_space.get().is_low() {
            Holds::default()
        } else {
            self.replica.reader.held_scans.holds(term, config.clock.now())
        };
        let history = self.consensus.applied.history();
        let due = move || maintenance(&view.view(), now_ms, &history, &held);
        let due = config.blocking.run(due).await.ok()?;
        let due = match due.map_err(StoreError::from) {
            Ok(due) => due,
            Err(error) => {
                tracing::error!(%error, "no maintenance");
                if error.is_damage() {
                    self.consensus.store.note_damage(&error);
                }
                return Some(POLL_INTERVAL);
            }
        };
        let done = match due {
            Some(command) => Some(self.replica.proposer.commit(command, None).await.map(drop)),
            None => self.members.leave_first_level().await,
        };
        match done {
            Some(Ok(())) => Some(Duration::ZERO),
            Some(Err(_)) => Some(RETRY),
            None => {
                let due = next_ms.map(|at| Duration::from_millis(at.saturating_sub(now_ms)));
                let by_age = history.check_interval().max(MIN_HISTORY_CHECK_INTERVAL);
                Some(due.map_or(by_age, |due| due.min(by_age)))
            }
        }
    }

    /// Makes the state durable by size, number and age, and drops the log before it.
    async fn keep_durable(self: Arc<Self>) {
        let mut interval = tokio::time::interval(POLL_INTERVAL.min(self.policy().age));
        interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut dirty_since = None;
        let mut is_scheduled = false;
        let mut was_asked = false;
        let mut log_bytes_at = self.consensus.log.counters().bytes;
        loop {
            let is_tick = tokio::select! {
                biased;
                () = self.consensus.applied.checkpoint.due() => {
                    is_scheduled = true;
                    false
                }
                _ = interval.tick() => true,
                // Consensus does not begin one while it ends the last, and does not say so.
                () = tokio::time::sleep(RETRY), if is_scheduled || was_asked => false,
            };
            let policy = self.policy();
            if self.drop_old_log().await.is_err() {
                return;
            }
            let now = self.consensus.config.clock.now();
            if self.consensus.applied.checkpoint.take_dirty() {
                dirty_since.get_or_insert(now);
            }
            was_asked = false;
            // Only one checkpoint runs at a time. The next tick notices if it was given up.
            let may_ask = is_tick || !self.consensus.store.is_checkpointing();
            let Some(since) = dirty_since.filter(|_| may_ask) else { continue };
            let store = &self.consensus.store;
            let log_bytes = self.consensus.log.counters().bytes;
            let applied = store.applied();
            let backlog = Backlog {
                log_bytes: log_bytes.saturating_sub(log_bytes_at),
                memory_bytes: store.newest_bytes(),
                entries: applied.map_or(0, |id| id.index + 1).saturating_sub(store.durable_next()),
                age: now.since(since),
            };
            // The log holds everything until there is space.
            let may_begin = store.has_space() && !store.awaits_compaction();
            let is_due = std::mem::take(&mut is_scheduled) || policy.is_due(&backlog);
            if may_begin && is_due {
                dirty_since = None;
                log_bytes_at = log_bytes;
                self.consensus.applied.checkpoint.begin(applied.map_or(0, |id| id.index));
                self.checkpoints.fetch_add(1, Ordering::Relaxed);
                was_asked = true;
                if self.consensus.raft.trigger().snapshot().await.is_err() {
                    return;
                }
            }
        }
    }

    /// Drops entries that a checkpoint holds and that are more, or take more of the disk, than is kept.
    async fn drop_old_log(&self) -> Result<(), Fatal<Types>> {
        let Consensus { log, store, raft, .. } = &*self.consensus;
        let CheckpointPolicy { kept_entries, kept_bytes, held_bytes, .. } = self.policy();
        let durable = store.durable_next();
        let purged = log.purged().map_or(0, |id| id.index + 1);
        // Dropping costs a record, so that it pays for some entries only.
        let by_number = durable.saturating_sub(kept_entries);
        let is_worth_it = by_number >= purged + (kept_entries / 16).max(1);
        let kept = log.newest_within(kept_bytes).max(if is_worth_it { by_number } else { 0 });
        let kept = match self.first_needed(purged) {
            Some(needed) if needed < kept => needed.max(log.newest_within(held_bytes)).min(kept),
            _ => kept,
        };
        match kept.min(durable) {
            kept if kept > purged => raft.trigger().purge_log(kept - 1).await,
            _ => Ok(()),
        }
    }

    /// The first entry that a follower needs which was there lately and lacks none before `first`, or which
    /// is being sent a snapshot: without the log after it, the next snapshot would be as late as this one.
    fn first_needed(&self, first: u64) -> Option<u64> {
        let peers = &self.consensus.peers;
        let followers = self.consensus.metrics(|metrics| {
            let all = metrics.replication.iter().flatten();
            let known = all.filter(|(id, _)| peers.has_answered(**id, OFFLINE_LOG_RETENTION));
            known.map(|(_, matched)| next_index(matched)).filter(|next| *next >= first).min()
        });
        followers.into_iter().chain(self.spool.first_needed()).min()
    }

    /// When the state is made durable, and how much of the log is kept, given the current free space.
    fn policy(&self) -> CheckpointPolicy {
        let usual = self.consensus.config.checkpoint;
        if self.condition.disk_space.get().is_low() { usual.on_full_disk() } else { usual }
    }

    /// Merges files of the state after checkpoints.
    async fn merge_files(self: Arc<Self>) {
        loop {
            let store = self.consensus.store.clone();
            let is_low = self.condition.disk_space.get().own != DiskSpace::Ample;
            let work = move || {
                store.merge()?;
                if is_low { store.shrink() } else { Ok(()) }
            };
            match self.consensus.config.blocking.run(work).await {
                Ok(Ok(())) => {}
                // Reads look at more files until the next attempt succeeds.
                Ok(Err(error)) => {
                    tracing::error!(%error, "the files of the state are not merged");
                    if error.is_damage() {
                        self.consensus.store.note_damage(&error);
                    }
                }
                Err(_) => return,
            }
            self.consensus.store.written().await;
        }
    }

    /// Makes the newest state durable, and drops the log before it.
    pub(super) async fn snapshot(&self) -> Result<SnapshotResult, ApiError> {
        let wanted = self.consensus.store.applied().map(|id| id.index);
        self.consensus.raft.trigger().snapshot().await.map_err(|_| stopped())?;
        let reached = |metrics: &RaftMetrics<Types>| metrics.snapshot.as_ref().map(|id| id.index());
        let waiting = self.consensus.wait_for(|metrics| reached(metrics) >= wanted);
        if let Ok(result) = tokio::time::timeout(SNAPSHOT_TIMEOUT, waiting).await {
            result?;
        }
        self.drop_old_log().await.map_err(|_| stopped())?;
        Ok(SnapshotResult { snapshot_index: self.consensus.metrics(reached) })
    }

    /// Recomputes the log's hash chain, a piece at a time. A node whose log is damaged neither votes
    /// nor stands for election from then on, and says so.
    async fn verify_log(self: Arc<Self>) {
        let mut from = 0;
        loop {
            tokio::time::sleep(VERIFY_INTERVAL).await;
            let log = self.consensus.log.clone();
            // Entries that are dropped during a pass look like damage to it, but not to the next.
            let pass = move || log.verify(from, VERIFY_ENTRIES);
            let verify = move || pass().or_else(|_| pass());
            match self.consensus.config.blocking.run(verify).await {
                Ok(Ok(next)) => from = next.unwrap_or(0),
                Ok(Err(error)) => {
                    tracing::error!(%error, "the log is damaged; this node no longer votes");
                    self.condition.note_damage();
                    self.consensus.set_bar(ElectionBlocker::DamagedLog, true);
                    return;
                }
                Err(_) => return,
            }
        }
    }
}
