//! Sends Raft messages to other nodes, and caches what they report, such as their feature level and disk space.
//!
//! Invariant: these reports are hints and may be stale. Only Raft decides the membership.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::{ApiError, Level, Request, RequestFrame, RequestId, Response};
use net_disk::RowLimit;
use net_types::{Instant, PeerAddr, lock};
use net_wire::Class;
use tokio::sync::Notify;

use super::branch::Branch;
use super::cluster_clock::{ClusterClock, StoredTimes};
use super::leader_contact::LeaderContact;
use super::time_estimate::{TimeEstimate, TimeReport};
use super::transport::Transport;
use crate::clock::Clock;

/// How long a report of a member counts: longer than a leader is silent to it, shorter than it takes to
/// start a node with another version.
pub(super) const REPORT_TTL: Duration = Duration::from_secs(3);

/// What a member says of itself with each answer.
#[derive(Clone, Copy, Debug)]
struct Report {
    /// The highest feature level that it understands.
    top_level: Level,
    /// Whether its disk has space for more data.
    has_space: bool,
    /// Bytes of rows that teams may have on its disk.
    row_limit: RowLimit,
    at: Instant,
}

/// Other nodes.
pub(crate) struct Peers {
    /// This node's own number.
    pub(crate) local: u64,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) clock: Arc<dyn Clock>,
    /// The cluster that this node belongs to; 0 for none.
    cluster: AtomicU64,
    /// The branch that is durable in its folder.
    branch: Mutex<Branch>,
    /// The wall clock that they agree on.
    pub(crate) agreed: ClusterClock,
    /// What each member said of itself last.
    reports: Mutex<BTreeMap<u64, Report>>,
    level_changed: Notify,
    /// Whether the last refusal was that of a member that does not know this node.
    was_disowned: AtomicBool,
    log_time: Mutex<TimeEstimate>,
    /// When the leader spoke to this node.
    pub(crate) leader: LeaderContact,
}

impl Peers {
    /// Peers of node `local`, of which nothing is known yet.
    pub(crate) fn new(
        local: u64,
        transport: Arc<dyn Transport>,
        clock: Arc<dyn Clock>,
        passed: StoredTimes,
    ) -> Self {
        Self {
            local,
            transport,
            agreed: ClusterClock::new(local, clock.clone(), passed),
            clock,
            cluster: AtomicU64::new(0),
            branch: Mutex::default(),
            reports: Mutex::default(),
            level_changed: Notify::new(),
            was_disowned: AtomicBool::new(false),
            log_time: Mutex::new(TimeEstimate::NONE),
            leader: LeaderContact::default(),
        }
    }

    /// The random number that was drawn when this node's cluster was formed; 0 while it has none.
    pub(crate) fn cluster(&self) -> u64 {
        self.cluster.load(Ordering::Acquire)
    }

    pub(super) fn set_cluster(&self, cluster: u64) {
        self.cluster.store(cluster, Ordering::Release);
    }

    pub(super) fn branch(&self) -> Branch {
        lock(&self.branch).clone()
    }

    /// Takes a later branch, or forgets all for the default.
    pub(super) fn set_branch(&self, branch: Branch) {
        let mut own = lock(&self.branch);
        if branch.draws == 0 || branch.draws > own.draws {
            *own = branch;
        }
    }

    /// Asks another node, member or not; `None` if it does not answer or its answer cannot be read.
    /// The transport takes the request when the future is first polled.
    pub(crate) fn ask<R: Request>(
        &self,
        peer: &PeerAddr,
        class: Class,
        deadline: Duration,
        request: &R,
    ) -> impl Future<Output = Option<Result<R::Reply, ApiError>>> + Send + use<R> {
        let body = RequestFrame::of(request, RequestId::NONE, None);
        let call = self.transport.call(peer, aspen_api::service::CLIENT, class, body, deadline);
        async move { Some(Response::<R::Reply>::decode(call.await.ok()?).ok()?.result) }
    }

    /// Takes in what a member says of itself, this node included.
    pub(crate) fn note_report(
        &self,
        peer: u64,
        top_level: Level,
        has_space: bool,
        row_limit: RowLimit,
    ) {
        let report = Report { top_level, has_space, row_limit, at: self.clock.now() };
        let before = lock(&self.reports).insert(peer, report);
        let is_known =
            |known: Report| known.top_level == top_level && report.at.since(known.at) < REPORT_TTL;
        if !before.is_some_and(is_known) {
            self.level_changed.notify_one();
        }
    }

    /// The recent report of `peer`: a silent peer may come back as another version.
    fn report_of(&self, peer: u64) -> Option<Report> {
        let report = lock(&self.reports).get(&peer).copied()?;
        (self.clock.now().since(report.at) < REPORT_TTL).then_some(report)
    }

    /// The highest level that `peer` understands, if it said so lately.
    pub(crate) fn top_level_of(&self, peer: u64) -> Option<Level> {
        self.report_of(peer).map(|report| report.top_level)
    }

    /// Whether `peer` has answered within a time.
    pub(crate) fn has_answered(&self, peer: u64, within: Duration) -> bool {
        let now = self.clock.now();
        lock(&self.reports).get(&peer).is_some_and(|report| now.since(report.at) < within)
    }

    /// Whether the disk of `peer` has space for more data, if it said so lately.
    pub(crate) fn has_space(&self, peer: u64) -> Option<bool> {
        self.report_of(peer).map(|report| report.has_space)
    }

    /// Bytes of rows that teams may have on the disk of `peer`, if it said so lately.
    pub(crate) fn row_limit(&self, peer: u64) -> Option<RowLimit> {
        self.report_of(peer).map(|report| report.row_limit)
    }

    /// Forgets what those said that are no longer members: another node may get the number.
    pub(crate) fn keep_reports(&self, is_member: impl Fn(u64) -> bool) {
        lock(&self.reports).retain(|peer, _| is_member(*peer));
    }

    /// Waits until a peer has reported a level that was not known. For one task.
    pub(crate) async fn level_changed(&self) {
        self.level_changed.notified().await;
    }

    /// Whether a refusal is the first of its kind in a row.
    pub(super) fn note_refusal(&self, is_disowned: bool) -> bool {
        !self.was_disowned.swap(is_disowned, Ordering::Relaxed)
    }

    /// This node's estimate of log time.
    pub(crate) fn log_time(&self) -> TimeEstimate {
        *lock(&self.log_time)
    }

    /// Notes where log time is while this node leads.
    pub(crate) fn lead_log_time(&self, term: u64, log_ms: u64, now: Instant) {
        lock(&self.log_time).lead(term, log_ms, now);
    }

    /// Takes in what a member says of log time; the leader, if entries come with it.
    pub(super) fn observe_log_time(&self, told: TimeReport, has_entries: bool) {
        let now = self.clock.now();
        let mut known = lock(&self.log_time);
        if has_entries { known.follow(told, now) } else { known.hear(told, now) }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::clock::SystemClock;
    use crate::testing::NullTransport;

    fn peers() -> Peers {
        Peers::new(1, Arc::new(NullTransport), Arc::new(SystemClock::new()), Default::default())
    }

    #[tokio::test(start_paused = true)]
    async fn a_level_counts_for_a_while_and_is_told_of_when_it_changes() {
        let peers = peers();
        peers.note_report(2, Level(1), true, RowLimit::NONE);
        assert_eq!((peers.top_level_of(2), peers.top_level_of(3)), (Some(Level(1)), None));
        assert!(peers.level_changed().now_or_never().is_some());
        peers.note_report(2, Level(1), true, RowLimit::NONE);
        assert!(peers.level_changed().now_or_never().is_none());
        peers.note_report(2, Level(2), true, RowLimit::NONE);
        assert!(peers.level_changed().now_or_never().is_some());
        tokio::time::advance(REPORT_TTL).await;
        assert_eq!(peers.top_level_of(2), None, "it may be another version by now");
        peers.note_report(2, Level(2), true, RowLimit::NONE);
        assert!(peers.level_changed().now_or_never().is_some());
        peers.keep_reports(|peer| peer != 2);
        assert_eq!(peers.top_level_of(2), None);
    }

    #[tokio::test(start_paused = true)]
    async fn refusals_in_a_row_are_told_of_once() {
        let peers = peers();
        assert!(peers.note_refusal(true));
        assert!(!peers.note_refusal(true));
        peers.note_refusal(false);
        assert!(peers.note_refusal(true));
    }
}
