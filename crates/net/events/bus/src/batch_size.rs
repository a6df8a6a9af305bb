//! Adapts the batch size to the rate of events.
//!
//! Invariants:
//! - The size stays within the configured bounds.
//! - One sample at most doubles or halves the size, so a pause or a burst does not upset it.

use std::time::Duration;

use net_types::Instant;

use crate::config::BatchConfig;

/// Events come less often than this are never worth waiting for.
const SHORTEST_SAMPLE: Duration = Duration::from_micros(100);

pub(crate) struct BatchSizer {
    config: BatchConfig,
    /// Events in half of the longest delay, as the last batches came.
    expected: f64,
    /// Events at which a batch leaves before its delay is over: those that come within half of it. Every
    /// producer reads it.
    target: usize,
    last: Instant,
}

impl BatchSizer {
    pub(crate) fn new(config: BatchConfig) -> Self {
        let target = if config.adaptive { config.min_size } else { config.max_size };
        Self { config, expected: 0.0, target, last: Instant::ZERO }
    }

    pub(crate) fn max_delay(&self) -> Duration {
        self.config.max_delay
    }

    /// Events that are worth a batch now.
    pub(crate) fn target(&self) -> usize {
        self.target
    }

    /// `events` were taken at `now`, all that came since the last call.
    pub(crate) fn observe(&mut self, events: usize, now: Instant) {
        let passed = now.since(self.last).max(SHORTEST_SAMPLE);
        self.last = now;
        let sample =
            events as f64 * self.config.max_delay.as_secs_f64() / 2.0 / passed.as_secs_f64();
        let bounded = sample.clamp(self.expected / 2.0, self.expected * 2.0 + 1.0);
        self.expected = bounded.min(self.config.max_size as f64);
        if self.config.adaptive {
            self.target = (self.expected as usize).max(self.config.min_size);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The target after a second in which `per_batch` events were taken every `every`.
    fn after(pace: &mut BatchSizer, per_batch: usize, every: Duration) -> usize {
        for _ in 0..Duration::from_secs(1).as_nanos() / every.as_nanos() {
            let now = pace.last + every;
            pace.observe(per_batch, now);
        }
        pace.target()
    }

    #[test]
    fn the_size_follows_the_pace_between_its_bounds() {
        let mut pace = BatchSizer::new(BatchConfig::default());
        assert_eq!(pace.target(), 1, "a first event leaves at once");
        assert_eq!(after(&mut pace, 1, Duration::from_millis(100)), 1);
        // 400,000 a second: 2,000 in half of the delay of 10 ms.
        assert_eq!(after(&mut pace, 400, Duration::from_millis(1)), 2_000);
        assert_eq!(after(&mut pace, 100_000, Duration::from_millis(1)), 10_000, "the largest");
        assert_eq!(after(&mut pace, 1, Duration::from_millis(50)), 1);
    }

    #[test]
    fn one_burst_at_most_doubles_the_size() {
        let mut pace = BatchSizer::new(BatchConfig::default());
        let before = after(&mut pace, 400, Duration::from_millis(1));
        pace.observe(1_000_000, pace.last + Duration::from_millis(1));
        assert!(pace.target() <= 2 * before + 1, "{}", pace.target());
        pace.observe(0, pace.last + Duration::from_secs(9));
        assert!(pace.target() >= before / 2, "{}", pace.target());
    }

    #[test]
    fn a_fixed_size_ignores_the_pace() {
        let config = BatchConfig { adaptive: false, max_size: 50, ..BatchConfig::default() };
        let mut pace = BatchSizer::new(config);
        assert_eq!(after(&mut pace, 1, Duration::from_millis(100)), 50);
    }
}
