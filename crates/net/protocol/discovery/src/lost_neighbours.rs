//! Remembers the addresses of lost neighbours, so that a partitioned mesh reconnects.
//!
//! During a partition, each side forgets the other and finds enough neighbours of its own. So a node slowly
//! redials its most recently lost neighbours, forever.
//!
//! Invariants:
//! - The list is bounded, and has each identity once.
//! - The entries are tried round robin.

use std::collections::VecDeque;

use net_types::{NodeId, PeerAddr};

use crate::limits::MAX_FORMER_NEIGHBOURS;

/// The last addresses of lost neighbours.
#[derive(Debug, Default)]
pub(crate) struct LostNeighbours(VecDeque<PeerAddr>);

impl LostNeighbours {
    /// A neighbour vanished.
    pub(crate) fn add(&mut self, neighbour: PeerAddr) {
        self.remove(neighbour.entity_id.node_id());
        self.0.push_front(neighbour);
        self.0.truncate(MAX_FORMER_NEIGHBOURS);
    }

    /// A node is a neighbour again.
    pub(crate) fn remove(&mut self, node: NodeId) {
        self.0.retain(|former| former.entity_id.node_id() != node);
    }

    /// The one to be tried next.
    pub(crate) fn next(&mut self) -> Option<PeerAddr> {
        self.0.rotate_left(usize::from(!self.0.is_empty()));
        self.0.back().cloned()
    }
}

#[cfg(test)]
mod tests {
    use net_types::EntityId;

    use super::*;

    #[test]
    fn the_latest_are_kept_and_tried_in_turn() {
        let peer = |i: u8| PeerAddr::direct(EntityId([i; 32]), ([10, 0, 0, i], 1).into());
        let mut former = LostNeighbours::default();
        assert_eq!(former.next(), None);
        (0..40).for_each(|i| former.add(peer(i)));
        former.add(peer(39));
        former.remove(peer(38).entity_id.node_id());
        let tried: Vec<_> = (0..16).filter_map(|_| former.next()).collect();
        let expected: Vec<_> =
            core::iter::once(39).chain((24..38).rev()).chain([39]).map(peer).collect();
        assert_eq!(tried, expected);
    }
}
