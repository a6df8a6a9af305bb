//! The configuration of an event bus.
//!
//! Invariant: [`BusConfig::check`] rejects zeros and values beyond the limits, so the rest of the crate sees
//! only valid values.

use std::str::FromStr;
use std::time::Duration;

use crate::limits::{
    BUS_ADAPTER_TIMEOUT, BUS_BATCH_DELAY, BUS_BATCH_EVENTS, BUS_RETRY_TIME, BUS_RING_BYTES,
    BUS_RING_EVENTS, BUS_SHUTDOWN_TIMEOUT, MAX_BUS_BATCH_EVENTS, MAX_BUS_EVENT_BYTES,
    MAX_BUS_RING_BYTES, MAX_BUS_SHARDS,
};

/// What happens to events that come faster than the adapter stores them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BackpressureMode {
    /// A full shard drops the event that comes, and tells the producer.
    #[default]
    DropNewest,
    /// A full shard drops its oldest event for each that comes.
    DropOldest,
    /// A full shard refuses the event; it is still the producer's, who may try again later.
    FailProducer,
    /// A shard that is filled to four fifths takes one event of `rate` and drops the others.
    Sample {
        /// At least 1, which keeps all.
        rate: u32,
    },
}

impl FromStr for BackpressureMode {
    type Err = ConfigError;

    /// `drop_newest`, `drop_oldest`, `fail_producer`, or `sample:RATE`.
    fn from_str(text: &str) -> Result<Self, ConfigError> {
        match text {
            "drop_newest" => Ok(Self::DropNewest),
            "drop_oldest" => Ok(Self::DropOldest),
            "fail_producer" => Ok(Self::FailProducer),
            _ => match text.strip_prefix("sample:").map(str::parse) {
                Some(Ok(rate)) if rate > 0 => Ok(Self::Sample { rate }),
                _ => Err(ConfigError { field: "backpressure_mode" }),
            },
        }
    }
}

/// When the events that a shard has collected go to the adapter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchConfig {
    /// Events that are worth a batch at any pace, from 1.
    pub min_size: usize,
    /// Events of the largest batch, up to 1,000,000.
    pub max_size: usize,
    /// Longest time that an event waits for others.
    pub max_delay: Duration,
    /// Whether the size that is waited for follows the pace of the events between the two: single events
    /// leave at once, and a flood in large batches. Otherwise it is `max_size`.
    pub adaptive: bool,
}

impl Default for BatchConfig {
    fn default() -> Self {
        Self { min_size: 1, max_size: BUS_BATCH_EVENTS, max_delay: BUS_BATCH_DELAY, adaptive: true }
    }
}

/// A bus: how many shards, how large, and what gives way when they are full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BusConfig {
    /// Shards at the start. Events with one key keep their order while the number stays the same.
    pub shards: u16,
    /// Most shards to which a loaded bus may grow; `shards` keeps the number as it is.
    pub max_shards: u16,
    /// Events that wait in one shard.
    pub ring_events: usize,
    /// Bytes that wait in one shard, at least one event of the largest size (1 MiB).
    pub ring_bytes: usize,
    /// What gives way when a shard is full.
    pub backpressure_mode: BackpressureMode,
    /// When events go to the adapter.
    pub batch: BatchConfig,
    /// Time for one call of the adapter.
    pub adapter_timeout: Duration,
    /// Time for which a batch that the adapter cannot store for the moment is offered again.
    pub retry_time: Duration,
    /// Time for [`crate::Bus::shutdown`].
    pub shutdown_timeout: Duration,
}

impl Default for BusConfig {
    /// One shard per core, up to twice as many under load.
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let shards = cores.min(usize::from(MAX_BUS_SHARDS / 2)) as u16;
        Self {
            shards,
            max_shards: shards * 2,
            ring_events: BUS_RING_EVENTS,
            ring_bytes: BUS_RING_BYTES,
            backpressure_mode: BackpressureMode::default(),
            batch: BatchConfig::default(),
            adapter_timeout: BUS_ADAPTER_TIMEOUT,
            retry_time: BUS_RETRY_TIME,
            shutdown_timeout: BUS_SHUTDOWN_TIMEOUT,
        }
    }
}

/// A setting that cannot be meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{field}` of the event bus is out of range")]
pub struct ConfigError {
    /// Which.
    pub field: &'static str,
}

impl BusConfig {
    /// Refuses zeros and what is beyond the limits.
    pub fn check(&self) -> Result<(), ConfigError> {
        let rate = match self.backpressure_mode {
            BackpressureMode::Sample { rate } => rate,
            _ => 1,
        };
        let rules = [
            ("shards", self.shards >= 1 && self.shards <= self.max_shards),
            ("max_shards", self.max_shards <= MAX_BUS_SHARDS),
            ("ring_events", self.ring_events >= 1),
            ("ring_bytes", (MAX_BUS_EVENT_BYTES..=MAX_BUS_RING_BYTES).contains(&self.ring_bytes)),
            ("backpressure_mode", rate >= 1),
            ("batch.min_size", (1..=self.batch.max_size).contains(&self.batch.min_size)),
            ("batch.max_size", self.batch.max_size <= MAX_BUS_BATCH_EVENTS),
            ("adapter_timeout", !self.adapter_timeout.is_zero()),
            ("shutdown_timeout", !self.shutdown_timeout.is_zero()),
        ];
        match rules.iter().find(|(_, holds)| !holds) {
            Some((field, _)) => Err(ConfigError { field }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_backpressure_mode_is_an_error() {
        assert_eq!("sample:10".parse(), Ok(BackpressureMode::Sample { rate: 10 }));
        assert_eq!("drop_oldest".parse(), Ok(BackpressureMode::DropOldest));
        for text in ["", "drop", "Drop_Newest", "sample", "sample:0", "sample:-1", "sample:x"] {
            assert!(text.parse::<BackpressureMode>().is_err(), "{text}");
        }
    }

    #[test]
    fn zeros_and_absurd_values_are_refused() {
        let good = BusConfig::default();
        assert_eq!(good.check(), Ok(()));
        let bad = [
            BusConfig { shards: 0, ..good },
            BusConfig { shards: 3, max_shards: 2, ..good },
            BusConfig { max_shards: u16::MAX, ..good },
            BusConfig { ring_events: 0, ..good },
            BusConfig { ring_bytes: usize::MAX, ..good },
            BusConfig { batch: BatchConfig { min_size: 0, ..good.batch }, ..good },
            BusConfig { batch: BatchConfig { max_size: 2_000_000, ..good.batch }, ..good },
            BusConfig { backpressure_mode: BackpressureMode::Sample { rate: 0 }, ..good },
        ];
        assert!(bad.iter().all(|config| config.check().is_err()));
    }
}
