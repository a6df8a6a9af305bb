//! Tracks the minimum latency of a service, to shed calls that cannot meet their deadline.
//!
//! Such a call is rejected at once. The caller can then try a faster node, and this node does useful work
//! instead.
//!
//! Invariants:
//! - Only recently answered calls count.
//! - An occasional call is admitted despite its deadline, to detect that the service has become faster.

use core::time::Duration;

use net_types::Instant;

/// Time for which the quickest call counts, at least; at most twice as long.
const WINDOW: Duration = Duration::from_secs(10);

/// Time between two calls that are taken although they have less. Their callers may wait in vain.
const TRY_INTERVAL: Duration = WINDOW;

/// The least time of two windows, [`Duration::MAX`] in one without calls.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MinLatency {
    since: Instant,
    now: Duration,
    before: Duration,
    tried_at: Instant,
}

impl Default for MinLatency {
    fn default() -> Self {
        let since = Instant::ZERO;
        let tried_at = Instant::ZERO;
        Self { since, now: Duration::MAX, before: Duration::MAX, tried_at }
    }
}

impl MinLatency {
    /// A call was answered after this time.
    #[inline]
    pub(crate) fn note(&mut self, now: Instant, time: Duration) {
        if self.now == Duration::MAX && self.before == Duration::MAX {
            self.tried_at = now;
        }
        let age = now.since(self.since);
        if age >= WINDOW {
            let before = if age < WINDOW * 2 { self.now } else { Duration::MAX };
            *self = Self { since: now, now: Duration::MAX, before, ..*self };
        }
        self.now = self.now.min(time);
    }

    /// Whether a call is taken that has less time than the others took.
    pub(crate) fn may_try(&mut self, now: Instant) -> bool {
        let may_try = now.since(self.tried_at) >= TRY_INTERVAL;
        if may_try {
            self.tried_at = now;
        }
        may_try
    }

    /// The least time that a call takes; zero if that is not known.
    #[inline]
    pub(crate) fn least(&self, now: Instant) -> Duration {
        let age = now.since(self.since);
        let least = match age {
            _ if age >= WINDOW * 2 => Duration::MAX,
            _ if age >= WINDOW => self.now,
            _ => self.now.min(self.before),
        };
        if least == Duration::MAX { Duration::ZERO } else { least }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quickest_call_of_the_last_seconds_counts() {
        let at = |s: u64| Instant::ZERO + Duration::from_secs(s);
        let ms = Duration::from_millis;
        let mut pace = MinLatency::default();
        assert_eq!(pace.least(at(1)), Duration::ZERO);
        pace.note(at(1), ms(80));
        pace.note(at(2), ms(50));
        pace.note(at(3), ms(90));
        assert_eq!(pace.least(at(3)), ms(50));
        pace.note(at(12), ms(70));
        assert_eq!(pace.least(at(12)), ms(50));
        assert_eq!(pace.least(at(23)), ms(70));
        assert_eq!(pace.least(at(40)), Duration::ZERO);
    }

    #[test]
    fn a_slow_service_still_gets_a_short_call_now_and_then() {
        let at = |s: u64| Instant::ZERO + Duration::from_secs(s);
        let mut pace = MinLatency::default();
        let mut tried = Vec::new();
        for s in 100..135 {
            pace.note(at(s), Duration::from_secs(30));
            tried.extend(pace.may_try(at(s)).then_some(s));
        }
        assert_eq!(tried, [110, 120, 130]);
    }
}
