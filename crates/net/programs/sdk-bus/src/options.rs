//! The options of a bus, and the adapter that they choose.
//!
//! Invariant: an option that the adapter does not have is rejected.

use std::path::PathBuf;
use std::sync::Arc;

use net_bus::limits::{BUS_RETAINED_BYTES, BUS_RETAINED_EVENTS};
use net_bus::{Adapter, BackpressureMode, BusConfig, MemoryAdapter};
use net_bus_durable::{JetStreamAdapter, JetStreamOptions, RedisAdapter, RedisOptions};
use net_sdk::{Error, ErrorKind};
use serde::Deserialize;

use crate::invalid;

/// See `docs/event-bus.md`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Options {
    server: Option<String>,
    name: Option<String>,
    shards: Option<u16>,
    when_full: Option<String>,
    max_events: Option<usize>,
    max_bytes: Option<usize>,
    replicas: Option<usize>,
    known: Option<PathBuf>,
}

pub(crate) enum Backend {
    Memory(Arc<MemoryAdapter>),
    JetStream(Arc<JetStreamAdapter>),
    Redis(Arc<RedisAdapter>),
}

impl Options {
    pub(crate) fn waits(&self) -> bool {
        self.when_full.as_deref().is_none_or(|mode| mode == "wait")
    }

    pub(crate) fn config(&self) -> Result<BusConfig, Error> {
        let modes = "when_full must be wait, drop_newest, drop_oldest, fail_producer or sample:N";
        let backpressure_mode = match &self.when_full {
            Some(mode) if !self.waits() => mode.parse().map_err(|_| invalid(modes))?,
            _ => BackpressureMode::FailProducer,
        };
        // A fixed number keeps the events of a key in order.
        let shards = self.shards.unwrap_or(BusConfig::default().shards);
        Ok(BusConfig { shards, max_shards: shards, backpressure_mode, ..BusConfig::default() })
    }

    pub(crate) fn backend(self) -> Result<Backend, Error> {
        let Self { server, name, max_events, max_bytes, replicas, known, .. } = self;
        let Some(server) = server else {
            if name.is_some() || replicas.is_some() || known.is_some() {
                return Err(invalid("name, replicas and known need a server"));
            }
            let adapter = MemoryAdapter::new(
                max_events.unwrap_or(BUS_RETAINED_EVENTS),
                max_bytes.unwrap_or(BUS_RETAINED_BYTES),
            );
            return Ok(Backend::Memory(Arc::new(adapter)));
        };
        let name = name.ok_or_else(|| invalid("a bus on a server needs a name"))?;
        match server.split_once("://").unwrap_or_default().0 {
            "nats" if max_events.is_some() => {
                Err(invalid("JetStream has no max_events. Use max_bytes"))
            }
            "nats" => {
                let max_bytes = max_bytes.map(i64::try_from).transpose().map_err(invalid)?;
                let options = JetStreamOptions {
                    max_bytes,
                    replicas: replicas.unwrap_or(1),
                    known,
                    ..JetStreamOptions::new(server, name)
                };
                Ok(Backend::JetStream(Arc::new(JetStreamAdapter::new(options))))
            }
            "redis" if max_bytes.or(replicas).is_some() => {
                Err(invalid("Redis has neither max_bytes nor replicas. Use max_events"))
            }
            "redis" => {
                let options = RedisOptions { server, name, max_events, known };
                Ok(Backend::Redis(Arc::new(RedisAdapter::new(options))))
            }
            _ => Err(invalid("the server must begin with nats:// or redis://")),
        }
    }
}

impl Backend {
    pub(crate) fn adapter(&self) -> Arc<dyn Adapter> {
        match self {
            Self::Memory(adapter) => adapter.clone(),
            Self::JetStream(adapter) => adapter.clone(),
            Self::Redis(adapter) => adapter.clone(),
        }
    }

    pub(crate) fn accept_loss(&self) -> Result<(), Error> {
        let accepted = match self {
            Self::Memory(_) => return Err(invalid("only a bus on a server stops after a loss")),
            Self::JetStream(adapter) => adapter.accept_loss(),
            Self::Redis(adapter) => adapter.accept_loss(),
        };
        accepted.map_err(|error| Error::new(ErrorKind::Internal, error.to_string()))
    }
}
