//! Chooses the nodes that a periodic check asks, so that the cost of an idle node does not grow with the mesh.
//!
//! In a small mesh, each round asks all nodes. In a larger one, a node asks the next few by id, and uses the
//! last answers of the others until it gets a `recheck` call:
//! - A node whose blobs, policies or free space have changed calls all others, which then ask it again.
//! - A node that loses one of its few nodes calls all others, which then ask everybody. More may have failed.
//!
//! Invariants:
//! - A node that did not answer is asked in every round.
//! - Each node asks all others once an hour, in case a call was lost.

use std::collections::BTreeMap;

use net_node::NodeId;
use net_node::limits::MAX_FULLY_POLLED_NODES;
use net_types::lock;
use tokio::time::Instant;

use crate::Usage;
use crate::groups::fingerprint;
use crate::peers::Peers;
use crate::protocol::NodeResults;
use crate::totals::Totals;

pub(crate) const RECHECK: &str = "recheck";
/// Other programs change the free space all the time. It counts in so many steps of the disk.
const FREE_SPACE_STEPS: u64 = 32;

/// When the last answers of nodes became stale.
#[derive(Default)]
pub(crate) struct Stale {
    all: Option<Instant>,
    nodes: BTreeMap<NodeId, Instant>,
}

impl Peers {
    /// Has the next rounds ask one node again, or all nodes.
    pub(crate) fn recheck(&self, node: Option<NodeId>) {
        let nodes = self.nodes();
        let mut stale = lock(&self.stale);
        match node {
            Some(node) => drop(stale.nodes.insert(node, Instant::now())),
            None => stale.all = Some(Instant::now()),
        }
        stale.nodes.retain(|node, _| nodes.binary_search(node).is_ok());
    }

    /// The nodes that a check asks now, this one included. Its last round began at `since`.
    pub(crate) fn due(
        &self,
        since: Option<Instant>,
        has_answered: impl Fn(&NodeId) -> bool,
    ) -> Vec<NodeId> {
        let present = self.present();
        let polled = self.node.polled(&present);
        let mut nodes = self.nodes();
        let stale = lock(&self.stale);
        nodes.retain(|node| {
            let is_stale = stale.all.max(stale.nodes.get(node).copied()) >= since;
            let is_missing = !has_answered(node) || !present.contains(node);
            is_stale || is_missing || polled.contains(node) || *node == self.own()
        });
        nodes
    }
}

/// Makes this node's `recheck` calls.
#[derive(Default)]
pub(crate) struct Notifier {
    /// The nodes that this one polled at the last look.
    polled: Vec<NodeId>,
    /// A fingerprint of this node's state when it last called the others.
    told: Option<u64>,
}

impl Notifier {
    /// Tells all nodes if a polled node has stopped answering. Its session is in use, so that shows in seconds.
    pub(crate) async fn report_failures(&mut self, peers: &Peers) {
        let polled = std::mem::replace(&mut self.polled, peers.node.polled(&peers.present()));
        if polled.into_iter().any(|node| peers.is_away(node)) {
            notify(peers, None).await;
        }
    }

    /// Tells all nodes if this node's answers have changed.
    pub(crate) async fn report_changes(&mut self, peers: &Peers, own: &Usage) {
        let free = own.free_bytes / (own.disk_bytes / FREE_SPACE_STEPS).max(1);
        let digests = peers.store.segments.totals(Totals::all_digests);
        let usage = [own.policies, own.pressure as u64, own.piece_bytes, free];
        let state = Some(fingerprint(digests.into_iter().chain(usage)));
        if std::mem::replace(&mut self.told, state) != state {
            notify(peers, Some(peers.own().0)).await;
        }
    }
}

async fn notify(peers: &Peers, node: Option<u64>) {
    if peers.nodes().len() > MAX_FULLY_POLLED_NODES {
        let _: NodeResults<()> = peers.ask_present(RECHECK, &node).await;
    }
}
