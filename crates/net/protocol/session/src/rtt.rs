//! Round-trip time and retransmission timeout (RFC 6298).
//!
//! Acknowledgements do not say how long they were held back, so samples contain that time, as TCP's
//! do: the timeout then errs on the long side.
//!
//! Invariants: a timeout lies between [`RTO_MIN`] and [`RTO_MAX`]; callers sample only what was
//! sent once (Karn's rule).

use core::time::Duration;

use net_types::Instant;

use crate::limits::{ACK_DELAY, RTO_MAX, RTO_MIN};

/// Time for which the shortest sample counts, at least; at most twice as long. The route to an address may
/// become longer.
const LEAST_PERIOD: Duration = Duration::from_secs(60);

/// Smoothed round-trip time of a path, the wait of acknowledgements for a ride included.
#[derive(Clone, Debug)]
pub(crate) struct Rtt {
    smoothed: Duration,
    variance: Duration,
    /// The shortest samples of this period and of the one before.
    least: [Option<Duration>; 2],
    period_ends: Instant,
    backoff: u32,
    /// Whether nothing was measured yet.
    is_guess: bool,
}

impl Rtt {
    /// An estimator that begins with a guess, which the first sample replaces.
    pub(crate) fn new(guess: Duration) -> Self {
        let least = [None; 2];
        let period_ends = Instant::ZERO;
        let smoothed = guess;
        let variance = guess / 2;
        let backoff = 0;
        let is_guess = true;
        Self { smoothed, variance, least, period_ends, backoff, is_guess }
    }

    pub(crate) fn sample(&mut self, rtt: Duration) {
        if core::mem::take(&mut self.is_guess) {
            (self.smoothed, self.variance) = (rtt, rtt / 2);
        }
        let deviation = self.smoothed.abs_diff(rtt);
        self.variance = (self.variance * 3 + deviation) / 4;
        self.smoothed = (self.smoothed * 7 + rtt) / 8;
        self.least[0] = Some(self.least[0].map_or(rtt, |least| least.min(rtt)));
        self.backoff = 0;
    }

    /// A sample of a heartbeat, which tells how long its answer was held back.
    pub(crate) fn sample_exact(&mut self, now: Instant, rtt: Duration) {
        if now >= self.period_ends {
            self.least = [None, self.least[0]];
            self.period_ends = now + LEAST_PERIOD;
        }
        self.sample(rtt);
    }

    /// The path's own time: the shortest sample of the last minutes, if there is one.
    pub(crate) fn least(&self) -> Duration {
        self.least.into_iter().flatten().min().unwrap_or(self.smoothed)
    }

    pub(crate) fn smoothed(&self) -> Duration {
        self.smoothed
    }

    /// The smoothed time, or what it is at most as long as nothing was measured.
    pub(crate) fn at_most(&self) -> Duration {
        if self.is_guess { RTO_MAX / 2 } else { self.smoothed }
    }

    /// How long a reported gap may stay before it is reported again or, on an unreliable stream,
    /// given up: there it only waits for packets that were overtaken.
    pub(crate) fn reorder_delay(&self, is_reliable: bool) -> Duration {
        if is_reliable { self.timeout() } else { self.smoothed / 2 }
    }

    /// How long after a resend a report of the same loss may still be older than the resend.
    pub(crate) fn settle(&self) -> Duration {
        self.smoothed + self.variance
    }

    /// Whether the last timeouts were not followed by any progress.
    pub(crate) fn is_backed_off(&self) -> bool {
        self.backoff > 0
    }

    /// The timeout of a path that is not known to be down.
    pub(crate) fn base_timeout(&self) -> Duration {
        // The next acknowledgement may be held back although those before were not (RFC 9002,
        // 6.2.1).
        let margin = (self.variance * 4 + ACK_DELAY).max(RTO_MIN);
        (self.smoothed + margin).min(RTO_MAX)
    }

    /// The timeout, doubled for each timeout since the last sample.
    pub(crate) fn timeout(&self) -> Duration {
        (self.base_timeout() * (1 << self.backoff.min(16))).min(RTO_MAX)
    }

    pub(crate) fn back_off(&mut self) {
        self.backoff = self.backoff.saturating_add(1);
    }

    pub(crate) fn progress(&mut self) {
        self.backoff = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follows_samples_and_stays_within_its_bounds() {
        let mut rtt = Rtt::new(Duration::from_millis(100));
        assert_eq!(rtt.timeout(), Duration::from_millis(325));
        for _ in 0..100 {
            rtt.sample(Duration::from_millis(40));
        }
        assert!(rtt.smoothed().abs_diff(Duration::from_millis(40)) < Duration::from_millis(1));
        assert!(rtt.timeout() < Duration::from_millis(75));
        for _ in 0..20 {
            rtt.back_off();
        }
        assert_eq!(rtt.timeout(), RTO_MAX);
        for _ in 0..200 {
            rtt.sample(Duration::from_micros(20));
        }
        assert!(rtt.timeout() - RTO_MIN < Duration::from_micros(30));
    }

    #[test]
    fn a_route_that_becomes_longer_is_noticed_within_minutes() {
        let mut rtt = Rtt::new(Duration::from_millis(1));
        let mut now = Instant::ZERO;
        rtt.sample_exact(now, Duration::from_millis(5));
        for least in [5, 80] {
            for _ in 0..LEAST_PERIOD.as_secs() {
                now += Duration::from_secs(1);
                rtt.sample_exact(now, Duration::from_millis(80));
            }
            assert_eq!(rtt.least(), Duration::from_millis(least));
        }
    }
}
