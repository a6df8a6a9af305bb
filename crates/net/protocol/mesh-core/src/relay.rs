//! Forwards packets between other nodes by their routing header, without decrypting or copying them.
//!
//! A relay sees only the routing header and ciphertext, and decrements the hop count.
//!
//! Invariants:
//! - Packets come from neighbours and go to neighbours, at the addresses of their sessions. So a sender cannot
//!   choose a destination address.
//! - A packet is forwarded once, and never stored or queued.
//! - Each neighbour is rate limited.

use core::net::SocketAddr;
use core::time::Duration;

use net_session::{DropReason, Path};
use net_types::{EntityId, Instant, NodeId, PeerAddr, SessionId};
use net_wire::{ROUTING_TAG, RoutingHeader};

use crate::limits::{RELAY_BURST, RELAYED_BYTES_PER_SEC, RELAYED_PACKETS_PER_SEC};
use crate::neighbours::Neighbour;
use crate::{Endpoint, RelayPolicy};

/// Whose a datagram is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relayed {
    /// This node's: [`Endpoint::handle_datagram`] takes it.
    Own,
    /// Another's: it goes, as it is now, to this address.
    To(SocketAddr),
    /// No one's; it was counted.
    Dropped,
}

/// How much of one neighbour's has been passed on: the time until which it has used its pace.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RelayPace(Instant);

impl RelayPace {
    pub(crate) const UNUSED: Self = Self(Instant::ZERO);

    /// Counts a packet, if the neighbour is within its pace.
    fn admit(&mut self, now: Instant, bytes: usize) -> bool {
        let nanos = |per_sec: u64, count: u64| count.saturating_mul(1_000_000_000) / per_sec;
        let cost =
            nanos(RELAYED_PACKETS_PER_SEC, 1).max(nanos(RELAYED_BYTES_PER_SEC, bytes as u64));
        let used = self.0.max(now);
        let is_admitted = used.since(now) < RELAY_BURST;
        if is_admitted {
            self.0 = used + Duration::from_nanos(cost);
        }
        is_admitted
    }
}

/// Whether two addresses are one, in either form of an IPv4 address.
pub(crate) fn is_same(one: SocketAddr, other: SocketAddr) -> bool {
    one.port() == other.port() && one.ip().to_canonical() == other.ip().to_canonical()
}

impl Endpoint {
    /// Says whose a datagram is that came from an address. What is passed on has its hops counted in place.
    #[inline]
    pub fn relay(&mut self, now: Instant, from: SocketAddr, datagram: &mut [u8]) -> Relayed {
        if datagram.first() != Some(&ROUTING_TAG) {
            return Relayed::Own;
        }
        match self.next_hop(now, from, datagram) {
            Ok(Some(to)) => Relayed::To(to),
            Ok(None) => Relayed::Own,
            Err(reason) => {
                self.counters.dropped(reason);
                Relayed::Dropped
            }
        }
    }

    /// Where a datagram with a routing header goes; `None` for here.
    fn next_hop(
        &mut self,
        now: Instant,
        from: SocketAddr,
        datagram: &mut [u8],
    ) -> Result<Option<SocketAddr>, DropReason> {
        let mut routing = RoutingHeader::decode(datagram).map_err(|_| DropReason::Malformed)?;
        if routing.destination == self.node_id {
            return Ok(None);
        }
        let neighbour = self.neighbours.at(from).filter(|slot| self.may_relay(*slot, &routing));
        let from = neighbour.ok_or(DropReason::NotForUs)?;
        if routing.ttl == 0 {
            return Err(DropReason::HopsExhausted);
        }
        let hop = self.hop_towards(now, routing.destination, from).ok_or(DropReason::NoRoute)?;
        if routing.source == self.node_id || !self.passed.is_new(routing.source, datagram) {
            return Err(DropReason::PassedBefore);
        }
        let sender = self.sessions.get_mut(from);
        if !sender.is_some_and(|entry| entry.relayed.admit(now, datagram.len())) {
            return Err(DropReason::RelayPaced);
        }
        routing.ttl -= 1;
        let header = routing.encode();
        datagram[..header.len()].copy_from_slice(&header);
        self.counters.relayed_packets += 1;
        self.counters.relayed_bytes += datagram.len() as u64;
        // One at rest may hang for long before it is missed, and all that is passed to it is lost.
        if self.sessions.get(hop.slot).is_some_and(|entry| entry.session.is_unheard(now)) {
            self.with_session(now, hop.slot, |session, ctx| session.ask(ctx));
        }
        Ok(Some(hop.addr))
    }

    /// Whether the node passes on what a neighbour hands it.
    fn may_relay(&self, from: usize, routing: &RoutingHeader) -> bool {
        if let Some(guest) = self.sessions.get(from).filter(|entry| entry.is_guest)
            && (guest.peer != routing.source || !self.relayed_guests.contains(&routing.destination))
        {
            return false;
        }
        match self.config.relay {
            RelayPolicy::Off => false,
            RelayPolicy::Mesh => true,
            RelayPolicy::Peers => {
                let is_own = self.sessions.get(from).is_some_and(|s| s.peer == routing.source);
                is_own && self.neighbours.get(routing.destination).is_some()
            }
        }
    }

    /// The neighbour that a packet for a node goes to, by the best route that does not lead back. One that is
    /// silent gets it only if all are.
    #[inline]
    fn hop_towards(&self, now: Instant, node: NodeId, from: usize) -> Option<Neighbour> {
        let next_hops = self.routes.next_hops(node).into_iter().flatten();
        let hops = next_hops.chain(core::iter::once(&node));
        let mut hops = hops.filter_map(|hop| self.neighbours.get(*hop)).filter(|n| n.slot != from);
        let is_heard = |hop: &Neighbour| {
            self.sessions.get(hop.slot).is_some_and(|entry| now < entry.session.silent_at())
        };
        let best = hops.next()?;
        if is_heard(&best) { Some(best) } else { hops.find(is_heard).or(Some(best)) }
    }

    /// The ways to a peer at this moment: its own addresses, then the neighbours that relay to it.
    pub(crate) fn paths_to(&self, peer: &PeerAddr) -> Vec<Path> {
        let id = peer.entity_id.node_id();
        let named = peer.relays.iter().map(EntityId::node_id);
        let next_hops = self.routes.next_hops(id).into_iter().flatten().copied();
        let mut paths: Vec<Path> = peer.addrs.iter().copied().map(Path::direct).collect();
        for relay in named.chain(next_hops).filter(|relay| *relay != id) {
            let neighbour = self.neighbours.get(relay);
            let path = neighbour.map(|n| Path { addr: n.addr, is_routed: true });
            paths.extend(path.filter(|path| !paths.contains(path)));
        }
        paths
    }

    /// Whether a relay of the peer is a neighbour or can be dialled.
    pub(crate) fn knows_relay_of(&self, peer: &PeerAddr) -> bool {
        let is_known = |relay: NodeId| {
            self.neighbours.get(relay).is_some()
                || self.peer_addr(relay).is_some_and(|a| !a.addrs.is_empty())
        };
        let next_hops = self.routes.next_hops(peer.entity_id.node_id());
        peer.relays.iter().any(|relay| is_known(relay.node_id()))
            || next_hops.is_some_and(|hops| hops.iter().any(|hop| is_known(*hop)))
    }

    /// Dials those relays that this node has an address of and no session with.
    pub(crate) fn dial_relays(&mut self, now: Instant, relays: &[EntityId]) {
        for relay in relays.iter().map(EntityId::node_id) {
            let known = self.peer_addr(relay).filter(|_| self.live_slot(relay).is_none());
            let Some(addr) = known.cloned() else { continue };
            // Without relays of its own, or two nodes would look for each other without end. A relay that
            // cannot be dialled is one way less.
            let _ = self.dial(now, &PeerAddr { relays: Vec::new(), ..addr });
        }
    }

    /// Asks the peer of a session to prove that it is at an address. A session through relays moves there once
    /// it does.
    pub fn challenge(&mut self, now: Instant, session: SessionId, addr: SocketAddr) {
        if let Some(slot) = self.sessions.find(session)
            && self.opens(now, addr)
        {
            self.with_session(now, slot, |s, ctx| s.challenge(ctx, Path::direct(addr)));
        }
    }

    /// Has a session look whether relays, or others than its own, lead to the peer more quickly under the load
    /// of this moment. It moves there if that is worth it.
    pub fn race(&mut self, now: Instant, session: SessionId) {
        let Some(slot) = self.sessions.find(session) else { return };
        let Some(entry) = self.sessions.get(slot) else { return };
        let current = entry.session.path();
        let Some(peer) = self.address_of(entry.peer) else { return };
        let mut others = self.paths_to(&PeerAddr { addrs: Vec::new(), ..peer });
        others.retain(|path| *path != current);
        if !others.is_empty() {
            self.with_session(now, slot, |session, ctx| session.race(ctx, &others));
        }
    }

    /// Has the other ways to a silent peer tried, if there are any. Its session moves to the first that it
    /// answers by, and its streams with it.
    pub(crate) fn challenge_other_paths(&mut self, now: Instant, slot: usize) -> bool {
        let Some(entry) = self.sessions.get(slot) else { return false };
        let current = entry.session.path();
        let addr = self.address_of(entry.peer);
        let mut paths = addr.map_or(Vec::new(), |addr| self.paths_to(&addr));
        paths.retain(|path| *path != current && (path.is_routed || self.opens(now, path.addr)));
        for path in &paths {
            self.with_session(now, slot, |session, ctx| session.challenge(ctx, *path));
        }
        !paths.is_empty()
    }
}
