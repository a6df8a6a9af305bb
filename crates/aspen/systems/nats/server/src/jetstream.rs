//! JetStream: streams, consumers and buckets. Clients use them by messages with special subjects.
//!
//! | Subject | Module |
//! |---|---|
//! | `$JS.API.STREAM.>` | `streams`, `reads` |
//! | `$JS.API.CONSUMER.>` | `consumers`, `delivery` |
//! | `$JS.ACK.>` | `acks` |
//! | `$KV.>` | `buckets` |
//! | the subjects of a stream | `publish` |
//!
//! Sequence numbers of NATS begin at 1, and those of logs at 0. Names with `seq` are those of NATS.
//!
//! Invariants: a request holds permits for its memory until it ends; answers and deliveries go only to the
//! connection that asked for them.

mod acks;
mod api;
mod backlog;
mod buckets;
mod catalog;
mod consumer_config;
mod consumers;
mod delivery;
mod error;
mod publish;
mod pulls;
mod reads;
mod sources;
mod stream;
mod stream_config;
mod streams;

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
pub(crate) use catalog::{Catalog, TABLES, maintain};
pub(crate) use delivery::{may_receive_pushes, start_pushes};
use net_task::KeyedMutex;
use net_types::lock;
use serde_json::Value;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};

use self::error::JsResult;
use self::stream::Stream;
use crate::limits::{CALL_OVERHEAD_BYTES, MAX_CLIENT_REQUEST_BYTES, PUBLISH_OVERHEAD_BYTES};
use crate::message::Message;
use crate::session::Session;

/// Longest wait of a request for the writes that its client has sent before it.
const WRITES_TIMEOUT: Duration = Duration::from_secs(1);

/// What a session has for JetStream.
pub(crate) struct ClientState {
    memory: Arc<Semaphore>,
    /// How many publishes and acknowledgements have begun, and how many have ended.
    begun: AtomicU64,
    ended: watch::Sender<u64>,
    /// The consumers that it reads, by stream and name. `None` once the connection has ended.
    readers: Mutex<Option<HashMap<(String, String), delivery::Handle>>>,
}

impl Default for ClientState {
    fn default() -> Self {
        Self {
            memory: Arc::new(Semaphore::new(MAX_CLIENT_REQUEST_BYTES)),
            begun: AtomicU64::new(0),
            ended: watch::Sender::new(0),
            readers: Mutex::new(Some(HashMap::new())),
        }
    }
}

impl ClientState {
    pub(crate) fn close(&self) {
        lock(&self.readers).take();
    }

    /// Waits for the writes that have begun, so that the client sees their effect although it did not wait.
    async fn earlier_writes(&self) {
        let begun = self.begun.load(Relaxed);
        let mut ended = self.ended.subscribe();
        let _ = tokio::time::timeout(WRITES_TIMEOUT, ended.wait_for(|ended| *ended >= begun)).await;
    }
}

/// A request that is under way.
struct Ticket {
    session: Arc<Session>,
    reply: Box<str>,
    is_write: bool,
    _permits: [Option<OwnedSemaphorePermit>; 2],
}

impl Ticket {
    /// Waits while the connection or the server has too much under way.
    async fn new(session: &Arc<Session>, message: Message<'_>, is_write: bool) -> Self {
        let bytes =
            message.size() + if is_write { PUBLISH_OVERHEAD_BYTES } else { CALL_OVERHEAD_BYTES };
        let own = session.jetstream.memory.clone().acquire_many_owned(bytes as u32).await;
        let shared = session.server.request_memory.clone().acquire_many_owned(bytes as u32).await;
        session.jetstream.begun.fetch_add(is_write.into(), Relaxed);
        Self {
            session: session.clone(),
            reply: message.reply.into(),
            is_write,
            _permits: [own.ok(), shared.ok()],
        }
    }

    /// A write that the server makes for a client.
    fn for_write(session: &Arc<Session>) -> Self {
        session.jetstream.begun.fetch_add(1, Relaxed);
        Self {
            session: session.clone(),
            reply: Box::default(),
            is_write: true,
            _permits: [None, None],
        }
    }

    fn answer(&self, result: JsResult<Value>) {
        let json = result.unwrap_or_else(|error| error.to_json());
        self.session.reply(&self.reply, json.to_string().as_bytes());
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if self.is_write {
            self.session.jetstream.ended.send_modify(|ended| *ended += 1);
        }
    }
}

/// Starts the JetStream requests of one connection, in their order. Their permits bound its queues.
#[derive(Default)]
pub(crate) struct Requests {
    /// By the names of their logs.
    publishers: HashMap<String, mpsc::UnboundedSender<publish::Job>>,
    acks: Option<mpsc::UnboundedSender<acks::Job>>,
    /// Keeps the writes of each key in their order.
    keys: KeyedMutex<String>,
}

impl Requests {
    /// Handles a message whose subject begins with `$JS.` or `$KV.`.
    pub(crate) async fn handle(&mut self, session: &Arc<Session>, message: Message<'_>) {
        let Message { subject, reply, .. } = message;
        if let Some(rest) = subject.strip_prefix("$JS.ACK.") {
            let ticket = Ticket::new(session, message, true).await;
            let Some(job) = acks::Job::new(rest, message.payload, ticket) else { return };
            let _ = self.acks.get_or_insert_with(acks::start).send(job);
        } else if let Some(rest) = subject.strip_prefix("$JS.API.CONSUMER.MSG.NEXT.") {
            delivery::pull(session, rest, message);
        } else if let Some(rest) = subject.strip_prefix("$JS.FC.") {
            delivery::confirm_flow(session, rest);
        } else if let Some(rest) = subject.strip_prefix("$JS.API.") {
            let ticket = Ticket::new(session, message, false).await;
            net_task::spawn(api::call(
                ticket,
                rest.to_owned(),
                Bytes::copy_from_slice(message.payload),
            ));
        } else if subject.starts_with("$KV.") {
            let ticket = Ticket::new(session, message, true).await;
            let order = self.keys.lock(subject.to_owned()).await;
            let write = buckets::Write::of(message);
            net_task::spawn(async move {
                buckets::write(&ticket, write).await;
                drop(order);
            });
        } else {
            session.no_responders(reply);
        }
    }

    /// Continues the ordered consumer that has delivered to the subject of a new subscription.
    pub(crate) async fn resume(&mut self, session: &Arc<Session>, subject: &str) {
        if let Some(own) = delivery::resumption(session, subject) {
            return session.set_resumption(subject, &own);
        }
        let resumption = session.server.router.resumption(subject);
        if let Some((stream, json)) = resumption.as_ref().and_then(|it| it.split_once(' ')) {
            let subject = &format!("$JS.API.CONSUMER.CREATE.{stream}");
            self.handle(
                session,
                Message { subject, payload: json.as_bytes(), ..Message::default() },
            )
            .await;
        }
    }

    /// Appends a message to the stream that has its subject.
    pub(crate) async fn store(
        &mut self,
        session: &Arc<Session>,
        stream: Arc<Stream>,
        message: Message<'_>,
    ) {
        let ticket = Ticket::new(session, message, true).await;
        let Some(job) = publish::Job::new(stream, message, ticket) else { return };
        if !self.publishers.contains_key(job.log_name()) {
            if self.publishers.len() >= crate::limits::MAX_STREAMS {
                // Only deleted streams make them so many.
                self.publishers.clear();
            }
            self.publishers.insert(job.log_name().to_owned(), publish::start());
        }
        if let Some(queue) = self.publishers.get(job.log_name()) {
            let _ = queue.send(job);
        }
    }
}

/// A time as JetStream writes it.
fn timestamp(unix_ms: u64) -> String {
    jiff::Timestamp::from_millisecond(unix_ms as i64).unwrap_or_default().to_string()
}

/// Nanoseconds of JetStream as whole milliseconds, rounded up. A negative time means none.
fn millis(nanos: i64) -> u64 {
    u64::try_from(nanos).unwrap_or(0).div_ceil(1_000_000)
}
