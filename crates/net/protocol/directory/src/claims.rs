//! Advisory locks on named resources, granted in order of arrival.
//!
//! A node takes a ticket number above all numbers that it sees, and holds the resource when no lower number is
//! left (Lamport's bakery algorithm, 1974). A hash breaks ties, so that all nodes agree and no node always
//! wins.
//!
//! The lock assumes honest nodes that can reach each other. In a partitioned mesh, each side has a holder.
//!
//! Invariants:
//! - The holder follows from the offers of all nodes, in whatever order they arrive.
//! - A claim ends with its node.

use std::collections::BTreeMap;

use net_crypto::digest;
use net_types::NodeId;

/// The claims of all nodes, by resource.
#[derive(Debug, Default)]
pub(crate) struct Claims(BTreeMap<String, BTreeMap<NodeId, u64>>);

/// Decides between equal numbers.
fn lot(resource: &str, number: u64, node: NodeId) -> [u8; 32] {
    let parts = [resource.as_bytes(), &number.to_le_bytes(), &node.0.to_le_bytes()];
    digest(b"net-claim-v1", &parts)
}

impl Claims {
    pub(crate) fn add(&mut self, node: NodeId, resource: &str, number: u64) {
        self.0.entry(resource.to_owned()).or_default().insert(node, number);
    }

    pub(crate) fn remove(&mut self, node: NodeId, resource: &str) {
        let Some(claims) = self.0.get_mut(resource) else { return };
        claims.remove(&node);
        if claims.is_empty() {
            self.0.remove(resource);
        }
    }

    /// The number behind all others.
    pub(crate) fn next_number(&self, resource: &str) -> u64 {
        let numbers = self.0.get(resource).into_iter().flat_map(BTreeMap::values);
        numbers.max().map_or(0, |last| last.saturating_add(1))
    }

    pub(crate) fn lines(&self) -> BTreeMap<String, Vec<NodeId>> {
        let line = |(resource, claims): (&String, &BTreeMap<NodeId, u64>)| {
            let mut nodes: Vec<NodeId> = claims.keys().copied().collect();
            nodes.sort_by_cached_key(|node| (claims[node], lot(resource, claims[node], *node)));
            (resource.clone(), nodes)
        };
        self.0.iter().map(line).collect()
    }

    pub(crate) fn holder(&self, resource: &str) -> Option<NodeId> {
        let claims = self.0.get(resource)?;
        let least = *claims.values().min()?;
        let first = claims.iter().filter(|(_, number)| **number == least).map(|(node, _)| *node);
        first.min_by_key(|node| lot(resource, least, *node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_number_holds_and_equal_ones_are_drawn_by_lot() {
        let mut claims = Claims::default();
        assert_eq!((claims.holder("gpu"), claims.next_number("gpu")), (None, 0));
        let mut held = [0; 4];
        for round in 0..64 {
            let resource = format!("gpu-{round}");
            (1..=3).for_each(|id| claims.add(NodeId(id), &resource, 7));
            claims.add(NodeId(4), &resource, 8);
            assert_eq!(claims.next_number(&resource), 9);
            let holder = claims.holder(&resource).unwrap();
            assert_eq!(claims.lines()[&resource][0], holder);
            held[holder.0 as usize - 1] += 1;
            (1..=3).for_each(|id| claims.remove(NodeId(id), &resource));
            assert_eq!(claims.holder(&resource), Some(NodeId(4)));
            claims.remove(NodeId(4), &resource);
        }
        assert!(held[..3].iter().all(|count| *count > 8) && held[3] == 0, "{held:?}");
        assert!(claims.0.is_empty());
    }
}
