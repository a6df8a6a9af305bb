//! Adapters of the event bus for servers that keep events: NATS JetStream and Redis Streams.
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use net_bus::{Bus, BusConfig};
//! use net_bus_durable::{JetStreamAdapter, JetStreamOptions};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let options = JetStreamOptions::new("nats://127.0.0.1:4222", "orders");
//! let bus = Bus::start(BusConfig::default(), Arc::new(JetStreamAdapter::new(options))).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Invariants of both: a batch that is offered again is stored once; each shard has a stream of its own;
//! a stream that was there and is gone, or has less than it acknowledged, stops the shard with
//! [`net_bus::AdapterError::LostData`] until a person decides; every call has a deadline.

mod acknowledged;
mod frame;
mod jetstream;
pub mod limits;
mod redis_streams;

pub use jetstream::{JetStreamAdapter, JetStreamOptions};
pub use redis_streams::{RedisAdapter, RedisOptions};
