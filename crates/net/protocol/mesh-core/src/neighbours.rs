//! The table of directly connected nodes, by node id and by address. A guest is in the table only while this
//! node [relays for it](Endpoint::relay_for_guest).
//!
//! Invariants:
//! - An entry belongs to an active session, and has the session's address at its last poll.
//! - The hash maps use a seed of this node, because peers choose their addresses and keys.

use core::net::{IpAddr, SocketAddr};
use std::collections::HashMap;

use foldhash::SharedSeed;
use foldhash::fast::SeedableRandomState;
use net_session::Phase;
use net_types::NodeId;

use crate::Endpoint;

/// A map of the hot path with keys that peers choose.
pub(crate) type SeededMap<K, V> = HashMap<K, V, SeedableRandomState>;

/// A map's hash function under a node's own seed.
pub(crate) fn seeded(seed: u64) -> SeedableRandomState {
    SeedableRandomState::with_seed(seed, SharedSeed::global_fixed())
}

/// An address in one form, whether a socket shows it as IPv4 or mapped to IPv6.
type AddrKey = (u128, u16);

fn address(addr: SocketAddr) -> AddrKey {
    let ip = match addr.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    (ip.to_bits(), addr.port())
}

/// A neighbour's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Neighbour {
    /// Its session.
    pub(crate) slot: usize,
    /// The session's address.
    pub(crate) addr: SocketAddr,
}

/// The directly reachable nodes, by id and by address.
pub(crate) struct Neighbours {
    by_id: SeededMap<NodeId, Neighbour>,
    by_addr: SeededMap<AddrKey, usize>,
}

impl Neighbours {
    pub(crate) fn new(seed: u64) -> Self {
        let state = seeded(seed);
        Self {
            by_id: SeededMap::with_hasher(state.clone()),
            by_addr: SeededMap::with_hasher(state),
        }
    }

    /// The neighbour with this id.
    #[inline]
    pub(crate) fn get(&self, node: NodeId) -> Option<Neighbour> {
        self.by_id.get(&node).copied()
    }

    /// The session of the neighbour at this address.
    #[inline]
    pub(crate) fn at(&self, addr: SocketAddr) -> Option<usize> {
        self.by_addr.get(&address(addr)).copied()
    }

    fn forget(&mut self, node: NodeId, slot: usize, addr: SocketAddr) {
        if self.get(node).is_some_and(|known| known.slot == slot) {
            self.by_id.remove(&node);
        }
        if self.at(addr) == Some(slot) {
            self.by_addr.remove(&address(addr));
        }
    }

    fn learn(&mut self, node: NodeId, slot: usize, addr: SocketAddr) {
        self.by_id.insert(node, Neighbour { slot, addr });
        self.by_addr.insert(address(addr), slot);
    }
}

impl Endpoint {
    /// Notes whether the session's peer is a neighbour now, and where.
    #[inline]
    pub(crate) fn note_neighbour(&mut self, slot: usize) {
        let Some(entry) = self.sessions.get_mut(slot) else { return };
        let path = entry.session.path();
        let is_one = entry.session.phase() == Phase::Established
            && !path.is_routed
            && (!entry.is_guest || self.relayed_guests.contains(&entry.peer));
        let addr = is_one.then_some(path.addr);
        if entry.neighbour_at != addr {
            let before = core::mem::replace(&mut entry.neighbour_at, addr);
            if let Some(before) = before {
                self.neighbours.forget(entry.peer, slot, before);
            }
            if let Some(addr) = addr {
                self.neighbours.learn(entry.peer, slot, addr);
            }
        }
    }

    /// Asserts the module's invariants.
    pub(crate) fn check_neighbours(&self) {
        let noted = self.sessions.iter().filter(|(_, entry)| entry.neighbour_at.is_some()).count();
        assert!(self.neighbours.by_id.len() <= noted && self.neighbours.by_addr.len() <= noted);
        for (id, known) in &self.neighbours.by_id {
            let entry = self.sessions.get(known.slot).filter(|entry| entry.peer == *id);
            let is_noted = entry.is_some_and(|entry| entry.neighbour_at == Some(known.addr));
            assert!(is_noted, "{id} is no neighbour");
        }
    }
}
