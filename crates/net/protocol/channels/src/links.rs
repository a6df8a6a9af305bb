//! Connections to other nodes, and a local queue that replaces the session for subscribers on this node.
//!
//! Invariants: local messages are handled in the order in which they were sent. Membership messages of a peer
//! are rate limited. A session that cannot take a membership message is closed, so that no message is missing.

use std::collections::VecDeque;

use bytes::Bytes;
use net_mesh_core::{
    Class, CloseReason, Cx, OpenError, ResetReason, SendError, StreamCapacity, StreamConfig,
    StreamMode, Subprotocol,
};
use net_types::limits::DEFAULT_STREAM_WINDOW_BYTES;
use net_types::{EntityId, IdMap, Instant, NodeId, SessionId, StreamId, TokenBucket};
use net_wire::limits::MAX_PAYLOAD_BYTES;

use crate::limits::{
    CHANNEL_HANDOVER_BYTES, CHANNEL_RESUME_INTERVAL, CHANNEL_WINDOW_BYTES, MAX_CHANNELS_PER_PEER,
    MEMBERSHIP_BURST, MEMBERSHIP_INTERVAL, WIDE_CHANNELS_PER_PEER,
};
use crate::{Credit, Membership, Reason};

/// Stands for the session with this node itself; no session has this id.
pub(crate) const OWN_SESSION: SessionId = SessionId(0);

/// The stream of a side's membership messages; ids 8 and 9 belong to channels.
const MEMBERSHIP_STREAM: u64 = 8;

/// A stream of a session.
pub(crate) type StreamKey = (SessionId, StreamId);

/// Whether both sides know the stream as that of membership messages.
pub(crate) fn is_membership(stream: StreamId) -> bool {
    stream.0 & !1 == MEMBERSHIP_STREAM
}

pub(crate) struct Peer {
    pub(crate) node: NodeId,
    pub(crate) entity: EntityId,
    is_initiator: bool,
    pace: TokenBucket,
    resumes: TokenBucket,
    /// Membership messages that did not fit.
    waiting: VecDeque<Bytes>,
}

impl Peer {
    /// The stream of this side's membership messages.
    fn membership_stream(&self) -> StreamId {
        StreamId(MEMBERSHIP_STREAM | u64::from(self.is_initiator))
    }
}

/// What this node says to itself.
pub(crate) enum OwnEvent {
    Membership(Membership),
    Data(StreamId, Bytes),
    Finished(StreamId),
    Reset(StreamId, ResetReason),
}

pub(crate) struct Links {
    own: EntityId,
    peers: IdMap<SessionId, Peer>,
    events: VecDeque<OwnEvent>,
    /// Bytes on own streams that are not read.
    unread: IdMap<StreamId, usize>,
    next_stream: u64,
}

impl Links {
    pub(crate) fn new(own: EntityId) -> Self {
        let peers = IdMap::default();
        let events = VecDeque::new();
        let unread = IdMap::default();
        let mut links = Self { own, peers, events, unread, next_stream: 1 };
        links.add(OWN_SESSION, own.node_id(), own, false);
        links
    }

    pub(crate) fn add(
        &mut self,
        session: SessionId,
        node: NodeId,
        entity: EntityId,
        is_initiator: bool,
    ) {
        let pace = TokenBucket::default();
        let resumes = TokenBucket::default();
        let waiting = VecDeque::new();
        self.peers.insert(session, Peer { node, entity, is_initiator, pace, resumes, waiting });
    }

    pub(crate) fn remove(&mut self, session: SessionId) {
        self.peers.remove(&session);
    }

    pub(crate) fn peer(&self, session: SessionId) -> Option<&Peer> {
        self.peers.get(&session)
    }

    pub(crate) fn sessions(&self) -> Vec<SessionId> {
        // In an order that does not depend on hashing.
        let mut sessions: Vec<_> = self.peers.keys().copied().collect();
        sessions.sort_unstable();
        sessions
    }

    /// The session in use for a node.
    pub(crate) fn session_of(&self, cx: &Cx<'_>, node: NodeId) -> Option<SessionId> {
        if node == self.own.node_id() {
            return Some(OWN_SESSION);
        }
        cx.live_session(node).filter(|session| self.peers.contains_key(session))
    }

    /// Whether a peer may send another membership message now.
    pub(crate) fn is_in_pace(&mut self, cx: &Cx<'_>, session: SessionId) -> bool {
        session == OWN_SESSION
            || self
                .peers
                .get_mut(&session)
                .is_some_and(|peer| peer.pace.take(cx.now(), MEMBERSHIP_INTERVAL, MEMBERSHIP_BURST))
    }

    /// Whether a peer may get events of a channel again that were sent on an earlier stream.
    pub(crate) fn may_resume(&mut self, now: Instant, session: SessionId) -> bool {
        let burst = MAX_CHANNELS_PER_PEER as u32;
        let peer = self.peers.get_mut(&session);
        peer.is_some_and(|peer| peer.resumes.take(now, CHANNEL_RESUME_INTERVAL, burst))
    }

    /// Sends a membership message.
    pub(crate) fn tell(&mut self, cx: &mut Cx<'_>, session: SessionId, message: Membership) {
        if session == OWN_SESSION {
            return self.events.push_back(OwnEvent::Membership(message));
        }
        let Some(peer) = self.peers.get_mut(&session) else { return };
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        peer.waiting.push_back(bytes.into());
        if peer.waiting.len() > MEMBERSHIP_BURST as usize {
            return cx.close_session(session, CloseReason::Overloaded);
        }
        self.tell_waiting(cx, session);
    }

    /// Refuses something. A peer that forges tokens loses its session: each of them costs a signature's check.
    pub(crate) fn refuse(
        &mut self,
        cx: &mut Cx<'_>,
        session: SessionId,
        refusal: Membership,
        reason: Reason,
    ) {
        self.tell(cx, session, refusal);
        if reason == Reason::Forged && session != OWN_SESSION {
            cx.close_session(session, CloseReason::Disconnected);
        }
    }

    /// Whether a peer has acknowledged every membership message; the session may have just ended.
    pub(crate) fn has_told_all(&self, cx: &Cx<'_>, session: SessionId) -> bool {
        self.peers.get(&session).is_some_and(|peer| {
            peer.waiting.is_empty()
                && cx.unacknowledged_bytes(session, peer.membership_stream()) == 0
        })
    }

    /// Sends the membership messages that waited for space.
    pub(crate) fn tell_waiting(&mut self, cx: &mut Cx<'_>, session: SessionId) {
        let Some(peer) = self.peers.get_mut(&session) else { return };
        let stream = peer.membership_stream();
        let config = StreamConfig {
            mode: StreamMode::ORDERED,
            subprotocol: Subprotocol::CHANNELS,
            ..StreamConfig::default()
        };
        if cx.ensure_stream(session, stream, config).is_err() {
            // The session is about to end.
            return peer.waiting.clear();
        }
        while let Some(message) = peer.waiting.front()
            && cx.send(session, stream, message.clone()) != Err(SendError::Backpressure)
        {
            peer.waiting.pop_front();
        }
    }

    /// Opens a stream for the events of a channel; `others` are those that the peer has.
    pub(crate) fn open(
        &mut self,
        cx: &mut Cx<'_>,
        session: SessionId,
        mode: StreamMode,
        class: Class,
        others: usize,
    ) -> Result<StreamId, OpenError> {
        if session == OWN_SESSION {
            let stream = StreamId(self.next_stream);
            self.next_stream += 1;
            self.unread.insert(stream, 0);
            return Ok(stream);
        }
        let window_bytes = if others < WIDE_CHANNELS_PER_PEER {
            CHANNEL_WINDOW_BYTES
        } else {
            DEFAULT_STREAM_WINDOW_BYTES
        };
        let subprotocol = Subprotocol::CHANNELS;
        let config =
            StreamConfig { mode, class, window_bytes, subprotocol, ..StreamConfig::default() };
        cx.open_stream(session, config)
    }

    /// The longest message that a stream takes in one packet, if it takes one now.
    #[inline]
    pub(crate) fn space(&self, cx: &Cx<'_>, stream_key: StreamKey) -> Option<usize> {
        let space = self.waiting(cx, stream_key)?;
        let is_own = stream_key.0 == OWN_SESSION;
        let limit = if is_own { CHANNEL_WINDOW_BYTES as usize } else { CHANNEL_HANDOVER_BYTES };
        (space.queued_bytes < limit).then_some(space.packet_bytes)
    }

    /// What waits on a stream.
    #[inline]
    pub(crate) fn waiting(
        &self,
        cx: &Cx<'_>,
        (session, stream): StreamKey,
    ) -> Option<StreamCapacity> {
        if session != OWN_SESSION {
            return cx.stream_capacity(session, stream);
        }
        let queued_bytes = *self.unread.get(&stream)?;
        let untaken_bytes = queued_bytes;
        let packet_bytes = MAX_PAYLOAD_BYTES;
        Some(StreamCapacity { queued_bytes, untaken_bytes, packet_bytes })
    }

    /// Sends a frame or a note; false if there is no space, or no stream.
    #[inline]
    pub(crate) fn send(&mut self, cx: &mut Cx<'_>, stream_key: StreamKey, bytes: Bytes) -> bool {
        let (session, stream) = stream_key;
        if session != OWN_SESSION {
            return cx.send(session, stream, bytes).is_ok();
        }
        let Some(unread) = self.unread.get_mut(&stream) else { return false };
        *unread += bytes.len();
        self.events.push_back(OwnEvent::Data(stream, bytes));
        true
    }

    /// Ends a stream after everything that was sent.
    pub(crate) fn finish(&mut self, cx: &mut Cx<'_>, (session, stream): StreamKey) {
        if session == OWN_SESSION {
            return self.events.push_back(OwnEvent::Finished(stream));
        }
        cx.finish_stream(session, stream);
    }

    /// Ends a stream at once.
    pub(crate) fn reset(&mut self, cx: &mut Cx<'_>, stream_key: StreamKey, reason: ResetReason) {
        let (session, stream) = stream_key;
        if session == OWN_SESSION {
            self.unread.remove(&stream);
            return self.events.push_back(OwnEvent::Reset(stream, reason));
        }
        cx.reset_stream(session, stream, reason);
    }

    /// Returns the credit of a message that was read.
    pub(crate) fn consume(&mut self, cx: &mut Cx<'_>, credit: Credit) {
        let Credit { session, stream, bytes } = credit;
        if session != OWN_SESSION {
            return cx.consume(session, stream, bytes);
        }
        if let Some(unread) = self.unread.get_mut(&stream) {
            *unread = unread.saturating_sub(bytes as usize);
        }
    }

    /// An own stream has ended, and everything on it was handled.
    pub(crate) fn forget(&mut self, stream: StreamId) {
        self.unread.remove(&stream);
    }

    pub(crate) fn next_own(&mut self) -> Option<OwnEvent> {
        self.events.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_continues_each_channel_once_and_then_a_few() {
        let entity = EntityId([1; 32]);
        let session = SessionId(7);
        let mut links = Links::new(entity);
        links.add(session, entity.node_id(), entity, true);
        let mut resumed = |now| (0..5_000).filter(|_| links.may_resume(now, session)).count();
        let now = Instant::ZERO + CHANNEL_RESUME_INTERVAL * 100_000;
        assert_eq!(resumed(now), MAX_CHANNELS_PER_PEER);
        assert_eq!(resumed(now + CHANNEL_RESUME_INTERVAL * 3), 3);
    }
}
