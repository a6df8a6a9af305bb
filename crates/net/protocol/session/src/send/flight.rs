//! Tracks a stream's packets in flight, and applies acknowledgements and NACKs to them.
//!
//! Invariants: `flying` counts exactly the packets in [`State::InFlight`], and `lost` holds exactly
//! the sequences of those in [`State::Lost`]; the oldest sequence, `base`, only rises; a resent
//! packet gives no sample of the round trip (Karn).

use core::time::Duration;

use net_types::Instant;
use net_wire::Nack;

use super::body::packet_len;
use super::{Body, SendStream};
use crate::congestion::{AckedPackets, Stamp};

/// Shortest time between two searches of the same part of the flight.
const MIN_REPORT_INTERVAL: Duration = Duration::from_millis(2);

#[derive(Debug)]
pub(super) struct Sent {
    pub(super) body: Body,
    pub(super) is_fin: bool,
    pub(super) stamp: Stamp,
    /// Whether it was sent more than once.
    pub(super) is_resent: bool,
    pub(super) state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// Under way.
    InFlight,
    /// In line to be sent again.
    Lost,
    /// Arrived above a gap, or given up; kept until what is before it is settled too, but not under
    /// way.
    Settled,
}

/// Packets under way, and their bytes on the path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct InFlight {
    pub(crate) packets: u32,
    pub(crate) bytes: usize,
}

impl InFlight {
    pub(super) fn take_off(&mut self, body: &Body) {
        self.packets += 1;
        self.bytes += body.packet_len();
    }

    pub(super) fn leave(&mut self, body: &Body) {
        self.packets -= 1;
        self.bytes -= body.packet_len();
    }
}

/// What an acknowledgement did.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Acked {
    /// Packets that left the flight now.
    pub(crate) landed: AckedPackets,
    /// When the newest of them was sent, if it was sent only once (Karn).
    pub(crate) sample: Option<Instant>,
    /// Whether anything was acknowledged or granted.
    pub(crate) is_progress: bool,
    /// Largest payload that got through.
    pub(crate) largest_payload: usize,
}

/// What a report of gaps shows to have arrived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Arrived {
    /// Packets that left the flight now.
    pub(crate) landed: AckedPackets,
    /// When the newest that the report describes was sent, if it was sent only once (Karn).
    pub(crate) sample: Option<Instant>,
    /// Largest payload that got through.
    pub(crate) largest_payload: usize,
}

/// Packets that left the flight without having arrived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LostPackets {
    pub(crate) packets: u32,
    /// Their bytes on the path.
    pub(crate) bytes: usize,
    /// Largest payload of those that had been sent again before.
    pub(crate) largest_resent_payload: usize,
}

impl LostPackets {
    pub(crate) fn add(&mut self, lost: Lost) {
        self.packets += 1;
        self.bytes += packet_len(lost.payload_len);
        if lost.was_resent {
            self.largest_resent_payload = self.largest_resent_payload.max(lost.payload_len);
        }
    }
}

/// A packet that left the flight without having arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lost {
    pub(crate) payload_len: usize,
    /// Whether this was not its first transmission.
    pub(crate) was_resent: bool,
}

impl SendStream {
    /// The peer has everything below `ack_seq` and took `consumed` bytes. `None` if it claims what
    /// was never sent.
    pub(crate) fn on_window(&mut self, now: Instant, ack_seq: u64, consumed: u64) -> Option<Acked> {
        if ack_seq > self.next_sequence() || consumed > self.sent_bytes {
            return None;
        }
        // A peer that has no buffer space for what it gets still answers.
        self.timeouts = 0;
        let mut acked = Acked::default();
        let mut was_resent = false;
        while self.base < ack_seq {
            let Some(sent) = self.in_flight.pop_front() else { break };
            self.leave(&sent.body);
            acked.largest_payload = acked.largest_payload.max(sent.body.payload_len());
            match sent.state {
                State::Lost => drop(self.lost.remove(&self.base)),
                State::InFlight => {
                    self.flying.leave(&sent.body);
                    acked.landed.add(sent.body.packet_len(), sent.stamp);
                }
                State::Settled => {}
            }
            // What follows a resent packet may have waited at the peer for it.
            was_resent |= sent.is_resent || sent.state == State::Settled;
            let is_prompt = !was_resent && self.base >= self.sample_from;
            acked.sample = is_prompt.then_some(sent.stamp.sent_at);
            acked.is_progress = true;
            self.is_open_acked = true;
            self.progress_at = now;
            self.base += 1;
        }
        if consumed > self.consumed_bytes {
            self.consumed_bytes = consumed;
            self.probe = None;
            acked.is_progress = true;
        }
        Some(acked)
    }

    /// Takes a report of gaps: the peer misses these and has what lies between them. Calls `lost` for
    /// each packet that is sent again or, on an unreliable stream, given up; returns what left the
    /// flight because it arrived, or `None` if the peer claims what was never sent.
    ///
    /// A packet that was already sent again is left alone for `settle`, the time in which reports
    /// may still be older than the resend. What another report described shortly before is not looked at
    /// again, so that a peer cannot have the whole flight searched with every packet.
    pub(crate) fn on_nack(
        &mut self,
        now: Instant,
        settle: Duration,
        nack: &Nack,
        mut lost: impl FnMut(Lost),
    ) -> Option<Arrived> {
        let end = self.next_sequence();
        if nack.below > end {
            return None;
        }
        let mut arrived = Arrived::default();
        let is_reliable = self.is_reliable();
        let is_search_due = now.since(self.reported_at) >= MIN_REPORT_INTERVAL.max(settle / 4);
        let known = if is_search_due { 0 } else { self.reported_below };
        self.reported_at = if is_search_due { now } else { self.reported_at };
        self.reported_below = self.reported_below.max(nack.below);
        let mut received_from = nack.from.max(self.base).max(known);
        for gap in &nack.gaps {
            self.mark_received(received_from, gap.start, &mut arrived);
            let gap_end = gap.start.saturating_add(gap.length.into());
            for sequence in gap.start.max(received_from)..gap_end {
                let sent = &mut self.in_flight[(sequence - self.base) as usize];
                let is_fresh = sent.is_resent && now.since(sent.stamp.sent_at) < settle;
                if sent.state != State::InFlight || is_fresh {
                    continue;
                }
                self.flying.leave(&sent.body);
                lost(sent.lose());
                if is_reliable || sent.is_fin {
                    self.lost.insert(sequence);
                } else {
                    sent.state = State::Settled;
                }
            }
            received_from = received_from.max(gap_end);
        }
        self.mark_received(received_from, nack.below, &mut arrived);
        if !is_reliable {
            self.forget_settled();
        }
        Some(arrived)
    }

    /// The sequence of the next packet that is new.
    pub(super) fn next_sequence(&self) -> u64 {
        self.base + self.in_flight.len() as u64
    }

    /// Takes `from..to` out of the flight.
    fn mark_received(&mut self, from: u64, to: u64, arrived: &mut Arrived) {
        for sequence in from..to {
            let sent = &mut self.in_flight[(sequence - self.base) as usize];
            match sent.state {
                State::InFlight => {
                    self.flying.leave(&sent.body);
                    arrived.landed.add(sent.body.packet_len(), sent.stamp);
                    // The report was sent when the last one came, as a rule.
                    arrived.sample = (!sent.is_resent).then_some(sent.stamp.sent_at);
                }
                State::Lost => drop(self.lost.remove(&sequence)),
                State::Settled => continue,
            }
            sent.state = State::Settled;
            arrived.largest_payload = arrived.largest_payload.max(sent.body.payload_len());
        }
    }

    /// Forgets the oldest packets of an unreliable stream as far as nothing depends on them.
    pub(super) fn forget_settled(&mut self) {
        self.sample_from = self.next_sequence();
        while let Some(sent) = self.in_flight.pop_front_if(|s| s.state == State::Settled) {
            self.leave(&sent.body);
            self.base += 1;
        }
    }

    /// The oldest packet is settled.
    fn leave(&mut self, body: &Body) {
        self.unacked_bytes -= body.cost();
        if body.is_last_fragment() {
            self.begun_bytes -= self.begun.pop_front().unwrap_or_default();
        }
    }

    /// Takes everything out of the flight of a reliable stream, to be sent again at once.
    pub(crate) fn resend_all(&mut self) {
        if !self.is_reliable() {
            return;
        }
        for (i, sent) in self.in_flight.iter_mut().enumerate() {
            if sent.state == State::InFlight {
                sent.state = State::Lost;
                self.lost.insert(self.base + i as u64);
            }
        }
        self.flying = InFlight::default();
    }
}

impl Sent {
    pub(super) fn lose(&mut self) -> Lost {
        self.state = State::Lost;
        let payload_len = self.body.payload_len();
        Lost { payload_len, was_resent: self.is_resent }
    }
}
