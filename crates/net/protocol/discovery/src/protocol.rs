//! [`Discovery`]: the state of the discovery protocol, and its handlers for messages and timers.
//!
//! Invariants:
//! - All pending work has a deadline in [`Protocol::next_timeout`].
//! - The endpoint has routes only to known nodes.

use core::net::SocketAddr;
use std::collections::{BTreeMap, VecDeque};

use net_mesh_core::limits::{MAX_NEXT_HOPS, SUSPEND_THRESHOLD};
use net_mesh_core::{
    Class, Cx, Message as Arrived, PeerEvent, Protocol, ResetReason, Route, StreamConfig,
    StreamEvent, StreamMode, StreamRef, Subprotocol, Topic,
};
use net_types::{Instant, NodeId, PeerAddr, SessionId, TokenBucket, is_claimable};
use net_wire::DecodeError;

use crate::limits::{
    DISCOVERY_WINDOW_BYTES, MAX_COPIES, NEIGHBOUR_DIAL_INTERVAL, QUESTION_BURST, QUESTION_INTERVAL,
    REROUTE_INTERVAL,
};
use crate::links::Links;
use crate::lost_neighbours::LostNeighbours;
use crate::message::BUCKETS;
use crate::nodes::{Known, Nodes};
use crate::own::Own;
use crate::partitions::Partitions;
use crate::reputation::{Fault, NeighbourStatus};
use crate::routing::{RouteCandidate, RouteScorer};
use crate::{Message, Signed};

/// What became of announcements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiscoveryCounts {
    /// New ones that were taken.
    pub taken: u64,
    /// Copies of known ones.
    pub copies: u64,
    /// Older than a known one.
    pub old: u64,
    /// Signed at a time that cannot be: recorded long ago, or a clock is wrong.
    pub untimely: u64,
    /// Above the pace of their node, of this node's checks, or of a full table.
    pub paced: u64,
    /// Not signed by the node that they name.
    pub forged: u64,
    /// Not readable.
    pub malformed: u64,
    /// Messages of a kind that a later version may have.
    pub unknown: u64,
    /// Sent to neighbours.
    pub told: u64,
    /// How often the ways to all nodes were judged again.
    pub rerouted: u64,
}

/// The protocol that finds other nodes and the routes to them.
#[derive(Default)]
pub struct Discovery {
    pub(crate) own: Own,
    pub(crate) links: Links,
    pub(crate) nodes: Nodes,
    pub(crate) standings: BTreeMap<NodeId, NeighbourStatus>,
    /// Announcements that neighbours are to hear, and who told them here.
    pub(crate) pending: BTreeMap<(NodeId, Topic), NodeId>,
    /// When they leave.
    pub(crate) tell_at: Option<Instant>,
    /// When ways are judged again, since the neighbours are others.
    reroute_at: Option<Instant>,
    /// The earliest time for that.
    may_reroute_at: Instant,
    pub(crate) former: LostNeighbours,
    /// When one of them is dialled next.
    pub(crate) dial_former_at: Instant,
    /// When links, ages and the number of neighbours are looked at next.
    pub(crate) maintain_at: Option<Instant>,
    /// Until when a neighbour may answer what it was asked, before another one is.
    pub(crate) asked_until: Instant,
    /// Digests of those that are asked next, one for a link.
    pub(crate) waiting: VecDeque<(SessionId, Box<[u64; BUCKETS]>)>,
    /// Paces of signature checks, for nodes that are new and for those that are known.
    pub(crate) checks: [TokenBucket; 2],
    pub(crate) counts: DiscoveryCounts,
    pub(crate) partitions: Partitions,
    /// When a full table is shared out again at the earliest.
    pub(crate) next_eviction_at: Instant,
    /// When sessions that nothing needs are looked for next.
    pub(crate) release_at: Instant,
    /// Whether the node announced that it leaves.
    pub(crate) has_left: bool,
}

impl Discovery {
    /// A node that can be reached at `addrs`, beside the addresses that its neighbours see.
    pub fn new(addrs: Vec<SocketAddr>) -> Self {
        Self { own: Own::new(addrs), ..Self::default() }
    }

    /// The address that [`Discovery::set_mapped`] set.
    pub fn mapped(&self) -> Option<SocketAddr> {
        self.own.mapped
    }

    /// Sets the address at which a gateway passes packets on to this node; the others are told soon.
    pub fn set_mapped(&mut self, cx: &Cx<'_>, addr: Option<SocketAddr>) {
        if core::mem::replace(&mut self.own.mapped, addr) != addr && self.own.has_moved() {
            self.own.announce_soon(cx.now(), self.nodes.len());
        }
    }

    /// The nodes of the mesh that this one knows, itself included.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeId, &Known)> {
        self.nodes.iter()
    }

    /// A node of the mesh.
    pub fn node(&self, node: NodeId) -> Option<&Known> {
        self.nodes.get(node)
    }

    /// Nodes that this one exchanges announcements with.
    pub fn neighbours(&self) -> impl Iterator<Item = NodeId> {
        self.links.neighbours()
    }

    /// How neighbours stand that did something wrong.
    pub fn neighbour_statuses(&self) -> impl Iterator<Item = (NodeId, &NeighbourStatus)> {
        self.standings.iter().map(|(id, standing)| (*id, standing))
    }

    /// Whether another node seems to run with this one's key, as a copy of its machine would. Others then reach
    /// now the one and now the other.
    pub fn has_duplicate_key(&self, now: Instant) -> bool {
        self.own.has_duplicate_key(now)
    }

    /// Asserts what must hold of all that is known; for tests, since it looks at every node.
    pub fn check_nodes(&self) {
        self.nodes.check_invariants();
    }

    /// What became of announcements so far.
    pub fn counts(&self) -> DiscoveryCounts {
        self.counts
    }

    pub(crate) fn note_fault(&mut self, now: Instant, neighbour: NodeId, fault: Fault) {
        match fault {
            Fault::Forged => self.counts.forged += 1,
            Fault::Malformed => self.counts.malformed += 1,
            Fault::Flood | Fault::Swallowed => {}
        }
        self.standings.entry(neighbour).or_default().note(now, fault);
    }

    /// Whether a neighbour is within its pace of messages that are no announcements.
    fn may_ask(&mut self, now: Instant, session: SessionId) -> bool {
        self.links
            .get_mut(session)
            .is_none_or(|link| link.questions.take(now, QUESTION_INTERVAL, QUESTION_BURST))
    }

    /// The ways to a node, best first.
    fn ways(&self, now: Instant, id: NodeId, node: &Known) -> Vec<RouteCandidate> {
        let Self { links, nodes, standings, .. } = self;
        RouteScorer { now, links, nodes, standings }.ways(id, node)
    }

    /// Hops and time of the best way to a node that does not begin with a neighbour.
    pub(crate) fn way_without(
        &self,
        cx: &Cx<'_>,
        id: NodeId,
        node: &Known,
        neighbour: NodeId,
    ) -> Option<(u8, u32)> {
        let ways = self.ways(cx.now(), id, node);
        ways.iter().find(|way| way.via != neighbour).map(|way| (way.hops, way.time_us))
    }

    /// Judges the ways to a node again; true if it had some and has none now.
    pub(crate) fn reroute(&mut self, cx: &mut Cx<'_>, id: NodeId) -> bool {
        if id == cx.node_id() {
            return false;
        }
        let Some(node) = self.nodes.get(id) else { return false };
        let ways = self.ways(cx.now(), id, node);
        let next_hops: Vec<NodeId> = ways.iter().take(MAX_NEXT_HOPS).map(|way| way.via).collect();
        let Some(node) = self.nodes.get_mut(id) else { return false };
        if node.copies.len() > MAX_COPIES {
            let best = &ways[..ways.len().min(MAX_COPIES)];
            node.copies.retain(|copy| best.iter().any(|way| way.via == copy.via));
        }
        if let Some(best) = ways.first() {
            (node.hops, node.time_us) = (best.hops, best.time_us);
        }
        let is_lost = next_hops.is_empty() && !node.next_hops.is_empty();
        node.next_hops = next_hops.clone();
        let has_loopback = self.links.has_loopback();
        let addrs = node.presence.addrs.iter().filter(|addr| is_claimable(**addr, has_loopback));
        cx.set_route(Route { entity: node.entity, addrs: addrs.copied().collect(), next_hops });
        is_lost
    }

    /// Looks where neighbours are now, and greets the new ones.
    fn scan_neighbours(&mut self, cx: &mut Cx<'_>) {
        let (moved, is_changed) = self.links.refresh(cx);
        for relay in self.links.take_left_relays() {
            self.note_fault(cx.now(), relay, Fault::Swallowed);
        }
        if is_changed && self.has_other_kept_neighbours(cx) {
            self.own.announce_soon(cx.now(), self.nodes.len());
        }
        if self.links.take_changes() || is_changed {
            self.reroute_at.get_or_insert(self.may_reroute_at.max(cx.now()));
        }
        for session in moved {
            if let Some(link) = self.links.get(session) {
                self.former.remove(link.peer);
            }
            self.greet(cx, session);
        }
    }

    fn add_link(&mut self, cx: &mut Cx<'_>, stream: StreamRef, is_initiator: bool) {
        if !self.links.add(cx.now(), stream, is_initiator) {
            return cx.reset_stream(stream.session, stream.id, ResetReason::Refused);
        }
        // Its first way may be one of several that the peer has yet to prove.
        let soon = cx.now() + NEIGHBOUR_DIAL_INTERVAL;
        self.maintain_at = Some(self.maintain_at.map_or(soon, |at| at.min(soon)));
        self.scan_neighbours(cx);
    }

    fn remove_link(&mut self, cx: &mut Cx<'_>, session: SessionId) {
        let Some(link) = self.links.remove(session) else { return };
        self.waiting.retain(|(other, _)| *other != session);
        self.scan_neighbours(cx);
        if self.links.round_trip_to(link.peer).is_some() {
            return;
        }
        self.own.forget_witness(link.peer);
        if link.is_released(cx.now()) {
            return;
        }
        let Some(node) = self.nodes.get(link.peer) else { return };
        if let Some(addr) = link.addr {
            self.former.add(PeerAddr::direct(node.entity, addr));
        }
        if node.offers() && cx.live_session(link.peer).is_none() {
            self.partitions.lose(cx.now(), link.peer);
        }
    }

    /// Forgets what is no longer heard of, and looks for more neighbours where there are few.
    fn maintain(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now();
        self.scan_neighbours(cx);
        for node in self.nodes.expire(now, cx.node_id()) {
            cx.remove_route(node);
            cx.report(PeerEvent::Forgotten { peer: node });
        }
        self.standings.retain(|_, standing| standing.factor(now) > 1);
        self.detect_partition(cx);
        self.release_surplus(cx);
        let wait = self.find_neighbours(cx);
        let is_meeting = self.meet(cx);
        if !is_meeting {
            let best = |id| self.nodes.get(id).and_then(|node| node.next_hops.first());
            let is_beaten = |id| best(id).is_some_and(|best| *best != id);
            let due = self.links.take_due_to_race(cx, is_beaten);
            due.into_iter().for_each(|session| cx.race(session));
        }
        self.maintain_at = Some(now + if is_meeting { NEIGHBOUR_DIAL_INTERVAL } else { wait });
    }
}

impl Protocol for Discovery {
    fn on_message(&mut self, cx: &mut Cx<'_>, stream: StreamRef, message: Arrived) {
        cx.consume(stream.session, stream.id, message.credit);
        if self.has_left {
            return;
        }
        let session = stream.session;
        let peer = stream.peer;
        let message = Message::decode(&message.bytes);
        // Announcements have paces of their own, by the nodes that signed them.
        let is_question = !matches!(message, Ok(Message::Wave { .. }));
        if is_question && !self.may_ask(cx.now(), session) {
            self.counts.paced += 1;
            return self.note_fault(cx.now(), peer, Fault::Flood);
        }
        match message {
            Ok(Message::Wave { hops, time_us, signed }) => match Signed::decode(signed) {
                Ok(signed) => self.hear(cx, stream, (hops, time_us), signed),
                Err(_) => self.note_fault(cx.now(), peer, Fault::Malformed),
            },
            Ok(Message::Digests(digests)) => self.compare(cx, session, digests),
            Ok(Message::Want { buckets, has }) => self.owe(cx, session, buckets, has),
            Ok(Message::Seen(addr)) => {
                let way = cx.way(session).filter(|way| !way.is_routed);
                if self.own.saw(peer, way.map(|way| way.addr), addr) {
                    self.own.announce_soon(cx.now(), self.nodes.len());
                }
            }
            Ok(Message::Meet { is_answer, addrs }) => self.on_meet(cx, session, is_answer, &addrs),
            Ok(Message::Release) => self.on_release(cx, session, peer),
            Err(DecodeError::UnknownTag { .. }) => self.counts.unknown += 1,
            Err(_) => self.note_fault(cx.now(), peer, Fault::Malformed),
        }
    }

    fn on_stream(&mut self, cx: &mut Cx<'_>, stream: StreamRef, event: StreamEvent) {
        match event {
            StreamEvent::Opened { .. } => self.add_link(cx, stream, false),
            StreamEvent::Writable => self.pay(cx, stream.session),
            StreamEvent::Reset { .. } | StreamEvent::Finished => {
                self.remove_link(cx, stream.session);
            }
            StreamEvent::Flushed => {}
        }
    }

    fn on_peer(&mut self, cx: &mut Cx<'_>, event: &PeerEvent) {
        match event {
            PeerEvent::Up { peer, session, is_initiator: true, .. } => {
                let config = StreamConfig {
                    mode: StreamMode::RELIABLE,
                    class: Class::Foreground,
                    window_bytes: DISCOVERY_WINDOW_BYTES,
                    subprotocol: Subprotocol::DISCOVERY,
                    ..StreamConfig::default()
                };
                // A session without space for it has ended, or is no way for anything.
                if let Ok(id) = cx.open_stream(*session, config) {
                    let subprotocol = Subprotocol::DISCOVERY;
                    let stream = StreamRef { peer: *peer, session: *session, id, subprotocol };
                    self.add_link(cx, stream, true);
                }
            }
            PeerEvent::Down { session, .. } => self.remove_link(cx, *session),
            PeerEvent::Displaced { .. } => self.own.note_duplicate_key(cx.now()),
            PeerEvent::Announced { peer, topic, body, .. } if *peer == cx.node_id() => {
                self.say(cx, *topic, body);
            }
            PeerEvent::Up { .. }
            | PeerEvent::PathNarrow { .. }
            | PeerEvent::Dialling { .. }
            | PeerEvent::DialFailed { .. }
            | PeerEvent::Announced { .. }
            | PeerEvent::Forgotten { .. }
            | PeerEvent::Parted { .. } => {}
        }
    }

    fn next_timeout(&self) -> Option<Instant> {
        if self.has_left {
            return None;
        }
        let ask_at = (!self.waiting.is_empty()).then_some(self.asked_until);
        let due = [self.tell_at, self.reroute_at, self.maintain_at, self.own.next_at, ask_at];
        due.into_iter().flatten().min()
    }

    fn on_timeout(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now();
        if self.next_timeout().is_some_and(|due| now.since(due) >= SUSPEND_THRESHOLD) {
            self.partitions.was_late(now);
        }
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        if is_due(self.reroute_at) {
            (self.reroute_at, self.may_reroute_at) = (None, now + REROUTE_INTERVAL);
            self.counts.rerouted += 1;
            let lost = self.nodes.ids().into_iter().filter(|id| self.reroute(cx, *id)).count();
            if lost > 0 {
                self.ask_for_ways();
            }
        }
        if is_due(self.own.next_at) {
            self.say_presence(cx);
        }
        if is_due(self.tell_at) {
            self.tell(cx);
        }
        if is_due(self.maintain_at) {
            self.maintain(cx);
        }
        self.ask(cx);
    }

    fn check_invariants(&self) {
        self.nodes.check_bounds();
        assert_eq!(self.tell_at.is_some(), !self.pending.is_empty());
    }
}
