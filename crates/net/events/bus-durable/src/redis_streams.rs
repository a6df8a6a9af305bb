//! Events in Redis Streams: one stream per shard, one entry per event.
//!
//! Invariants: the id of an entry is the event's sequence plus one, and the bus's random number. One script
//! stores a batch as a whole and only once, behind the events of all other buses. Only the first batch of a
//! stream that never was may create it.
//!
//! A position is the first number of an id. Consumers are told how many entries were trimmed before they read
//! them, since the numbers have no gaps.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use net_bus::limits::{BUS_ADAPTER_TIMEOUT, MAX_BUS_SHARDS};
use net_bus::{
    Ack, Adapter, AdapterError, AdapterFuture, Batch, Page, Position, ReadError, Stored,
};
use net_types::lock;
use redis::aio::MultiplexedConnection;
use redis::streams::StreamInfoStreamReply;
use redis::{AsyncConnectionConfig, Client, ErrorKind, RedisError, ServerErrorKind};

use crate::acknowledged::{Acknowledged, Stream};
use crate::limits::BUS_PAGE_BYTES;

/// The script that stores a batch.
const APPEND: &str = include_str!("append.lua");
/// Entries of the first read of a page; the size of the next follows theirs.
const FIRST_READ: usize = 100;

/// Where the events go, and how many are kept.
#[derive(Clone, Debug)]
pub struct RedisOptions {
    /// Address of the server, such as `redis://127.0.0.1:6379`.
    pub server: String,
    /// Name of this bus: shard 0 has the stream `NAME:0`.
    pub name: String,
    /// Events that a stream keeps, or a few more; the oldest are trimmed, read or not. None keeps all.
    pub max_events: Option<usize>,
    /// A file that remembers what the server has acknowledged, so that a loss is found out after a restart of
    /// this process too. It is written at each flush and at shutdown.
    pub known: Option<PathBuf>,
}

impl RedisOptions {
    /// Streams without a bound.
    pub fn new(server: impl Into<String>, name: impl Into<String>) -> Self {
        Self { server: server.into(), name: name.into(), max_events: None, known: None }
    }
}

/// Stores events in Redis Streams. Several buses may write under one name.
pub struct RedisAdapter {
    options: RedisOptions,
    known: Acknowledged,
    link: Mutex<Link>,
    /// Whether Redis syncs its log before it answers.
    is_synced: AtomicBool,
}

#[derive(Default)]
struct Link {
    is_open: bool,
    connection: Option<MultiplexedConnection>,
}

impl RedisAdapter {
    /// Nothing connects before the bus starts.
    pub fn new(options: RedisOptions) -> Self {
        let known = Acknowledged::new(options.known.clone());
        Self { options, known, link: Mutex::default(), is_synced: AtomicBool::new(false) }
    }

    /// After [`AdapterError::LostData`]: takes what the server has now, and creates streams that are gone.
    pub fn accept_loss(&self) -> Result<(), AdapterError> {
        self.known.forget()
    }

    fn key(&self, shard: u16) -> String {
        format!("{}:{shard}", self.options.name)
    }

    async fn connect(&self) -> Result<MultiplexedConnection, RedisError> {
        // Every command has a deadline, so that a server that vanished without a word is given up.
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(BUS_ADAPTER_TIMEOUT))
            .set_response_timeout(Some(BUS_ADAPTER_TIMEOUT));
        let client = Client::open(self.options.server.as_str())?;
        client.get_multiplexed_async_connection_with_config(&config).await
    }

    async fn connection(&self) -> Result<MultiplexedConnection, AdapterError> {
        {
            let link = lock(&self.link);
            if !link.is_open {
                return Err(AdapterError::Fatal("the adapter is closed".into()));
            }
            if let Some(connection) = &link.connection {
                return Ok(connection.clone());
            }
        }
        let mut connection = self.connect().await.map_err(|error| self.judge(&error))?;
        let mut setting = async |name: &str| -> Option<String> {
            let mut get = redis::cmd("CONFIG");
            let found: HashMap<String, String> =
                get.arg("GET").arg(name).query_async(&mut connection).await.ok()?;
            found.into_values().next()
        };
        let is_synced = setting("appendonly").await.as_deref() == Some("yes")
            && setting("appendfsync").await.as_deref() == Some("always");
        self.is_synced.store(is_synced, Ordering::Relaxed);
        lock(&self.link).connection = Some(connection.clone());
        Ok(connection)
    }

    /// What an error means. After one that a server elsewhere may not have, the next call connects again, and
    /// so finds the server that the address names now.
    fn judge(&self, error: &RedisError) -> AdapterError {
        use ServerErrorKind::*;
        let is_transient = match error.kind() {
            ErrorKind::Io => true,
            ErrorKind::Server(kind) => matches!(
                kind,
                BusyLoading
                    | Moved
                    | Ask
                    | TryAgain
                    | ClusterDown
                    | MasterDown
                    | ReadOnly
                    | ExecAbort
            ),
            _ => matches!(error.code(), Some("NOREPLICAS" | "OOM" | "MISCONF")),
        } || error.is_timeout()
            || error.is_connection_dropped();
        if is_transient {
            lock(&self.link).connection = None;
            return AdapterError::Transient(error.to_string());
        }
        AdapterError::Fatal(error.to_string())
    }

    /// The id of the last entry that the stream of a shard ever had, none if there is no stream.
    async fn last(&self, shard: u16) -> Result<Option<(u64, u64)>, AdapterError> {
        let mut connection = self.connection().await?;
        let key = self.key(shard);
        let mut both = redis::pipe();
        both.cmd("EXISTS").arg(&key);
        let (exists,): (bool,) =
            both.query_async(&mut connection).await.map_err(|error| self.judge(&error))?;
        if !exists {
            return Ok(None);
        }
        let mut info = redis::cmd("XINFO");
        info.arg("STREAM").arg(&key);
        let info: StreamInfoStreamReply =
            info.query_async(&mut connection).await.map_err(|error| self.judge(&error))?;
        let id = parse_id(&info.last_generated_id);
        id.map(Some).ok_or_else(|| AdapterError::Fatal(format!("{key} has a strange id")))
    }

    /// Compares the stream of a shard with what was acknowledged.
    async fn check(&self, shard: u16) -> Result<(u64, u64), AdapterError> {
        let last = self.last(shard).await?;
        self.known.check(shard, last.map(|(last, _)| Stream { created: 0, last }))?;
        Ok(last.unwrap_or_default())
    }

    async fn store(&self, batch: Batch) -> Result<(), AdapterError> {
        let mut connection = self.connection().await?;
        let key = self.key(batch.shard);
        let known = self.known.get(batch.shard);
        let mut script = redis::cmd("EVAL");
        // The braces put both keys into one slot of a Redis Cluster.
        script.arg(APPEND).arg(2).arg(&key).arg(format!("{{{key}}}:writer:{}", batch.nonce));
        script.arg(known.map_or(0, |stream| stream.last)).arg(batch.first).arg(batch.nonce);
        script.arg(self.options.max_events.map(|max| max.to_string()).unwrap_or_default());
        for (at, payload) in batch.payloads() {
            script.arg(at).arg(payload);
        }
        let last = script.query_async(&mut connection).await.map_err(|error| self.judge(&error))?;
        self.known.check(batch.shard, Some(Stream { created: 0, last }))?;
        if known.is_none() { self.known.save() } else { Ok(()) }
    }

    async fn read(
        &self,
        shard: u16,
        from: Option<Position>,
        limit: usize,
    ) -> Result<Page, ReadError> {
        let mut connection = self.connection().await.map_err(unread)?;
        let from = from.map(|position| position.0);
        let mut page = Page::default();
        let mut next = from.unwrap_or(0);
        let mut bytes = 0;
        let mut count = FIRST_READ.min(limit);
        while count > 0 {
            let mut range = redis::cmd("XRANGE");
            range.arg(self.key(shard)).arg(format!("{next}-0")).arg("+").arg("COUNT").arg(count);
            let entries: Vec<(String, Vec<Vec<u8>>)> = range
                .query_async(&mut connection)
                .await
                .map_err(|error| unread(self.judge(&error)))?;
            let is_last = entries.len() < count;
            for (id, fields) in entries {
                let Some(event) = parse_entry(&id, fields) else {
                    return if page.events.is_empty() {
                        Err(ReadError::Damaged(format!("{} {id}", self.key(shard))))
                    } else {
                        Ok(Page { has_more: true, ..page })
                    };
                };
                bytes += event.payload.len();
                next = event.sequence.saturating_add(2);
                page.events.push((event, Position(next, 0)));
            }
            page.has_more = !is_last;
            if is_last || bytes > BUS_PAGE_BYTES {
                break;
            }
            let average = (bytes / page.events.len().max(1)).max(1);
            count = (BUS_PAGE_BYTES / 4 / average).max(1).min(limit - page.events.len());
        }
        match (page.events.first(), from) {
            (Some((first, _)), Some(from)) => {
                page.missing = (first.sequence + 1).saturating_sub(from);
            }
            (None, Some(from)) => {
                let end = self.last(shard).await.map_err(unread)?.map_or(0, |(last, _)| last) + 1;
                if from > end {
                    return Err(ReadError::CursorAhead { end: Position(end, 0) });
                }
            }
            _ => {}
        }
        Ok(page)
    }

    async fn held(&self) -> Result<u16, AdapterError> {
        let mut connection = self.connection().await?;
        let mut exist = redis::pipe();
        (0..MAX_BUS_SHARDS).for_each(|shard| {
            exist.cmd("EXISTS").arg(self.key(shard));
        });
        let exist: Vec<bool> =
            exist.query_async(&mut connection).await.map_err(|error| self.judge(&error))?;
        Ok(exist.iter().rposition(|exists| *exists).map_or(0, |last| last as u16 + 1))
    }
}

fn parse_id(id: &str) -> Option<(u64, u64)> {
    let (first, second) = id.split_once('-')?;
    Some((first.parse().ok()?, second.parse().ok()?))
}

fn parse_entry(id: &str, fields: Vec<Vec<u8>>) -> Option<Stored> {
    let sequence = parse_id(id)?.0.checked_sub(1)?;
    let [t, at, e, payload] = <[Vec<u8>; 4]>::try_from(fields).ok()?;
    let unix_nanos = std::str::from_utf8(&at).ok()?.parse().ok()?;
    (t == b"t" && e == b"e").then(|| Stored { sequence, unix_nanos, payload: Bytes::from(payload) })
}

fn unread(error: AdapterError) -> ReadError {
    ReadError::Transient(error.to_string())
}

impl Adapter for RedisAdapter {
    fn name(&self) -> &'static str {
        "redis"
    }

    fn ack(&self) -> Ack {
        if self.is_synced.load(Ordering::Relaxed) { Ack::Disk } else { Ack::Memory }
    }

    fn init(&self) -> AdapterFuture<'_, Result<u16, AdapterError>> {
        Box::pin(async {
            self.known.load()?;
            *lock(&self.link) = Link { is_open: true, ..Link::default() };
            self.held().await
        })
    }

    fn resume(&self, shard: u16) -> AdapterFuture<'_, Result<u64, AdapterError>> {
        // The first number of an id is the event's sequence plus one.
        Box::pin(async move { Ok(self.check(shard).await?.0) })
    }

    fn on_batch(&self, batch: Batch) -> AdapterFuture<'_, Result<(), AdapterError>> {
        Box::pin(self.store(batch))
    }

    fn poll_shard(
        &self,
        shard: u16,
        from: Option<Position>,
        limit: usize,
    ) -> AdapterFuture<'_, Result<Page, ReadError>> {
        Box::pin(self.read(shard, from, limit))
    }

    fn flush(&self) -> AdapterFuture<'_, Result<(), AdapterError>> {
        // What is acknowledged is as safe as it gets.
        Box::pin(async { self.known.save() })
    }

    fn is_healthy(&self) -> AdapterFuture<'_, bool> {
        // A connection of its own tells whether the address leads to a server now.
        Box::pin(async {
            let Ok(mut connection) = self.connect().await else { return false };
            redis::cmd("PING").exec_async(&mut connection).await.is_ok()
        })
    }

    fn shutdown(&self) -> AdapterFuture<'_, Result<(), AdapterError>> {
        Box::pin(async {
            *lock(&self.link) = Link::default();
            self.known.save()
        })
    }
}
