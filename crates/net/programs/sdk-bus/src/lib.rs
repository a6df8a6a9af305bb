//! The event bus for Python and TypeScript. It stands apart from `net-sdk`, so that no other program links the
//! clients of NATS and Redis.
//!
//! A batch crosses from a language as one buffer: each event is its length (u32, little-endian) and its bytes.
//!
//! Invariant: a batch with an invalid event is rejected whole.

mod options;

// Gives the NATS client the same build of this crate as the programs have.
use time as _;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use net_bus::limits::{BUS_RETRY_TIME, MAX_BUS_EVENT_BYTES};
use net_bus::{Ack, BackpressureMode, Bus, ConsumeRequest, Event, IngestError, StartError, Stats};
use net_sdk::{Class, Error, ErrorKind, Json, Listed, Value, operations};
use serde_json::json;

use crate::options::{Backend, Options};

/// Time after which a producer looks at a full shard again.
const FULL_PAUSE: Duration = Duration::from_millis(1);
/// Longest wait of a flush. Much longer times would overflow the clock.
const LONGEST_FLUSH: Duration = Duration::from_secs(365 * 86_400);

/// The classes that languages see.
pub const CLASSES: [&Class; 2] = [Buses::CLASS, OpenBus::CLASS];

fn invalid(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::InvalidArgument, error.to_string())
}

/// Where a language begins.
pub struct Buses;

operations! {
    "Buses": Buses as buses {
        start(options: Json) => OpenBus::start(options.parse()?).await.map(Arc::new);
    }
}

struct OpenBus {
    bus: Bus,
    backend: Backend,
    /// Whether producers wait for space in a full shard.
    waits: bool,
    /// Whether the program has chosen to lose queued events.
    drops_oldest: bool,
    is_closed: AtomicBool,
}

fn unpack(mut packed: &[u8]) -> Result<Vec<&[u8]>, Error> {
    let mut events = Vec::new();
    let cut = || invalid("the batch is cut off");
    while !packed.is_empty() {
        let (length, rest) = packed.split_first_chunk().ok_or_else(cut)?;
        let bytes = u32::from_le_bytes(*length) as usize;
        if bytes > MAX_BUS_EVENT_BYTES {
            return Err(invalid(IngestError::TooLarge { bytes, limit: MAX_BUS_EVENT_BYTES }));
        }
        let (event, rest) = rest.split_at_checked(bytes).ok_or_else(cut)?;
        events.push(event);
        packed = rest;
    }
    Ok(events)
}

fn closed() -> Error {
    Error::new(ErrorKind::Closed, "the event bus is closed").with_hint("Start another bus")
}

fn shown(stats: &Stats) -> Json {
    Json::from(&json!({
        "ingested": stats.events.ingested,
        "dispatched": stats.events.dispatched,
        "dropped": stats.events.dropped,
        "pending": stats.events.pending(),
        "shards": stats.active_shards,
        "ack": if stats.ack == Ack::Disk { "disk" } else { "memory" },
        "last_loss": stats.last_loss,
        "shutdown_was_lossy": stats.shutdown_was_lossy,
    }))
}

impl OpenBus {
    async fn start(options: Options) -> Result<Self, Error> {
        let config = options.config()?;
        let waits = options.waits();
        let drops_oldest = config.backpressure_mode == BackpressureMode::DropOldest;
        let backend = options.backend()?;
        let bus = Bus::start(config, backend.adapter()).await.map_err(|error| match error {
            StartError::Config(_) => invalid(error),
            StartError::Adapter(_) => Error::new(ErrorKind::Unavailable, error.to_string())
                .with_hint("Check the address of the server, and that it runs"),
        })?;
        Ok(Self { bus, backend, waits, drops_oldest, is_closed: AtomicBool::new(false) })
    }

    /// Fails if the bus has lost events that it had accepted.
    fn check_losses(&self, lost: u64) -> Result<(), Error> {
        if lost == 0 || self.drops_oldest {
            return Ok(());
        }
        let reason = self
            .bus
            .stats()
            .last_loss
            .unwrap_or_else(|| "it closed before they were stored".into());
        let error =
            Error::new(ErrorKind::Unavailable, format!("the bus has lost {lost} events: {reason}"));
        Err(error
            .with_code("EVENTS_LOST")
            .with_hint("Check the server, and ingest the events again"))
    }

    /// Returns the number of events that the bus has queued.
    async fn ingest(&self, packed: &[u8], key: Option<&[u8]>) -> Result<usize, Error> {
        let events = unpack(packed)?;
        let key = key.or(events.first().copied()).unwrap_or_default();
        let mut left = &events[..];
        let mut accepted = 0;
        loop {
            let done = self.bus.ingest_batch(key, left.iter().copied());
            accepted += done.accepted;
            left = &left[done.accepted + done.dropped..];
            match done.refused {
                None => return Ok(accepted),
                Some(IngestError::Backpressure) if !self.waits => return Ok(accepted),
                Some(IngestError::Backpressure | IngestError::Unrouted) => {
                    tokio::time::sleep(FULL_PAUSE).await;
                }
                Some(IngestError::NotConnected) => return Err(closed()),
                Some(error) => return Err(invalid(error)),
            }
        }
    }

    /// Returns the events, the next cursor, whether more follow, the number of missing events, and faults.
    async fn poll(&self, request: ConsumeRequest) -> Result<Vec<Value>, Error> {
        if self.is_closed.load(Ordering::Relaxed) {
            return Err(closed());
        }
        let page = self.bus.poll(request).await.map_err(invalid)?;
        let failed = page.failed_shards.iter().map(|(shard, why)| format!("shard {shard}: {why}"));
        let stalled =
            page.stalled_shards.iter().map(|shard| format!("shard {shard} does not answer"));
        let faults: Vec<String> = failed.chain(stalled).collect();
        if page.events.is_empty() && !page.has_more && !faults.is_empty() {
            return Err(Error::new(
                ErrorKind::Unavailable,
                format!("cannot read events: {}", faults.join("; ")),
            ));
        }
        let event = |Event { shard, stored }| -> Vec<Value> {
            let time = stored.unix_nanos as f64 / 1e9;
            vec![
                stored.payload.into(),
                u64::from(shard).into(),
                stored.sequence.into(),
                time.into(),
            ]
        };
        let events: Vec<_> = page.events.into_iter().map(event).collect();
        Ok(vec![
            events.into(),
            page.next_id.to_string().into(),
            page.has_more.into(),
            page.missing.into(),
            faults.into(),
        ])
    }
}

operations! {
    "Bus": OpenBus as own {
        ingest(packed: Bytes, key: Option<Bytes>) => own.ingest(&packed, key.as_deref()).await;
        flush(timeout: Option<Duration>) => {
            let report = own.bus.flush(timeout.unwrap_or(BUS_RETRY_TIME).min(LONGEST_FLUSH)).await;
            own.check_losses(report.lost)?;
            Ok(Json::from(&json!({
                "acknowledged": report.acknowledged, "lost": report.lost, "pending": report.pending,
                "is_synced": report.is_synced,
            })))
        };
        poll(cursor: Option<String>, limit: usize, filter: Json) => {
            let from_id = cursor.map(|text| text.parse()).transpose().map_err(invalid)?;
            own.poll(ConsumeRequest { from_id, limit, filter: filter.parse()?, ..Default::default() }).await
        };
        stats() => Ok(shown(&own.bus.stats()));
        accept_loss() => own.backend.accept_loss();
        close() => {
            own.is_closed.store(true, Ordering::Relaxed);
            let stats = own.bus.shutdown().await;
            own.check_losses(own.bus.take_losses()).map(|()| shown(&stats))
        };
    }
}
