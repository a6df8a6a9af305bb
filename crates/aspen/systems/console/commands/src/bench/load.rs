//! Repeats an operation from several clients for some time, and counts its latencies.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use aspen_command::Failure;
use futures_util::future::join_all;
use net_commands::Printer;

use super::Options;

/// How hard a run pushes.
pub(super) struct Load {
    pub(super) clients: u64,
    /// Bytes of each value.
    pub(super) size: u64,
    pub(super) has_reads: bool,
    time: Duration,
    seed: u64,
    printer: Printer,
    is_stopped: Cell<bool>,
}

/// The results of one operation.
pub(super) struct Measured {
    pub(super) operation: &'static str,
    pub(super) count: u64,
    pub(super) bytes: u64,
    begun: Instant,
    time: Duration,
    /// Counts by microseconds, with three significant digits. So a long run needs little memory.
    latencies: BTreeMap<u64, u64>,
}

impl Load {
    pub(super) fn new(options: &Options, size: u64, seed: u64, printer: Printer) -> Self {
        let Options { clients, time, no_reads, .. } = *options;
        let is_stopped = Cell::new(false);
        Self { clients, size, has_reads: !no_reads, time, seed, printer, is_stopped }
    }

    /// Ends the run after the requests that are under way.
    pub(super) fn stop(&self) {
        self.is_stopped.set(true);
    }

    pub(super) fn ensure_running(&self) -> Result<(), Failure> {
        if self.is_stopped.get() {
            Err(Failure::other("stopped before the command finished"))
        } else {
            Ok(())
        }
    }

    /// Bytes that neither compress nor repeat, from SplitMix64 (Steele, Lea and Flood, 2014).
    pub(super) fn value(&self, number: u64) -> Vec<u8> {
        let mut state = self.seed ^ (number << 32);
        let mut bytes = vec![0; self.size as usize];
        for chunk in bytes.chunks_mut(8) {
            state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            chunk.copy_from_slice(&(mixed ^ (mixed >> 31)).to_le_bytes()[..chunk.len()]);
        }
        bytes
    }

    /// Runs `request` with the numbers 0, 1, 2 and so on, at least once. It returns the bytes that it has
    /// moved. The first failure ends the run.
    pub(super) async fn measure(
        &self,
        operation: &'static str,
        request: impl AsyncFn(u64) -> Result<u64, Failure>,
    ) -> Result<Measured, Failure> {
        self.printer.progress(&format!("measuring {operation} for {:?}", self.time));
        let begun = Instant::now();
        let next = Cell::new(0);
        let measured = RefCell::new(Measured::begin(operation));
        let failure = RefCell::new(None);
        let client = async || {
            let has_time = || next.get() == 0 || begun.elapsed() < self.time;
            while has_time() && !self.is_stopped.get() {
                let sent = Instant::now();
                match request(next.replace(next.get() + 1)).await {
                    Ok(bytes) => measured.borrow_mut().add_request(bytes, sent.elapsed()),
                    Err(error) => {
                        failure.borrow_mut().get_or_insert(error);
                        self.stop();
                    }
                }
            }
        };
        join_all((0..self.clients).map(|_| client())).await;
        failure.into_inner().map_or_else(|| self.ensure_running(), Err)?;
        Ok(measured.into_inner())
    }

    /// The same for the operation `get`, unless the user wants no reads.
    pub(super) async fn measure_reads(
        &self,
        request: impl AsyncFn(u64) -> Result<u64, Failure>,
    ) -> Result<Option<Measured>, Failure> {
        if self.has_reads { self.measure("get", request).await.map(Some) } else { Ok(None) }
    }
}

impl Measured {
    pub(super) fn begin(operation: &'static str) -> Self {
        let latencies = BTreeMap::new();
        Self {
            operation,
            count: 0,
            bytes: 0,
            begun: Instant::now(),
            time: Duration::ZERO,
            latencies,
        }
    }

    /// Counts items that have no latency of their own.
    pub(super) fn add(&mut self, count: u64, bytes: u64) {
        self.count += count;
        self.bytes += bytes;
        self.time = self.begun.elapsed();
    }

    fn add_request(&mut self, bytes: u64, latency: Duration) {
        self.add(1, bytes);
        let micros = latency.as_micros() as u64;
        let step = 10_u64.pow(micros.checked_ilog10().unwrap_or(0).saturating_sub(2));
        *self.latencies.entry(micros / step * step).or_default() += 1;
    }

    pub(super) fn per_second(&self, amount: u64) -> u64 {
        (amount as f64 / self.time.as_secs_f64()).round() as u64
    }

    /// The latency that so many percent of the requests stay within.
    pub(super) fn latency_us(&self, percent: u64) -> Option<u64> {
        let mut missing = (self.count * percent).div_ceil(100);
        let found = self.latencies.iter().find(|(_, count)| {
            missing = missing.saturating_sub(**count);
            missing == 0
        });
        found.map(|(micros, _)| *micros)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_have_three_digits() {
        let mut measured = Measured::begin("set");
        assert_eq!(measured.latency_us(50), None);
        for micros in (1..=98).chain([12_345, 999_999]) {
            measured.add_request(1, Duration::from_micros(micros));
        }
        let found = [50, 99, 100].map(|percent| measured.latency_us(percent));
        assert_eq!(found, [Some(50), Some(12_300), Some(999_000)]);
    }
}
