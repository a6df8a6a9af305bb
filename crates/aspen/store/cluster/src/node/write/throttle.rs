//! Write throttling: delays writers while the disk falls behind, to avoid a full write stall.
//!
//! Checkpoints and merges run alongside writes. If writes arrive faster, memory fills and unmerged files pile
//! up. Throttling starts at half of the backlog that would stall all writers. The delay grows with the backlog
//! and with the size of the write. So the write rate settles at what the disk can sustain, and small writes
//! wait little.

use std::time::Duration;

use net_types::Instant;

/// Strain, in thousandths, from which on writers are slowed down, and at which they would stop.
pub(super) const START_STRAIN: u32 = 500;
const STALL_STRAIN: u32 = 1_000;
/// Bytes a second that are taken in at [`START_STRAIN`]; at [`STALL_STRAIN`] it is 1 MiB.
const START_BYTES_PER_SECOND: f64 = (256 << 20) as f64;
const HALVINGS: f64 = 8.0;
/// What the smallest write waits at most, at [`STALL_STRAIN`].
const LONGEST_WAIT: Duration = Duration::from_millis(250);
/// Bytes of a write for each further second that it may wait.
const BYTES_PER_SECOND: f64 = (64 << 10) as f64;
/// What any write waits at most; a request has 30 s.
const LONGEST_QUEUE: Duration = Duration::from_secs(10);

/// Shortest time between two lines of the log that say that writers are slowed down.
const LOG_INTERVAL: Duration = Duration::from_secs(600);

/// Decides how long writes wait.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// When the next write may be proposed.
    free_at: Instant,
    /// When the log last said that writes wait.
    told_at: Option<Instant>,
}

impl Throttle {
    /// How long a write of so many bytes waits before it is proposed.
    pub(super) fn wait_for(&mut self, bytes: usize, strain: u32, now: Instant) -> Duration {
        let Some(above) = strain.checked_sub(START_STRAIN) else { return Duration::ZERO };
        let strain = (f64::from(above) / f64::from(STALL_STRAIN - START_STRAIN)).min(1.0);
        let bytes = bytes as f64;
        let begins = self.free_at.max(now);
        let takes = bytes / (START_BYTES_PER_SECOND * (-HALVINGS * strain).exp2());
        self.free_at = (begins + Duration::from_secs_f64(takes)).min(now + LONGEST_QUEUE);
        let own = Duration::from_secs_f64(bytes / BYTES_PER_SECOND);
        begins.since(now).min(LONGEST_WAIT.mul_f64(strain * strain) + own)
    }

    /// Whether the log is to say that writes wait.
    pub(super) fn is_news(&mut self, now: Instant) -> bool {
        let is_news = self.told_at.is_none_or(|at| now.since(at) >= LOG_INTERVAL);
        if is_news {
            self.told_at = Some(now);
        }
        is_news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: f64 = (1 << 20) as f64;
    const BATCH: usize = 500 << 10;

    /// A disk that writes checkpoints from 32 MiB on, and merges up to eight at the cost of four times their
    /// bytes.
    struct Disk {
        pace: f64,
        /// Bytes that no checkpoint writes yet, the bytes of the running checkpoint, and what is left of it.
        gathered: f64,
        frozen: f64,
        checkpoint: f64,
        runs: u32,
        /// Runs that are being merged, and what is left to write of them.
        merging: (u32, f64),
    }

    impl Disk {
        /// As the state has it.
        fn strain(&self) -> u32 {
            let remaining = (128.0 * MIB - self.frozen).min(64.0 * MIB) - 16.0 * MIB;
            let gathered = if self.frozen > 0.0 { self.gathered } else { 0.0 };
            ((gathered / remaining * 1_000.0) as u32).max(self.runs * 1_000 / 32)
        }

        fn is_full(&self) -> bool {
            self.gathered + self.frozen >= 128.0 * MIB || self.runs >= 32
        }

        fn pass(&mut self, time: Duration) {
            let written = self.pace / 2.0 * time.as_secs_f64();
            if self.frozen > 0.0 {
                self.checkpoint -= written;
                if self.checkpoint <= 0.0 {
                    self.frozen = 0.0;
                    self.runs += 1;
                }
            }
            if self.frozen == 0.0 && self.gathered >= 32.0 * MIB {
                self.frozen = std::mem::take(&mut self.gathered);
                self.checkpoint = self.frozen;
            }
            if self.merging.0 > 0 {
                self.merging.1 -= written;
                if self.merging.1 <= 0.0 {
                    self.runs -= std::mem::take(&mut self.merging.0);
                }
            } else if self.runs >= 4 {
                let runs = self.runs.min(8);
                self.merging = (runs, f64::from(runs) * 4.0 * 32.0 * MIB);
            }
        }
    }

    #[test]
    fn a_bulk_load_settles_at_what_the_disk_takes_and_small_writes_pass() {
        const STEP: Duration = Duration::from_millis(5);
        for mib_per_second in [50, 200, 1_000] {
            let pace = f64::from(mib_per_second) * MIB;
            let gathered = 0.0;
            let frozen = 0.0;
            let checkpoint = 0.0;
            let mut disk = Disk { pace, gathered, frozen, checkpoint, runs: 0, merging: (0, 0.0) };
            let mut gate = Throttle::default();
            let mut now = Instant::default();
            // When each of 32 writers sends its next batch.
            let mut writers = [now; 32];
            let mut written = 0;
            let mut slowest = Duration::ZERO;
            for step in 0..120_000 {
                now += STEP;
                disk.pass(STEP);
                for next in writers.iter_mut().filter(|at| **at <= now) {
                    disk.gathered += BATCH as f64;
                    written += BATCH;
                    // The log and the way to the node take a while as well.
                    let wait = gate.wait_for(BATCH, disk.strain(), now);
                    *next = now + wait + Duration::from_millis(50);
                }
                if step % 20 == 0 {
                    slowest = slowest.max(gate.wait_for(100, disk.strain(), now));
                }
                assert!(!disk.is_full(), "{mib_per_second} MiB/s: all writers would wait");
            }
            let fraction = written as f64 / 600.0 * 8.0 / pace;
            assert!(fraction > 0.9, "{mib_per_second} MiB/s: {fraction} of what the disk takes");
            assert!(slowest < 2 * LONGEST_WAIT, "{mib_per_second} MiB/s: {slowest:?}");
        }
    }

    #[test]
    fn writes_wait_only_while_the_disk_is_behind_and_not_for_long() {
        let mut gate = Throttle::default();
        let now = Instant::default();
        for _ in 0..1_000 {
            assert_eq!(gate.wait_for(BATCH, START_STRAIN - 1, now), Duration::ZERO);
        }
        let waits = (0..1_000).map(|_| gate.wait_for(16 << 20, 5 * STALL_STRAIN, now));
        assert_eq!(waits.max(), Some(LONGEST_QUEUE));
    }
}
