//! [`Session`]: its state, and the methods that its owner and the application call.
//!
//! Invariants, which [`Session::check_invariants`] asserts: the timers are those of the phase;
//! whatever waits for the peer has a timer that repeats it; an open session has a heartbeat
//! planned; a closed one holds no streams and no timers. Phases go from provisional to established,
//! between established and draining both ways, and from each to closed, which is final.

mod drain;
mod interface;
mod keepalive;
mod paths;
mod receive;
mod timers;
mod transmit;

use core::time::Duration;

use bytes::Bytes;
use net_types::limits::{SESSION_TIMEOUT, TAG_BYTES};
use net_types::{EntityId, Instant, SessionId, StreamId};
use net_wire::limits::HEADER_BYTES;
use net_wire::{CloseReason, Heartbeat, ResetReason, StreamWindow};

use crate::acks::{AckDebt, AckRequest};
use crate::candidates::Candidates;
use crate::congestion::Congestion;
use crate::control::{Control, ControlQueue};
use crate::keys::{Opener, Sealer};
use crate::limits::HANDSHAKE_TIMEOUT;
use crate::mtu::Mtu;
use crate::rtt::Rtt;
use crate::send::{QueueError, SendStream, whole_message_bytes};
use crate::streams::Streams;
use crate::timer::{Timer, TimerTable};
use crate::{CloseCause, Context, Event, OpenError, StreamConfig};
use drain::Drain;
use keepalive::Keepalive;
use paths::PathState;

pub use interface::{
    Memory, Outgoing, Path, Phase, SendError, SessionParams, Stats, StreamCapacity, Undelivered,
};

/// One encrypted session; see the crate's documentation for the order of calls.
pub struct Session {
    id: SessionId,
    peer: EntityId,
    is_initiator: bool,
    /// The origin in headers of this side and of the peer: a filter before the cipher, not a proof.
    own_origin: u32,
    own_subnet: u32,
    peer_origin: u32,
    phase: Phase,
    path: Path,
    path_state: PathState,
    candidates: Candidates,
    sealer: Sealer,
    opener: Opener,
    rtt: Rtt,
    congestion: Congestion,
    mtu: Mtu,
    streams: Streams,
    control: ControlQueue,
    /// Windows of the packet being built; kept for its allocation.
    ack_scratch: Vec<StreamWindow>,
    acks: AckDebt,
    timers: TimerTable,
    heartbeat_interval: Duration,
    rest: Keepalive,
    is_heartbeat_due: bool,
    last_heartbeat: Option<(Heartbeat, Instant)>,
    created: Instant,
    last_received: Instant,
    drain: Drain,
    is_peer_draining: bool,
    /// The peer's clock in the newest heartbeat, whose status is the one that counts.
    peer_status_us: u64,
    /// Since when every authentic packet jumps too far ahead.
    jump_since: Option<Instant>,
    /// Bytes that were left on each stream when the session closed.
    left: Vec<(StreamId, usize)>,
}

impl Session {
    /// A session that may send at once (the initiator's side).
    pub fn established(now: Instant, params: SessionParams) -> Self {
        let mut session = Self::new(now, params, Phase::Established);
        session.is_heartbeat_due = true;
        session.mtu.start(&mut session.timers, now);
        session.timers.set(Timer::Idle, now + SESSION_TIMEOUT);
        session
    }

    /// A session that waits for the peer's proof (the responder's side).
    pub fn provisional(now: Instant, params: SessionParams) -> Self {
        let mut session = Self::new(now, params, Phase::Provisional);
        session.timers.set(Timer::Handshake, now + HANDSHAKE_TIMEOUT);
        session
    }

    fn new(now: Instant, p: SessionParams, phase: Phase) -> Self {
        Self {
            id: p.id,
            peer: p.peer,
            is_initiator: p.is_initiator,
            own_origin: net_crypto::origin_hash(&p.own).0 as u32,
            own_subnet: p.subnet.to_wire(),
            peer_origin: net_crypto::origin_hash(&p.peer).0 as u32,
            phase,
            path: p.path,
            path_state: PathState::new(now),
            candidates: Candidates::default(),
            sealer: Sealer::new(now, p.suite, p.send),
            opener: Opener::new(p.suite, p.receive),
            rtt: Rtt::new(p.first_rtt),
            congestion: Congestion::new(p.first_rtt),
            mtu: Mtu::new(p.peer_max_datagram_bytes),
            streams: Streams::new(p.is_initiator),
            control: ControlQueue::default(),
            ack_scratch: Vec::new(),
            acks: AckDebt::default(),
            timers: TimerTable::default(),
            heartbeat_interval: p.heartbeat_interval,
            rest: Keepalive::new(now, p.may_idle, p.heartbeat_interval),
            is_heartbeat_due: false,
            last_heartbeat: None,
            created: now,
            last_received: now,
            drain: Drain::default(),
            is_peer_draining: false,
            peer_status_us: 0,
            jump_since: None,
            left: Vec::new(),
        }
    }

    /// The session's id.
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// The authenticated peer.
    pub fn peer(&self) -> EntityId {
        self.peer
    }

    /// Where the session is in its life.
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Where packets go.
    pub fn path(&self) -> Path {
        self.path
    }

    /// Whether the path before this one was left for its silence.
    pub fn has_failed_over(&self) -> bool {
        self.path_state.is_refuge
    }

    /// The handshake went by several paths, so the peer may be at another one than this session's. Until
    /// it answers a challenge, it gets nothing by which an attacker could flood the path.
    pub fn require_path_validation(&mut self) {
        self.path_state.is_proved = false;
    }

    /// When something authentic last came.
    pub fn last_received(&self) -> Instant {
        self.last_received
    }

    /// Current figures.
    pub fn stats(&self) -> Stats {
        let packet_bytes = self.mtu.packet_bytes();
        Stats {
            rtt: self.rtt.smoothed(),
            least_rtt: self.rtt.least(),
            packet_bytes,
            cwnd_packets: (self.congestion.window(packet_bytes) / packet_bytes) as u32,
            in_flight_packets: self.streams.packets_in_flight(),
            streams: self.streams.len(),
        }
    }

    /// What the session holds.
    pub fn memory(&self) -> Memory {
        self.streams.memory()
    }

    /// What the peer has not acknowledged, of one stream or of all.
    pub fn undelivered(&self, only: Option<StreamId>) -> Undelivered {
        self.streams.undelivered(only)
    }

    /// Bytes that the peer has not acknowledged on a stream, or had not when the stream was reset by this side
    /// or the session closed.
    pub fn unacknowledged_bytes(&self, stream: StreamId) -> usize {
        if self.phase != Phase::Closed {
            return self.streams.unacknowledged_bytes(stream);
        }
        self.left.iter().find(|(id, _)| *id == stream).map_or(0, |(_, bytes)| *bytes)
    }

    /// How much a stream takes; `None` if it is not open.
    pub fn stream_capacity(&self, id: StreamId) -> Option<StreamCapacity> {
        let packet_bytes = whole_message_bytes(self.payload_cap());
        let (queued_bytes, untaken_bytes) = self.streams.waiting_on(id)?;
        Some(StreamCapacity { queued_bytes, untaken_bytes, packet_bytes })
    }

    fn payload_cap(&self) -> usize {
        self.mtu.packet_bytes() - HEADER_BYTES - TAG_BYTES
    }

    fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Established | Phase::Draining)
    }

    /// Opens a stream and returns its id.
    pub fn open_stream(&mut self, config: StreamConfig) -> Result<StreamId, OpenError> {
        config.check()?;
        if self.phase != Phase::Established {
            return Err(OpenError::Closed);
        }
        self.streams.open(config)
    }

    /// Opens the stream with this id, which belongs to this side and that both sides know by
    /// convention; does nothing when it is open.
    pub fn ensure_stream(&mut self, id: StreamId, config: StreamConfig) -> Result<(), OpenError> {
        config.check()?;
        if !self.is_open() {
            return Err(OpenError::Closed);
        }
        self.streams.ensure(id, config)
    }

    /// Queues a message that `write` appends, at most `len` bytes long.
    pub fn send_with(
        &mut self,
        id: StreamId,
        len: usize,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), SendError> {
        let cap = self.payload_cap();
        self.queue(id, len, |send| send.queue_with(len, cap, write))
    }

    /// Queues a message; a long one is not copied.
    pub fn send(&mut self, id: StreamId, message: Bytes) -> Result<(), SendError> {
        let cap = self.payload_cap();
        let len = message.len();
        self.queue(id, len, |send| send.queue_bytes(message, cap))
    }

    fn queue(
        &mut self,
        id: StreamId,
        len: usize,
        push: impl FnOnce(&mut SendStream) -> Result<(), QueueError>,
    ) -> Result<(), SendError> {
        if !self.is_open() {
            return Err(SendError::SessionClosed);
        }
        self.streams.send(id, len, push)
    }

    /// Returns the credit of `bytes` that the application took from the stream.
    pub fn consume(&mut self, now: Instant, id: StreamId, bytes: u32) {
        let ack = self.streams.consume(now, self.rtt.at_most(), id, bytes);
        self.acks.apply(&mut self.timers, now, ack);
    }

    /// Ends the sending half after everything queued; [`crate::StreamEvent::Flushed`] follows.
    pub fn finish_stream(&mut self, id: StreamId) {
        self.streams.finish(id);
    }

    /// Ends both halves at once and tells the peer.
    pub fn reset_stream(&mut self, ctx: &mut Context<'_>, id: StreamId, reason: ResetReason) {
        self.streams.reset(ctx, id, reason);
    }

    /// Ends the session and tells the peer, best effort.
    pub fn close(&mut self, ctx: &mut Context<'_>, reason: CloseReason) {
        if self.phase == Phase::Closed {
            return;
        }
        let was_open = self.is_open();
        self.finish_closing(ctx, CloseCause::Local(reason));
        if was_open {
            self.control.push(ctx.counters, Control::Close(reason));
        }
    }

    fn finish_closing(&mut self, ctx: &mut Context<'_>, cause: CloseCause) {
        self.phase = Phase::Closed;
        self.timers = TimerTable::default();
        self.candidates.clear();
        self.left = self.streams.left();
        self.streams.clear();
        self.control.clear();
        ctx.events.push_back(Event::Closed { cause });
    }

    /// Sends the final window of a stream that has ended at once.
    fn send_final_window(&mut self, now: Instant, window: StreamWindow) {
        self.control.push_final_window(window);
        let ack = AckRequest { is_owed: true, is_urgent: true, ..AckRequest::default() };
        self.acks.apply(&mut self.timers, now, ack);
    }

    /// The path's packets have another size.
    fn refit_queues(&mut self) {
        self.streams.refit(self.payload_cap());
    }

    /// Asserts what must hold between any two calls. Debug builds and simulations call it; a
    /// failure is a fault of this crate.
    pub fn check_invariants(&self) {
        self.streams.check_invariants();
        self.control.check_invariants();
        self.sealer.check_invariants();
        self.opener.check_invariants();
        let is_set = |timer| self.timers.get(timer).is_some();
        assert_eq!(is_set(Timer::Handshake), self.phase == Phase::Provisional);
        assert_eq!(is_set(Timer::Idle), self.is_open());
        assert_eq!(is_set(Timer::DrainStatus), self.phase == Phase::Draining);
        assert!(is_set(Timer::DrainStatus) || !is_set(Timer::DrainSilence));
        if self.is_open() {
            self.mtu.check_invariants(&self.timers);
            assert_eq!(self.timers.get(Timer::KeyDiscard), self.opener.previous_expires());
            assert!(is_set(Timer::Heartbeat) || self.is_heartbeat_due, "no heartbeat is planned");
            let awaits_peer = self.streams.has_unacked();
            assert!(is_set(Timer::Retransmit) || !awaits_peer, "nothing repeats what is lost");
            let owes = self.streams.owes_windows() || self.control.has_final_windows();
            assert!(is_set(Timer::Ack) || self.acks.is_due() || !owes, "a window is never written");
        } else {
            assert_eq!(self.streams.len(), 0);
            assert!(self.phase == Phase::Provisional || self.timers.next().is_none());
        }
        self.candidates.check_invariants();
        assert_eq!(self.timers.get(Timer::PathValidation), self.candidates.next_expiry());
    }
}

impl core::fmt::Debug for Session {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Session")
            .field("id", &self.id)
            .field("peer", &self.peer)
            .field("phase", &self.phase)
            .field("next_timer", &self.timers.next())
            .finish_non_exhaustive()
    }
}
