//! A protocol of the mesh: a state machine behind subprotocol numbers.
//!
//! A [`Protocol`] gets the messages and events of the streams under its numbers, the events of
//! peers, and the passing of time. It acts through a [`Cx`], which holds the time, randomness
//! and the endpoint. It reads no clock, waits for nothing and sees no other protocol.
//!
//! Invariants: a stream belongs to the protocol of its number from its opening to its end; the
//! credit of consecutive messages of one stream returns to the peer in one step.

use core::any::Any;
use core::net::SocketAddr;
use core::ops::RangeInclusive;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use net_crypto::{EntityKeypair, RngCore, Seeded};
use net_session::{
    Class, CloseReason, DropReason, OpenError, ResetReason, SendError, StreamCapacity,
    StreamConfig, StreamEvent, Subprotocol,
};
use net_types::{EntityId, Instant, NodeId, PeerAddr, SessionId, StreamId, SubnetPath};
use net_wire::Topic;

use crate::{DialError, Endpoint, Event, Route, SessionPath};

/// A stream of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamRef {
    /// The peer.
    pub peer: NodeId,
    /// The session.
    pub session: SessionId,
    /// The stream.
    pub id: StreamId,
    /// The number that it was opened under.
    pub subprotocol: Subprotocol,
}

/// A message that arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// Scheduling class of the packet that completed it.
    pub class: Class,
    /// The message.
    pub bytes: Bytes,
    /// What to give to [`Cx::consume`] once the message is used.
    pub credit: u32,
}

/// What happened to a peer. Every protocol hears it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerEvent {
    /// A session is up.
    Up {
        /// The peer.
        peer: NodeId,
        /// Its identity.
        entity: EntityId,
        /// The session.
        session: SessionId,
        /// Whether this side dialled.
        is_initiator: bool,
    },
    /// A session is over.
    Down {
        /// The peer.
        peer: NodeId,
        /// The session.
        session: SessionId,
    },
    /// The peer uses another session with this node's key, of which this node knows nothing.
    Displaced {
        /// The peer.
        peer: NodeId,
    },
    /// The path to it carries only small packets, which costs throughput.
    PathNarrow {
        /// The peer.
        peer: NodeId,
    },
    /// A dial begins.
    Dialling {
        /// The peer.
        peer: NodeId,
    },
    /// A dial ended without a session.
    DialFailed {
        /// The peer.
        peer: NodeId,
        /// Why.
        error: DialError,
    },
    /// A node of the mesh, with or without a session, says something of itself that is new. This node's own
    /// protocols hear what it announces too.
    Announced {
        /// The node.
        peer: NodeId,
        /// Its identity, which signed it.
        entity: EntityId,
        /// What it is about.
        topic: Topic,
        /// What it says, for the protocol of the topic; empty when it takes back what it said.
        body: Bytes,
    },
    /// A node is no longer heard of, or left: what it announced counts no more.
    Forgotten {
        /// The node.
        peer: NodeId,
    },
    /// A part of the mesh went out of reach at once, or came back.
    Parted {
        /// The nodes that are out of reach now; none once most of them are back.
        nodes: Arc<BTreeSet<NodeId>>,
    },
}

/// An entry of the table of a [`crate::Mesh`].
pub trait Protocol: Any + Send {
    /// A message arrived on one of the protocol's streams.
    fn on_message(&mut self, cx: &mut Cx<'_>, stream: StreamRef, message: Message);

    /// Something happened to one of the protocol's streams. The peer's streams that it does not
    /// want, it resets when they open.
    fn on_stream(&mut self, cx: &mut Cx<'_>, stream: StreamRef, event: StreamEvent);

    /// Something happened to a peer.
    fn on_peer(&mut self, cx: &mut Cx<'_>, event: &PeerEvent);

    /// When [`Protocol::on_timeout`] is to be called next.
    fn next_timeout(&self) -> Option<Instant> {
        None
    }

    /// Does what is due.
    fn on_timeout(&mut self, _cx: &mut Cx<'_>) {}

    /// Whether the protocol hears of guests and gets their streams. It must then judge each of their requests.
    fn serves_guests(&self) -> bool {
        false
    }

    /// Whether the protocol still waits for something on a session that is draining or idle.
    fn needs_session(&self, _session: SessionId) -> bool {
        false
    }

    /// The node stops: what waits on the protocol must end now. Every session is closed and was reported
    /// so, unless the node stops because something panicked.
    fn on_close(&mut self, _cx: &mut Cx<'_>) {}

    /// Asserts the protocol's invariants.
    fn check_invariants(&self) {}
}

/// Credit of consecutive messages of one stream, returned in one step.
#[derive(Default)]
pub(crate) struct CreditBatch(Option<(SessionId, StreamId, u32)>);

impl CreditBatch {
    fn add(
        &mut self,
        endpoint: &mut Endpoint,
        now: Instant,
        session: SessionId,
        stream: StreamId,
        credit: u32,
    ) {
        match &mut self.0 {
            Some((s, id, sum)) if *s == session && *id == stream => {
                *sum = sum.saturating_add(credit);
            }
            _ => {
                self.settle(endpoint, now);
                self.0 = Some((session, stream, credit));
            }
        }
    }

    #[inline]
    pub(crate) fn settle(&mut self, endpoint: &mut Endpoint, now: Instant) {
        if let Some((session, stream, sum)) = self.0.take() {
            endpoint.consume(now, session, stream, sum);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }
}

/// Ranges of numbers, each with the index of its protocol.
pub(crate) type Numbers = [(RangeInclusive<Subprotocol>, usize)];

/// The index of a number's protocol.
#[inline]
pub(crate) fn find(numbers: &Numbers, number: Subprotocol) -> Option<usize> {
    numbers.iter().find(|(range, _)| range.contains(&number)).map(|(_, index)| *index)
}

/// What a protocol acts through.
pub struct Cx<'a> {
    pub(crate) now: Instant,
    pub(crate) endpoint: &'a mut Endpoint,
    pub(crate) rng: &'a mut Seeded,
    pub(crate) credit: &'a mut CreditBatch,
    /// The numbers of the table, and the index of this protocol.
    pub(crate) own: (&'a Numbers, usize),
}

impl Cx<'_> {
    /// A stream under another protocol's number would be opened for that protocol: a fault of the
    /// caller's code.
    fn check_number(&self, number: Subprotocol) {
        let (numbers, own) = self.own;
        debug_assert_eq!(find(numbers, number), Some(own), "{number:?} is another protocol's");
    }

    /// The current time.
    pub fn now(&self) -> Instant {
        self.now
    }

    /// A fresh random number.
    pub fn random(&mut self) -> u64 {
        self.rng.next_u64()
    }

    /// This node.
    pub fn node_id(&self) -> NodeId {
        self.endpoint.node_id()
    }

    /// This node's keys, to sign what it says.
    pub fn identity(&self) -> &EntityKeypair {
        self.endpoint.identity()
    }

    /// The wall clock in Unix microseconds, as it was set when the node started and has run since.
    pub fn unix_us(&self) -> u64 {
        self.endpoint.unix_us(self.now)
    }

    /// This node's subnet.
    pub fn subnet(&self) -> SubnetPath {
        self.endpoint.subnet()
    }

    /// The subnet of a session's peer.
    pub fn subnet_of(&self, session: SessionId) -> Option<SubnetPath> {
        self.endpoint.subnet_of(session)
    }

    /// Whether the node passes packets on for others.
    pub fn relays(&self) -> bool {
        self.endpoint.relays()
    }

    /// How the packets of a session reach the peer.
    pub fn way(&self, session: SessionId) -> Option<SessionPath> {
        self.endpoint.way(session)
    }

    /// Time that a packet of a session is under way at least.
    pub fn transit(&self, session: SessionId) -> Option<Duration> {
        self.endpoint.session_stats(session).map(|stats| stats.least_rtt / 2)
    }

    /// Bytes that the peer of a session has not acknowledged on a stream. The session may have
    /// just ended, or the stream may have been reset by this side.
    pub fn unacknowledged_bytes(&self, session: SessionId, stream: StreamId) -> usize {
        self.endpoint.unacknowledged_bytes(session, stream)
    }

    /// Asks the peer of a session to prove an address; see [`Endpoint::challenge`].
    pub fn challenge(&mut self, session: SessionId, addr: SocketAddr) {
        self.endpoint.challenge(self.now, session, addr);
    }

    /// Looks for a quicker way of a session; see [`Endpoint::race`].
    pub fn race(&mut self, session: SessionId) {
        self.endpoint.race(self.now, session);
    }

    /// Sets the route to a node; see [`Endpoint::set_route`].
    pub fn set_route(&mut self, route: Route) -> bool {
        self.endpoint.set_route(route)
    }

    /// Forgets the route to a node.
    pub fn remove_route(&mut self, node: NodeId) {
        self.endpoint.remove_route(node);
    }

    /// The session in use for a peer.
    pub fn live_session(&self, peer: NodeId) -> Option<SessionId> {
        self.endpoint.live_session(peer)
    }

    /// When the session with a peer last carried data, or was seen to be needed; see
    /// [`NEED_CHECK_INTERVAL`](crate::limits::NEED_CHECK_INTERVAL). `None` without a session that may rest.
    pub fn idle_since(&self, peer: NodeId) -> Option<Instant> {
        self.endpoint.idle_since(peer)
    }

    /// Dials a peer by the addresses that the node knows; [`PeerEvent::Up`] or [`PeerEvent::DialFailed`]
    /// follows. A dial under way is left alone.
    pub fn dial(&mut self, peer: NodeId) -> Result<(), DialError> {
        let addr = self.endpoint.address_of(peer).ok_or(DialError::NoAddress)?;
        self.dial_at(&addr)
    }

    /// Dials a peer by these addresses, and by its route if it has one.
    pub fn dial_at(&mut self, peer: &PeerAddr) -> Result<(), DialError> {
        self.endpoint.dial(self.now, peer)
    }

    /// Opens a stream under one of the protocol's numbers; debug builds check that it is one.
    pub fn open_stream(
        &mut self,
        session: SessionId,
        config: StreamConfig,
    ) -> Result<StreamId, OpenError> {
        self.check_number(config.subprotocol);
        self.endpoint.open_stream(self.now, session, config)
    }

    /// Opens a stream whose id both sides know by convention; does nothing when it is open.
    pub fn ensure_stream(
        &mut self,
        session: SessionId,
        id: StreamId,
        config: StreamConfig,
    ) -> Result<(), OpenError> {
        self.check_number(config.subprotocol);
        self.endpoint.ensure_stream(self.now, session, id, config)
    }

    /// How much a stream takes; `None` if it is not open.
    pub fn stream_capacity(&self, session: SessionId, stream: StreamId) -> Option<StreamCapacity> {
        self.endpoint.stream_capacity(session, stream)
    }

    /// Queues a message; a long one is not copied.
    pub fn send(
        &mut self,
        session: SessionId,
        stream: StreamId,
        message: Bytes,
    ) -> Result<(), SendError> {
        self.endpoint.send(self.now, session, stream, message)
    }

    /// Queues a message that `write` appends, at most `len` bytes long.
    #[inline]
    pub fn send_with(
        &mut self,
        session: SessionId,
        stream: StreamId,
        len: usize,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), SendError> {
        self.endpoint.send_with(self.now, session, stream, len, write)
    }

    /// Returns the credit of a message that is used.
    pub fn consume(&mut self, session: SessionId, stream: StreamId, credit: u32) {
        self.credit.add(self.endpoint, self.now, session, stream, credit);
    }

    /// Ends the sending half of a stream after everything queued.
    pub fn finish_stream(&mut self, session: SessionId, stream: StreamId) {
        self.endpoint.finish_stream(self.now, session, stream);
    }

    /// Ends a stream by force.
    pub fn reset_stream(&mut self, session: SessionId, stream: StreamId, reason: ResetReason) {
        self.endpoint.reset_stream(self.now, session, stream, reason);
    }

    /// Says something of this node to the whole mesh, in place of what it said about the topic before; an
    /// empty body takes that back.
    pub fn announce(&mut self, topic: Topic, body: Bytes) {
        let peer = self.endpoint.node_id();
        let entity = self.endpoint.entity_id();
        self.report(PeerEvent::Announced { peer, entity, topic, body });
    }

    /// Has every protocol told of a peer, this one among them.
    pub fn report(&mut self, event: PeerEvent) {
        self.endpoint.events.push_back(Event::Peer(event));
    }

    /// Ends a session.
    pub fn close_session(&mut self, session: SessionId, reason: CloseReason) {
        self.endpoint.close_session(self.now, session, reason);
    }

    /// Counts a message that the protocol could not use.
    pub fn count_dropped(&mut self, reason: DropReason) {
        self.endpoint.count_dropped(reason);
    }
}
