//! Overrides for the members' addresses, learned from an operator or from other members.
//!
//! Only a leader can update an address in the membership. If most members have moved, there is no leader until
//! they find each other.
//!
//! Invariant: only members have an override, and the latest report wins.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use aspen_api::cluster::ClusterMember;
use net_types::limits::MAX_PEER_ADDRS;
use net_types::{EntityId, PeerAddr, lock};

use crate::node::consensus::Consensus;

/// Finds members.
pub(crate) struct PeerAddresses {
    consensus: Arc<Consensus>,
    said: Mutex<BTreeMap<EntityId, PeerAddr>>,
}

/// `known` with the addresses of `first` before its own, and the addresses of `last` after them.
fn merged(first: Option<&PeerAddr>, known: &PeerAddr, last: &[PeerAddr]) -> PeerAddr {
    let mut addrs = Vec::new();
    for addr in first.into_iter().chain([known]).chain(last).flat_map(|peer| &peer.addrs) {
        if !addrs.contains(addr) && addrs.len() < MAX_PEER_ADDRS {
            addrs.push(*addr);
        }
    }
    PeerAddr { addrs, ..known.clone() }
}

impl PeerAddresses {
    pub(super) fn new(consensus: Arc<Consensus>) -> Self {
        Self { consensus, said: Mutex::default() }
    }

    /// Takes note of where a node is said to be.
    pub(crate) fn note(&self, addr: &PeerAddr) {
        if addr.entity_id == self.consensus.config.addr.entity_id || addr.addrs.is_empty() {
            return;
        }
        if self.consensus.is_member(addr.entity_id) {
            let mut said = lock(&self.said);
            said.retain(|entity, _| self.consensus.is_member(*entity));
            said.insert(addr.entity_id, addr.clone());
        }
        self.introduce(addr);
    }

    /// Tells the transport where a member is that the membership has at `known`.
    pub(crate) fn introduce(&self, known: &PeerAddr) {
        let peer = merged(lock(&self.said).get(&known.entity_id), known, &[]);
        self.consensus.peers.transport.add_peer(&peer);
    }

    /// Has the transport look for a silent member wherever any member was: machines that start again are
    /// often given each other's addresses.
    pub(super) fn search(&self, known: &PeerAddr) {
        let all: Vec<_> = self
            .consensus
            .members(|members| members.nodes().map(|(_, member)| member.0.clone()).collect());
        let peer = merged(lock(&self.said).get(&known.entity_id), known, &all);
        self.consensus.peers.transport.add_peer(&peer);
    }

    /// Replaces the addresses in the membership with the members' current addresses.
    pub(super) fn correct(&self, nodes: &mut [ClusterMember]) {
        let own = &self.consensus.config.addr;
        let said = lock(&self.said);
        for node in nodes {
            match said.get(&node.addr.entity_id) {
                _ if node.addr.entity_id == own.entity_id => node.addr = own.clone(),
                Some(said) => node.addr = merged(Some(said), said, &[]),
                None => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::entity;

    #[test]
    fn what_was_said_last_is_tried_first_and_no_address_twice() {
        let peer = |n, ports: &[u16]| PeerAddr {
            addrs: ports.iter().map(|port| ([127, 0, 0, 1], *port).into()).collect(),
            ..PeerAddr::direct(entity(n), ([127, 0, 0, 1], 1).into())
        };
        let others: Vec<_> = (2..20).map(|n| peer(n, &[n as u16])).collect();
        assert_eq!(merged(Some(&peer(1, &[7, 3])), &peer(1, &[3]), &[]), peer(1, &[7, 3]));
        let found = merged(Some(&peer(1, &[7])), &peer(1, &[3]), &others);
        assert_eq!(found, peer(1, &[7, 3, 2, 4, 5, 6, 8, 9]), "as many as are dialled at once");
    }
}
