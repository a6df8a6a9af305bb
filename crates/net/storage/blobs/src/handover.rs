//! Copies all blobs of a node that is being removed to other nodes.
//!
//! The node keeps its own copies, so the removal can be cancelled at any time.
//!
//! Invariants:
//! - A blob counts as handed over only after each remaining holder has read its pieces, because the departing
//!   copy may be the only intact copy.
//! - The node confirms no copy meanwhile, to an upload or to a move. So one pass over its records finds all
//!   blobs that rely on it, while writes continue.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::iter;
use net_health::Handover;
use net_node::NodeId;
use net_placement::Topology;
use net_reconcile::Task;
use net_types::lock;

use crate::census::Census;
use crate::layout::{Placed, margin};
use crate::peers::Peers;
use crate::protocol::{BlobResult, PAGE};
use crate::{BlobError, BlobHash};

/// Time until a page is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Failed attempts in a row after which the handover reports a problem. It keeps trying.
const FAILURES_BEFORE_REPORT: u32 = 3;
/// Blobs that are handed over at once.
const PARALLEL: usize = 8;
/// Time between two checks while there is nothing to do. A change of the conditions ends the wait.
const IDLE_INTERVAL: Duration = Duration::from_secs(3_600);

pub(crate) struct HandoverTask {
    peers: Arc<Peers>,
    /// The last blob of the pages that are done.
    after: Option<BlobHash>,
    failures: u32,
}

impl Peers {
    /// Whether this node is being removed.
    pub(crate) fn is_leaving(&self) -> bool {
        self.reconciler.conditions().is_leaving(self.own())
    }

    /// The nodes that are being removed, if this node is one of them.
    fn leavers(&self) -> Option<Vec<NodeId>> {
        let conditions = self.reconciler.conditions();
        let all = conditions.nodes.keys().copied().filter(|node| conditions.is_leaving(*node));
        conditions.is_leaving(self.own()).then(|| all.collect())
    }

    /// How far the handover is. It begins again when other nodes leave too, since they no longer count.
    pub(crate) fn handover(&self) -> Handover {
        let known =
            lock(&self.handover).clone().filter(|(of, _)| Some(of) == self.leavers().as_ref());
        known.map(|(_, handover)| handover).unwrap_or_else(|| {
            let (blobs, bytes) = self.store.segments.totals(|all| (all.blobs, all.blob_bytes));
            Handover { left: blobs + 1, bytes, problem: None }
        })
    }

    fn note_handover(&self, change: impl FnOnce(&mut Handover)) {
        if let Some((_, handover)) = &mut *lock(&self.handover) {
            change(handover);
        }
    }

    async fn hand_over(&self, Census { placed, .. }: Census) -> BlobResult<()> {
        if margin(&placed.sources()).is_none() {
            return Ok(());
        }
        let mut view = self.view();
        let nodes = view.topology.nodes.len();
        if placed.missing(nodes) > 0 {
            let next = |placed: &Placed, topology: &Topology| {
                placed.next_change(topology).filter(|_| placed.missing(nodes) > 0)
            };
            self.change(&placed, &mut view, false, next).await?;
        }
        let Some(census) = self.census(vec![placed.hash], self.present(), &view).await?.0.pop()
        else {
            return Ok(());
        };
        if census.placed.missing(nodes) > 0 {
            let text = "too few nodes take new copies. End their cordons, or add a node";
            return Err(BlobError::Storage(text.to_owned()));
        }
        self.verify(&census).await
    }
}

impl HandoverTask {
    pub(crate) fn new(peers: Arc<Peers>) -> Self {
        Self { peers, after: None, failures: 0 }
    }

    /// Hands over the next page of blobs.
    async fn step(&mut self) -> BlobResult<()> {
        let peers = &*self.peers;
        let after = self.after;
        let records = peers.store.run(move |store| store.records(after)).await?;
        let kept = || records.iter().filter(|record| record.wanted() > 0);
        let blobs = kept().map(|record| record.hash).collect();
        let view = peers.view();
        let (found, is_complete) = peers.census(blobs, peers.present(), &view).await?;
        if !is_complete && !found.is_empty() {
            return Err(BlobError::Unreachable(
                "a node does not tell which blobs it has".to_owned(),
            ));
        }
        let before = peers.handover();
        let mut work = iter(found)
            .map(|census| async move {
                let bytes =
                    census.placed.bytes_of(census.placed.leaving.first().and_then(|it| it.shard));
                peers.hand_over(census).await.map(|()| bytes)
            })
            .buffer_unordered(PARALLEL);
        while let Some(done) = work.next().await {
            match done {
                // No node has some piece, so this node has nothing to add.
                Err(BlobError::Incomplete(_)) => {}
                Err(error) => {
                    peers.note_handover(|now| {
                        *now = Handover { problem: now.problem.take(), ..before }
                    });
                    return Err(error);
                }
                // Only the last page ends the handover.
                Ok(bytes) => peers.note_handover(|now| {
                    (now.left, now.bytes) = (now.left.max(2) - 1, now.bytes.saturating_sub(bytes));
                }),
            }
        }
        self.after = records.last().map(|last| last.hash);
        if records.len() < PAGE {
            peers.note_handover(|now| *now = Handover::default());
        }
        Ok(())
    }
}

impl Task for HandoverTask {
    async fn reconcile(&mut self) -> Duration {
        let peers = self.peers.clone();
        let leavers = peers.leavers();
        let now = peers.handover();
        if lock(&peers.handover).as_ref().map(|(of, _)| of) != leavers.as_ref() {
            *lock(&peers.handover) = leavers.clone().map(|leavers| (leavers, now.clone()));
            (self.after, self.failures) = (None, 0);
        }
        if leavers.is_none() || now.left == 0 {
            return IDLE_INTERVAL;
        }
        let Some(begun) =
            peers.reconciler.begin("hand over", "blobs", "this node is being removed")
        else {
            return RETRY_DELAY;
        };
        let done = self.step().await.map_err(|error| error.to_string());
        begun.end(done.clone());
        self.failures = if done.is_ok() { 0 } else { self.failures + 1 };
        let problem = done.as_ref().err().filter(|_| self.failures >= FAILURES_BEFORE_REPORT);
        peers.note_handover(|now| {
            now.problem = problem.map(|why| format!("cannot copy blobs: {why}"));
        });
        if done.is_ok() { Duration::ZERO } else { RETRY_DELAY }
    }
}
