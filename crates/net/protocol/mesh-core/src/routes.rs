//! The routing table: the next hops for nodes that are not neighbours.
//!
//! A routing protocol writes the table. Relaying, dials and sessions with silent peers read it.
//!
//! Invariants:
//! - A node has at most one route, with at most [`MAX_NEXT_HOPS`] next hops.
//! - The table has at most [`MAX_ROUTES`] routes.

use core::net::SocketAddr;

use net_types::limits::MAX_PEER_ADDRS;
use net_types::{EntityId, NodeId, PeerAddr};

use crate::Endpoint;
use crate::limits::{MAX_NEXT_HOPS, MAX_ROUTES};
use crate::neighbours::{SeededMap, seeded};

/// How a node is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The node.
    pub entity: EntityId,
    /// Addresses that it gives of itself, for a session without relays; best first.
    pub addrs: Vec<SocketAddr>,
    /// Neighbours that lead to it, best first. The node itself is among them if it is a neighbour.
    pub next_hops: Vec<NodeId>,
}

/// The part of a route that each relayed packet needs; no node has the id 0, which fills the rest.
pub(crate) type NextHops = [NodeId; MAX_NEXT_HOPS];

/// The next hops to nodes that are not neighbours.
pub(crate) struct Routes {
    next_hops: SeededMap<NodeId, NextHops>,
    routes: std::collections::BTreeMap<NodeId, Route>,
}

impl Routes {
    pub(crate) fn new(seed: u64) -> Self {
        Self { next_hops: SeededMap::with_hasher(seeded(seed)), routes: Default::default() }
    }

    #[inline]
    pub(crate) fn next_hops(&self, node: NodeId) -> Option<&NextHops> {
        self.next_hops.get(&node)
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<&Route> {
        self.routes.get(&node)
    }

    fn set(&mut self, mut route: Route) -> bool {
        let node = route.entity.node_id();
        if self.routes.len() >= MAX_ROUTES && !self.routes.contains_key(&node) {
            return false;
        }
        route.next_hops.truncate(MAX_NEXT_HOPS);
        route.addrs.truncate(MAX_PEER_ADDRS);
        let mut hops = [NodeId(0); MAX_NEXT_HOPS];
        hops.iter_mut().zip(&route.next_hops).for_each(|(to, from)| *to = *from);
        self.next_hops.insert(node, hops);
        self.routes.insert(node, route);
        true
    }

    fn remove(&mut self, node: NodeId) {
        self.next_hops.remove(&node);
        self.routes.remove(&node);
    }

    /// Asserts the module's invariants.
    pub(crate) fn check_invariants(&self) {
        assert!(self.routes.len() <= MAX_ROUTES);
        assert_eq!(self.routes.len(), self.next_hops.len());
    }
}

impl Endpoint {
    /// Sets the route to a node in place of an earlier one; false if the table has no space for it.
    pub fn set_route(&mut self, route: Route) -> bool {
        self.routes.set(route)
    }

    /// Forgets the route to a node. Sessions with it stay.
    pub fn remove_route(&mut self, node: NodeId) {
        self.routes.remove(node);
    }

    /// The route to a node.
    pub fn route(&self, node: NodeId) -> Option<&Route> {
        self.routes.get(node)
    }

    /// All routes, by node id.
    pub fn routes(&self) -> impl Iterator<Item = &Route> {
        self.routes.routes.values()
    }

    /// All that is known of where a peer may be: what [`Endpoint::add_peer`] keeps, and then its route.
    pub fn address_of(&self, peer: NodeId) -> Option<PeerAddr> {
        let known = self.peer_addr(peer);
        let route = self.routes.get(peer);
        let entity_id = known.map(|addr| addr.entity_id).or(route.map(|route| route.entity))?;
        let mut addr =
            known.cloned().unwrap_or(PeerAddr { entity_id, addrs: Vec::new(), relays: Vec::new() });
        // Two keys of one node id: the address book decides.
        if let Some(route) = route.filter(|route| route.entity == entity_id) {
            let others = route.addrs.iter().filter(|a| !addr.addrs.contains(a));
            let others: Vec<SocketAddr> = others.copied().collect();
            addr.addrs.extend(others);
            addr.addrs.truncate(MAX_PEER_ADDRS);
        }
        Some(addr)
    }
}
