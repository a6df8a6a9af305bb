//! Schedules the attempts of one call: retries one after another, or hedged attempts in parallel.
//!
//! Invariants:
//! - No attempt starts after the deadline, or beyond the plan's limit.
//! - The call fails as soon as no attempt is running and no further attempt can start.

use core::time::Duration;

use net_types::{Backoff, Instant};

use crate::limits::{MAX_CALL_ATTEMPTS, MAX_RETRY_PAUSE, RETRY_PAUSE};

/// How often a call is tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Attempts at most, up to [`MAX_CALL_ATTEMPTS`].
    pub attempts: u32,
    /// Whether the call may be worked on twice: it is then also repeated when it is not known whether it was.
    pub is_idempotent: bool,
    /// Time without an answer after which another provider is asked as well. Only for idempotent calls.
    pub hedge_after: Option<Duration>,
}

impl Default for Plan {
    fn default() -> Self {
        Self { attempts: 3, is_idempotent: false, hedge_after: None }
    }
}

/// What a failure says about another attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Every provider would say the same.
    Final,
    /// The call was not worked on: it was refused, or did not leave.
    NotStarted,
    /// The provider said before it began that others are to be asked. They are, without a right to retry: what
    /// has too much to do does not answer so.
    Declined,
    /// Perhaps it was worked on.
    Uncertain,
}

/// What to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Begin an attempt.
    Start,
    /// Wait for those that run, until this time.
    Wait(Instant),
    /// The call has failed with its last failure.
    Fail,
}

/// The attempts of one call.
#[derive(Clone, Debug)]
pub struct Attempts {
    plan: Plan,
    deadline: Instant,
    started: u32,
    running: u32,
    /// When the next attempt begins.
    next_at: Option<Instant>,
}

impl Attempts {
    /// A call that is made now.
    pub fn new(now: Instant, plan: Plan, deadline: Instant) -> Self {
        let attempts = plan.attempts.clamp(1, MAX_CALL_ATTEMPTS);
        let hedge_after = plan.hedge_after.filter(|_| plan.is_idempotent);
        let plan = Plan { attempts, hedge_after, ..plan };
        Self { plan, deadline, started: 0, running: 0, next_at: Some(now) }
    }

    /// Attempts that began.
    pub fn started(&self) -> u32 {
        self.started
    }

    /// What runs may never end: another attempt begins now, if the plan has one for an idempotent call.
    pub fn hedge(&mut self, now: Instant) {
        if self.plan.is_idempotent && self.started < self.plan.attempts {
            self.next_at = Some(now);
        }
    }

    /// What runs has come further than the attempts before it, which count no more.
    pub fn renew(&mut self) {
        self.started = self.running;
    }

    /// What to do now. `may_retry` takes the right to an attempt beyond the first.
    pub fn step(&mut self, now: Instant, may_retry: impl FnOnce() -> bool) -> Step {
        let is_due = self.next_at.is_some_and(|at| at <= now) && now < self.deadline;
        // One that follows a failure has its right since then.
        let is_hedge = self.started > 0 && self.running > 0;
        if is_due {
            self.next_at = None;
            if !is_hedge || may_retry() {
                (self.started, self.running) = (self.started + 1, self.running + 1);
                if self.started < self.plan.attempts {
                    self.next_at = self.plan.hedge_after.map(|after| now + after);
                }
                return Step::Start;
            }
        }
        match self.next_at.filter(|at| *at < self.deadline) {
            Some(at) => Step::Wait(at),
            None if self.running > 0 && now < self.deadline => Step::Wait(self.deadline),
            None => Step::Fail,
        }
    }

    /// An attempt failed. `may_retry` takes the right to another one, now that it is decided; `random` spreads
    /// those of many calls that fail together.
    pub fn on_failure(
        &mut self,
        now: Instant,
        failure: Failure,
        random: u64,
        may_retry: impl FnOnce() -> bool,
    ) {
        self.running -= 1;
        let is_repeated = match failure {
            Failure::Final => {
                // What else runs can say nothing better.
                (self.running, self.next_at) = (0, None);
                return;
            }
            Failure::NotStarted | Failure::Declined => true,
            Failure::Uncertain => self.plan.is_idempotent,
        };
        let has_attempts = self.started < self.plan.attempts;
        let has_right = self.running > 0 || failure == Failure::Declined;
        if !is_repeated || !has_attempts || !(has_right || may_retry()) {
            if self.running == 0 {
                self.next_at = None;
            }
            return;
        }
        // Another provider can be asked at once. One that may be overloaded gets time.
        let is_soon = failure != Failure::Uncertain || self.plan.hedge_after.is_some();
        let mut backoff = Backoff::new((RETRY_PAUSE, MAX_RETRY_PAUSE)).after(self.started - 1);
        let at = if is_soon { now } else { now + backoff.jittered(random) };
        self.next_at = Some(self.next_at.map_or(at, |next| next.min(at)));
    }
}
