//! Events in NATS JetStream: one stream per shard, many events per message.
//!
//! Invariants: messages of a batch are published in one go, each with its id and the sequence that it must get,
//! so that a lost one stops those after it and order holds through retries; a duplicate answer counts as
//! stored. A stream is created once, when nothing is known of an earlier one.
//!
//! A position is twice the sequence of a message, and one more inside it; and the next event's own sequence.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use async_nats::connection::State;
use async_nats::jetstream::context::{
    CreateStreamErrorKind, GetStreamErrorKind, PublishAckFuture, PublishError, PublishErrorKind,
};
use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::stream::{
    Config, DirectGetErrorKind, DiscardPolicy, Info, StorageType, Stream as Handle,
};
use async_nats::jetstream::{Context, ErrorCode, context::ContextBuilder};
use async_nats::{ConnectOptions, Event};
use futures_util::TryStreamExt;
use futures_util::future::join_all;
use net_bus::limits::BUS_ADAPTER_TIMEOUT;
use net_bus::{Ack, Adapter, AdapterError, AdapterFuture, Batch, Page, Position, ReadError};
use net_types::lock;
use tokio::sync::Notify;

use crate::acknowledged::{Acknowledged, Stream};
use crate::frame;
use crate::limits::{BUS_JETSTREAM_FRAME_BYTES, BUS_JETSTREAM_READS, BUS_PAGE_BYTES};

/// Where the events go, and how they are kept.
#[derive(Clone, Debug)]
pub struct JetStreamOptions {
    /// Address of a server, such as `nats://127.0.0.1:4222`; several with commas between them.
    pub server: String,
    /// Name of this bus: shard 0 has the stream `NAME-0` and the subject `NAME.0`.
    pub name: String,
    /// Bytes that a stream keeps; the oldest messages go. None keeps all.
    pub max_bytes: Option<i64>,
    /// Copies of each message in a cluster of servers.
    pub replicas: usize,
    /// Whether the servers run with `sync_interval: always`. A client cannot see it; without it a message is
    /// acknowledged before it is on the disk, and the bus shows `Ack::Memory`.
    pub is_synced: bool,
    /// A file that remembers what the server has acknowledged, so that a loss is found out after a restart of
    /// this process too. It is written at each flush and at shutdown.
    pub known: Option<PathBuf>,
}

impl JetStreamOptions {
    /// Streams without a bound, one copy of each message.
    pub fn new(server: impl Into<String>, name: impl Into<String>) -> Self {
        Self {
            server: server.into(),
            name: name.into(),
            max_bytes: None,
            replicas: 1,
            is_synced: false,
            known: None,
        }
    }
}

/// Stores events in NATS JetStream. Several buses may write under one name.
pub struct JetStreamAdapter {
    options: JetStreamOptions,
    known: Acknowledged,
    context: Mutex<Option<Context>>,
    /// Shards whose last batch was answered whole: their streams end where `known` says.
    sure: Mutex<BTreeSet<u16>>,
    is_file: AtomicBool,
    /// Tells that the connection ended, and with it every answer that was under way.
    cut: Arc<Notify>,
}

impl JetStreamAdapter {
    /// Nothing connects before the bus starts.
    pub fn new(options: JetStreamOptions) -> Self {
        let known = Acknowledged::new(options.known.clone());
        let is_file = AtomicBool::new(true);
        Self {
            options,
            known,
            context: Mutex::default(),
            sure: Mutex::default(),
            is_file,
            cut: Arc::default(),
        }
    }

    /// After [`AdapterError::LostData`]: takes what the server has now, and creates streams that are gone.
    pub fn accept_loss(&self) -> Result<(), AdapterError> {
        self.known.forget()
    }

    fn context(&self) -> Result<Context, AdapterError> {
        let closed = || AdapterError::Fatal("the adapter is closed".into());
        lock(&self.context).clone().ok_or_else(closed)
    }

    fn stream_name(&self, shard: u16) -> String {
        format!("{}-{shard}", self.options.name)
    }

    async fn connect(&self) -> Result<u16, AdapterError> {
        self.known.load()?;
        let old = lock(&self.context).take();
        if let Some(old) = old {
            let _ = old.client().drain().await;
        }
        let servers: Vec<&str> = self.options.server.split(',').collect();
        let client = ConnectOptions::new()
            .connection_timeout(BUS_ADAPTER_TIMEOUT)
            .request_timeout(Some(BUS_ADAPTER_TIMEOUT))
            .event_callback({
                let cut = self.cut.clone();
                move |event| {
                    if event == Event::Disconnected {
                        cut.notify_waiters();
                    }
                    std::future::ready(())
                }
            })
            .connect(servers)
            .await
            .map_err(transient)?;
        let context = ContextBuilder::new().timeout(BUS_ADAPTER_TIMEOUT).build(client);
        let names: Vec<String> = context.stream_names().try_collect().await.map_err(transient)?;
        let ours = |name: &String| {
            name.rsplit_once('-').filter(|n| n.0 == self.options.name)?.1.parse().ok()
        };
        let last: Option<u16> = names.iter().filter_map(ours).max();
        *lock(&self.context) = Some(context);
        Ok(last.map_or(0, |last| last.saturating_add(1)))
    }

    /// The stream of a shard, none if the server has none.
    async fn find(&self, shard: u16) -> Result<Option<Handle>, AdapterError> {
        match self.context()?.get_stream(self.stream_name(shard)).await {
            Ok(stream) => Ok(Some(stream)),
            Err(error) => match error.kind() {
                GetStreamErrorKind::JetStream(inner)
                    if inner.error_code() == ErrorCode::STREAM_NOT_FOUND =>
                {
                    Ok(None)
                }
                _ => Err(transient(error)),
            },
        }
    }

    /// The stream of a shard, compared with what was acknowledged, and created if there never was one.
    async fn open(&self, shard: u16) -> Result<Handle, AdapterError> {
        let found = self.find(shard).await?;
        self.known.check(shard, found.as_ref().map(|stream| state(stream.cached_info())))?;
        if let Some(stream) = found {
            let is_file = stream.cached_info().config.storage == StorageType::File;
            self.is_file.fetch_and(is_file, Ordering::Relaxed);
            return Ok(stream);
        }
        let config = Config {
            name: self.stream_name(shard),
            subjects: vec![format!("{}.{shard}", self.options.name)],
            max_bytes: self.options.max_bytes.unwrap_or(-1),
            discard: DiscardPolicy::Old,
            storage: StorageType::File,
            num_replicas: self.options.replicas,
            allow_direct: true,
            ..Config::default()
        };
        let stream = self.context()?.create_stream(config).await.map_err(|error| {
            // What the server refuses it refuses again; anything else is the way to it.
            match error.kind() {
                CreateStreamErrorKind::JetStream(_) | CreateStreamErrorKind::InvalidStreamName => {
                    fatal(error)
                }
                _ => transient(error),
            }
        })?;
        self.known.check(shard, Some(state(stream.cached_info())))?;
        self.known.save()?;
        Ok(stream)
    }

    /// The sequence after the last event of a shard.
    async fn end(&self, shard: u16) -> Result<u64, AdapterError> {
        let stream = self.open(shard).await?;
        let last = stream.cached_info().state.last_sequence;
        if last == 0 {
            return Ok(0);
        }
        match stream.direct_get(last).await {
            Ok(message) => {
                let events = frame::read(&message.payload).ok_or_else(|| {
                    fatal(format!("{} has foreign messages", self.stream_name(shard)))
                })?;
                Ok(events.last().map_or(0, |event| event.sequence.saturating_add(1)))
            }
            // It was purged.
            Err(error) if error.kind() == DirectGetErrorKind::NotFound => Ok(0),
            Err(error) => Err(transient(error)),
        }
    }

    async fn publish(&self, batch: Batch) -> Result<(), AdapterError> {
        let shard = batch.shard;
        let context = self.context()?;
        let is_sure = lock(&self.sure).remove(&shard);
        if !is_sure {
            self.open(shard).await?;
        }
        let last = self.known.get(shard).map_or(0, |stream| stream.last);
        let messages =
            frame::write(&batch, BUS_JETSTREAM_FRAME_BYTES).into_iter().map(|(first, payload)| {
                let id = format!("{:x}-{shard}-{first}", batch.nonce);
                PublishMessage::build().payload(payload).message_id(id)
            });
        let subject = format!("{}.{shard}", self.options.name);
        if is_sure {
            let mut acks = Vec::new();
            for (message, last) in messages.zip(last..) {
                let message = message.expected_last_sequence(last);
                acks.push(context.send_publish(subject.clone(), message).await);
            }
            for ack in acks {
                self.stored(shard, ack).await?;
            }
        } else {
            // Some of these may be stored: only after each answer is it known where the next one stands.
            for message in messages {
                let last = self.known.get(shard).map_or(0, |stream| stream.last);
                let message = message.expected_last_sequence(last);
                self.stored(shard, context.send_publish(subject.clone(), message).await).await?;
            }
        }
        lock(&self.sure).insert(shard);
        Ok(())
    }

    /// Waits for the answer to a message. A duplicate names the sequence of the first.
    async fn stored(
        &self,
        shard: u16,
        sent: Result<PublishAckFuture, PublishError>,
    ) -> Result<(), AdapterError> {
        let answer = match sent {
            Ok(ack) => ack.await,
            Err(error) => Err(error),
        };
        match answer {
            Ok(ack) => {
                self.known.acknowledged(shard, ack.sequence);
                Ok(())
            }
            Err(error) => Err(self.judge(shard, error).await),
        }
    }

    /// What a failed message means.
    async fn judge(&self, shard: u16, error: PublishError) -> AdapterError {
        match error.kind() {
            PublishErrorKind::TimedOut
            | PublishErrorKind::BrokenPipe
            | PublishErrorKind::MaxAckPending => transient(error),
            // The stream is gone, or has no leader yet, or is not where it was.
            PublishErrorKind::StreamNotFound | PublishErrorKind::WrongLastSequence => {
                let found = match self.find(shard).await {
                    Ok(found) => found.map(|stream| state(stream.cached_info())),
                    Err(error) => return error,
                };
                self.known.check(shard, found).err().unwrap_or_else(|| transient(error))
            }
            _ => fatal(error),
        }
    }

    async fn read(
        &self,
        shard: u16,
        from: Option<Position>,
        limit: usize,
    ) -> Result<Page, ReadError> {
        let context = self.context().map_err(unread)?;
        let name = self.stream_name(shard);
        let stream = context.get_stream_no_info(&name).await.map_err(unread)?;
        let from = from.unwrap_or_default();
        let mut reader = Reader { from, next: from.0 / 2, page: Page::default(), limit, bytes: 0 };
        // The first message tells how many hold what is wanted.
        let mut ahead = 1;
        loop {
            let sequences = reader.next.max(1)..reader.next.max(1) + ahead as u64;
            let messages = join_all(sequences.map(|sequence| stream.direct_get(sequence))).await;
            for message in messages {
                match message {
                    Ok(message) => {
                        let Some(events) = frame::read(&message.payload) else {
                            return reader.damaged(format!("{name} {}", message.sequence));
                        };
                        if reader.add(message.sequence, events) {
                            return Ok(reader.page);
                        }
                    }
                    Err(error) => {
                        let Some(stream) = self.find(shard).await.map_err(unread)? else {
                            return reader.end(0);
                        };
                        if error.kind() != DirectGetErrorKind::NotFound {
                            return Err(unread(error));
                        }
                        let state = &stream.cached_info().state;
                        if reader.next.max(1) > state.last_sequence {
                            return reader.end(state.last_sequence);
                        }
                        // It is gone: the next that is there is the first, or follows.
                        reader.next = state.first_sequence.max(reader.next.max(1) + 1);
                        break;
                    }
                }
            }
            let per_message = (reader.page.events.len() / ahead).max(1);
            ahead = (limit / per_message).clamp(1, BUS_JETSTREAM_READS);
        }
    }
}

/// A page under way.
struct Reader {
    from: Position,
    /// Sequence of the next message.
    next: u64,
    page: Page,
    limit: usize,
    /// Of the events in the page.
    bytes: usize,
}

impl Reader {
    /// Adds the events of a message; true if the page is full.
    fn add(&mut self, message: u64, events: Vec<net_bus::Stored>) -> bool {
        let is_inside = self.from.0 == message * 2 + 1;
        let end = events.last().map_or(0, |event| event.sequence);
        for event in events {
            if is_inside && event.sequence < self.from.1 {
                continue;
            }
            if self.page.events.len() == self.limit || self.bytes > BUS_PAGE_BYTES {
                self.page.has_more = true;
                return true;
            }
            if self.page.events.is_empty() && self.from.1 > 0 {
                self.page.missing = event.sequence.saturating_sub(self.from.1);
            }
            self.bytes += event.payload.len();
            let inside = if event.sequence == end { 2 } else { 1 };
            let after = Position(message * 2 + inside, event.sequence.saturating_add(1));
            self.page.events.push((event, after));
        }
        self.next = message + 1;
        false
    }

    /// What stands before a message that cannot be read, or that it cannot.
    fn damaged(self, which: String) -> Result<Page, ReadError> {
        if self.page.events.is_empty() {
            Err(ReadError::Damaged(which))
        } else {
            Ok(Page { has_more: true, ..self.page })
        }
    }

    /// The stream ends with the message `last`.
    fn end(self, last: u64) -> Result<Page, ReadError> {
        if self.from.0 / 2 > last + 1 {
            Err(ReadError::CursorAhead { end: Position((last + 1) * 2, 0) })
        } else {
            Ok(self.page)
        }
    }
}

fn state(info: &Info) -> Stream {
    let created = info.created.unix_timestamp_nanos().try_into().unwrap_or(0);
    Stream { created, last: info.state.last_sequence }
}

fn transient(error: impl ToString) -> AdapterError {
    AdapterError::Transient(error.to_string())
}

fn fatal(error: impl ToString) -> AdapterError {
    AdapterError::Fatal(error.to_string())
}

fn unread(error: impl ToString) -> ReadError {
    ReadError::Transient(error.to_string())
}

impl Adapter for JetStreamAdapter {
    fn name(&self) -> &'static str {
        "jetstream"
    }

    fn ack(&self) -> Ack {
        if self.options.is_synced && self.is_file.load(Ordering::Relaxed) {
            Ack::Disk
        } else {
            Ack::Memory
        }
    }

    fn init(&self) -> AdapterFuture<'_, Result<u16, AdapterError>> {
        Box::pin(self.connect())
    }

    fn resume(&self, shard: u16) -> AdapterFuture<'_, Result<u64, AdapterError>> {
        Box::pin(self.end(shard))
    }

    fn on_batch(&self, batch: Batch) -> AdapterFuture<'_, Result<(), AdapterError>> {
        Box::pin(async {
            let cut = self.cut.notified();
            if self.context()?.client().connection_state() != State::Connected {
                return Err(transient("the server is not connected"));
            }
            tokio::select! {
                stored = self.publish(batch) => stored,
                () = cut => Err(transient("the connection ended")),
            }
        })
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
        Box::pin(async {
            let Ok(context) = self.context() else { return false };
            context.client().connection_state() == State::Connected
                && context.query_account().await.is_ok()
        })
    }

    fn shutdown(&self) -> AdapterFuture<'_, Result<(), AdapterError>> {
        Box::pin(async {
            let context = lock(&self.context).take();
            if let Some(context) = context {
                context.client().drain().await.map_err(transient)?;
            }
            self.known.save()
        })
    }
}
