//! This node's list of storage nodes: their locations, their disk usage, and which nodes are offline.
//!
//! Discovery forgets a silent node after a minute. Uploads would then succeed with fewer copies, so this node
//! stores the list on disk. A cluster uses its membership instead.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use net_node::NodeId;
use net_placement::{Candidate, Load, Location, Standing, Topology};
use net_reconcile::Task;
use net_types::lock;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::limits::{MAX_REMEMBERED_NODES, NODE_MEMORY_HOURS};
use crate::peers::{ANSWER_TIME, Peers};
use crate::policy::Policies;
use crate::protocol::{BlobResult, NodeResults};
use crate::recheck::Notifier;
use crate::totals::ROSTER;
use crate::{BlobError, Pressure, Usage};

/// Time between two surveys, and between two checks whether the nodes have changed.
const INTERVAL: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

/// A node that has answered once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Remembered {
    zone: Option<String>,
    machine: Option<String>,
    /// Hours that this node has run since then. Clocks and holidays so make it forget nothing.
    absent_hours: u32,
}

/// The other nodes, as of the last survey.
#[derive(Default)]
pub(crate) struct Roster {
    remembered: BTreeMap<u64, Remembered>,
    /// The answers, this node's too.
    usages: BTreeMap<NodeId, Usage>,
}

impl Roster {
    pub(crate) fn of(remembered: BTreeMap<u64, Remembered>) -> Self {
        Self { remembered, usages: BTreeMap::new() }
    }
}

impl Usage {
    pub(crate) fn load(&self) -> Load {
        let capacity_bytes = self.free_bytes.saturating_add(self.piece_bytes);
        Load { used_bytes: self.bytes, free_bytes: self.free_bytes, capacity_bytes }
    }
}

/// Why a remembered node counts, and how to end that.
pub(crate) fn absence(node: NodeId) -> BlobError {
    BlobError::Unreachable(format!(
        "node {node} is gone. Start it, or run \"aspen mesh forget {node}\" if it is gone for good"
    ))
}

impl Peers {
    /// Nodes that have stored blobs lately, and that the mesh no longer lists.
    pub(crate) fn absent(&self) -> Vec<NodeId> {
        if self.has_members() {
            return Vec::new();
        }
        let nodes = self.nodes();
        let roster = lock(&self.roster);
        roster.remembered.keys().map(|id| NodeId(*id)).filter(|id| !nodes.contains(id)).collect()
    }

    /// All nodes that store blobs, the absent ones too, unless they are being removed.
    pub(crate) fn topology(&self) -> Topology {
        let conditions = self.reconciler.conditions();
        let present =
            self.nodes().into_iter().map(|id| (id, id == self.own() || !self.is_away(id)));
        let all = present.chain(self.absent().into_iter().map(|id| (id, false)));
        let all: Vec<_> = all.filter(|(id, _)| !conditions.is_leaving(*id)).collect();
        let candidate = |(id, answers): (NodeId, bool)| {
            let listed = self.node.location_of(id);
            let roster = lock(&self.roster);
            let usage = roster.usages.get(&id);
            let standing = match usage {
                _ if !answers || !conditions.takes_work(id) => Standing::Closed,
                Some(usage) if usage.pressure == Pressure::Full => Standing::Full,
                Some(usage) if usage.is_passing => Standing::Passing,
                Some(_) | None => Standing::Steady,
            };
            // Nothing moves to a node whose zone is not known yet.
            let load = usage.filter(|_| listed.is_some()).map(Usage::load);
            let location = listed.or_else(|| {
                let Remembered { zone, machine, .. } = roster.remembered.get(&id.0)?.clone();
                Some(Location { zone, machine })
            });
            (id, Candidate { location: location.unwrap_or_default(), standing, load })
        };
        Topology { nodes: all.into_iter().map(candidate).collect() }
    }

    /// Whether all nodes of the last survey had this node's policies. Otherwise they would undo each other's
    /// changes.
    pub(crate) fn agrees_on_policies(&self) -> bool {
        let own = self.store.policies().digest();
        let roster = lock(&self.roster);
        !roster.usages.is_empty() && roster.usages.values().all(|usage| usage.policies == own)
    }

    /// Asks all nodes how full they are, and exchanges policies where the digests differ.
    pub(crate) async fn survey(&self) {
        self.survey_due(None).await;
    }

    /// The same for the nodes that are due after a survey that began at `since`.
    async fn survey_due(&self, since: Option<Instant>) {
        let mut usages = lock(&self.roster).usages.clone();
        let present = self.present();
        let mut due = self.due(since, |node| usages.contains_key(node));
        due.retain(|node| present.contains(node));
        usages.retain(|node, _| present.contains(node) && !due.contains(node));
        let answers: NodeResults<Usage> = self.ask_each(due, "usage", &()).await;
        let answers = answers.into_iter().filter_map(|(id, usage)| Some((NodeId(id), usage.ok()?)));
        usages.extend(answers);
        for (node, usage) in &mut usages {
            if usage.policies != self.store.policies().digest() {
                usage.policies = self.exchange_policies(*node).await.unwrap_or(usage.policies);
            }
        }
        let steady = usages.iter().filter(|(id, usage)| **id != self.own() && !usage.is_passing);
        let steady = steady.filter_map(|(id, _)| Some((id.0, self.node.location_of(*id)?)));
        let steady: Vec<_> = steady.collect();
        lock(&self.roster).usages = usages;
        // The next change is written again.
        let _ = self
            .remember(|all| {
                for (id, Location { zone, machine }) in steady {
                    if all.len() < MAX_REMEMBERED_NODES || all.contains_key(&id) {
                        all.insert(id, Remembered { zone, machine, absent_hours: 0 });
                    }
                }
            })
            .await;
    }

    /// Gives a node this node's policies and takes its own. Returns the digest of those that it has then.
    pub(crate) async fn exchange_policies(&self, node: NodeId) -> BlobResult<u64> {
        let theirs: Policies =
            self.ask(node, "merge-policies", &*self.store.policies(), ANSWER_TIME).await?;
        let digest = theirs.digest();
        self.store.run(move |store| store.merge_policies(&theirs)).await.map(|_| digest)
    }

    /// Forgets a node until it answers again. Returns whether it was known.
    pub(crate) async fn forget_node(&self, node: NodeId) -> BlobResult<bool> {
        self.remember(|all| drop(all.remove(&node.0))).await
    }

    /// Changes the remembered nodes, also on disk. Returns whether anything has changed.
    async fn remember(
        &self,
        change: impl FnOnce(&mut BTreeMap<u64, Remembered>),
    ) -> BlobResult<bool> {
        let _guard = self.remembering.lock().await;
        let before = lock(&self.roster).remembered.clone();
        let mut now = before.clone();
        change(&mut now);
        if now == before {
            return Ok(false);
        }
        lock(&self.roster).remembered.clone_from(&now);
        if !self.has_members() {
            self.store.run(move |store| store.save(ROSTER, &now)).await?;
        }
        Ok(true)
    }
}

/// The task that keeps the roster up to date.
pub(crate) struct Survey {
    peers: Arc<Peers>,
    nodes: Vec<NodeId>,
    notifier: Notifier,
    /// When the last survey began, and when it ended.
    begun: Option<Instant>,
    surveyed: Instant,
    aged: Instant,
}

impl Survey {
    pub(crate) fn new(peers: Arc<Peers>) -> Self {
        let now = Instant::now();
        let notifier = Notifier::default();
        Self { peers, nodes: Vec::new(), notifier, begun: None, surveyed: now, aged: now }
    }
}

impl Task for Survey {
    async fn reconcile(&mut self) -> Duration {
        let peers = &self.peers;
        self.notifier.report_failures(peers).await;
        let nodes = peers.nodes();
        if nodes != self.nodes || self.surveyed.elapsed() >= INTERVAL {
            peers.survey_due(self.begun.replace(Instant::now())).await;
            (self.nodes, self.surveyed) = (nodes, Instant::now());
            let own = lock(&peers.roster).usages.get(&peers.own()).copied();
            if let Some(own) = own {
                self.notifier.report_changes(peers, &own).await;
            }
        }
        if self.aged.elapsed() >= HOUR {
            self.aged = Instant::now();
            peers.recheck(None);
            let age = |all: &mut BTreeMap<u64, Remembered>| {
                let absent = all.iter_mut().filter(|(id, _)| !self.nodes.contains(&NodeId(**id)));
                absent.for_each(|(_, node)| node.absent_hours += 1);
                all.retain(|_, node| node.absent_hours < NODE_MEMORY_HOURS);
            };
            let _ = self.peers.remember(age).await;
        }
        POLL_INTERVAL
    }
}
