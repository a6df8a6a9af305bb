//! An event bus: any number of producers, batches for a backend, consumers that read at their own pace.
//!
//! Producers put events into shards, each a short lock around one growing buffer. A task per shard hands what
//! has collected to an [`Adapter`], which stores it and serves consumers. [`MemoryAdapter`] keeps the newest
//! events in memory; `net-bus-durable` has adapters for servers.
//!
//! ```
//! use std::{sync::Arc, time::Duration};
//!
//! use net_bus::{Bus, BusConfig, ConsumeRequest, Filter, MemoryAdapter};
//! use serde_json::json;
//!
//! # tokio::runtime::Runtime::new().unwrap().block_on(async {
//! let bus = Bus::start(BusConfig::default(), Arc::new(MemoryAdapter::default())).await?;
//! bus.ingest(&json!({"kind": "order", "amount": 3}))?;
//! bus.ingest(&json!({"kind": "visit"}))?;
//! bus.flush(Duration::from_secs(1)).await;
//!
//! let filter = Some(Filter::eq("kind", "order"));
//! let orders = bus.poll(ConsumeRequest { filter, ..ConsumeRequest::default() }).await?;
//! assert_eq!(&orders.events[0].stored.payload[..], br#"{"amount":3,"kind":"order"}"#);
//! // The next request continues with `from_id: Some(orders.next_id)`.
//!
//! let stats = bus.shutdown().await;
//! assert_eq!(stats.events.ingested, stats.events.dispatched + stats.events.dropped);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! # }).unwrap();
//! ```
//!
//! An event has three stages. It is *queued* when `ingest` returns, and a crash of the process loses it.
//! It is *sent* while its batch is with the adapter. It is *acknowledged*, and counts as dispatched, once
//! the adapter has it; [`Stats::ack`] says what it then survives. [`Bus::flush`] waits for that, and tells
//! the count of what did not get there.
//!
//! Invariant: `ingested = dispatched + dropped + pending`, always, and nothing is pending after a shutdown.

mod adapter;
mod batch;
mod batch_size;
mod bus;
mod config;
mod consume;
mod cursor;
mod filter;
pub mod limits;
mod memory;
mod ring;
mod scale;
mod shared;
mod worker;

pub use adapter::{Ack, Adapter, AdapterError, AdapterFuture, Page, Position, ReadError};
pub use batch::{Batch, Stored};
pub use bus::{Bus, FlushReport, Ingested, StartError, Stats};
pub use config::{BackpressureMode, BatchConfig, BusConfig, ConfigError};
pub use consume::{ConsumeRequest, ConsumeResponse, Event, Order, PollError};
pub use cursor::{CompositeCursor, CursorError};
pub use filter::{Filter, FilterError};
pub use memory::MemoryAdapter;
pub use ring::{Counts, IngestError};
pub use shared::ScaleError;
