//! The streams of a session, with everything that is counted over all of them.
//!
//! The table has one entry for each kind of event: what the application asks for, a data packet, a
//! piece, a window record, a NACK, a reset, a timer, the next packet to send. Each leaves the table
//! consistent and returns what the session does next; messages and other events go to the
//! [`Context`].
//!
//! [`Streams::check_invariants`] asserts these invariants:
//!
//! - The totals match the streams.
//! - A stream that can send is scheduled, or waits for buffer space at the peer.
//! - A stream is in the list of pending windows, and in the list of NACKs, at most once and exactly if it is
//!   marked so.

mod ended;
mod receive;
mod resets;
mod schedule;
#[cfg(test)]
mod tests;
mod transmit;

use core::time::Duration;
use std::collections::VecDeque;

use net_types::limits::{MAX_PEER_STREAMS, MAX_PEER_WINDOW_BYTES, MAX_SESSION_QUEUE_BYTES};
use net_types::{IdMap, Instant, StreamId};
use net_wire::{ResetReason, StreamReset, StreamWindow};

use crate::acks::AckRequest;
use crate::limits::{MAX_GROWN_WINDOW_BYTES, MAX_STREAMS};
use crate::reassembly::Counted;
use crate::recv::RecvStream;
use crate::send::{QueueError, SendStream};
use crate::{Context, Event, Memory, OpenError, SendError, StreamConfig, StreamEvent, Undelivered};
use ended::EndedStreams;
pub(crate) use ended::{GONE, gone};
pub(crate) use receive::Replies;
use resets::Resets;
use schedule::Schedule;

/// First id of streams that applications open; lower ones are known by convention.
const FIRST_DYNAMIC_ID: u64 = 16;

/// Space in the session's queue for which refused streams are told of it, at least: one for each packet would
/// have all of them try for the same slot.
const QUEUE_STEP_BYTES: usize = 64 << 10;

/// Maximum number of reports of gaps that may leave at once: two of everything that a stream can miss.
const MAX_REPORTS: u32 = 64;

/// Both halves of a stream.
struct Stream {
    id: StreamId,
    send: SendStream,
    recv: RecvStream,
    /// Whether the end of the peer's half was reported.
    is_finish_reported: bool,
    /// Whether the flush of this side's half was reported.
    is_flush_reported: bool,
    /// When its gaps were last reported to the peer.
    nacked_at: Option<Instant>,
    /// When data was last sent or received on it.
    last_used: Instant,
    is_from_peer: bool,
    /// Whether it is in the line of its class.
    is_ready: bool,
    /// Whether it waits until the peer has buffer space for its next message.
    is_waiting: bool,
    /// Whether its window is in the list of those that the peer is owed.
    is_dirty: bool,
    /// Whether it is in the list of those with gaps to report.
    is_nack_due: bool,
    /// Where the next report of gaps begins: what is below is in reports that were sent.
    nacked_below: u64,
    /// Bytes that it may send in this round of its class.
    deficit: i64,
    /// Its part of the table's sums.
    sums: Sums,
}

impl Stream {
    /// An event of this stream for the session's owner.
    fn event(&self, event: StreamEvent) -> Event {
        let subprotocol = self.send.config.subprotocol;
        Event::Stream { stream_id: self.id, subprotocol, event }
    }

    fn has_undelivered(&self) -> bool {
        self.send.config.mode.is_reliable && !self.send.is_idle()
    }

    fn new(id: StreamId, config: StreamConfig, is_ours: bool) -> Self {
        Self {
            id,
            send: SendStream::new(config, is_ours),
            recv: RecvStream::new(config.mode, config.window_bytes),
            is_finish_reported: false,
            is_flush_reported: false,
            nacked_at: None,
            last_used: Instant::ZERO,
            is_from_peer: !is_ours,
            is_ready: false,
            is_waiting: false,
            is_dirty: false,
            is_nack_due: false,
            nacked_below: 0,
            deficit: 0,
            sums: Sums::default(),
        }
    }
}

/// The counters of one stream, or of all streams.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Sums {
    /// Bytes that wait to be sent.
    queued_bytes: usize,
    /// Bytes that wait or are not acknowledged.
    undelivered_bytes: usize,
    /// Bytes that the application has not taken.
    unread_bytes: usize,
    /// Packets under way, and their bytes.
    packets: u32,
    flying_bytes: usize,
    /// Streams whose oldest packet is to be sent again.
    stalled: u32,
    /// Bytes that the peer counts for incomplete messages.
    begun_bytes: usize,
    /// Bytes counted for what cannot be delivered yet.
    buffered: Counted,
    /// Bytes by which windows are wider than when their streams were opened.
    grown_bytes: usize,
}

impl Sums {
    fn of(send: &SendStream, recv: &RecvStream) -> Self {
        Self {
            grown_bytes: (recv.window_bytes() - send.config.window_bytes) as usize,
            queued_bytes: send.queued_bytes(),
            undelivered_bytes: send.undelivered_bytes(),
            unread_bytes: recv.unread_bytes(),
            packets: send.in_flight().packets,
            flying_bytes: send.in_flight().bytes,
            stalled: send.is_head_lost().into(),
            begun_bytes: send.begun_bytes(),
            buffered: recv.buffered(),
        }
    }

    fn add(&mut self, other: Self) {
        self.queued_bytes += other.queued_bytes;
        self.undelivered_bytes += other.undelivered_bytes;
        self.unread_bytes += other.unread_bytes;
        self.packets += other.packets;
        self.flying_bytes += other.flying_bytes;
        self.stalled += other.stalled;
        self.begun_bytes += other.begun_bytes;
        self.buffered.add(other.buffered);
        self.grown_bytes += other.grown_bytes;
    }

    fn remove(&mut self, other: Self) {
        self.queued_bytes -= other.queued_bytes;
        self.undelivered_bytes -= other.undelivered_bytes;
        self.unread_bytes -= other.unread_bytes;
        self.packets -= other.packets;
        self.flying_bytes -= other.flying_bytes;
        self.stalled -= other.stalled;
        self.begun_bytes -= other.begun_bytes;
        self.buffered.remove(other.buffered);
        self.grown_bytes -= other.grown_bytes;
    }
}

/// The streams of a session.
pub(crate) struct Streams {
    is_initiator: bool,
    slots: Vec<Option<Stream>>,
    free: Vec<usize>,
    by_id: IdMap<StreamId, usize>,
    next_id: u64,
    /// Streams that the peer opened, and the sum of their windows.
    from_peer: usize,
    peer_window_bytes: usize,
    sums: Sums,
    schedule: Schedule,
    /// Streams whose windows the peer is owed.
    dirty: Vec<usize>,
    /// Streams with gaps to report.
    nacks: VecDeque<usize>,
    /// Reports that may leave: one for each packet that came. They are beside the congestion window, and a peer
    /// that leaves gaps on all streams could ask for any number.
    reports_left: u32,
    ended: EndedStreams,
    resets: Resets,
    /// When a stream of the peer's that is idle is looked for next, after none was found.
    next_eviction: Instant,
    /// Whether a message was refused because the whole session's queue was full.
    is_queue_refused: bool,
    /// Whether a stream began to wait for credit, which the retransmission timer asks for again.
    is_credit_awaited: bool,
}

impl Streams {
    pub(crate) fn new(is_initiator: bool) -> Self {
        Self {
            is_initiator,
            slots: Vec::new(),
            free: Vec::new(),
            by_id: IdMap::default(),
            next_id: FIRST_DYNAMIC_ID | u64::from(is_initiator),
            from_peer: 0,
            peer_window_bytes: 0,
            sums: Sums::default(),
            schedule: Schedule::default(),
            dirty: Vec::new(),
            nacks: VecDeque::new(),
            reports_left: 0,
            ended: EndedStreams::default(),
            resets: Resets::default(),
            next_eviction: Instant::ZERO,
            is_queue_refused: false,
            is_credit_awaited: false,
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::new(self.is_initiator);
    }

    /// Open streams.
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Packets of all streams that are under way.
    pub(crate) fn packets_in_flight(&self) -> u32 {
        self.sums.packets
    }

    /// Their bytes on the path.
    pub(crate) fn bytes_in_flight(&self) -> usize {
        self.sums.flying_bytes
    }

    /// Whether nothing of this side's is under way and nothing of the peer's is missing.
    pub(crate) fn is_idle(&self) -> bool {
        self.iter().all(|s| s.send.is_idle() && s.recv.is_idle())
    }

    /// Whether a packet or a reset that was sent is not acknowledged.
    pub(crate) fn has_unacked(&self) -> bool {
        self.resets.has_sent() || self.iter().any(|s| s.send.has_unacked())
    }

    /// What all streams hold.
    pub(crate) fn memory(&self) -> Memory {
        let Sums { undelivered_bytes, unread_bytes, buffered, .. } = self.sums;
        let incomplete = buffered.held + buffered.unpaid;
        let streams =
            (self.slots.len() + self.resets.len()) * size_of::<Stream>() + self.ended.bytes();
        Memory { unsent: undelivered_bytes, unread: unread_bytes, incomplete, streams }
    }

    /// What the peer has not acknowledged, of one stream or of all.
    pub(crate) fn undelivered(&self, only: Option<StreamId>) -> Undelivered {
        let is_asked = |s: &&Stream| only.is_none_or(|id| s.id == id) && s.has_undelivered();
        self.iter().filter(is_asked).fold(Undelivered::NONE, |sum, s| Undelivered {
            streams: sum.streams + 1,
            bytes: sum.bytes + s.send.undelivered_message_bytes(),
        })
    }

    /// Bytes that are undelivered on each stream that has any.
    pub(crate) fn left(&self) -> Vec<(StreamId, usize)> {
        let left = self.iter().filter(|s| s.has_undelivered());
        left.map(|s| (s.id, s.send.undelivered_message_bytes())).collect()
    }

    /// Bytes of messages that the peer has not acknowledged on a stream, or had not when this side reset it.
    pub(crate) fn unacknowledged_bytes(&self, id: StreamId) -> usize {
        let stream = self.find(id).and_then(|slot| self.get(slot));
        stream.map_or_else(
            || self.resets.unacknowledged_bytes(id),
            |s| s.send.undelivered_message_bytes(),
        )
    }

    /// Bytes that wait on a stream to be sent, and those that the peer's application has not taken.
    pub(crate) fn waiting_on(&self, id: StreamId) -> Option<(usize, usize)> {
        let send = &self.get(self.find(id)?)?.send;
        Some((send.queued_bytes(), send.untaken_bytes()))
    }

    pub(crate) fn open(&mut self, config: StreamConfig) -> Result<StreamId, OpenError> {
        let id = StreamId(self.next_id);
        self.insert(id, config, true).ok_or(OpenError::TooManyStreams)?;
        self.next_id += 2;
        Ok(id)
    }

    pub(crate) fn ensure(&mut self, id: StreamId, config: StreamConfig) -> Result<(), OpenError> {
        if self.find(id).is_some() {
            return Ok(());
        }
        self.insert(id, config, true).map(drop).ok_or(OpenError::TooManyStreams)
    }

    /// Queues a message of at most `len` bytes, which `push` gives to the sending half.
    pub(crate) fn send(
        &mut self,
        id: StreamId,
        len: usize,
        push: impl FnOnce(&mut SendStream) -> Result<(), QueueError>,
    ) -> Result<(), SendError> {
        let slot = self.find(id).ok_or(SendError::StreamClosed)?;
        let has_queue_space = self.has_queue_space(len);
        let stream = self.get_mut(slot).ok_or(SendError::StreamClosed)?;
        if !has_queue_space {
            stream.send.refused = Some(len);
            self.is_queue_refused = true;
            return Err(SendError::Backpressure);
        }
        push(&mut stream.send).map_err(|e| match e {
            QueueError::Full => SendError::Backpressure,
            QueueError::TooLarge => SendError::TooLarge,
            QueueError::Finished => SendError::StreamClosed,
        })?;
        let is_blocked = stream.send.is_blocked();
        self.is_credit_awaited |= is_blocked;
        self.settle(slot);
        Ok(())
    }

    /// Returns the credit of `bytes` that the application took.
    pub(crate) fn consume(
        &mut self,
        now: Instant,
        rtt: Duration,
        id: StreamId,
        bytes: u32,
    ) -> AckRequest {
        let mut ack = AckRequest::default();
        if let Some(slot) = self.find(id)
            && let Some(stream) = self.get_mut(slot)
        {
            stream.recv.consume(bytes);
            self.widen(now, rtt, slot);
            self.recount(slot);
            self.owe_window(slot, &mut ack);
        }
        ack
    }

    /// Widens the window of a stream that it limits, as far as the session's budget allows.
    fn widen(&mut self, now: Instant, rtt: Duration, slot: usize) {
        let total = self.peer_window_bytes + self.sums.grown_bytes;
        let Some(stream) = self.get_mut(slot) else { return };
        let more = stream.recv.window_bytes() as usize;
        if stream.recv.is_narrow(now, rtt) && total + more <= MAX_GROWN_WINDOW_BYTES {
            stream.recv.widen();
        }
    }

    /// Ends the sending half after everything queued.
    pub(crate) fn finish(&mut self, id: StreamId) {
        if let Some(slot) = self.find(id)
            && let Some(stream) = self.get_mut(slot)
        {
            stream.send.finish();
            self.settle(slot);
        }
    }

    /// Ends both halves at once, and tells the peer.
    pub(crate) fn reset(&mut self, ctx: &mut Context<'_>, id: StreamId, reason: ResetReason) {
        if let Some(slot) = self.find(id) {
            self.end(ctx, slot, reason, false);
        }
    }

    /// The next stream whose end the peer is to hear of.
    pub(crate) fn next_reset(&mut self, now: Instant) -> Option<StreamReset> {
        self.resets.next(now)
    }

    /// A packet of the peer came.
    pub(crate) fn note_received(&mut self) {
        self.reports_left = (self.reports_left + 1).min(MAX_REPORTS);
    }

    /// Whether a stream began to wait for credit since the last call.
    pub(crate) fn take_credit_awaited(&mut self) -> bool {
        core::mem::take(&mut self.is_credit_awaited)
    }

    fn find(&self, id: StreamId) -> Option<usize> {
        self.by_id.get(&id).copied()
    }

    fn get(&self, slot: usize) -> Option<&Stream> {
        self.slots.get(slot)?.as_ref()
    }

    fn get_mut(&mut self, slot: usize) -> Option<&mut Stream> {
        self.slots.get_mut(slot)?.as_mut()
    }

    fn iter(&self) -> impl Iterator<Item = &Stream> {
        self.slots.iter().flatten()
    }

    /// Whether this side would have opened a stream with this id.
    fn is_ours(&self, id: StreamId) -> bool {
        id.opened_by(self.is_initiator)
    }

    /// A stream that the peer opened, unless it has too many.
    fn accept(&mut self, id: StreamId, config: StreamConfig) -> Option<usize> {
        if !self.has_space_for(config.window_bytes) || !self.ended.see(id) {
            return None;
        }
        let slot = self.insert(id, config, false)?;
        self.from_peer += 1;
        self.peer_window_bytes += config.window_bytes as usize;
        Some(slot)
    }

    /// Whether the peer may open another stream with this window.
    fn has_space_for(&self, window_bytes: u32) -> bool {
        self.from_peer < MAX_PEER_STREAMS
            && self.has_slot()
            && self.peer_window_bytes + self.sums.grown_bytes + window_bytes as usize
                <= MAX_PEER_WINDOW_BYTES
    }

    /// Whether there is capacity for another stream, and later for its reset.
    fn has_slot(&self) -> bool {
        self.by_id.len() + self.resets.len() < MAX_STREAMS
    }

    fn insert(&mut self, id: StreamId, config: StreamConfig, is_ours: bool) -> Option<usize> {
        if !self.has_slot() {
            return None;
        }
        let slot = self.free.pop().unwrap_or_else(|| {
            if self.slots.len() == self.slots.capacity() {
                // Most sessions have one stream or two, and a slot is large.
                self.slots.reserve_exact(self.slots.len().max(1));
            }
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some(Stream::new(id, config, is_ours));
        self.by_id.insert(id, slot);
        Some(slot)
    }

    /// Ends a stream by force, and tells the peer unless it did so.
    fn end(&mut self, ctx: &mut Context<'_>, slot: usize, reason: ResetReason, by_peer: bool) {
        let Some(stream) = self.get(slot) else { return };
        let stream_id = stream.id;
        let event = stream.event(StreamEvent::Reset { reason, by_peer });
        let left = self.unacknowledged_bytes(stream_id);
        self.remove(slot, gone(stream_id));
        ctx.counters.stream_reset(reason);
        ctx.events.push_back(event);
        self.tell_writable(ctx);
        if !by_peer {
            self.resets.add(stream_id, reason, left);
        }
    }

    /// Removes a stream whose halves have both ended; returns its final window.
    fn remove_if_done(&mut self, slot: usize) -> Option<StreamWindow> {
        let is_done = |s: &&Stream| s.is_finish_reported && s.send.is_flushed();
        let stream = self.get(slot).filter(is_done)?;
        let window = stream.recv.window(stream.id);
        self.remove(slot, window);
        Some(window)
    }

    /// Removes a stream. Late packets of the peer are answered with its final window.
    fn remove(&mut self, slot: usize, final_window: StreamWindow) {
        let Some(stream) = self.slots.get_mut(slot).and_then(Option::take) else { return };
        self.by_id.remove(&stream.id);
        self.free.push(slot);
        self.sums.remove(stream.sums);
        if stream.is_dirty {
            self.dirty.retain(|s| *s != slot);
        }
        if stream.is_nack_due {
            self.nacks.retain(|s| *s != slot);
        }
        self.schedule.remove(slot, &stream);
        self.wake_waiting();
        if stream.is_from_peer {
            self.from_peer -= 1;
            self.peer_window_bytes -= stream.send.config.window_bytes as usize;
        }
        self.ended.remember(final_window);
    }

    /// Counts what the stream holds now; returns whether the peer counts less than before.
    fn recount(&mut self, slot: usize) -> bool {
        let Some(stream) = self.slots.get_mut(slot).and_then(Option::as_mut) else { return false };
        let before = stream.sums;
        let after = Sums::of(&stream.send, &stream.recv);
        stream.sums = after;
        self.sums.remove(before);
        self.sums.add(after);
        after.begun_bytes < before.begun_bytes
    }

    /// Reports buffer space to the streams that were refused because the session's queue was full.
    fn tell_writable(&mut self, ctx: &mut Context<'_>) {
        if !self.is_queue_refused || !self.has_queue_space(QUEUE_STEP_BYTES) {
            return;
        }
        self.is_queue_refused = false;
        for slot in 0..self.slots.len() {
            self.tell_stream_writable(ctx, slot);
        }
    }

    fn tell_stream_writable(&mut self, ctx: &mut Context<'_>, slot: usize) {
        let Some(stream) = self.get(slot).filter(|s| s.send.has_space()) else { return };
        let Some(len) = stream.send.refused else { return };
        if !self.has_queue_space(len.max(QUEUE_STEP_BYTES)) {
            // Other streams are to make the space, and this one may have nothing more to send.
            self.is_queue_refused = true;
        } else if let Some(stream) = self.get_mut(slot) {
            stream.send.refused = None;
            ctx.events.push_back(stream.event(StreamEvent::Writable));
        }
    }

    /// Whether the session takes a message of `len` bytes. A single message of any length fits.
    fn has_queue_space(&self, len: usize) -> bool {
        let queued = self.sums.queued_bytes;
        queued == 0 || queued + len <= MAX_SESSION_QUEUE_BYTES
    }

    /// Asserts the module's invariants.
    pub(crate) fn check_invariants(&self) {
        let mut sums = Sums::default();
        let mut from_peer = 0;
        let mut peer_window_bytes = 0;
        let mut ready = 0;
        let mut waiting = 0;
        let mut dirty = 0;
        let mut nacks = 0;
        for (slot, stream) in self.slots.iter().enumerate() {
            let Some(stream) = stream else { continue };
            stream.send.check_invariants();
            stream.recv.check_invariants();
            assert_eq!(self.by_id.get(&stream.id), Some(&slot), "{} is not found", stream.id);
            let counted = Sums::of(&stream.send, &stream.recv);
            assert_eq!(stream.sums, counted, "{} is not counted as it is", stream.id);
            sums.add(counted);
            from_peer += usize::from(stream.is_from_peer);
            if stream.is_from_peer {
                peer_window_bytes += stream.send.config.window_bytes as usize;
            }
            ready += usize::from(stream.is_ready);
            dirty += usize::from(stream.is_dirty);
            nacks += usize::from(stream.is_nack_due);
            waiting += usize::from(stream.is_waiting);
            let is_in_line = stream.is_ready || stream.is_waiting;
            assert!(is_in_line || !stream.send.is_sendable(), "{} is not in line", stream.id);
        }
        assert_eq!(self.sums, sums);
        assert_eq!((self.from_peer, self.peer_window_bytes), (from_peer, peer_window_bytes));
        assert_eq!(self.by_id.len() + self.free.len(), self.slots.len());
        assert_eq!(self.dirty.len(), dirty);
        assert!(self.dirty.iter().all(|slot| is(&self.slots, *slot, |s| s.is_dirty)));
        assert_eq!(self.nacks.len(), nacks);
        assert!(self.nacks.iter().all(|slot| is(&self.slots, *slot, |s| s.is_nack_due)));
        self.schedule.check_invariants(&self.slots, ready, waiting);
        self.ended.check_invariants();
        self.resets.check_invariants();
        assert!(self.by_id.len() + self.resets.len() <= MAX_STREAMS);
    }
}

/// Whether the slot has a stream of which `holds` is true.
fn is(slots: &[Option<Stream>], slot: usize, holds: impl FnOnce(&Stream) -> bool) -> bool {
    slots.get(slot).and_then(Option::as_ref).is_some_and(holds)
}

/// Whether the id is one of those that a side hands out in ascending order.
fn is_dynamic(id: StreamId) -> bool {
    !id.is_channel() && id.0 >= FIRST_DYNAMIC_ID
}
