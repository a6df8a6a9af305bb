//! A latency histogram with a few buckets, for metrics.

use core::time::Duration;

/// Upper bounds of the buckets, in microseconds. What takes longer counts in one more bucket.
const BOUNDS_US: [u64; 15] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 5_000_000,
];

/// Counts of durations by their length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    counts: [u64; BOUNDS_US.len() + 1],
    total: Duration,
}

impl Histogram {
    /// Counts one.
    #[inline]
    pub fn add(&mut self, time: Duration) {
        let us = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.counts[BOUNDS_US.partition_point(|bound| *bound < us)] += 1;
        self.total = self.total.saturating_add(time);
    }

    /// Adds the counts of another one.
    pub fn merge(&mut self, other: &Self) {
        self.counts.iter_mut().zip(other.counts).for_each(|(count, more)| *count += more);
        self.total = self.total.saturating_add(other.total);
    }

    /// How many were counted.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// How long all of them took together.
    pub fn total(&self) -> Duration {
        self.total
    }

    /// The upper bound of each bucket but the last, and how many took at most as long.
    pub fn cumulative(&self) -> impl Iterator<Item = (Duration, u64)> {
        let up_to = self.counts.iter().scan(0, |sum, count| {
            *sum += count;
            Some(*sum)
        });
        BOUNDS_US.into_iter().map(Duration::from_micros).zip(up_to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_time_counts_in_the_first_bucket_that_has_space_for_it() {
        let mut one = Histogram::default();
        let mut other = Histogram::default();
        for us in [0, 50, 51, 1_000] {
            one.add(Duration::from_micros(us));
        }
        other.add(Duration::MAX);
        one.merge(&other);
        let counts: Vec<_> = one.cumulative().map(|(_, count)| count).collect();
        assert_eq!(counts[..5], [2, 3, 3, 3, 4]);
        assert_eq!((counts[14], one.count(), one.total()), (4, 5, Duration::MAX));
    }
}
