//! Evicts nodes from a full node table, so that a Sybil attack cannot take over the table.
//!
//! Anyone with the mesh secret can invent any number of nodes, and honest neighbours forward them. But real
//! nodes are listed by their neighbours, while invented nodes are listed only by the attacker and by each
//! other. So the table is divided along the neighbour graph, starting at this node. Each neighbour gets an
//! equal quota for itself and the nodes behind it, or less if it needs less, and so on recursively.
//!
//! Invariant: a node stays in the table while every subtree on the path to it fits its quota.

use std::collections::BTreeSet;

use net_mesh_core::limits::MAX_ROUTES;
use net_mesh_core::{Cx, PeerEvent};
use net_types::NodeId;

use crate::Discovery;
use crate::limits::EVICTION_INTERVAL;
use crate::nodes::Nodes;

/// Equal parts of `capacity` for what needs `sizes`, or less where that is enough.
fn quotas(capacity: usize, sizes: &[usize]) -> Vec<usize> {
    let mut by_size: Vec<usize> = (0..sizes.len()).collect();
    by_size.sort_by_key(|i| sizes[*i]);
    let mut quotas = vec![0; sizes.len()];
    let mut left = capacity;
    for (done, i) in by_size.into_iter().enumerate() {
        quotas[i] = sizes[i].min(left / (sizes.len() - done));
        left -= quotas[i];
    }
    quotas
}

/// Nodes beyond their quota if there is `capacity` for so many.
fn surplus(nodes: &Nodes, own: NodeId, peers: &[NodeId], capacity: usize) -> Vec<NodeId> {
    // Each with the index of the one that names it first; those that one names follow each other.
    let mut order = vec![(own, 0)];
    let mut seen: BTreeSet<NodeId> = [own].into();
    let mut children = Vec::new();
    while let Some((id, _)) = order.get(children.len()).copied() {
        let at = children.len();
        let first = order.len();
        let named = nodes.get(id).map_or(&[][..], |node| &node.presence.neighbours);
        let mut add = |id: NodeId| {
            if nodes.get(id).is_some() && seen.insert(id) {
                order.push((id, at));
            }
        };
        if at == 0 {
            peers.iter().for_each(|id| add(*id));
        } else {
            named.iter().for_each(|(id, _)| add(*id));
        }
        children.push(first..order.len());
    }
    let mut sizes = vec![1; order.len()];
    for at in (1..order.len()).rev() {
        sizes[order[at].1] += sizes[at];
    }
    // What none of them names has one part together.
    let unnamed: Vec<NodeId> = nodes.ids().into_iter().filter(|id| !seen.contains(id)).collect();
    let of_named = quotas(capacity, &[sizes[0], unnamed.len()])[0];
    let mut capacities = vec![0; order.len()];
    capacities[0] = of_named;
    for (at, children) in children.into_iter().enumerate() {
        let parts = quotas(capacities[at].saturating_sub(1), &sizes[children.clone()]);
        capacities[children].copy_from_slice(&parts);
    }
    let beyond = order
        .iter()
        .zip(&capacities)
        .filter(|(_, capacity)| **capacity == 0)
        .map(|((id, _), _)| *id);
    beyond.chain(unnamed.into_iter().skip(capacity - of_named)).collect()
}

impl Discovery {
    /// A new node finds the table full: nodes above their quota make space.
    pub(crate) fn evict_over_quota(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now();
        if now < self.next_eviction_at {
            return;
        }
        self.next_eviction_at = now + EVICTION_INTERVAL;
        let peers: Vec<NodeId> = self.links.peers(cx).collect();
        for id in surplus(&self.nodes, cx.node_id(), &peers, MAX_ROUTES / 8 * 7) {
            self.nodes.remove(now, id, None);
            cx.remove_route(id);
            cx.report(PeerEvent::Forgotten { peer: id });
        }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use net_crypto::EntityKeypair;
    use net_types::Instant;
    use net_wire::Topic;

    use super::*;
    use crate::{Presence, Signed};

    #[test]
    fn one_that_makes_up_nodes_pushes_out_its_own() {
        let keys =
            |i: u16| EntityKeypair::from_seed(core::array::from_fn(|at| (i >> (at % 2 * 8)) as u8));
        let ids: Vec<NodeId> = (0..600).map(|i| keys(i).entity_id().node_id()).collect();
        let mut nodes = Nodes::default();
        let mut add = |i: u16, named: &[u16]| {
            let signed = Signed::new(&keys(i), Topic::PRESENCE, 1, Duration::ZERO, b"");
            let neighbours = named.iter().map(|i| (ids[usize::from(*i)], Duration::ZERO)).collect();
            nodes.keep(Instant::ZERO, signed).presence =
                Presence { neighbours, ..Presence::default() };
        };
        // A ring of 40, of which this node is the first. Number 20 names ten that it made up, and those others.
        for i in 0..40 {
            let made_up: Vec<u16> = if i == 20 { (40..50).collect() } else { Vec::new() };
            add(i, &[&[(i + 1) % 40, (i + 39) % 40], &made_up[..]].concat());
        }
        (40..300).for_each(|i| add(i, &[i * 2 - 30, i * 2 - 29, 3, 7]));
        // And many that none names.
        (300..600).for_each(|i| add(i, &[5]));
        let surplus = surplus(&nodes, ids[0], &[ids[1], ids[39]], 200);
        assert_eq!(surplus.len(), 400);
        assert!(ids[..40].iter().all(|honest| !surplus.contains(honest)));
    }

    #[test]
    fn what_needs_less_than_an_equal_part_leaves_the_rest_to_others() {
        assert_eq!(quotas(10, &[9, 1, 9]), [4, 1, 5]);
        assert_eq!(quotas(100, &[9, 1, 9]), [9, 1, 9]);
        assert_eq!(quotas(1, &[9, 1]), [1, 0]);
        assert_eq!(quotas(5, &[]), []);
    }
}
