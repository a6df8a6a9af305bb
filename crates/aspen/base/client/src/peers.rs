//! The members that a client knows, and its sessions with them.
//!
//! The members in the ticket stay as a last resort, until the cluster has a higher epoch. The other entries
//! follow the cluster's membership.
//!
//! Invariants:
//! - An index names the same member until that member has left and another member needs the slot.
//! - An identity has at most one session, and there are at most `MAX_CLIENT_SESSIONS`.

use aspen_api::Revision;
use net_types::limits::{MAX_PEER_ADDRS, MAX_TICKET_PEERS};
use net_types::{EntityId, NodeId, PeerAddr};

use crate::limits::MAX_CLIENT_SESSIONS;

/// Maximum number of members that are learnt from others in addition to the ticket's members.
const MAX_LEARNT: usize = MAX_TICKET_PEERS;

/// The members by index. Indexes stay valid: there are never fewer.
#[derive(Debug)]
pub(crate) struct Peers {
    peers: Vec<PeerAddr>,
    /// What the ticket says of the first of them.
    ticket: Vec<PeerAddr>,
    /// Where the last search has found members.
    found: Vec<PeerAddr>,
    /// The members of the cluster, and the log entry that made them its members.
    listed: Vec<EntityId>,
    since: Revision,
    /// Identities with a session, the one used last at the end.
    sessions: Vec<EntityId>,
}

impl Peers {
    /// The members of a ticket, at least one.
    pub(crate) fn new(peers: Vec<PeerAddr>) -> Self {
        let ticket = peers.clone();
        let listed = Vec::new();
        let since = Revision(0);
        Self { peers, ticket, found: Vec::new(), listed, since, sessions: Vec::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.peers.len()
    }

    pub(crate) fn addrs(&self) -> Vec<PeerAddr> {
        self.peers.clone()
    }

    pub(crate) fn entities(&self) -> impl Iterator<Item = EntityId> {
        self.peers.iter().map(|peer| peer.entity_id)
    }

    /// The index of a member that another one named. A known peer gets the named addresses in addition to the
    /// ticket's; an unknown peer is added if the caller wants that and there is capacity.
    pub(crate) fn learn(&mut self, mut named: PeerAddr, may_add: bool) -> Option<usize> {
        if let Some(at) = self.peers.iter().position(|peer| peer.entity_id == named.entity_id) {
            if !named.addrs.is_empty() {
                // Members may know each other by addresses that are of no use here.
                let given = self.found.iter().chain(&self.ticket);
                let given = given.filter(|peer| peer.entity_id == named.entity_id);
                for addr in given.flat_map(|peer| &peer.addrs) {
                    if !named.addrs.contains(addr) {
                        named.addrs.push(*addr);
                    }
                }
                named.addrs.truncate(MAX_PEER_ADDRS);
                self.peers[at] = named;
            }
            return Some(at);
        }
        if !may_add || named.addrs.is_empty() {
            return None;
        }
        let is_repeated = |at: &usize| self.entities().take(*at).any(|it| it == self.entity(*at));
        if let Some(spare) = (0..self.len()).find(is_repeated) {
            self.peers[spare] = named;
            return Some(spare);
        }
        if self.peers.len() < self.ticket.len() + MAX_LEARNT {
            self.peers.push(named);
            return Some(self.peers.len() - 1);
        }
        let mut learnt = self.ticket.len()..self.peers.len();
        let gone = learnt.find(|at| !self.listed.contains(&self.peers[*at].entity_id))?;
        self.peers[gone] = named;
        Some(gone)
    }

    /// Forgets all members but `found`, at least one. They fill all slots, since indexes must stay valid.
    /// Returns the forgotten nodes.
    pub(crate) fn replace(&mut self, found: &[PeerAddr]) -> Vec<NodeId> {
        let is_found = |entity: &EntityId| found.iter().any(|peer| peer.entity_id == *entity);
        let outdated = self.entities().filter(|it| !is_found(it)).map(|it| it.node_id()).collect();
        let peers = found.iter().cycle().take(self.len().max(found.len())).cloned().collect();
        *self = Self { peers, ..Self::new(found.to_vec()) };
        outdated
    }

    /// Adds the members that a search has found, and returns their indexes.
    pub(crate) fn note_found(&mut self, found: Vec<PeerAddr>) -> Vec<usize> {
        self.found.clone_from(&found);
        found.into_iter().filter_map(|peer| self.learn(peer, true)).collect()
    }

    /// Follows the cluster to its members since a log entry, unless later ones are known.
    pub(crate) fn follow(&mut self, members: Vec<PeerAddr>, since: Revision, may_add: bool) {
        if since < self.since {
            return;
        }
        self.since = since;
        self.listed = members.iter().map(|member| member.entity_id).collect();
        for member in members {
            self.learn(member, may_add);
        }
    }

    /// Whether the cluster still has a peer, as far as is known.
    pub(crate) fn is_listed(&self, peer: usize) -> bool {
        self.listed.is_empty() || self.listed.contains(&self.peers[peer].entity_id)
    }

    /// Where to dial a peer that is about to be called; `None` if there is a session.
    pub(crate) fn dial(&self, peer: usize) -> Option<PeerAddr> {
        (!self.has_session(peer)).then(|| self.peers[peer].clone())
    }

    /// Notes that a session with a peer is used, and returns the session that ends to free a slot. A session in
    /// its handshake does not count: nothing was sent on it.
    pub(crate) fn use_session(&mut self, entity: EntityId) -> Option<NodeId> {
        if self.sessions.last() == Some(&entity) {
            return None;
        }
        self.sessions.retain(|known| *known != entity);
        self.sessions.push(entity);
        let is_full = self.sessions.len() > MAX_CLIENT_SESSIONS;
        is_full.then(|| self.sessions.remove(0).node_id())
    }

    /// The identity of a peer.
    pub(crate) fn entity(&self, peer: usize) -> EntityId {
        self.peers[peer].entity_id
    }

    /// Whether there is a session with a peer, as far as is known.
    pub(crate) fn has_session(&self, peer: usize) -> bool {
        self.sessions.contains(&self.peers[peer].entity_id)
    }

    /// Notes that a session was ended.
    pub(crate) fn forget_session(&mut self, entity: EntityId) {
        self.sessions.retain(|known| *known != entity);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(n: u8, port: u16) -> PeerAddr {
        PeerAddr::direct(EntityId([n; 32]), ([127, 0, 0, 1], port).into())
    }

    #[test]
    fn named_members_are_found_updated_or_added_within_bounds() {
        let mut peers = Peers::new(vec![peer(1, 1), peer(2, 2)]);
        assert_eq!(peers.learn(peer(2, 9), false), Some(1));
        let both = ["127.0.0.1:9", "127.0.0.1:2"].map(|addr| addr.parse().unwrap());
        assert_eq!(peers.peers[1].addrs, both, "the ticket's address stays");
        assert_eq!(peers.learn(peer(3, 3), false), None);
        assert_eq!(peers.learn(peer(3, 3), true), Some(2));
        let nowhere = PeerAddr { addrs: vec![], ..peer(4, 0) };
        assert_eq!(peers.learn(nowhere, true), None);
        for n in 10..100 {
            peers.learn(peer(n, n.into()), true);
        }
        assert_eq!(peers.len(), 2 + MAX_LEARNT);
    }

    #[test]
    fn members_that_left_make_space_for_new_ones_and_those_of_the_ticket_stay() {
        let mut peers = Peers::new(vec![peer(1, 1)]);
        // Three members at a time, each of which is replaced in the end.
        for n in 2..200 {
            let members = [n, n + 1, n + 2].map(|n| peer(n, n.into())).to_vec();
            peers.follow(members, Revision(n.into()), true);
            let known = |n: u8| peers.entities().any(|entity| entity == EntityId([n; 32]));
            assert!([1, n, n + 1, n + 2].into_iter().all(known), "{n}");
        }
        assert_eq!(peers.len(), 1 + MAX_LEARNT);
        assert!(!peers.is_listed(0));
        peers.follow(vec![peer(1, 1)], Revision(3), true);
        assert!(!peers.is_listed(0), "an old answer");
    }

    #[test]
    fn the_session_used_longest_ago_makes_space() {
        let mut peers = Peers::new((1..=10).map(|n| peer(n, n.into())).collect());
        let entity = |n| EntityId([n; 32]);
        for n in 0..8 {
            assert_eq!(peers.dial(n), Some(peers.peers[n].clone()));
            assert_eq!(peers.use_session(peers.entity(n)), None);
        }
        assert_eq!((peers.dial(0), peers.use_session(entity(1))), (None, None));
        assert_eq!(peers.use_session(entity(9)), Some(entity(2).node_id()));
        peers.forget_session(entity(1));
        assert_eq!(peers.dial(0), Some(peers.peers[0].clone()));
    }
}
