//! Heartbeats, and their backoff on idle sessions.
//!
//! Each heartbeat announces the latest time of the next heartbeat. An idle side doubles this interval with each
//! heartbeat, so one lost heartbeat never looks like a dead peer. New stream data restores the short interval.
//!
//! Invariants:
//! - A side always sends within the interval that it has announced.
//! - Only the peer's announced interval decides when the peer counts as silent. The timeout is shorter while
//!   the peer owes a reply.

use core::time::Duration;

use net_types::Instant;
use net_types::limits::SESSION_TIMEOUT;
use net_wire::{Heartbeat, Subprotocol};

use super::timers::RETURN_PROBE;
use super::{Phase, Session};
use crate::Context;
use crate::control::Control;
use crate::limits::{IDLE_AFTER, IDLE_HEARTBEAT_INTERVAL, MISSED_HEARTBEATS};
use crate::timer::Timer;

/// When this side speaks, and when the peer said that it does.
#[derive(Clone, Copy, Debug)]
pub(super) struct Keepalive {
    /// Whether this side may rest at all.
    pub(super) is_allowed: bool,
    /// Time until the next heartbeat of this side.
    pub(super) interval: Duration,
    /// The time that the peer named.
    peer_interval: Duration,
    used_at: Instant,
    /// The first data since the peer was heard last.
    unanswered_since: Option<Instant>,
    /// Whether the peer is asked until it is heard.
    is_asking: bool,
}

impl Keepalive {
    pub(super) fn new(now: Instant, is_allowed: bool, interval: Duration) -> Self {
        let peer_interval = Duration::ZERO;
        let unanswered_since = None;
        let is_asking = false;
        Self { is_allowed, interval, peer_interval, used_at: now, unanswered_since, is_asking }
    }
}

impl Session {
    /// Data of a stream leaves or came. What nodes announce all the time does not count as use.
    pub(super) fn note_used(&mut self, now: Instant, subprotocol: Subprotocol) {
        if subprotocol != Subprotocol::DISCOVERY {
            self.rest.used_at = now;
            self.rest.interval = self.heartbeat_interval;
        }
    }

    /// When the session last carried data. `None` if it may not rest.
    pub fn idle_since(&self) -> Option<Instant> {
        self.rest.is_allowed.then_some(self.rest.used_at)
    }

    /// Data leaves that the peer has to acknowledge.
    pub(super) fn await_answer(&mut self, now: Instant) {
        if self.rest.unanswered_since.is_none() {
            self.rest.unanswered_since = Some(now);
            self.timers.set_no_later(Timer::Idle, now + SESSION_TIMEOUT);
        }
    }

    /// Asks the peer whether it is there, until it is heard. It hears from this side, and counts as silent soon
    /// if it does not answer, however long it meant to rest.
    pub fn ask(&mut self, ctx: &mut Context<'_>) {
        if self.phase == Phase::Established {
            self.rest.is_asking = true;
            self.control.push(ctx.counters, Control::probe(RETURN_PROBE, 0));
            self.await_answer(ctx.now);
        }
    }

    /// This side has said nothing for as long as it may.
    pub(super) fn on_heartbeat_timer(&mut self, ctx: &mut Context<'_>) {
        // Sending it plans the next.
        self.is_heartbeat_due = true;
        if self.rest.is_asking {
            // A heartbeat has no answer, and the question or its answer may be lost.
            self.control.push(ctx.counters, Control::probe(RETURN_PROBE, 0));
        }
    }

    /// Time after which this side says something again.
    pub(super) fn speaks_after(&self) -> Duration {
        if self.rest.is_asking { self.heartbeat_interval } else { self.rest.interval }
    }

    /// Whether the peer was not heard for as long as one that does not rest would need to count as silent, and
    /// is not asked yet.
    pub fn is_unheard(&self, now: Instant) -> bool {
        let max_wait = self.heartbeat_interval * MISSED_HEARTBEATS;
        self.rest.unanswered_since.is_none() && now.since(self.last_received) > max_wait
    }

    /// The time until the next heartbeat, as a heartbeat that leaves now names it.
    pub(super) fn plan_heartbeat(&mut self, now: Instant) -> u32 {
        if self.rest.is_allowed && now.since(self.rest.used_at) >= IDLE_AFTER {
            let longest = IDLE_HEARTBEAT_INTERVAL.max(self.heartbeat_interval);
            self.rest.interval = (self.rest.interval * 2).min(longest);
        }
        Heartbeat::promise(self.rest.interval)
    }

    pub(super) fn on_promise(&mut self, beat: &Heartbeat) {
        self.rest.peer_interval = beat.next_within();
    }

    /// Something authentic came.
    pub(super) fn note_answer(&mut self) {
        (self.rest.unanswered_since, self.rest.is_asking) = (None, false);
    }

    /// Silence after which the session is over.
    pub(super) fn timeout(&self) -> Duration {
        SESSION_TIMEOUT.max(self.rest.peer_interval * (MISSED_HEARTBEATS + 1))
    }

    /// Time in which the peer says something, if it is there.
    pub(super) fn peer_interval(&self) -> Duration {
        self.heartbeat_interval.max(self.rest.peer_interval)
    }

    /// When the peer counts as silent, if nothing comes before.
    pub fn silent_at(&self) -> Instant {
        let resting = self.last_received + self.peer_interval() * MISSED_HEARTBEATS;
        let waiting = self.rest.unanswered_since;
        let waiting = waiting.map(|at| at + self.heartbeat_interval * MISSED_HEARTBEATS);
        waiting.map_or(resting, |at| at.min(resting))
    }
}
