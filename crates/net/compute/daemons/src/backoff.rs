//! The restart backoff of a crashed daemon, and the detection of crash loops.

use std::collections::VecDeque;
use std::time::Duration;

use net_types::{Backoff, Instant};

/// The first wait, which doubles with each crash, and the longest.
const BACKOFF_RANGE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));
/// So many crashes within this time are a crash loop.
const CRASH_LOOP_THRESHOLD: (usize, Duration) = (5, Duration::from_secs(60));
/// Time for which a program in a crash loop is not restarted.
const CRASH_LOOP_DELAY: Duration = Duration::from_secs(300);
/// After a run of this time, the first wait counts again.
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(60);

/// The delay before a crashed program restarts.
#[derive(Debug, Default)]
pub(crate) struct RestartDelay {
    crashes: VecDeque<Instant>,
    /// Crashes since the last stable run, without the first.
    repeats: u32,
    wait: Duration,
}

impl RestartDelay {
    /// The program has crashed. Returns the wait until its next start, and whether it is in a crash loop.
    pub(crate) fn crashed(&mut self, now: Instant) -> (Duration, bool) {
        let last = self.crashes.back().copied();
        let is_stable = last.is_none_or(|last| now.since(last) > BACKOFF_RESET_AFTER + self.wait);
        self.repeats = if is_stable { 0 } else { self.repeats.saturating_add(1) };
        self.wait = Backoff::new(BACKOFF_RANGE).after(self.repeats).pause();
        self.crashes.push_back(now);
        while self.crashes.front().is_some_and(|first| now.since(*first) > CRASH_LOOP_THRESHOLD.1) {
            self.crashes.pop_front();
        }
        if self.crashes.len() >= CRASH_LOOP_THRESHOLD.0 {
            self.crashes.clear();
            return (CRASH_LOOP_DELAY, true);
        }
        (self.wait, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_until_a_crash_loop_or_a_long_run() {
        let mut backoff = RestartDelay::default();
        let mut now = 0;
        let mut crash = |after_s: u64| {
            now += after_s;
            let (wait, loops) = backoff.crashed(Instant::from_nanos(now * 1_000_000_000));
            now += wait.as_secs();
            (wait.as_secs(), loops)
        };
        assert_eq!(
            [0, 0, 0, 0, 0].map(&mut crash),
            [(1, false), (2, false), (4, false), (8, false), (300, true)]
        );
        assert_eq!([0, 0, 90].map(&mut crash), [(1, false), (2, false), (1, false)]);
    }
}
