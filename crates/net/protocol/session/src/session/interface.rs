//! The parameter, result and statistics types of a session's API.
//!
//! Invariants: the id, both identities and the suite are those of the handshake and do not change;
//! lengths of packets include header and tag.

use core::net::SocketAddr;
use core::time::Duration;

use net_crypto::{DirectionSecret, Suite};
use net_types::{EntityId, SessionId, SubnetPath};
use thiserror::Error;

/// Where packets of a session go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Path {
    /// The peer's address, or the relay's.
    pub addr: SocketAddr,
    /// Whether a relay is between: packets then carry a routing header.
    pub is_routed: bool,
}

impl Path {
    /// A path without a relay.
    pub fn direct(addr: SocketAddr) -> Self {
        Self { addr, is_routed: false }
    }
}

/// What a handshake leaves and the owner decides.
pub struct SessionParams {
    /// The session's id.
    pub id: SessionId,
    /// This side.
    pub own: EntityId,
    /// The authenticated peer.
    pub peer: EntityId,
    /// This side's subnet.
    pub subnet: SubnetPath,
    /// Whether this side sent the Init.
    pub is_initiator: bool,
    /// Cipher of both directions.
    pub suite: Suite,
    /// Root of the sending keys.
    pub send: DirectionSecret,
    /// Root of the receiving keys.
    pub receive: DirectionSecret,
    /// Where packets go.
    pub path: Path,
    /// Largest datagram the peer takes.
    pub peer_max_datagram_bytes: u16,
    /// Round trip of the handshake, or a guess on the responder's side.
    pub first_rtt: Duration,
    /// Silence after which a heartbeat is sent.
    pub heartbeat_interval: Duration,
    /// Whether heartbeats become rare while the session is not used.
    pub may_idle: bool,
}

/// Where a session is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Answered an Init; sends nothing until the peer proves its keys, and ends without the proof.
    Provisional,
    /// In use.
    Established,
    /// Another session took over; this one ends when both sides are done.
    Draining,
    /// Over.
    Closed,
}

/// Why a message was not taken for sending.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum SendError {
    /// The queue is full; [`crate::StreamEvent::Writable`] follows.
    #[error("the stream's queue is full")]
    Backpressure,
    /// The message is longer than a message may be.
    #[error("the message is longer than {} bytes", net_types::limits::MAX_MESSAGE_BYTES)]
    TooLarge,
    /// The session has no such stream, or its end was sent.
    #[error("the stream is closed")]
    StreamClosed,
    /// The session is over.
    #[error("the session is closed")]
    SessionClosed,
}

/// A packet that [`crate::Session::poll_packet`] appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outgoing {
    /// Where it goes.
    pub to: Path,
    /// Its bytes.
    pub len: usize,
}

/// Bytes that a session holds, with what they cost beside themselves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// What waits to be sent or to be acknowledged.
    pub unsent: usize,
    /// Messages that the application has not taken.
    pub unread: usize,
    /// What came and waits for what did not.
    pub incomplete: usize,
    /// What streams cost beside their messages, those that have ended included.
    pub streams: usize,
}

impl Memory {
    /// All of it.
    pub fn total(&self) -> usize {
        self.unsent + self.unread + self.incomplete + self.streams
    }

    /// Adds what another session holds.
    pub fn add(&mut self, other: Self) {
        self.unsent += other.unsent;
        self.unread += other.unread;
        self.incomplete += other.incomplete;
        self.streams += other.streams;
    }
}

/// What reliable streams were given and the peer has not acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Undelivered {
    /// Streams that it is on.
    pub streams: usize,
    /// Bytes of its messages.
    pub bytes: usize,
}

impl Undelivered {
    /// Nothing is left.
    pub const NONE: Self = Self { streams: 0, bytes: 0 };
}

/// How much a stream takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamCapacity {
    /// Bytes that wait on it to be sent.
    pub queued_bytes: usize,
    /// Those, and what was sent on a reliable stream and the peer's application has not taken. Of a message
    /// longer than half a window it may be as little as that half.
    pub untaken_bytes: usize,
    /// Bytes of the longest message that leaves in one packet.
    pub packet_bytes: usize,
}

/// Figures of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stats {
    /// Smoothed round-trip time, the wait of acknowledgements for a packet to ride on included.
    pub rtt: Duration,
    /// The shortest round trip of the last minutes: the path's own time.
    pub least_rtt: Duration,
    /// Largest packet, bytes.
    pub packet_bytes: usize,
    /// Congestion window, packets.
    pub cwnd_packets: u32,
    /// Unacknowledged packets.
    pub in_flight_packets: u32,
    /// Open streams.
    pub streams: usize,
}
