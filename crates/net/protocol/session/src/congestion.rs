//! Congestion control and pacing: how many bytes may be in flight, and when the next packet is sent.
//!
//! A [`Controller`] decides both. This module supplies what every controller needs: delivery rate samples,
//! round trips with their losses, and pacing, which spreads packets over the round trip (RFC 9002, 7.7). Byte
//! counts include each packet's header and tag.
//!
//! Invariants: the window stays between [`MIN_CWND_PACKETS`] and [`MAX_CWND_BYTES`]; losses are reported once
//! in a round trip; a path that was not used for [`PATH_MEMORY`] is learned from the beginning.

mod bbr;
mod delivery;

use core::time::Duration;

use net_types::{Instant, TokenBucket};

use crate::limits::{INITIAL_CWND_PACKETS, MAX_CWND_BYTES, MIN_CWND_PACKETS, PATH_MEMORY};

use delivery::Delivery;
pub(crate) use delivery::{AckedPackets, Rate, Stamp};

/// What may leave at once: drivers wake up late by a millisecond or two, and make up for it. On long paths it
/// is more, as a part of the round trip: they are late by ten where processors are busy.
const BURST_TIME: Duration = Duration::from_millis(2);
const BURST_DIVISOR: u32 = 8;
/// Round trip up to which the burst is a whole window, so that there is nothing to spread.
const UNPACED_RTT: Duration = Duration::from_micros(2_500);

/// Packets that arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ack {
    pub(crate) now: Instant,
    pub(crate) bytes: usize,
    /// Bytes that are still under way.
    pub(crate) in_flight: usize,
    pub(crate) rtt: Option<Duration>,
    pub(crate) rate: Option<Rate>,
    /// Whether a round trip has ended.
    pub(crate) is_round: bool,
}

/// The losses of a round trip.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Loss {
    pub(crate) packets: u32,
    pub(crate) bytes: usize,
    /// Bytes of which the fate became known, the lost ones among them.
    pub(crate) sent_bytes: usize,
}

/// Decides how much may be under way and how fast it leaves. Pure: time and measurements are arguments.
pub(crate) trait Controller {
    /// `first_rtt` is a guess.
    fn new(first_rtt: Duration) -> Self;
    fn on_ack(&mut self, ack: &Ack);
    /// A round trip with losses has ended.
    fn on_loss(&mut self, now: Instant, loss: &Loss);
    /// Nothing came for so long that everything is sent again.
    fn on_timeout(&mut self);
    /// Bytes that may be under way.
    fn window(&self, packet_bytes: usize) -> usize;
    /// Bytes per second.
    fn pacing_rate(&self, packet_bytes: usize) -> u64;
    /// The path's own round trip.
    fn least_rtt(&self) -> Duration;
}

/// The measurements of a path, and its congestion controller.
#[derive(Clone, Debug)]
pub(crate) struct Congestion<C = bbr::Bbr> {
    controller: C,
    delivery: Delivery,
    loss: Loss,
    pace: TokenBucket,
    last_sent: Instant,
}

impl<C: Controller> Congestion<C> {
    pub(crate) fn new(first_rtt: Duration) -> Self {
        Self {
            controller: C::new(first_rtt),
            delivery: Delivery::default(),
            loss: Loss::default(),
            pace: TokenBucket::default(),
            last_sent: Instant::ZERO,
        }
    }

    /// Forgets the path: packets take another one, whose round trip may be `first_rtt`.
    pub(crate) fn restart(&mut self, now: Instant, first_rtt: Duration) {
        self.delivery.restart(now);
        *self = Self { delivery: self.delivery.clone(), last_sent: now, ..Self::new(first_rtt) };
    }

    /// Bytes that may be under way in packets of this size.
    pub(crate) fn window(&self, packet_bytes: usize) -> usize {
        let least = MIN_CWND_PACKETS as usize * packet_bytes;
        self.controller.window(packet_bytes).clamp(least, MAX_CWND_BYTES)
    }

    /// When the pace allows the next packet.
    pub(crate) fn next_send(&self, packet_bytes: usize) -> Instant {
        if self.controller.least_rtt() <= UNPACED_RTT {
            return Instant::ZERO;
        }
        let burst = self.time_of(INITIAL_CWND_PACKETS as usize * packet_bytes, packet_bytes);
        let late = BURST_TIME.max(self.controller.least_rtt() / BURST_DIVISOR);
        self.pace.ready_at(burst.max(late), 2)
    }

    /// Time in which the pace lets so many bytes out.
    fn time_of(&self, bytes: usize, packet_bytes: usize) -> Duration {
        let rate = self.controller.pacing_rate(packet_bytes).max(1);
        Duration::from_nanos(bytes as u64 * 1_000_000_000 / rate)
    }

    /// What is to be remembered of a packet that leaves now, after `in_flight` bytes.
    pub(crate) fn stamp(&mut self, now: Instant, in_flight: usize) -> Stamp {
        if in_flight == 0 && now.since(self.last_sent) > PATH_MEMORY {
            self.restart(now, self.controller.least_rtt());
        }
        self.delivery.stamp(now, in_flight)
    }

    /// A packet of `bytes` leaves.
    pub(crate) fn on_sent(&mut self, now: Instant, bytes: usize, packet_bytes: usize) {
        self.last_sent = now;
        self.pace.spend(now, self.time_of(bytes, packet_bytes));
    }

    /// There is nothing to send although more than `in_flight` bytes may be under way.
    pub(crate) fn on_idle(&mut self, in_flight: usize) {
        self.delivery.on_idle(in_flight);
    }

    /// Packets arrived, and `in_flight` bytes are left.
    pub(crate) fn on_acked(
        &mut self,
        now: Instant,
        landed: &AckedPackets,
        rtt: Option<Duration>,
        in_flight: usize,
    ) {
        if landed.packets == 0 {
            return;
        }
        let least_rtt = self.controller.least_rtt();
        let (rate, is_round) = self.delivery.on_acked(now, landed, least_rtt);
        self.loss.sent_bytes += landed.bytes;
        let bytes = landed.bytes;
        let rtt = rtt.filter(|_| self.delivery.is_present(&landed.newest));
        self.controller.on_ack(&Ack { now, bytes, in_flight, rtt, rate, is_round });
        let loss = if is_round { core::mem::take(&mut self.loss) } else { Loss::default() };
        if loss.packets > 0 {
            self.controller.on_loss(now, &loss);
        }
    }

    pub(crate) fn on_lost(&mut self, packets: u32, bytes: usize) {
        self.loss.packets += packets;
        self.loss.bytes += bytes;
        self.loss.sent_bytes += bytes;
    }

    /// The retransmission timer ran out again.
    pub(crate) fn on_timeout(&mut self) {
        self.loss = Loss::default();
        self.controller.on_timeout();
    }
}
