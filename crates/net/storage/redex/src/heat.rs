//! Counts the bytes of each log that are read through this node. Counts fade, so that old reads move nothing.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::limits::{MAX_COUNTED_LOGS, MAX_REPORTED_LOGS, READS_HALF_LIFE};

/// A new reader counts as so many bytes, since it waits for a round trip.
pub(crate) const READER_BYTES: u64 = 64 << 10;
/// A node attracts a replica once it has read so much of the log.
pub(crate) const HOT_BYTES: u64 = 64 * READER_BYTES;
/// A replica stays on a node that has read so much of the log.
pub(crate) const WARM_BYTES: u64 = HOT_BYTES / 4;

/// What is left of a count after some time.
pub(crate) fn decayed(bytes: u64, time: Duration) -> u64 {
    (bytes as f64 * 0.5_f64.powf(time.div_duration_f64(READS_HALF_LIFE))).round() as u64
}

/// The counts by the ids of the logs, each with the time at which it was right.
#[derive(Default)]
pub(crate) struct Heat(BTreeMap<String, (u64, Instant)>);

impl Heat {
    /// Counts a read. The coldest log makes room for a new one.
    pub(crate) fn add(&mut self, now: Instant, log_id: &str, bytes: u64) {
        if let Some((count, at)) = self.0.get_mut(log_id) {
            *count = decayed(*count, now - *at).saturating_add(bytes);
            *at = now;
            return;
        }
        if self.0.len() >= MAX_COUNTED_LOGS
            && let Some((coldest, _)) = self.counts(now).min_by_key(|(_, count)| *count)
        {
            let coldest = coldest.clone();
            self.0.remove(&coldest);
        }
        self.0.insert(log_id.to_owned(), (bytes, now));
    }

    fn counts(&self, now: Instant) -> impl Iterator<Item = (&String, u64)> {
        self.0.iter().map(move |(id, (count, at))| (id, decayed(*count, now - *at)))
    }

    /// The counts that matter to the leaders of the logs.
    pub(crate) fn hottest(&self, now: Instant) -> BTreeMap<String, u64> {
        let mut warm: Vec<_> = self.counts(now).filter(|(_, count)| *count >= WARM_BYTES).collect();
        warm.sort_by_key(|(_, count)| Reverse(*count));
        warm.into_iter().take(MAX_REPORTED_LOGS).map(|(id, count)| (id.clone(), count)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_fade_and_a_scan_of_many_logs_leaves_the_hot_one() {
        let (mut heat, now) = (Heat::default(), Instant::now());
        heat.add(now, "hot", HOT_BYTES);
        (0..2 * MAX_COUNTED_LOGS).for_each(|id| heat.add(now, &id.to_string(), READER_BYTES));
        assert_eq!(heat.0.len(), MAX_COUNTED_LOGS);
        assert_eq!(heat.hottest(now + READS_HALF_LIFE), [("hot".to_owned(), HOT_BYTES / 2)].into());
        assert!(heat.hottest(now + 3 * READS_HALF_LIFE).is_empty());
    }
}
