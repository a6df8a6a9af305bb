//! A token bucket in one word: the generic cell rate algorithm (ITU-T I.371, annex A).
//!
//! Invariant: in any span of time, a bucket gives its burst and one token for each interval at most, wherever
//! the span begins.

use core::time::Duration;

use crate::Instant;

/// A token bucket, full at first. Its burst and interval are the caller's, so that they may change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TokenBucket {
    full_at: Instant,
}

impl TokenBucket {
    /// When a token is there. `burst` tokens fit, and another comes each `interval`.
    #[inline]
    pub fn ready_at(&self, interval: Duration, burst: u32) -> Instant {
        let others = interval * burst.saturating_sub(1);
        Instant::ZERO + self.full_at.since(Instant::ZERO + others)
    }

    /// Takes a token if there is one.
    #[inline]
    pub fn take(&mut self, now: Instant, interval: Duration, burst: u32) -> bool {
        let has_token = self.ready_at(interval, burst) <= now;
        if has_token {
            self.spend(now, interval);
        }
        has_token
    }

    /// Takes a token that may not be there yet.
    #[inline]
    pub fn spend(&mut self, now: Instant, interval: Duration) {
        self.full_at = self.full_at.max(now) + interval;
    }

    /// Whether nothing is missing, as in a new one.
    pub fn is_full(&self, now: Instant) -> bool {
        self.full_at <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_and_then_one_for_each_interval() {
        const INTERVAL: Duration = Duration::from_millis(100);
        let mut bucket = TokenBucket::default();
        let mut now = Instant::ZERO + INTERVAL * 7 / 2;
        let take = |bucket: &mut TokenBucket, now| {
            (0..100).filter(|_| bucket.take(now, INTERVAL, 10)).count()
        };
        assert_eq!(take(&mut bucket, now), 10);
        now += INTERVAL * 3;
        assert_eq!((take(&mut bucket, now), take(&mut bucket, now)), (3, 0));
        assert!(!bucket.is_full(now + INTERVAL * 9));
        now += INTERVAL * 10;
        assert!(bucket.is_full(now));
        assert_eq!(take(&mut bucket, now + INTERVAL * 1_000), 10, "silence gives no more");
    }

    #[test]
    fn no_span_has_more_than_a_burst_and_its_intervals() {
        const INTERVAL: Duration = Duration::from_millis(100);
        let mut bucket = TokenBucket::default();
        let mut now = Instant::ZERO;
        let mut x = 1u64;
        let mut taken = Vec::new();
        for _ in 0..20_000 {
            x = x.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            // Now and then an hour, as for a machine that was suspended.
            let pause = if x >> 54 == 0 { 3_600_000 } else { (x >> 33) % 60 };
            now += Duration::from_millis(pause);
            if bucket.take(now, INTERVAL, 10) {
                taken.push(now);
            }
            let wait = bucket.ready_at(INTERVAL, 10).since(now);
            assert!(wait <= INTERVAL, "{wait:?} until the next");
        }
        assert!(taken.len() > 5_000);
        for (at, first) in taken.iter().enumerate() {
            for (count, last) in taken[at..].iter().take(100).enumerate() {
                let intervals = last.since(*first).as_nanos() / INTERVAL.as_nanos();
                assert!((count as u128) < 10 + intervals, "{count} in {intervals} intervals");
            }
        }
    }
}
