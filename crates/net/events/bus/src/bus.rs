//! [`Bus`], the public API of the event bus: ingest, flush, poll and shut down.
//!
//! Invariants: `ingested = dispatched + dropped + pending` at every moment, and nothing is pending after
//! [`Bus::shutdown`]; a bus that is dropped without it counts what it had as dropped.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use net_metrics::collector;
use net_types::lock;
use prometheus::core::Collector;
use serde::Serialize;
use tokio::time::{Instant, timeout, timeout_at};
use xxhash_rust::xxh3::xxh3_64;

use crate::adapter::{Ack, Adapter, AdapterError};
use crate::config::{BusConfig, ConfigError};
use crate::consume::{ConsumeRequest, ConsumeResponse, PollError, merge};
use crate::cursor::CompositeCursor;
use crate::limits::{BUS_SCALING_WINDOW, MAX_BUS_EVENT_BYTES, MAX_BUS_POLL_EVENTS};
use crate::ring::{Counts, Flush, IngestError, ShardState};
use crate::scale::Change;
use crate::shared::{ScaleError, Shared};

/// An event bus, shared in an `Arc`. Producers call it from any thread; what awaits needs a tokio runtime.
pub struct Bus {
    shared: Arc<Shared>,
}

/// Why a bus does not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The adapter cannot be used.
    #[error("the adapter cannot be used: {0}")]
    Adapter(#[from] AdapterError),
}

/// What became of the events of one [`Bus::ingest_batch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ingested {
    /// Events that the bus has.
    pub accepted: usize,
    /// Events that were dropped and counted.
    pub dropped: usize,
    /// Why the event after these, and all that follow it, are still the caller's.
    pub refused: Option<IngestError>,
}

/// What became of the events before a [`Bus::flush`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FlushReport {
    /// Events that the adapter acknowledged during the call.
    pub acknowledged: u64,
    /// Accepted events that were lost since the last flush.
    pub lost: u64,
    /// Events that were still on their way when the time was over.
    pub pending: u64,
    /// Whether the adapter made all of them as safe as it can.
    pub is_synced: bool,
}

/// The counters of a bus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stats {
    /// Events by what became of them.
    pub events: Counts,
    /// Shards that take events.
    pub active_shards: usize,
    /// Shards that store their last events.
    pub draining_shards: usize,
    /// What a dispatched event survives.
    pub ack: Ack,
    /// Whether the shutdown lost events.
    pub shutdown_was_lossy: bool,
    /// The last batch that was lost, with the reason of each attempt to store it.
    pub last_loss: Option<String>,
}

impl Bus {
    /// Starts a bus whose events go to `adapter`, once that is ready.
    pub async fn start(config: BusConfig, adapter: Arc<dyn Adapter>) -> Result<Self, StartError> {
        config.check()?;
        let shared = Arc::new(Shared::new(config, adapter));
        let held = shared.call(async { shared.adapter.init().await }).await?;
        shared.held.store(held, Ordering::Release);
        let mut control = lock(&shared.control);
        for _ in 0..config.shards {
            // Every slot is free.
            let _ = shared.activate(&mut control);
        }
        drop(control);
        if config.shards < config.max_shards {
            let scaling = net_task::spawn(scale(Arc::downgrade(&shared)));
            drop(scaling);
        }
        Ok(Self { shared })
    }

    /// Takes a value as a JSON event. It is queued when this returns, and stored soon after; [`Bus::flush`]
    /// tells when.
    pub fn ingest(&self, value: &impl Serialize) -> Result<(), IngestError> {
        self.ingest_raw(&serde_json::to_vec(value).map_err(|_| IngestError::NotJson)?)
    }

    /// Takes an event as it is; consumers get the same bytes. Equal events go through one shard.
    pub fn ingest_raw(&self, payload: &[u8]) -> Result<(), IngestError> {
        self.ingest_keyed(payload, payload)
    }

    /// Takes an event that stays in order with the others of `key`, while the number of shards is the same.
    pub fn ingest_keyed(&self, key: &[u8], payload: &[u8]) -> Result<(), IngestError> {
        check_size(payload)?;
        self.shared.with_shard(xxh3_64(key), |ring, now| ring.push(payload, now))?
    }

    /// Takes many events of `key` at the price of one, in order and without others between them.
    pub fn ingest_batch<'a>(
        &self,
        key: &[u8],
        payloads: impl IntoIterator<Item = &'a [u8]>,
    ) -> Ingested {
        let mut done = Ingested { accepted: 0, dropped: 0, refused: None };
        let routed = self.shared.with_shard(xxh3_64(key), |ring, now| {
            for payload in payloads {
                let refused = ring.counts.refused;
                match check_size(payload).and_then(|()| ring.push(payload, now)) {
                    Ok(()) => done.accepted += 1,
                    Err(IngestError::Backpressure | IngestError::Sampled)
                        if ring.counts.refused == refused =>
                    {
                        done.dropped += 1;
                    }
                    Err(error) => {
                        done.refused = Some(error);
                        return;
                    }
                }
            }
        });
        done.refused = done.refused.or(routed.err());
        done
    }

    /// Waits until every event that was accepted before is stored or lost, at most `limit`. Events that come
    /// later do not lengthen the wait.
    pub async fn flush(&self, limit: Duration) -> FlushReport {
        let deadline = Instant::now() + limit;
        let mut report = FlushReport::default();
        let flushes: Vec<Waiting<'_>> = (0..self.shared.slots.len())
            .map(|slot_index| Waiting::new(&self.shared, slot_index))
            .collect();
        for waiting in &flushes {
            if let Some(slot) = self.shared.slots.get(waiting.slot_index) {
                let until = waiting.flush.until;
                let settled = slot.until(|ring| ring.pending_before(until) == 0);
                let _ = timeout_at(deadline, settled).await;
                let ring = lock(&slot.ring);
                let Flush { events, lost, .. } = ring.flush(waiting.flush);
                let pending = ring.pending_before(until);
                report.lost += lost;
                report.pending += pending;
                report.acknowledged += events.saturating_sub(lost + pending);
            }
        }
        drop(flushes);
        let synced = timeout_at(deadline, self.shared.call(self.shared.adapter.flush())).await;
        // A concurrent flush may have taken the losses that this one has waited for.
        report.lost = report.lost.max(self.take_losses());
        report.is_synced = report.pending == 0 && report.lost == 0 && matches!(synced, Ok(Ok(())));
        report
    }

    /// The number of accepted events that were lost since the last flush, or the last call of this function.
    pub fn take_losses(&self) -> u64 {
        self.shared
            .slots
            .iter()
            .map(|slot| std::mem::take(&mut lock(&slot.ring).unreported_losses))
            .sum()
    }

    /// Reads events that were stored, from where the consumer's cursor stands.
    pub async fn poll(&self, request: ConsumeRequest) -> Result<ConsumeResponse, PollError> {
        let shared = &self.shared;
        let name = shared.adapter.name();
        let from = request.from_id.clone().unwrap_or_else(|| CompositeCursor::start(name));
        if from.backend() != name {
            return Err(PollError::OtherBackend { cursor: from.backend().to_owned(), bus: name });
        }
        let filter = request.filter.as_ref().map(|filter| filter.compile()).transpose()?;
        // What a filter leaves out counts in no limit but this.
        let cap = match filter {
            Some(_) => MAX_BUS_POLL_EVENTS,
            None => request.limit.min(MAX_BUS_POLL_EVENTS),
        };
        let mut shards = request.shards.clone().unwrap_or_else(|| {
            (0..shared.held.load(Ordering::Acquire)).chain(from.shards()).collect()
        });
        shards.sort_unstable();
        shards.dedup();
        let answers = join_all(shards.into_iter().filter(|_| request.limit > 0).map(|shard| {
            let reading = shared.adapter.poll_shard(shard, from.get(shard), cap);
            async move { (shard, timeout(shared.config.adapter_timeout, reading).await.ok()) }
        }));
        let answers = answers.await;
        Ok(merge(&request, filter.as_ref(), from, answers, MAX_BUS_POLL_EVENTS))
    }

    /// Takes no more events, stores those that it has, and closes the adapter. What is not stored within the
    /// configured time is dropped and counted. A second call finds nothing left to do.
    pub async fn shutdown(&self) -> Stats {
        let shared = &self.shared;
        let deadline = Instant::now() + shared.config.shutdown_timeout;
        let before = shared.counts().dropped;
        let is_first = shared.close();
        (0..shared.slots.len()).for_each(|slot_index| shared.drain(slot_index));
        for slot in &shared.slots {
            let stopped = slot.until(|ring| ring.state == ShardState::Stopped);
            let _ = timeout_at(deadline, stopped).await;
        }
        self.give_up();
        if is_first {
            let flushed = timeout_at(deadline, shared.call(shared.adapter.flush())).await;
            let closed = shared.call(shared.adapter.shutdown()).await;
            let is_whole = matches!(flushed, Ok(Ok(()))) && closed.is_ok();
            let is_lossy = !is_whole || shared.counts().dropped > before;
            shared.was_lossy.store(is_lossy, Ordering::Release);
        }
        self.stats()
    }

    fn give_up(&self) {
        let control = lock(&self.shared.control);
        (0..self.shared.slots.len())
            .for_each(|slot_index| self.shared.give_up(slot_index, &control));
    }

    /// Adds a shard now.
    pub fn manual_scale_up(&self) -> Result<(), ScaleError> {
        let mut control = lock(&self.shared.control);
        control.scaler.changed(self.shared.now());
        self.shared.activate(&mut control)
    }

    /// Takes the last shard away now: it stores what it has, and drops what takes longer than the time for a
    /// shutdown.
    pub async fn manual_scale_down(&self) -> Result<(), ScaleError> {
        let slot_index = {
            let mut control = lock(&self.shared.control);
            control.scaler.changed(self.shared.now());
            self.shared.drain_last()?
        };
        self.shared.stopped(slot_index).await;
        Ok(())
    }

    /// Counts and states.
    pub fn stats(&self) -> Stats {
        self.shared.stats()
    }

    /// Whether the adapter could store a batch now.
    pub async fn is_healthy(&self) -> bool {
        let healthy = self.shared.adapter.is_healthy();
        timeout(self.shared.config.adapter_timeout, healthy).await.unwrap_or(false)
    }

    /// The counts for Prometheus; it outlives the bus.
    pub fn collector(&self) -> Box<dyn Collector> {
        let shared = self.shared.clone();
        collector("bus", move |out| {
            let stats = shared.stats();
            let rows = [
                ("ingested", stats.events.ingested),
                ("dispatched", stats.events.dispatched),
                ("dropped", stats.events.dropped),
            ];
            out.counters("bus_events_total", "Events of the bus.", "what", rows);
            let help = "Whether the shutdown of the bus lost events.";
            out.gauge(
                "bus_shutdown_was_lossy",
                help,
                f64::from(u8::from(stats.shutdown_was_lossy)),
            );
            let rows = [("active", stats.active_shards), ("draining", stats.draining_shards)];
            let rows = rows.map(|(state, count)| (state, count as f64));
            out.gauges("bus_shards", "Shards of the bus.", "state", rows);
        })
    }
}

impl Drop for Bus {
    fn drop(&mut self) {
        self.shared.close();
        self.give_up();
    }
}

fn check_size(payload: &[u8]) -> Result<(), IngestError> {
    match payload.len() {
        ..=MAX_BUS_EVENT_BYTES => Ok(()),
        bytes => Err(IngestError::TooLarge { bytes, limit: MAX_BUS_EVENT_BYTES }),
    }
}

/// A flush of one shard, which ends with the value.
struct Waiting<'a> {
    shared: &'a Shared,
    slot_index: usize,
    flush: Flush,
}

impl<'a> Waiting<'a> {
    fn new(shared: &'a Shared, slot_index: usize) -> Self {
        let slot = &shared.slots[slot_index];
        let flush = lock(&slot.ring).begin_flush();
        slot.wake.notify_one();
        Self { shared, slot_index, flush }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        lock(&self.shared.slots[self.slot_index].ring).end_flush(self.flush);
    }
}

/// Follows the load of the shards until the bus ends.
async fn scale(shared: std::sync::Weak<Shared>) {
    loop {
        tokio::time::sleep(BUS_SCALING_WINDOW).await;
        let Some(shared) = shared.upgrade() else { return };
        let drained = {
            let mut control = lock(&shared.control);
            if control.is_shut {
                return;
            }
            let active = shared.active.load(Ordering::Acquire);
            let slots = shared.slots.iter().take(active);
            let loads: Vec<_> = slots.map(|slot| lock(&slot.ring).take_load()).collect();
            match control.scaler.judge(&loads, shared.now()) {
                Some(Change::More) => shared.activate(&mut control).err().and(None),
                Some(Change::Fewer) => shared.drain_last().ok(),
                None => None,
            }
        };
        if let Some(slot_index) = drained {
            shared.stopped(slot_index).await;
        }
    }
}
