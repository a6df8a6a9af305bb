//! Chooses and migrates the network path of a session.
//!
//! A session migrates when the peer's address changes, when its path goes silent, from a relay to a direct
//! path, and to a much faster relay. To compare relays, one side sends challenges over the current path and the
//! other paths at once. The first response shows the fastest path under the current load.
//!
//! A session leaves a working relay only if the direct path carries full-size packets in both directions. Some
//! paths pass only small packets.
//!
//! Invariants:
//! - A session moves only to a path that has answered a challenge.
//! - A reordered packet says nothing about the peer's current address.
//! - A challenge through another relay does not mean that the peer has moved.

use core::time::Duration;

use net_types::Instant;
use net_types::limits::BASE_DATAGRAM_BYTES;
use net_wire::limits::ROUTING_HEADER_BYTES;
use net_wire::{Header, Kind, PathChallenge};

use super::{Path, Phase, Session};
use crate::Context;
use crate::candidates::ChallengePurpose;
use crate::control::Control;
use crate::rtt::Rtt;
use crate::timer::Timer;

/// How much longer than another relay the present one takes, at least, for the session to leave it: half as
/// long again, and this. Each change begins with a new window.
const RELAY_SWITCH_MARGIN: Duration = Duration::from_millis(2);
/// How much longer than a relay a path without one may take: half as long again and this, or twice as long and
/// this if the session is on it. Relays cost others something.
const DIRECT_PATH_MARGIN: Duration = Duration::from_millis(20);

/// Time in which the peer's questions by a path that was found slow are not answered with others.
const SLOW_PATH_MEMORY: Duration = Duration::from_secs(20);

/// Where the peer was heard, and what is known of other ways.
#[derive(Clone, Copy, Debug)]
pub(super) struct PathState {
    /// Whether the peer is known to be at the path: keys alone do not say where it is.
    pub(super) is_proved: bool,
    /// When something that was not overtaken last came by the path.
    pub(super) heard_at: Instant,
    /// Whether the path before was left for its silence.
    pub(super) is_refuge: bool,
    /// The first way that answered since several were asked at once, and its round trip.
    quickest: Option<(Path, Duration)>,
    /// A path without a relay that takes much longer than the relay, and when that was found.
    slow: Option<(Path, Instant)>,
}

impl PathState {
    pub(super) fn new(now: Instant) -> Self {
        Self { is_proved: true, heard_at: now, is_refuge: false, quickest: None, slow: None }
    }
}

impl Session {
    /// Whether the path was heard so recently, before a time, that its peer need not be looked for elsewhere.
    fn is_path_heard(&self, at: Instant) -> bool {
        at < self.path_state.heard_at + self.peer_interval() * 2 && !self.rtt.is_backed_off()
    }

    /// An authentic packet came by a path.
    pub(super) fn note_path(&mut self, ctx: &mut Context<'_>, header: &Header, from: Path) {
        let is_newest = self.opener.newest() == Some(header.counter);
        if !self.path_state.is_proved {
            return self.challenge(ctx, from);
        }
        if !is_newest {
            return;
        }
        if from == self.path {
            self.path_state.heard_at = ctx.now;
            return;
        }
        let is_question = matches!(header.kind, Kind::PathChallenge | Kind::PathResponse);
        let is_slow =
            |(path, at): (Path, Instant)| path == from && ctx.now.since(at) < SLOW_PATH_MEMORY;
        let is_known = from.is_routed || self.path_state.slow.is_some_and(is_slow);
        if !(is_question && is_known && self.is_path_heard(ctx.now)) {
            if header.kind == Kind::PathChallenge {
                self.candidates.reopen(ctx.now, from);
            }
            self.challenge(ctx, from);
        }
    }

    /// Asks for proof that the peer is at `from`; if it answers from there, packets go there.
    pub fn challenge(&mut self, ctx: &mut Context<'_>, from: Path) {
        self.ask_by(ctx, from, ChallengePurpose::Address);
    }

    /// Asks the peer by its path and through relays at the same time. The session moves to the quickest if that
    /// is worth it.
    pub fn race(&mut self, ctx: &mut Context<'_>, others: &[Path]) {
        let is_used = self.rest.interval <= self.heartbeat_interval;
        if self.phase == Phase::Established && self.path_state.is_proved && is_used {
            self.path_state.quickest = None;
            self.ask_by(ctx, self.path, ChallengePurpose::Time);
            others.iter().for_each(|path| self.ask_by(ctx, *path, ChallengePurpose::Time));
        }
    }

    fn ask_by(&mut self, ctx: &mut Context<'_>, path: Path, question: ChallengePurpose) {
        if self.phase == Phase::Closed {
            return;
        }
        let fresh = || {
            let mut challenge = [0u8; 8];
            net_crypto::RngCore::fill_bytes(ctx.rng, &mut challenge);
            challenge
        };
        // One challenge in its time keeps the output to an unproved address below what came from it.
        let interval = self.rtt.timeout() * 3;
        let asked = self.candidates.ask(ctx.now, path, question, interval, fresh);
        if let Some((bytes, question)) = asked {
            self.timers.set(Timer::PathValidation, self.candidates.next_expiry());
            let full = self.mtu.packet_bytes().min(BASE_DATAGRAM_BYTES - ROUTING_HEADER_BYTES);
            let packet_bytes = if question == ChallengePurpose::Size { full } else { 0 };
            let challenge = Control::PathChallenge { to: path, bytes, packet_bytes };
            self.control.push(ctx.counters, challenge);
        }
    }

    pub(super) fn on_path_response(
        &mut self,
        ctx: &mut Context<'_>,
        from: Path,
        response: PathChallenge,
    ) {
        let Some(proved) = self.candidates.take_proved(from, response.0) else { return };
        self.timers.set(Timer::PathValidation, self.candidates.next_expiry());
        // The round trip is at most too long, if the answer to the first question was lost. One that is
        // too short would have everything sent twice, and so never be measured (Karn's rule).
        let round_trip = ctx.now.since(proved.first_asked_at);
        let was_proved = core::mem::replace(&mut self.path_state.is_proved, true);
        if from == self.path {
            let quickest = self
                .path_state
                .quickest
                .take()
                .filter(|_| proved.question == ChallengePurpose::Time);
            let is_worth_it = |(_, other): &(Path, Duration)| {
                if self.path.is_routed {
                    round_trip > *other * 3 / 2 + RELAY_SWITCH_MARGIN
                } else {
                    round_trip > *other * 2 + DIRECT_PATH_MARGIN
                }
            };
            if let Some((path, other)) = quickest.filter(is_worth_it) {
                self.move_to(ctx, path, other, false);
            }
            return;
        }
        let is_heard = self.is_path_heard(proved.asked_at);
        if proved.question == ChallengePurpose::Time && is_heard {
            self.path_state.quickest.get_or_insert((from, round_trip));
            return;
        }
        // A peer that is heard by both addresses has not moved: following each in turn would begin with a
        // new window every time. A path without the relay is better all the same, unless it takes much longer.
        let is_shorter = self.path.is_routed && !from.is_routed;
        if was_proved && is_heard && is_shorter {
            if proved.question != ChallengePurpose::Size {
                return self.ask_by(ctx, from, ChallengePurpose::Size);
            }
            if round_trip > self.rtt.least() * 3 / 2 + DIRECT_PATH_MARGIN {
                self.path_state.slow = Some((from, ctx.now));
                return;
            }
        }
        if !was_proved || self.path_state.heard_at <= proved.asked_at || is_shorter {
            self.move_to(ctx, from, round_trip, !is_heard);
        }
    }

    fn move_to(&mut self, ctx: &mut Context<'_>, to: Path, first_rtt: Duration, is_refuge: bool) {
        // Two relays may share an address; a peer that a NAT gave another port has not moved.
        if to.addr.ip() != self.path.addr.ip() || to.is_routed || self.path.is_routed {
            // Another route: nothing that was learned holds (RFC 9000, 9.4).
            self.rtt = Rtt::new(first_rtt);
            self.congestion.restart(ctx.now, first_rtt);
            if self.mtu.restart(&mut self.timers, ctx.now) {
                self.refit_queues();
            }
        }
        self.path = to;
        self.path_state = PathState { is_refuge, ..PathState::new(ctx.now) };
        if self.streams.has_unacked() {
            // What the other path swallowed need not wait for a timeout that it made long.
            self.timers.set(Timer::Retransmit, ctx.now);
        }
        ctx.counters.path_changes += 1;
    }
}
