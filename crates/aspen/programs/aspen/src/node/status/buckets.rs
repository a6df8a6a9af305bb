//! Merges the latency histograms of several members, and computes percentiles.

use std::collections::BTreeMap;

/// How many took at most as long, by the upper bound in microseconds. The last bound is [`ALL`].
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Buckets(BTreeMap<u64, u64>);

/// The bound of all times.
const ALL: u64 = u64::MAX;

impl Buckets {
    /// Takes a row of a histogram: its label `le`, in seconds, and the count up to there.
    pub(super) fn put(&mut self, bound: &str, count: f64) {
        let bound = match bound.parse::<f64>() {
            Ok(seconds) if seconds.is_finite() => (seconds * 1e6).round() as u64,
            Ok(_) => ALL,
            Err(_) => return,
        };
        self.0.insert(bound, count as u64);
    }

    fn count(&self) -> u64 {
        self.0.get(&ALL).copied().unwrap_or_default()
    }

    /// What came after an earlier look. A member that has restarted counts from 0 again.
    pub(super) fn since(&self, earlier: Option<&Self>) -> Self {
        let Some(earlier) = earlier.filter(|earlier| earlier.count() <= self.count()) else {
            return self.clone();
        };
        let before = |bound| earlier.0.get(bound).copied().unwrap_or_default();
        let left =
            self.0.iter().map(|(bound, count)| (*bound, count.saturating_sub(before(bound))));
        Self(left.collect())
    }

    /// Adds the times of another member.
    pub(super) fn merge(&mut self, other: &Self) {
        for (bound, count) in &other.0 {
            *self.0.entry(*bound).or_default() += count;
        }
    }

    /// The time in milliseconds that a fraction of all stays within, taken to be spread evenly within a bucket.
    /// Beyond the last bound it is that bound; `None` without any time.
    pub(super) fn quantile_ms(&self, fraction: f64) -> Option<f64> {
        let rank = self.count() as f64 * fraction;
        let mut from_us = 0;
        let mut below = 0;
        for (bound, count) in self.0.iter().filter(|_| rank > 0.0) {
            if *count as f64 >= rank {
                let part = (rank - below as f64) / (count - below) as f64;
                let width = if *bound == ALL { 0 } else { bound - from_us };
                let us = from_us as f64 + part * width as f64;
                return Some((us / 10.0).round() / 100.0);
            }
            (from_us, below) = (*bound, *count);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn buckets(rows: &[(&str, f64)]) -> Buckets {
        let mut buckets = Buckets::default();
        rows.iter().for_each(|(bound, count)| buckets.put(bound, *count));
        buckets
    }

    #[test]
    fn quantiles_lie_within_the_bucket_that_has_them() {
        let times = buckets(&[("0.001", 50.0), ("0.01", 99.0), ("+Inf", 100.0)]);
        assert_eq!(
            [0.25, 0.5, 0.99, 1.0].map(|q| times.quantile_ms(q)),
            [Some(0.5), Some(1.0), Some(10.0), Some(10.0)]
        );
        assert_eq!(buckets(&[("0.001", 0.0), ("+Inf", 0.0)]).quantile_ms(0.5), None);
        assert_eq!(Buckets::default().quantile_ms(0.5), None);
    }

    #[test]
    fn only_new_times_count_and_a_restart_begins_again() {
        let earlier = buckets(&[("0.001", 5.0), ("+Inf", 5.0)]);
        let later = buckets(&[("0.001", 5.0), ("+Inf", 7.0)]);
        assert_eq!(later.since(Some(&earlier)), buckets(&[("0.001", 0.0), ("+Inf", 2.0)]));
        assert_eq!(earlier.since(Some(&later)), earlier);
        let mut all = earlier.clone();
        all.merge(&later);
        assert_eq!(all, buckets(&[("0.001", 10.0), ("+Inf", 12.0)]));
    }
}
