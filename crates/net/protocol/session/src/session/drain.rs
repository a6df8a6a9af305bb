//! Drains a session that a newer session has replaced.
//!
//! Each side reports in its heartbeats whether it is done. The session ends when both sides are done, or when
//! the peer is silent because it has forgotten the session. Until then it works normally: transfers finish, and
//! idle streams stay open.
//!
//! Invariants: [`Timer::DrainStatus`] is set exactly while the session drains, and
//! [`Timer::DrainSilence`] until the peer was heard since then.

use core::time::Duration;

use net_types::limits::HEARTBEAT_INTERVAL;
use net_wire::{CloseReason, Heartbeat};

use super::{Path, Phase, Session};
use crate::Context;
use crate::limits::DRAIN_SILENT_RTOS;
use crate::timer::Timer;

/// What a draining session knows of its end.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Drain {
    /// Whether the peer has nothing under way.
    is_peer_done: bool,
    /// Whether the owner waits for something on the session.
    is_held: bool,
    /// Time until the peer is told again: the end is mostly near, but may be far.
    pause: Duration,
    /// Where the session that took over finds the peer.
    other_path: Option<Path>,
}

impl Session {
    /// Another session with the peer took over: this one ends when nothing is under way on it and nothing
    /// is waited for; see [`Session::hold`]. The peer is looked for at the other one's path too.
    pub fn drain(&mut self, ctx: &mut Context<'_>, other_path: Option<Path>) {
        if self.phase != Phase::Established {
            return;
        }
        if self.rtt.is_backed_off() {
            // The path was down and is up again, or there were no new session: waiting for the
            // next, long timeout would waste the time that is left.
            self.rtt.progress();
            self.streams.resend_all();
        }
        self.phase = Phase::Draining;
        let pause = self.rtt.base_timeout();
        self.drain = Drain { pause, other_path, ..Drain::default() };
        self.timers.set(Timer::DrainStatus, ctx.now + pause);
        let silence = HEARTBEAT_INTERVAL.max(pause * DRAIN_SILENT_RTOS);
        self.timers.set(Timer::DrainSilence, ctx.now + silence);
        self.is_heartbeat_due = true;
        self.probe_other_path(ctx);
    }

    /// Asks for the peer at the other session's path while it is not heard at this one's.
    fn probe_other_path(&mut self, ctx: &mut Context<'_>) {
        let is_silent = self.timers.get(Timer::DrainSilence).is_some();
        if let Some(path) = self.drain.other_path.filter(|path| is_silent && *path != self.path) {
            self.challenge(ctx, path);
        }
    }

    /// Says whether the owner of a draining session still waits for something on it, such as the
    /// reply to a call.
    pub fn hold(&mut self, is_held: bool) {
        if self.phase == Phase::Draining && self.drain.is_held != is_held {
            self.drain.is_held = is_held;
            // The other end hears at once that nothing is waited for.
            self.is_heartbeat_due |= !is_held;
        }
    }

    /// Takes a draining session into use again.
    pub fn resume(&mut self) {
        if self.phase == Phase::Draining {
            self.phase = Phase::Established;
            self.timers.clear(Timer::DrainSilence);
            self.timers.clear(Timer::DrainStatus);
            self.is_heartbeat_due = true;
        }
    }

    /// Whether the peer said last that another session took over from this one.
    pub fn is_peer_draining(&self) -> bool {
        self.is_peer_draining
    }

    /// Takes what a heartbeat says about the peer's end of the session.
    pub(super) fn on_peer_status(&mut self, ctx: &mut Context<'_>, status: u32) {
        self.is_peer_draining = status & Heartbeat::DRAINING != 0;
        if self.phase == Phase::Draining {
            self.drain.is_peer_done = self.is_peer_draining && status & Heartbeat::DRAINED != 0;
            self.close_if_drained(ctx);
        } else {
            // It wants to know whether this side still knows the session.
            self.is_heartbeat_due |= self.is_peer_draining;
        }
    }

    /// What a heartbeat says about this end.
    pub(super) fn status(&self) -> u32 {
        match self.phase {
            Phase::Draining if self.is_done() => Heartbeat::DRAINING | Heartbeat::DRAINED,
            Phase::Draining => Heartbeat::DRAINING,
            _ => 0,
        }
    }

    /// It is time to tell the peer again where this side stands.
    pub(super) fn on_drain_status(&mut self, ctx: &mut Context<'_>) {
        self.is_heartbeat_due = true;
        self.drain.pause = (self.drain.pause * 2).min(self.heartbeat_interval);
        self.timers.set(Timer::DrainStatus, ctx.now + self.drain.pause);
        self.probe_other_path(ctx);
        self.close_if_drained(ctx);
    }

    fn close_if_drained(&mut self, ctx: &mut Context<'_>) {
        if self.drain.is_peer_done && self.is_done() {
            self.close(ctx, CloseReason::Replaced);
        }
    }

    /// Whether nothing of this side's is under way, nothing of the peer's is missing and nothing is
    /// waited for.
    fn is_done(&self) -> bool {
        !self.drain.is_held && self.streams.is_idle()
    }
}
