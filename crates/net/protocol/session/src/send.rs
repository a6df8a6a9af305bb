//! The sending half of a stream: its queue, its packets in flight, and its flow control. Credit counts payload
//! bytes plus an overhead per message ([`window_cost`]).
//!
//! Invariants: a sequence names one packet of the stream, and a resend carries the same bytes under
//! it; a reliable packet is kept until it is acknowledged; what is outstanding stays within the
//! peer's window, except for one packet of a stream that has nothing else outstanding.

mod body;
mod flight;
mod timers;

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use net_types::Instant;
use net_types::limits::MAX_MESSAGE_BYTES;
use net_wire::push_event_with;

use crate::StreamConfig;
use crate::congestion::Stamp;
use crate::limits::{MAX_REORDER_PACKETS, MAX_STREAM_QUEUE_PACKETS, MAX_STREAM_WINDOW_BYTES};
use crate::reassembly::first_charge;
pub(crate) use body::{Body, whole_message_bytes, window_cost};
use body::{EVENT_PREFIX, RIDER_BYTES, fragmentation, packed_message_bytes};
pub(crate) use flight::{Acked, Arrived, InFlight, LostPackets};
use flight::{Lost, Sent, State};
pub(crate) use timers::Resend;
use timers::WindowProbe;

#[cfg(test)]
mod tests;

enum Queued {
    Packed { payload: Vec<u8>, events: u16 },
    Long { message: Bytes, offset: usize, fragment_bytes: usize, index: u16, count: u16 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fin {
    Open,
    Wanted,
    Sent,
}

/// Why a message was not queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueueError {
    Full,
    TooLarge,
    Finished,
}

pub(crate) struct SendStream {
    pub(crate) config: StreamConfig,
    /// What the peer allows to be outstanding.
    window_bytes: u32,
    queue: VecDeque<Queued>,
    queued_bytes: usize,
    in_flight: VecDeque<Sent>,
    base: u64,
    lost: BTreeSet<u64>,
    sent_bytes: u64,
    consumed_bytes: u64,
    unacked_bytes: usize,
    /// Bytes that the peer counts for each incomplete message, in the order they began.
    begun: VecDeque<usize>,
    begun_bytes: usize,
    /// Packets in the state of being under way.
    flying: InFlight,
    /// Packets from here on tell the round trip when they are acknowledged. A loss on an unreliable
    /// stream keeps back the acknowledgement of what was under way with it.
    sample_from: u64,
    /// When something was last acknowledged: timers run from then on (RFC 6298, 5.3).
    progress_at: Instant,
    /// Timeouts since the peer's last window of the stream.
    timeouts: u32,
    /// End of what reports of gaps described, and when all of one was last looked at.
    reported_below: u64,
    reported_at: Instant,
    is_open_acked: bool,
    fin: Fin,
    probe: Option<WindowProbe>,
    /// Bytes of the message that was refused last, until its sender is told of buffer space.
    pub(crate) refused: Option<usize>,
}

/// Whether a packet with so many messages takes one more: a packet counts no more than a quarter of the
/// window for them, or a stream of short messages would wait for each packet's acknowledgement.
fn can_pack_another(messages: u16, window_bytes: u32) -> bool {
    messages < u16::MAX && window_cost(0, messages) < window_bytes as usize / 4
}

impl SendStream {
    /// `must_announce` is whether packets carry the open block until one is acknowledged.
    pub(crate) fn new(config: StreamConfig, must_announce: bool) -> Self {
        Self {
            config,
            window_bytes: config.window_bytes,
            queue: VecDeque::new(),
            queued_bytes: 0,
            in_flight: VecDeque::new(),
            base: 0,
            lost: BTreeSet::new(),
            sent_bytes: 0,
            consumed_bytes: 0,
            unacked_bytes: 0,
            begun: VecDeque::new(),
            begun_bytes: 0,
            flying: InFlight::default(),
            sample_from: 0,
            progress_at: Instant::ZERO,
            timeouts: 0,
            reported_below: 0,
            reported_at: Instant::ZERO,
            is_open_acked: !must_announce,
            fin: Fin::Open,
            probe: None,
            refused: None,
        }
    }

    /// Asserts that the sums are those of the queue and of the flight.
    pub(crate) fn check_invariants(&self) {
        let queued = self.queue.iter().map(|queued| match queued {
            Queued::Packed { payload, .. } => payload.len(),
            Queued::Long { message, offset, .. } => message.len() - offset,
        });
        assert_eq!(self.queued_bytes, queued.sum::<usize>());
        let mut flying = InFlight::default();
        for sent in self.in_flight.iter().filter(|s| s.state == State::InFlight) {
            flying.take_off(&sent.body);
        }
        assert_eq!(self.flying, flying);
        let unacked = self.in_flight.iter().map(|s| s.body.cost()).sum::<usize>();
        assert_eq!(self.unacked_bytes, unacked);
        assert_eq!(self.begun_bytes, self.begun.iter().sum::<usize>());
        assert!(self.consumed_bytes <= self.sent_bytes);
        let lost = (self.base..).zip(&self.in_flight).filter(|(_, s)| s.state == State::Lost);
        assert!(lost.map(|(sequence, _)| sequence).eq(self.lost.iter().copied()));
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    /// Bytes that the peer's application has not taken, and what they cost beside; at least those that wait.
    pub(crate) fn untaken_bytes(&self) -> usize {
        self.queued_bytes + (self.sent_bytes - self.consumed_bytes) as usize
    }

    /// Bytes that wait or are not acknowledged, and what they cost beside.
    pub(crate) fn undelivered_bytes(&self) -> usize {
        self.queued_bytes + self.unacked_bytes
    }

    /// Bytes of the messages that wait or are not acknowledged, by a look at each packet.
    pub(crate) fn undelivered_message_bytes(&self) -> usize {
        let queued = self.queue.iter().map(|queued| match queued {
            Queued::Packed { payload, events } => packed_message_bytes(payload, *events),
            Queued::Long { message, offset, .. } => message.len() - offset,
        });
        queued.chain(self.in_flight.iter().map(|sent| sent.body.message_bytes())).sum()
    }

    fn check(&mut self, len: usize) -> Result<(), QueueError> {
        if self.fin != Fin::Open {
            return Err(QueueError::Finished);
        }
        if len > MAX_MESSAGE_BYTES {
            return Err(QueueError::TooLarge);
        }
        if self.queue.len() >= MAX_STREAM_QUEUE_PACKETS {
            self.refused = Some(len);
            return Err(QueueError::Full);
        }
        Ok(())
    }

    /// Whether a stream that refused a message has enough buffer space to report it.
    pub(crate) fn has_space(&self) -> bool {
        self.queue.len() <= MAX_STREAM_QUEUE_PACKETS / 2
    }

    /// Queues a message that `write` appends, at most `len` bytes long. Short messages join the
    /// last waiting packet.
    pub(crate) fn queue_with(
        &mut self,
        len: usize,
        payload_cap: usize,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), QueueError> {
        let space = payload_cap - RIDER_BYTES;
        if EVENT_PREFIX + len > space {
            self.check(len)?;
            let mut message = Vec::with_capacity(len);
            write(&mut message);
            return self.queue_bytes(Bytes::from(message), payload_cap);
        }
        if let Some(Queued::Packed { payload, events }) = self.queue.back_mut()
            && payload.len() + EVENT_PREFIX + len <= space
            && can_pack_another(*events, self.window_bytes)
            && self.fin == Fin::Open
        {
            let before = payload.len();
            push_event_with(payload, write);
            *events += 1;
            self.queued_bytes += payload.len() - before;
            return Ok(());
        }
        self.check(len)?;
        let mut payload = Vec::with_capacity((EVENT_PREFIX + len).max(256).min(space));
        push_event_with(&mut payload, write);
        self.queued_bytes += payload.len();
        self.queue.push_back(Queued::Packed { payload, events: 1 });
        Ok(())
    }

    /// Queues a message without copying it, unless others have space in a packet with it.
    pub(crate) fn queue_bytes(
        &mut self,
        message: Bytes,
        payload_cap: usize,
    ) -> Result<(), QueueError> {
        if message.len() <= whole_message_bytes(payload_cap) / 8 * 7 {
            return self.queue_with(message.len(), payload_cap, |out| {
                out.extend_from_slice(&message);
            });
        }
        self.check(message.len())?;
        let (fragment_bytes, count) = fragmentation(message.len(), payload_cap);
        self.queued_bytes += message.len();
        self.queue.push_back(Queued::Long { message, offset: 0, fragment_bytes, index: 0, count });
        Ok(())
    }

    /// The path's packets have another size: messages that did not start are cut again.
    pub(crate) fn refit(&mut self, payload_cap: usize) {
        for queued in &mut self.queue {
            if let Queued::Long { message, fragment_bytes, index: 0, count, .. } = queued {
                (*fragment_bytes, *count) = fragmentation(message.len(), payload_cap);
            }
        }
    }

    /// Asks for the stream's end after everything queued.
    pub(crate) fn finish(&mut self) {
        if self.fin == Fin::Open {
            self.fin = Fin::Wanted;
        }
    }

    /// Whether the end was sent and everything is acknowledged.
    pub(crate) fn is_flushed(&self) -> bool {
        self.fin == Fin::Sent && self.in_flight.is_empty() && self.queue.is_empty()
    }

    /// Whether nothing waits and everything is acknowledged.
    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && self.queue.is_empty() && self.fin != Fin::Wanted
    }

    pub(crate) fn has_unacked(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Packets that the congestion window counts.
    pub(crate) fn in_flight(&self) -> InFlight {
        self.flying
    }

    /// Whether the oldest packet is to be sent again: nothing moves before it arrives, so it does
    /// not wait for the congestion window (RFC 5681, fast retransmit).
    pub(crate) fn is_head_lost(&self) -> bool {
        self.lost.first() == Some(&self.base)
    }

    /// The peer allows so much to be outstanding. True if that is more than before.
    pub(crate) fn widen(&mut self, window_bytes: u32) -> bool {
        let before = self.window_bytes;
        self.window_bytes = before.max(window_bytes.min(MAX_STREAM_WINDOW_BYTES));
        self.window_bytes > before
    }

    /// Bytes that the peer counts for incomplete messages.
    pub(crate) fn begun_bytes(&self) -> usize {
        self.begun_bytes
    }

    /// What the peer will count in addition when the next packet is sent.
    pub(crate) fn next_charge(&self) -> usize {
        match self.queue.front() {
            Some(Queued::Long { fragment_bytes, index: 0, count, .. }) if self.lost.is_empty() => {
                first_charge(*count, *fragment_bytes)
            }
            _ => 0,
        }
    }

    fn is_reliable(&self) -> bool {
        self.config.mode.is_reliable
    }

    /// What the next packet will count in the window.
    fn next_cost(&self) -> Option<usize> {
        match self.queue.front() {
            Some(Queued::Packed { payload, events }) => Some(window_cost(payload.len(), *events)),
            Some(Queued::Long { message, offset, fragment_bytes, count, .. }) => {
                let bytes = EVENT_PREFIX + (message.len() - offset).min(*fragment_bytes);
                Some(window_cost(bytes, u16::from(*count <= 1)))
            }
            // The end of an unreliable stream waits until the rest is acknowledged or given up, so
            // that it settles what the peer may still expect.
            None if self.fin == Fin::Wanted && (self.is_reliable() || !self.has_unacked()) => {
                Some(0)
            }
            None => None,
        }
    }

    fn has_credit(&self, cost: usize) -> bool {
        let outstanding = if self.is_reliable() {
            self.sent_bytes - self.consumed_bytes
        } else {
            self.unacked_bytes as u64
        };
        cost == 0 || outstanding == 0 || outstanding + cost as u64 <= u64::from(self.window_bytes)
    }

    /// Whether [`Self::take`] would give a packet.
    pub(crate) fn is_sendable(&self) -> bool {
        // The peer remembers no more sequences than this above a missing one.
        let is_within_reach = (self.in_flight.len() as u64) < MAX_REORDER_PACKETS;
        !self.lost.is_empty()
            || (is_within_reach && self.next_cost().is_some_and(|cost| self.has_credit(cost)))
    }

    /// Moves the next packet into flight and returns its sequence, a lost one first.
    pub(crate) fn take(&mut self, stamp: impl Into<Stamp>) -> Option<u64> {
        let stamp = stamp.into();
        if let Some(sequence) = self.lost.pop_first() {
            let sent = self.in_flight.get_mut((sequence - self.base) as usize)?;
            sent.state = State::InFlight;
            sent.is_resent = true;
            sent.stamp = stamp;
            self.flying.take_off(&sent.body);
            return Some(sequence);
        }
        if !self.is_sendable() {
            return None;
        }
        let cost = self.next_cost()?;
        let charge = self.next_charge();
        if charge > 0 {
            self.begun.push_back(charge);
            self.begun_bytes += charge;
        }
        let was_empty = self.queue.is_empty();
        let body = self.take_queued();
        let is_last = self.queue.is_empty() && self.fin == Fin::Wanted;
        let is_fin = is_last && (self.is_reliable() || was_empty);
        if is_fin {
            self.fin = Fin::Sent;
        }
        self.sent_bytes += cost as u64;
        self.unacked_bytes += cost;
        let sequence = self.next_sequence();
        let is_resent = false;
        let state = State::InFlight;
        self.flying.take_off(&body);
        self.in_flight.push_back(Sent { body, is_fin, stamp, is_resent, state });
        Some(sequence)
    }

    fn take_queued(&mut self) -> Body {
        match self.queue.front_mut() {
            None => Body::Packed { payload: Vec::new(), events: 0 },
            Some(Queued::Packed { payload, events }) => {
                let body = Body::Packed { payload: core::mem::take(payload), events: *events };
                self.queued_bytes -= body.payload_len();
                self.queue.pop_front();
                body
            }
            Some(Queued::Long { message, offset, fragment_bytes, index, count }) => {
                let end = message.len().min(*offset + *fragment_bytes);
                let bytes = message.slice(*offset..end);
                let body = Body::Fragment { bytes, index: *index, count: *count };
                self.queued_bytes -= end - *offset;
                *offset = end;
                *index += 1;
                if *offset == message.len() {
                    self.queue.pop_front();
                }
                body
            }
        }
    }

    /// The packet with this sequence, if it is not acknowledged: its body and whether it ends the
    /// stream.
    pub(crate) fn packet(&self, sequence: u64) -> Option<(&Body, bool)> {
        let at = sequence.checked_sub(self.base)?;
        self.in_flight.get(usize::try_from(at).ok()?).map(|s| (&s.body, s.is_fin))
    }

    /// Whether packets must still carry the open block.
    pub(crate) fn must_announce(&self) -> bool {
        !self.is_open_acked
    }
}
