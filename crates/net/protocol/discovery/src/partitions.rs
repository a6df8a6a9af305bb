//! Detects network partitions: many nodes become unreachable at the same time.
//!
//! Several peers that vanish together without a close message raise the suspicion. The neighbour lists of all
//! nodes then show which nodes are behind those peers. A node that hears no peer, or that was itself suspended,
//! reports nothing, because the fault is probably its own. Only nodes that offer something count, because
//! commands and other short-lived programs often exit without notice.
//!
//! Invariants:
//! - One partition is tracked at a time, and nodes that vanish later join it.
//! - It ends when most of its nodes are back, or after [`PARTITION_MEMORY`], when they count as gone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use net_mesh_core::{Cx, PeerEvent};
use net_types::limits::SESSION_TIMEOUT;
use net_types::{Instant, NodeId};
use net_wire::Topic;

use crate::Discovery;
use crate::limits::{
    MAX_NAMED_NEIGHBOURS, PARTITION_MEMORY, PARTITION_SUSPICION, PARTITION_WINDOW,
    PRESENCE_LIFETIME_INTERVALS,
};
use crate::nodes::{Known, Nodes};

/// Peers that must be lost at once.
const MIN_PEERS: usize = 2;
/// Maximum number of lost peers that are remembered.
const MAX_LOST: usize = 256;

/// Detects that many nodes became unreachable at once.
#[derive(Debug, Default)]
pub(crate) struct Partitions {
    /// Peers that ended lately, and when.
    lost: BTreeMap<NodeId, Instant>,
    suspected_at: Option<Instant>,
    /// Until when this node's own pause explains what it misses.
    late_until: Instant,
    parted: Option<(Instant, Arc<BTreeSet<NodeId>>)>,
}

impl Partitions {
    /// A peer ended without a close message, and no other session with it is left.
    pub(crate) fn lose(&mut self, now: Instant, peer: NodeId) {
        if now < self.late_until {
            return;
        }
        let since = self.suspected_at;
        self.lost.retain(|_, at| since.is_some() || now.since(*at) < PARTITION_WINDOW);
        if self.lost.len() < MAX_LOST {
            self.lost.insert(peer, now);
        }
        if self.lost.len() >= MIN_PEERS {
            let first = self.lost.values().min().copied();
            self.suspected_at = since.or(first);
        }
    }

    /// This node was stopped for a while.
    pub(crate) fn was_late(&mut self, now: Instant) {
        // Until then, sessions that the peers gave up meanwhile may end here too.
        self.late_until = now + SESSION_TIMEOUT * 2;
        self.forgive();
    }

    fn forgive(&mut self) {
        self.suspected_at = None;
        self.lost.clear();
    }

    /// From when on nodes are missed, if there is anything to look at.
    pub(crate) fn missed_since(&self) -> Option<Instant> {
        self.suspected_at.or(self.parted.as_ref().map(|(since, _)| *since))
    }

    /// Judges what is known now: nodes within reach and beyond it. True if the partition is another than
    /// before.
    pub(crate) fn judge(
        &mut self,
        now: Instant,
        has_peers: bool,
        near: &BTreeSet<NodeId>,
        far: BTreeSet<NodeId>,
    ) -> bool {
        if !has_peers {
            self.forgive();
            return false;
        }
        if self.suspected_at.is_some_and(|at| now.since(at) >= PARTITION_SUSPICION) {
            self.forgive();
        }
        let is_suspected = self.suspected_at.is_some();
        let Some((since, nodes)) = &mut self.parted else {
            let lost_peers = self.lost.keys().filter(|peer| far.contains(peer)).count();
            let is_large = far.len() * 4 >= near.len() + far.len();
            if is_suspected && is_large && lost_peers >= MIN_PEERS {
                self.parted = Some((self.suspected_at.unwrap_or(now), Arc::new(far)));
                return true;
            }
            return false;
        };
        let back = nodes.iter().filter(|node| near.contains(node)).count();
        if back * 5 >= nodes.len() * 4 || now.since(*since) >= PARTITION_MEMORY {
            self.parted = None;
            self.forgive();
            return true;
        }
        let is_growing = is_suspected && !far.is_subset(nodes);
        if is_growing {
            Arc::make_mut(nodes).extend(far);
        }
        is_growing
    }
}

impl Discovery {
    /// The nodes that went out of reach together and are not back, and since when.
    pub fn partition(&self) -> Option<(Instant, &Arc<BTreeSet<NodeId>>)> {
        self.partitions.parted.as_ref().map(|(since, nodes)| (*since, nodes))
    }

    /// Looks whether a part of the mesh went out of reach or came back, if anything speaks for it.
    pub(crate) fn detect_partition(&mut self, cx: &mut Cx<'_>) {
        let Some(since) = self.partitions.missed_since() else { return };
        let now = cx.now();
        let own = cx.node_id();
        let peers: Vec<NodeId> = self.links.peers(cx).collect();
        let (mut near, mut far) = reach(&self.nodes, (now, since), own, &peers);
        let offers = |id: &NodeId| self.nodes.get(*id).is_some_and(Known::offers);
        far.retain(offers);
        // One that returns may say later what it offers.
        let is_missed = |id: &NodeId| self.partition().is_some_and(|(_, nodes)| nodes.contains(id));
        near.retain(|id| *id == own || offers(id) || is_missed(id));
        if self.partitions.judge(now, !peers.is_empty(), &near, far) {
            let nodes = self.partition().map(|(_, nodes)| nodes.clone()).unwrap_or_default();
            cx.report(PeerEvent::Parted { nodes });
        }
    }
}

/// The known nodes that peers lead to, by what all say of their neighbours, and those that none does. What was
/// heard of since nodes are missed is within reach.
fn reach(
    nodes: &Nodes,
    (now, since): (Instant, Instant),
    own: NodeId,
    peers: &[NodeId],
) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
    let is_known = |id: &NodeId| nodes.get(*id).is_some();
    let mut near: BTreeSet<NodeId> = peers.iter().copied().filter(is_known).collect();
    let mut next: Vec<NodeId> = near.iter().copied().collect();
    while let Some(id) = next.pop() {
        let relay = nodes.get(id).filter(|node| node.presence.relays);
        let named = relay.into_iter().flat_map(|node| &node.presence.neighbours);
        let named = named.map(|(id, _)| *id);
        next.extend(named.filter(|id| *id != own && is_known(id) && near.insert(*id)));
    }
    near.insert(own);
    // One with many neighbours does not name them all.
    let is_crowded = |id: &NodeId| {
        let presence = nodes.get(*id).map(|node| &node.presence);
        presence.is_some_and(|it| it.prunes || it.neighbours.len() >= MAX_NAMED_NEIGHBOURS)
            && near.contains(id)
    };
    let may_be_unnamed = |node: &Known| {
        let lifetime = node.announcements.get(&Topic::PRESENCE).map(|signed| signed.lifetime);
        let interval = lifetime.unwrap_or_default() / PRESENCE_LIFETIME_INTERVALS;
        let mut neighbours = node.presence.neighbours.iter();
        now.since(node.heard_at) < interval && neighbours.any(|(id, _)| is_crowded(id))
    };
    let (unnamed, far): (Vec<_>, Vec<_>) = nodes
        .iter()
        .filter(|(id, _)| !near.contains(id))
        .partition(|(_, node)| node.heard_at > since + PARTITION_WINDOW || may_be_unnamed(node));
    let far = far.into_iter().map(|(id, _)| id).collect();
    near.extend(unnamed.into_iter().map(|(id, _)| id));
    (near, far)
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    fn ids(range: core::ops::Range<u64>) -> BTreeSet<NodeId> {
        range.map(NodeId).collect()
    }

    fn at(secs: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(secs)
    }

    /// After peers were lost at these times, of 40 nodes of which the first `far` are beyond reach.
    fn is_parted(lost: &[u64], far: u64) -> bool {
        let mut partitions = Partitions::default();
        (0..).zip(lost).for_each(|(peer, secs)| partitions.lose(at(*secs), NodeId(peer)));
        partitions.judge(at(100), true, &ids(far..40), ids(0..far))
    }

    #[test]
    fn it_takes_two_peers_at_once_and_a_quarter_of_the_nodes() {
        assert!(is_parted(&[90, 94], 10));
        assert!(!is_parted(&[90, 95], 10));
        assert!(!is_parted(&[90], 10));
        assert!(!is_parted(&[90, 94], 9));
        // Those peers are within reach by another way.
        assert!(!is_parted(&[90, 94], 1));
    }

    #[test]
    fn a_node_that_hears_no_peer_or_was_stopped_accuses_no_others() {
        let mut partitions = Partitions::default();
        let lose = |partitions: &mut Partitions, secs| {
            (0..20).for_each(|peer| partitions.lose(at(secs), NodeId(peer)));
        };
        lose(&mut partitions, 10);
        assert!(!partitions.judge(at(11), false, &ids(0..0), ids(0..40)));
        assert!(!partitions.judge(at(12), true, &ids(20..40), ids(0..20)));
        lose(&mut partitions, 20);
        partitions.was_late(at(21));
        lose(&mut partitions, 30);
        assert!(!partitions.judge(at(31), true, &ids(20..40), ids(0..20)));
        lose(&mut partitions, 60);
        assert!(partitions.judge(at(61), true, &ids(20..40), ids(0..20)));
    }

    #[test]
    fn it_grows_while_more_is_missed_and_ends_once_most_are_back_or_gone_for_a_day() {
        let begin = || {
            let mut partitions = Partitions::default();
            (0..2).for_each(|peer| partitions.lose(at(10), NodeId(peer)));
            assert!(partitions.judge(at(11), true, &ids(10..40), ids(0..10)));
            assert!(partitions.judge(at(12), true, &ids(20..40), ids(0..20)));
            partitions
        };
        let mut partitions = begin();
        assert!(!partitions.judge(at(13), true, &ids(5..40), ids(0..5)));
        assert!(partitions.judge(at(14), true, &ids(4..40), ids(0..4)));
        assert_eq!(partitions.missed_since(), None);
        let mut partitions = begin();
        // By then they are forgotten.
        let day = PARTITION_MEMORY.as_secs();
        assert!(!partitions.judge(at(day), true, &ids(20..40), ids(0..0)));
        assert!(partitions.judge(at(day + 10), true, &ids(20..40), ids(0..0)));
        assert_eq!(partitions.missed_since(), None);
    }

    #[test]
    fn peers_that_come_and_go_for_ever_take_little_memory() {
        let mut partitions = Partitions::default();
        for i in 0..10_000 {
            partitions.lose(at(i / 100), NodeId(i));
            partitions.judge(at(i / 100), true, &ids(0..3), ids(3..3));
        }
        assert!(partitions.lost.len() <= MAX_LOST);
    }
}
