//! BBR congestion control (draft-ietf-ccwg-bbr). It models a path by its highest recent delivery rate and its
//! minimum round-trip time. Random loss changes neither, and queues stay short.
//!
//! Startup doubles the rate until the path delivers no more (5.3.1), and then drains the queue (5.3.2).
//! Afterwards the sender alternates between probing for bandwidth and cruising (5.3.3). Occasionally it slows
//! down briefly to measure the round trip without its own queue (5.3.4).
//!
//! We differ from the draft in one point: a round trip with heavy loss lowers the rate estimate itself to the
//! delivered rate, instead of keeping separate bounds (5.5.10). So random loss costs its fraction of the rate
//! until the next probe.
//!
//! Invariants: the estimate is lowered once in a round trip at most, and never for the losses of a probe.

use core::time::Duration;

use net_types::Instant;

use super::{Ack, Controller, Loss};
use crate::limits::{INITIAL_CWND_PACKETS, MIN_CWND_PACKETS};

/// Time for which the shortest round trip counts. A moment of little traffic then shows it again.
const LEAST_RTT_PERIOD: Duration = Duration::from_secs(10);
/// That moment, at least; a round trip of it counts in any case.
const PROBE_RTT_TIME: Duration = Duration::from_millis(200);
/// Drivers and peers answer late by a millisecond or two, which on short paths is more than the round trip.
const SLACK: Duration = Duration::from_millis(2);
/// Part of the packets, as a divisor, that a path may lose by chance in a round trip; and as few may be one
/// burst.
const LOSS_DIVISOR: usize = 50;
const FEW_LOSSES: u32 = 6;
/// Round trips without a quarter more after which the path is full.
const FULL_ROUNDS: u32 = 3;
/// Round trips with few packets after the timer ran out: the first acknowledgement, and what it let out.
const CLOSED_ROUNDS: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Doubles the rate each round trip.
    Startup,
    /// Lets the queue run empty that the phase before has left.
    Drain,
    /// Keeps the rate.
    Cruise,
    /// Looks for more.
    Probe,
    /// Looks for the round trip without a queue.
    ProbeRtt,
}

#[derive(Clone, Debug)]
pub(crate) struct Bbr {
    phase: Phase,
    phase_began: Instant,
    /// Round trips that ended in this phase.
    rounds: u32,
    /// Round trips that it is to last, for [`Phase::Cruise`].
    planned_rounds: u32,
    /// Highest rates delivered, bytes per second: since the last probe began, and between the one before and
    /// it.
    rates: [u64; 2],
    /// The highest in this round trip and in the one before.
    latest: [u64; 2],
    /// The rate that is to be exceeded for the path not to be full, and round trips in which it was not.
    plateau: (u64, u32),
    is_full: bool,
    least_rtt: Duration,
    /// When it was measured; never, for the guess at the start.
    least_rtt_at: Option<Instant>,
    window: usize,
    /// Round trips that are to end before the window is open again, after the timer ran out.
    closed_rounds: u32,
}

impl Bbr {
    /// Bytes per second that the path delivers.
    fn capacity(&self) -> u64 {
        self.rates[0].max(self.rates[1])
    }

    /// Bytes that fit on the path, times a gain in percent.
    fn fitting(&self, percent: u64) -> usize {
        let nanos = (self.least_rtt + SLACK).as_nanos();
        (u128::from(self.capacity() * percent) * nanos / 100_000_000_000) as usize
    }

    fn enter(&mut self, now: Instant, phase: Phase) {
        (self.phase, self.phase_began, self.rounds) = (phase, now, 0);
        self.plateau = (self.capacity(), 0);
        if phase == Phase::Probe && self.rates[0] > 0 {
            self.rates = [0, self.rates[0]];
        }
    }

    /// Keeps the rate for some round trips. How many is left to the clock, so that sessions that share a link
    /// do not probe in step.
    fn cruise(&mut self, now: Instant) {
        self.planned_rounds = 3 + (now.as_nanos() / 1_000 % 5) as u32;
        self.enter(now, Phase::Cruise);
    }

    /// A round trip has ended. Counts those in a row that brought no quarter more.
    fn note_round(&mut self) {
        self.rounds += 1;
        if self.capacity() >= self.plateau.0 + self.plateau.0 / 4 {
            self.plateau = (self.capacity(), 0);
        } else {
            self.plateau.1 += 1;
        }
    }

    fn note_rtt(&mut self, ack: &Ack) {
        let Some(rtt) = ack.rtt else { return };
        let is_over = self.least_rtt_at.is_none_or(|at| ack.now.since(at) >= LEAST_RTT_PERIOD);
        if rtt > self.least_rtt && !is_over {
            return;
        }
        let has_queue = self.least_rtt_at.is_some() && ack.in_flight > self.fitting(50);
        if is_over && has_queue && self.is_full && self.phase != Phase::ProbeRtt {
            self.enter(ack.now, Phase::ProbeRtt);
        }
        (self.least_rtt, self.least_rtt_at) = (rtt, Some(ack.now));
    }

    fn advance(&mut self, ack: &Ack) {
        let has_round = self.rounds > 0;
        let is_over = match self.phase {
            Phase::Startup => self.plateau.1 >= FULL_ROUNDS,
            Phase::Drain => ack.in_flight <= self.fitting(100),
            Phase::Cruise => self.rounds >= self.planned_rounds,
            Phase::Probe => has_round && (ack.in_flight >= self.fitting(120) || self.plateau.1 > 1),
            Phase::ProbeRtt => has_round && ack.now.since(self.phase_began) >= PROBE_RTT_TIME,
        };
        match self.phase {
            _ if !is_over => {}
            Phase::Startup | Phase::Probe => {
                self.is_full = true;
                self.enter(ack.now, Phase::Drain);
            }
            Phase::Cruise => self.enter(ack.now, Phase::Probe),
            Phase::Drain => self.cruise(ack.now),
            Phase::ProbeRtt => {
                self.cruise(ack.now);
                self.window = self.fitting(200);
            }
        }
    }
}

impl Controller for Bbr {
    fn new(first_rtt: Duration) -> Self {
        Self {
            phase: Phase::Startup,
            phase_began: Instant::ZERO,
            rounds: 0,
            planned_rounds: 0,
            rates: [0; 2],
            latest: [0; 2],
            plateau: (0, 0),
            is_full: false,
            least_rtt: first_rtt,
            least_rtt_at: None,
            window: 0,
            closed_rounds: 0,
        }
    }

    fn on_ack(&mut self, ack: &Ack) {
        self.note_rtt(ack);
        if let Some(rate) = ack.rate {
            self.latest[0] = self.latest[0].max(rate.bytes_per_s);
            if !rate.is_app_limited || rate.bytes_per_s > self.capacity() {
                self.rates[0] = self.rates[0].max(rate.bytes_per_s);
            }
        }
        let is_app_limited = ack.rate.is_none_or(|rate| rate.is_app_limited);
        if ack.is_round && !(is_app_limited && self.phase == Phase::Startup) {
            self.note_round();
        }
        self.advance(ack);
        if ack.is_round {
            self.latest = [0, self.latest[0]];
        }
        let most = self.fitting(if self.phase == Phase::ProbeRtt { 50 } else { 200 });
        let was_closed = self.closed_rounds > 0;
        self.closed_rounds -= u32::from(was_closed && ack.is_round);
        self.window = if was_closed && self.closed_rounds == 0 {
            most
        } else if self.is_full {
            (self.window + ack.bytes).min(most)
        } else {
            self.window.max((self.window + ack.bytes).min(most))
        };
    }

    fn on_loss(&mut self, now: Instant, loss: &Loss) {
        let is_heavy = loss.packets >= FEW_LOSSES && loss.bytes * LOSS_DIVISOR > loss.sent_bytes;
        if !is_heavy {
            return;
        }
        let is_growing = self.plateau.1 == 0;
        match self.phase {
            // A path that still delivers more loses by chance.
            Phase::Startup | Phase::Probe if is_growing => {}
            Phase::Startup | Phase::Probe => {
                self.is_full = true;
                self.enter(now, Phase::Drain);
            }
            // What a probe has lost is known a round trip later.
            Phase::Drain if self.rounds < 2 => {}
            _ => {
                let lowered = self.latest[1].max(self.capacity() / 10 * 7).min(self.capacity());
                self.rates = [lowered, 0];
            }
        }
    }

    fn on_timeout(&mut self) {
        (self.window, self.closed_rounds) = (0, CLOSED_ROUNDS);
    }

    fn window(&self, packet_bytes: usize) -> usize {
        let is_new = !self.is_full && self.closed_rounds == 0;
        let least = if is_new { INITIAL_CWND_PACKETS } else { MIN_CWND_PACKETS };
        self.window.max(least as usize * packet_bytes)
    }

    fn pacing_rate(&self, packet_bytes: usize) -> u64 {
        let percent = match self.phase {
            Phase::Startup => 277,
            Phase::Drain => 50,
            Phase::Cruise | Phase::ProbeRtt => 99,
            Phase::Probe => 125,
        };
        let nanos = self.least_rtt.as_nanos().max(1) as u64;
        let initial = INITIAL_CWND_PACKETS as u64 * packet_bytes as u64 * 1_000_000_000 / nanos;
        let rate = if self.is_full { self.capacity() } else { self.capacity().max(initial) };
        (rate / 100 * percent).max(1)
    }

    fn least_rtt(&self) -> Duration {
        self.least_rtt
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::congestion::Rate;

    const RTT: Duration = Duration::from_millis(50);
    const PACKET: usize = 1_000;

    /// A model that found out that the path delivers 10 MB/s, and the time.
    fn settled() -> (Bbr, Instant) {
        let mut bbr = Bbr::new(RTT * 3);
        let mut now = Instant::ZERO;
        while bbr.phase != Phase::Cruise {
            round(&mut bbr, &mut now, 10_000_000);
        }
        assert_eq!((bbr.capacity(), bbr.least_rtt), (10_000_000, RTT));
        (bbr, now)
    }

    /// A round trip in which the path delivers at a rate.
    fn round(bbr: &mut Bbr, now: &mut Instant, bytes_per_s: u64) {
        *now += RTT;
        let rate = Some(Rate { bytes_per_s, is_app_limited: false });
        let bytes = 500_000;
        let in_flight = 400_000;
        bbr.on_ack(&Ack { now: *now, bytes, in_flight, rtt: Some(RTT), rate, is_round: true });
    }

    fn lose(bbr: &mut Bbr, now: Instant, packets: u32) {
        bbr.on_loss(now, &Loss { packets, bytes: packets as usize * PACKET, sent_bytes: 500_000 });
    }

    #[test]
    fn what_fits_on_the_path_twice_is_the_window_and_its_rate_the_pace() {
        let (mut bbr, mut now) = settled();
        round(&mut bbr, &mut now, 10_000_000);
        assert_eq!(bbr.window(PACKET), 2 * 10_000 * 52);
        assert_eq!(bbr.pacing_rate(PACKET), 9_900_000);
    }

    #[test]
    fn losses_by_chance_change_nothing_and_heavy_ones_lower_the_rate_to_what_arrives() {
        let (mut bbr, mut now) = settled();
        round(&mut bbr, &mut now, 9_900_000);
        lose(&mut bbr, now, 10);
        assert_eq!(bbr.capacity(), 10_000_000);
        round(&mut bbr, &mut now, 8_000_000);
        lose(&mut bbr, now, 100);
        assert_eq!(bbr.capacity(), 8_000_000);
        let (mut bbr, mut now) = settled();
        round(&mut bbr, &mut now, 1_000_000);
        lose(&mut bbr, now, 400);
        assert_eq!(bbr.capacity(), 7_000_000, "by three tenths in a round trip at most");
    }

    #[test]
    fn after_a_timeout_few_packets_ask_whether_the_path_is_back() {
        let (mut bbr, mut now) = settled();
        bbr.on_timeout();
        assert_eq!(bbr.window(PACKET), MIN_CWND_PACKETS as usize * PACKET);
        for _ in 0..CLOSED_ROUNDS {
            assert!(bbr.closed_rounds > 0);
            round(&mut bbr, &mut now, 100_000);
        }
        assert_eq!(bbr.window(PACKET), 2 * 10_000 * 52);
    }
}
