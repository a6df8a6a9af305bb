//! The consumers that a connection reads. Each has a task, which sends messages to this connection alone.
//!
//! A push consumer works like a pull consumer whose subscribers never stop pulling. So each subscriber reads
//! with its own rights and at its own pace, at whichever server it is.

mod task;

use std::sync::{Arc, Mutex};

use net_types::lock;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::catalog::ConsumerKey;
use super::consumer_config::ConsumerConfig;
use super::error::{JsError, JsResult, TOO_MANY_CONSUMERS};
use super::pulls::Pull;
use super::sources::{Progress, Source};
use super::stream::Stream;
use crate::limits::{MAX_CLIENT_CONSUMERS, MAX_WAITING_PULLS};
use crate::message::{Headers, Message};
use crate::resumption::Resumption;
use crate::server::Server;
use crate::session::Session;

/// A consumer that lives in the memory of its connection.
pub(super) struct Ordered {
    pub(super) config: ConsumerConfig,
    pub(super) created_ms: u64,
    pub(super) resumption: Option<Resumption>,
    /// As of the last message that was sent.
    pub(super) progress: Mutex<Progress>,
}

enum Input {
    Pull(Pull),
    /// The client has handled all messages before the request for flow control with this number.
    Flow(u64),
    /// A subscription or the row of a push consumer is new.
    Wake,
}

/// The way to a consumer's task, which ends when this is dropped.
pub(super) struct Handle {
    inputs: mpsc::Sender<Input>,
    ordered: Option<Arc<Ordered>>,
}

fn too_many() -> JsError {
    JsError::new(
        TOO_MANY_CONSUMERS,
        format_args!("a connection reads at most {MAX_CLIENT_CONSUMERS} consumers"),
    )
}

/// Gives the task of a consumer an input. Without a task, it starts one for the group of that name.
fn send(session: &Arc<Session>, key: ConsumerKey, input: Input) -> JsResult<()> {
    let mut readers = lock(&session.jetstream.readers);
    let Some(readers) = readers.as_mut() else { return Ok(()) };
    if !readers.contains_key(&key) && readers.len() >= MAX_CLIENT_CONSUMERS {
        return Err(too_many());
    }
    let handle = readers.entry(key.clone()).or_insert_with(|| {
        let (inputs, inbox) = mpsc::channel(MAX_WAITING_PULLS);
        net_task::spawn(task::run_group(session.clone(), key, inbox));
        Handle { inputs, ordered: None }
    });
    handle.inputs.try_send(input).map_err(|_| JsError::invalid("Exceeded MaxWaiting"))
}

/// The names in `STREAM.CONSUMER`.
fn key_of(names: &str) -> ConsumerKey {
    let (stream, consumer) = names.split_once('.').unwrap_or((names, ""));
    (stream.to_ascii_lowercase(), consumer.to_owned())
}

/// Handles a pull request for `STREAM.CONSUMER`.
pub(super) fn pull(session: &Arc<Session>, names: &str, request: Message<'_>) {
    let queued = Pull::read(request.reply, request.payload, Instant::now()).and_then(|pull| {
        send(session, key_of(names), Input::Pull(pull))
            .map_err(|error| format!("409 {}", error.description))
    });
    if let Err(status) = queued {
        session.reply_status(request.reply, Headers::status(&status));
    }
}

/// Handles the answer to a request for flow control, whose subject ends with `STREAM.CONSUMER.NUMBER`.
pub(super) fn confirm_flow(session: &Arc<Session>, subject: &str) {
    if let Some((names, Ok(number))) =
        subject.rsplit_once('.').map(|(names, number)| (names, number.parse()))
    {
        // The next heartbeat asks again.
        let _ = send(session, key_of(names), Input::Flow(number));
    }
}

pub(super) fn start_ordered(
    session: &Arc<Session>,
    stream: Arc<Stream>,
    ordered: Arc<Ordered>,
    source: Source,
) -> JsResult<()> {
    let mut readers = lock(&session.jetstream.readers);
    let Some(readers) = readers.as_mut() else { return Ok(()) };
    if readers.len() >= MAX_CLIENT_CONSUMERS {
        // Clients leave a consumer behind for each list of keys.
        let is_abandoned = |handle: &Handle| {
            let subject = handle.ordered.as_ref().map_or("", |it| &it.config.deliver_subject);
            !subject.is_empty() && !session.is_subscribed(subject)
        };
        readers.retain(|_, handle| !is_abandoned(handle));
    }
    if readers.len() >= MAX_CLIENT_CONSUMERS {
        return Err(too_many());
    }
    let (inputs, inbox) = mpsc::channel(MAX_WAITING_PULLS);
    let key = (stream.log_name.clone(), ordered.config.name.clone());
    readers.insert(key, Handle { inputs, ordered: Some(ordered.clone()) });
    net_task::spawn(task::run_ordered(session.clone(), stream, ordered, source, inbox));
    Ok(())
}

pub(super) fn ordered(session: &Session, stream: &Stream, name: &str) -> Option<Arc<Ordered>> {
    let readers = lock(&session.jetstream.readers);
    readers.as_ref()?.get(&(stream.log_name.clone(), name.to_owned()))?.ordered.clone()
}

/// How to resume the connection's ordered consumer that delivers to a subject.
pub(super) fn resumption(session: &Session, subject: &str) -> Option<Resumption> {
    let readers = lock(&session.jetstream.readers);
    let mut all = readers.as_ref()?.values().filter_map(|handle| handle.ordered.as_ref());
    all.find(|it| it.config.deliver_subject == subject)?.resumption.clone()
}

/// Ends the task of a consumer that was deleted.
pub(super) fn stop(session: &Session, key: &ConsumerKey) {
    lock(&session.jetstream.readers).as_mut().map(|readers| readers.remove(key));
}

/// The push consumers that deliver to a subject, and that a client may read.
fn pushes_for(session: &Session, subject: &str) -> Vec<ConsumerKey> {
    let catalog = &session.server.catalog;
    let access = session.access();
    let mut keys = catalog.pushes_to(subject);
    keys.retain(|(log, _)| {
        catalog.of_log(log).is_some_and(|stream| stream.check_consume(&access).is_ok())
    });
    keys
}

/// Whether a client may read a push consumer that delivers to exactly this subject.
pub(crate) fn may_receive_pushes(session: &Session, subject: &str) -> bool {
    !pushes_for(session, subject).is_empty()
}

/// Starts the push consumers of a new subscription. A wildcard starts none: a client that only looks at all
/// messages must not take them from their workers.
pub(crate) fn start_pushes(session: &Arc<Session>, subject: &str) {
    for key in pushes_for(session, subject) {
        // A task whose queue is full wakes in any case.
        let _ = send(session, key, Input::Wake);
    }
}

/// Starts a new push consumer for the clients of this server that have subscribed already.
pub(super) fn start_push_for_subscribers(server: &Server, subject: &str) {
    for subscription in server.router.find(subject, |it| *it.filter == *subject) {
        if let Some(local) = subscription.local() {
            start_pushes(&local.session, subject);
        }
    }
}
