//! Exponential backoff.

use core::time::Duration;

/// Pauses between attempts, which double from a first to a longest pause. The caller waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    next: Duration,
}

impl Backoff {
    /// Begins with the first pause.
    pub const fn new((first, longest): (Duration, Duration)) -> Self {
        Self { first, longest, next: first }
    }

    /// Skips the pauses of `failures` earlier failures, for callers that count their attempts.
    #[must_use]
    pub fn after(self, failures: u32) -> Self {
        // After 96 doublings even a nanosecond exceeds every `Duration`.
        let next = (0..failures.min(96)).fold(self.next, |next, _| next.saturating_mul(2));
        Self { next, ..self }
    }

    /// The pause after one more failure.
    pub fn pause(&mut self) -> Duration {
        let pause = self.next.min(self.longest);
        self.next = pause.saturating_mul(2);
        pause
    }

    /// Between half and all of [`Backoff::pause`], so that callers which failed together do not return
    /// together. `random` is any random number.
    pub fn jittered(&mut self, random: u64) -> Duration {
        let half = self.pause() / 2;
        half + half / 1_024 * (random % 1_025) as u32
    }

    /// Returns to the first pause, after a success.
    pub fn reset(&mut self) {
        self.next = self.first;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest_and_begin_again() {
        let mut backoff = Backoff::new((Duration::from_secs(2), Duration::from_secs(10)));
        assert_eq!([(); 5].map(|()| backoff.pause().as_secs()), [2, 4, 8, 10, 10]);
        backoff.reset();
        assert_eq!(backoff.jittered(0), Duration::from_secs(1));
        assert_eq!(backoff.jittered(1_024), Duration::from_secs(4));
    }

    #[test]
    fn a_count_of_failures_skips_their_pauses() {
        let backoff = Backoff::new((Duration::from_secs(2), Duration::from_secs(10)));
        let pauses = [0, 1, 2, 3, u32::MAX].map(|count| backoff.after(count).pause().as_secs());
        assert_eq!(pauses, [2, 4, 8, 10, 10]);
    }
}
