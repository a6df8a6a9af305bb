//! Counts the reads of each blob or log through this node. The counts decay, so old reads cause no moves.

use core::time::Duration;
use std::collections::BTreeMap;

/// Time after which a read counts half.
const READS_HALF_LIFE: Duration = Duration::from_secs(600);

/// The rest of a count after some time.
pub fn faded(count: f64, time: Duration) -> f64 {
    count * 0.5_f64.powf(time.div_duration_f64(READS_HALF_LIFE))
}

#[derive(Clone, Copy, Default)]
struct Reads {
    count: f64,
    last_ms: u64,
}

impl Reads {
    fn at(self, now_ms: u64) -> f64 {
        faded(self.count, Duration::from_millis(now_ms.saturating_sub(self.last_ms)))
    }
}

/// Counts of reads by key. The caller chooses their unit, and the start of the clock.
#[derive(Clone)]
pub struct Heat<K> {
    counts: BTreeMap<K, Reads>,
    max_keys: usize,
}

impl<K: Ord + Clone> Heat<K> {
    /// At `max_keys`, the colder half of the keys is evicted.
    pub fn new(max_keys: usize) -> Self {
        Self { counts: BTreeMap::new(), max_keys }
    }

    /// Counts a read. An amount of 0 only notes its time.
    pub fn add(&mut self, key: &K, amount: f64, now_ms: u64) {
        if let Some(reads) = self.counts.get_mut(key) {
            *reads = Reads { count: reads.at(now_ms) + amount, last_ms: now_ms };
            return;
        }
        if self.counts.len() >= self.max_keys {
            let mut all: Vec<_> = std::mem::take(&mut self.counts).into_iter().collect();
            all.sort_by_cached_key(|(_, reads)| (reads.at(now_ms).round() as u64, reads.last_ms));
            self.counts = all.split_off(all.len().div_ceil(2)).into_iter().collect();
        }
        self.counts.insert(key.clone(), Reads { count: amount, last_ms: now_ms });
    }

    /// The count of a key.
    pub fn reads(&self, key: &K, now_ms: u64) -> f64 {
        self.counts.get(key).map_or(0.0, |reads| reads.at(now_ms))
    }

    /// When a key was last read, if that is known.
    pub fn last_ms(&self, key: &K) -> Option<u64> {
        self.counts.get(key).map(|reads| reads.last_ms)
    }

    /// The keys with a count of `least` or more, the hottest first.
    pub fn hottest(&self, least: f64, now_ms: u64) -> Vec<(&K, f64)> {
        let once_hot = self.counts.iter().filter(|(_, reads)| reads.count >= least);
        let counts = once_hot.map(|(key, reads)| (key, reads.at(now_ms)));
        let mut hot: Vec<_> = counts.filter(|(_, count)| *count >= least).collect();
        hot.sort_by(|a, b| b.1.total_cmp(&a.1));
        hot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_fade_and_a_hot_key_outlasts_a_scan() {
        let mut heat = Heat::new(100);
        let half_ms = READS_HALF_LIFE.as_millis() as u64;
        (0..16).for_each(|_| heat.add(&0, 1.0, 0));
        (1..1_000).for_each(|key| heat.add(&key, 1.0, 1));
        assert!(heat.counts.len() <= 100);
        let hot = heat.hottest(4.0, half_ms);
        assert!(matches!(hot[..], [(0, count)] if (count - 8.0).abs() < 1e-9), "{hot:?}");
        assert!(heat.hottest(4.0, 3 * half_ms).is_empty());
        assert_eq!((heat.last_ms(&0), heat.last_ms(&1)), (Some(0), None));
    }
}
