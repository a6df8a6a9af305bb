//! Estimates the leader's log time on every member, so that a new leader continues the old leader's clock.
//!
//! Every message between members carries the sender's estimate: the leader sends its own clock, and others send
//! the last time that they heard. The receiver advances the estimate with its monotonic clock. Wall clocks are
//! not used.
//!
//! Invariants:
//! - An estimate is never ahead of the leader's clock.
//! - A later leader's time replaces that of earlier leaders, whose last entries may never have committed.

use std::time::Duration;

use aspen_api::record;
use net_types::Instant;

use crate::limits::CLOCK_RATE_MARGIN;

record! {
    /// What a member knows of log time.
    #[derive(Copy)]
    pub struct TimeReport {
        /// The term of the leader whose clock it is; 0 if nothing is known.
        pub term: u64,
        /// Unix milliseconds that this clock has reached at least.
        pub log_ms: u64,
    }
}

/// What this node knows of log time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeEstimate {
    told: TimeReport,
    /// When the clock had reached it.
    at: Instant,
    /// Whether it is this node's own clock.
    is_own: bool,
}

impl TimeEstimate {
    /// Nothing.
    pub(crate) const NONE: Self =
        Self { told: TimeReport { term: 0, log_ms: 0 }, at: Instant::ZERO, is_own: false };

    /// The term of the leader whose clock is known.
    pub(crate) fn term(&self) -> u64 {
        self.told.term
    }

    /// Where its clock would be now, if it ran like that of this node.
    pub(crate) fn now_ms(&self, now: Instant) -> u64 {
        self.after(now.since(self.at))
    }

    /// The time that its clock has reached, however slow it is.
    fn least_ms(&self, now: Instant) -> u64 {
        let elapsed = now.since(self.at);
        self.after(if self.is_own { elapsed } else { elapsed - elapsed / CLOCK_RATE_MARGIN })
    }

    fn after(&self, elapsed: Duration) -> u64 {
        let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        self.told.log_ms.saturating_add(elapsed_ms)
    }

    /// What to tell others.
    pub(crate) fn tell(&self, now: Instant) -> TimeReport {
        match self.told.term {
            0 => self.told,
            term => TimeReport { term, log_ms: self.least_ms(now) },
        }
    }

    /// Takes in what a member says, if it is more than is known.
    pub(crate) fn hear(&mut self, told: TimeReport, now: Instant) {
        if (told.term, told.log_ms) > (self.told.term, self.least_ms(now)) {
            *self = Self { told, at: now, is_own: false };
        }
    }

    /// Takes in what a leader says together with its entries. From then on time runs from this moment,
    /// so that it is not ahead of what the entries bring, however fast this node's clock is.
    pub(crate) fn follow(&mut self, told: TimeReport, now: Instant) {
        self.hear(told, now);
        if !self.is_own {
            *self = Self { told: self.tell(now), at: now, is_own: false };
        }
    }

    /// Notes this node's own clock as the leader of a term.
    pub(crate) fn lead(&mut self, term: u64, log_ms: u64, now: Instant) {
        *self = Self { told: TimeReport { term, log_ms }, at: now, is_own: true };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::from_nanos(ms * 1_000_000)
    }

    fn told(term: u64, log_ms: u64) -> TimeReport {
        TimeReport { term, log_ms }
    }

    #[test]
    fn a_leaders_clock_runs_on_where_it_was_heard() {
        let mut heard = TimeEstimate::NONE;
        assert_eq!(heard.tell(at(5_000)), told(0, 0), "nothing is known");
        heard.follow(told(2, 10_000), at(500));
        assert_eq!(heard.now_ms(at(3_500)), 13_000);
        let least = 3_000 - 3_000 / u64::from(CLOCK_RATE_MARGIN);
        assert_eq!(heard.tell(at(3_500)), told(2, 10_000 + least), "its clock may be slower");
        let mut leader = TimeEstimate::NONE;
        leader.lead(2, 10_000, at(0));
        assert_eq!(leader.tell(at(3_000)), told(2, 13_000), "it knows its own");
    }

    #[test]
    fn a_late_message_takes_nothing_back() {
        let mut heard = TimeEstimate::NONE;
        heard.follow(told(2, 10_000), at(0));
        heard.follow(told(2, 10_100), at(1_000));
        let least = 1_000 - 1_000 / u64::from(CLOCK_RATE_MARGIN);
        assert_eq!(heard.now_ms(at(1_000)), 10_000 + least);
        heard.hear(told(2, 10_500), at(1_001));
        assert_eq!(heard.now_ms(at(1_100)), 10_000 + least + 100, "others know less");
    }

    #[test]
    fn a_later_leader_counts_whatever_an_earlier_one_said() {
        let mut heard = TimeEstimate::NONE;
        heard.follow(told(2, 9_000_000), at(0));
        heard.hear(told(3, 10_000), at(1));
        assert_eq!((heard.term(), heard.now_ms(at(11))), (3, 10_010));
        heard.follow(told(2, 9_000_000), at(20));
        assert_eq!(heard.now_ms(at(20)) / 10, 1_001, "one that was replaced is not followed");
    }
}
