//! The latency and failure statistics of one provider of a service.

use core::time::Duration;

use net_types::Instant;

use crate::limits::{EJECT_AFTER_FAILURES, EJECT_TIME, LATENCY_MEMORY, MAX_EJECT_TIME, PROBE_TIME};

/// What an attempt said about its provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It works: it answered, be it with an error of the application.
    Answered,
    /// It said that it cannot answer, as one that is overloaded or whose handler panicked.
    Failed,
    /// Nothing came in time, or the session was lost.
    Silent,
    /// Nothing: the caller gave up.
    Unknown,
}

/// The load and the failures of one provider.
#[derive(Clone, Debug, Default)]
pub(crate) struct Provider {
    /// Attempts under way.
    pub(crate) running: u32,
    /// Failures since it answered last.
    failures: u32,
    /// Whether it did not even say that it failed.
    pub(crate) is_silent: bool,
    /// How long it is left alone after the next failure.
    pause: Duration,
    /// From when on it may be probed.
    pub(crate) probe_at: Instant,
    /// Until when a probe is under way.
    probed_until: Option<Instant>,
    /// Mean time of an attempt, and when the last ended.
    mean: Duration,
    measured_at: Instant,
}

impl Provider {
    /// Whether it gets no calls but probes.
    pub(crate) fn is_failing(&self) -> bool {
        self.failures >= EJECT_AFTER_FAILURES
    }

    /// Mean time of an attempt; 0 if none ended lately. So one that was slow for a moment is tried again,
    /// although others are quicker than it was.
    pub(crate) fn mean(&self, now: Instant) -> Duration {
        let is_old = now.since(self.measured_at) >= LATENCY_MEMORY;
        if is_old { Duration::ZERO } else { self.mean }
    }

    /// Whether a call may find out how it is.
    pub(crate) fn may_be_probed(&self, now: Instant) -> bool {
        self.is_failing()
            && self.probe_at <= now
            && self.probed_until.is_none_or(|until| until <= now)
    }

    pub(crate) fn begin(&mut self, now: Instant, is_probe: bool) {
        self.running += 1;
        if is_probe {
            self.probed_until = Some(now + PROBE_TIME);
        }
    }

    /// An attempt ended after `time`, or failed and counts as `time`.
    pub(crate) fn end(&mut self, now: Instant, is_probe: bool, outcome: Outcome, time: Duration) {
        self.running = self.running.saturating_sub(1);
        if is_probe {
            self.probed_until = None;
        }
        match outcome {
            Outcome::Unknown => return,
            Outcome::Answered => {
                (self.failures, self.pause, self.is_silent) = (0, Duration::ZERO, false);
            }
            Outcome::Failed | Outcome::Silent => {
                self.failures = self.failures.saturating_add(1);
                self.is_silent = outcome == Outcome::Silent;
                // Attempts that began before it was left alone say nothing new.
                if self.is_failing() && (is_probe || self.probe_at <= now) {
                    self.pause = (self.pause * 2).clamp(EJECT_TIME, MAX_EJECT_TIME);
                    self.probe_at = now + self.pause;
                }
            }
        }
        let mean = self.mean(now);
        self.mean = if mean.is_zero() { time } else { (mean * 7 + time) / 8 };
        self.measured_at = now;
    }
}
