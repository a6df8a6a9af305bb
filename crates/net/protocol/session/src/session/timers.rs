//! Handles a session's timeouts, with one function for each timer.
//!
//! Invariants: a deadline is cleared before its reason is handled; a deadline that is set again lies
//! in the future, so that handling a timeout never leaves it due; the order of reasons is that of
//! [`Timer::ALL`].

use core::time::Duration;

use net_types::Instant;
use net_types::limits::SESSION_TIMEOUT;
use net_wire::CloseReason;

use super::Session;
use crate::control::Control;
use crate::limits::{HANDSHAKE_TIMEOUT, REASSEMBLY_TIMEOUT};
use crate::send::Resend;
use crate::timer::Timer;
use crate::{CloseCause, Context, Event};

/// Id of a small probe that asks whether a path that was silent carries packets to the peer again. Those of the
/// search for the MTU are others.
pub(super) const RETURN_PROBE: u32 = 0;

impl Session {
    /// When [`Session::handle_timeout`] should be called next.
    pub fn next_timeout(&self) -> Option<Instant> {
        self.timers.next_at()
    }

    /// The same with the reason for it, for logs and tests.
    pub fn next_timer(&self) -> Option<(Instant, Timer)> {
        self.timers.next()
    }

    /// Does what is due; afterwards poll for packets.
    pub fn handle_timeout(&mut self, ctx: &mut Context<'_>) {
        // A reason that ends the session clears the table.
        for timer in Timer::ALL {
            if self.timers.take_due(timer, ctx.now) {
                self.on_timer(ctx, timer);
            }
        }
    }

    /// The node was stopped for `slept`: the peer was not silent meanwhile, only not heard.
    pub fn on_wake(&mut self, now: Instant, slept: Duration) {
        self.last_received = (self.last_received + slept).min(now);
        for (timer, longest) in [
            (Timer::Handshake, HANDSHAKE_TIMEOUT),
            (Timer::Idle, self.timeout()),
            (Timer::DrainSilence, SESSION_TIMEOUT),
        ] {
            let at = self.timers.get(timer).map(|at| (at + slept).min(now + longest));
            self.timers.set(timer, at);
        }
    }

    fn on_timer(&mut self, ctx: &mut Context<'_>, timer: Timer) {
        match timer {
            Timer::Handshake | Timer::Idle => self.finish_closing(ctx, CloseCause::Timeout),
            Timer::DrainSilence => self.close(ctx, CloseReason::Replaced),
            Timer::DrainStatus => self.on_drain_status(ctx),
            Timer::KeyDiscard => self.opener.forget_previous(),
            Timer::Ack => self.acks.on_timeout(),
            Timer::Retransmit => self.on_retransmit(ctx),
            Timer::GapCheck => self.on_gap_check(ctx),
            Timer::Reassembly => self.on_reassembly(ctx),
            Timer::Heartbeat => self.on_heartbeat_timer(ctx),
            Timer::MtuProbe => {
                if self.mtu.on_timeout(&mut self.timers, ctx.now) {
                    ctx.events.push_back(Event::PathNarrow);
                }
            }
            // The poll that follows sends them.
            Timer::Pacing => {}
            Timer::PathValidation => {
                self.candidates.expire(ctx.now);
                self.timers.set(Timer::PathValidation, self.candidates.next_expiry());
            }
        }
    }

    fn on_gap_check(&mut self, ctx: &mut Context<'_>) {
        let (next, ack) = self.streams.check_gaps(ctx, &self.rtt);
        self.acks.apply(&mut self.timers, ctx.now, ack);
        self.timers.set(Timer::GapCheck, next);
    }

    fn on_reassembly(&mut self, ctx: &mut Context<'_>) {
        if self.streams.expire_messages(ctx) {
            // Looked at often enough that nothing stays much longer than its time.
            self.timers.set(Timer::Reassembly, ctx.now + REASSEMBLY_TIMEOUT / 6);
        }
    }

    fn on_retransmit(&mut self, ctx: &mut Context<'_>) {
        // The first time in a row, an acknowledgement may be all that was lost. That says nothing of
        // the capacity; what a probe shows to be missing does.
        let resend = if self.rtt.is_backed_off() { Resend::All } else { Resend::Probe };
        let out = self.streams.on_timeout(ctx, self.rtt.timeout(), resend);
        self.congestion.on_lost(out.lost.packets, out.lost.bytes);
        for probe in out.window_probes {
            self.control.push(ctx.counters, Control::WindowProbe(probe));
        }
        if out.resends > 0 {
            ctx.counters.retransmits_timeout += u64::from(out.resends);
            if resend == Resend::All {
                self.congestion.on_timeout();
            }
            self.rtt.back_off();
        }
        if let Some(id) = self.mtu.ping(out.largest_payload) {
            self.control.push(ctx.counters, Control::probe(id, 0));
        }
        let timeout = self.rtt.timeout();
        let first = self.streams.next_timeout(ctx.now, timeout);
        self.timers.set(Timer::Retransmit, first.map(|at| at.max(ctx.now + timeout / 4)));
    }

    /// Plans what depends on the time of the last packet that came.
    pub(super) fn note_received(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now;
        let was_silent = now >= self.silent_at();
        if was_silent && self.rtt.is_backed_off() {
            // The path may have been down and be back, in one direction at least.
            self.control.push(ctx.counters, Control::probe(RETURN_PROBE, 0));
        }
        self.last_received = now;
        self.note_answer();
        self.streams.note_received();
        self.timers.set(Timer::Idle, now + self.timeout());
        self.timers.clear(Timer::DrainSilence);
    }
}
