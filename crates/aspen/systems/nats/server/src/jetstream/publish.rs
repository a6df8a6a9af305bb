//! Appends the messages of one connection to one stream.
//!
//! One request to the log is under way at a time, and all messages that arrive meanwhile share the next one. So
//! they keep their order through a change of the leader.
//!
//! Invariant: a publish is acknowledged only after a majority of the replicas has it on disk.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use net_node::Metadata;
use net_redex::{Appended, LogsError, NewEvent};
use tokio::sync::mpsc;

use super::Ticket;
use super::error::{
    JsError, JsResult, MESSAGE_TOO_LARGE, STREAM_NOT_FOUND, UNAVAILABLE, WRONG_LAST_ID,
    WRONG_STREAM,
};
use super::reads::filter;
use super::stream::{Opened, Stream};
use super::stream_config::limit;
use crate::message::Message;
use crate::server::Server;

const MESSAGE_ID: &str = "Nats-Msg-Id";
pub(super) const LAST_SUBJECT_SEQUENCE: &str = "Nats-Expected-Last-Subject-Sequence";
pub(super) const LAST_SEQUENCE: &str = "Nats-Expected-Last-Sequence";
pub(super) const TTL: &str = "Nats-TTL";
const LAST_MESSAGE_ID: &str = "Nats-Expected-Last-Msg-Id";
/// Attempts of a conditional publish while other clients append between its check and its write.
const MAX_ATTEMPTS: usize = 100;

pub(super) struct Job {
    stream: Arc<Stream>,
    event: NewEvent,
    /// Whether it has a condition that the log cannot check itself.
    needs_check: bool,
    ticket: Ticket,
}

/// The value of a header that has a sequence number.
pub(super) fn number(metadata: &Metadata, header: &str) -> JsResult<Option<u64>> {
    let invalid = |_| JsError::invalid(format_args!("the header {header} has no number"));
    metadata.header(header).map(str::parse).transpose().map_err(invalid)
}

/// Checks what streams and buckets ask of each message.
pub(super) fn check(stream: &Stream, metadata: &Metadata, bytes: usize) -> JsResult<()> {
    if (1..bytes as u64).contains(&limit(stream.config.max_msg_size)) {
        return Err(JsError::new(MESSAGE_TOO_LARGE, "message size exceeds maximum allowed"));
    }
    if metadata.header("Nats-Expected-Stream").is_some_and(|name| name != stream.config.name) {
        return Err(JsError::new(WRONG_STREAM, "expected stream does not match"));
    }
    let everywhere = ["Nats-Batch-Id", "Nats-Incr", "Nats-Schedule"];
    let unsupported = if stream.config.bucket().is_some() {
        [LAST_SEQUENCE, LAST_MESSAGE_ID]
    } else {
        [TTL, "Nats-Rollup"]
    };
    let found =
        everywhere.into_iter().chain(unsupported).find(|name| metadata.header(name).is_some());
    found.map_or(Ok(()), |name| Err(JsError::unsupported(format_args!("the header {name} here"))))
}

/// Tells the client how its publish has ended: with its sequence number, and whether it is a duplicate.
pub(super) fn acknowledge(ticket: &Ticket, stream: &Stream, result: JsResult<(u64, bool)>) {
    let Ticket { session, reply, .. } = ticket;
    let name = &stream.config.name;
    let is_heard = !reply.is_empty() && !stream.config.no_ack;
    match result {
        Ok(_) if !is_heard => {}
        Ok((seq, is_duplicate)) => {
            // The name of a stream needs no escapes.
            let duplicate = if is_duplicate { r#","duplicate":true"# } else { "" };
            session.reply(
                reply,
                format!(r#"{{"stream":"{name}","seq":{seq}{duplicate}}}"#).as_bytes(),
            );
        }
        Err(error) => {
            let failures = session.server.counters.not_stored.fetch_add(1, Relaxed) + 1;
            if is_heard && error.code == STREAM_NOT_FOUND {
                session.no_responders(reply);
            } else if is_heard {
                ticket.answer(Err(error));
            } else if failures.is_power_of_two() {
                tracing::warn!(
                    stream = name,
                    error = error.description,
                    failures,
                    "a message was not stored"
                );
            }
        }
    }
}

impl Job {
    /// `None` after it has refused the message.
    pub(super) fn new(stream: Arc<Stream>, message: Message<'_>, ticket: Ticket) -> Option<Self> {
        let event = || {
            let metadata = message.metadata().map_err(JsError::invalid)?;
            check(&stream, &metadata, message.headers.len() + message.payload.len())?;
            let id = metadata.header(MESSAGE_ID).filter(|id| !id.is_empty());
            let id = id.map(|id| (id.to_owned(), stream.config.duplicate_window()));
            let at = number(&metadata, LAST_SEQUENCE)?;
            Ok(NewEvent { metadata, data: Bytes::copy_from_slice(message.payload), id, at })
        };
        let event = event().map_err(|error| acknowledge(&ticket, &stream, Err(error))).ok()?;
        let needs_check = [LAST_SUBJECT_SEQUENCE, LAST_MESSAGE_ID]
            .iter()
            .any(|it| event.metadata.header(it).is_some());
        Some(Self { stream, event, needs_check, ticket })
    }

    pub(super) fn log_name(&self) -> &str {
        &self.stream.log_name
    }
}

/// Starts the task for one connection and one stream. It finishes its queue after the connection has ended.
pub(super) fn start() -> mpsc::UnboundedSender<Job> {
    let (sender, mut queue) = mpsc::unbounded_channel::<Job>();
    net_task::spawn(async move {
        loop {
            let mut jobs = Vec::new();
            if queue.recv_many(&mut jobs, usize::MAX).await == 0 {
                return;
            }
            for jobs in jobs.chunk_by_mut(|a, b| !a.needs_check && !b.needs_check) {
                let results =
                    append(jobs).await.unwrap_or_else(|error| vec![Err(error); jobs.len()]);
                for (job, result) in jobs.iter().zip(results) {
                    acknowledge(
                        &job.ticket,
                        &job.stream,
                        result.map(|it| (it.first + 1, it.is_repeat)),
                    );
                }
            }
        }
    });
    sender
}

/// Appends one message that needs a check, or any number that need none.
async fn append(jobs: &mut [Job]) -> JsResult<Vec<JsResult<Appended>>> {
    let Job { stream, ticket, event, needs_check } = &jobs[0];
    let server = &ticket.session.server;
    let log = stream.open(server).await?;
    if *needs_check {
        return Ok(vec![append_checked(server, &log, event).await]);
    }
    let events = jobs.iter_mut().map(|job| std::mem::take(&mut job.event)).collect();
    Ok(log.log.append_each(events).await.into_iter().map(|result| Ok(result?)).collect())
}

/// Checks the conditions against the log, and appends if the log still ends there.
async fn append_checked(server: &Server, log: &Opened, event: &NewEvent) -> JsResult<Appended> {
    for _ in 0..MAX_ATTEMPTS {
        let (end, refusal) = check_conditions(server, log, &event.metadata).await?;
        if let (Some(refusal), None) = (&refusal, &event.id) {
            return Err(refusal.clone());
        }
        // No log ends there. A duplicate is found before that, and its condition has held the first time.
        let at = if refusal.is_some() { u64::MAX } else { event.at.unwrap_or(end) };
        let appended =
            log.log.append_each(vec![NewEvent { at: Some(at), ..event.clone() }]).await.pop();
        match (appended.unwrap_or(Err(LogsError::Stopping)), refusal) {
            (Err(LogsError::Moved { .. }), Some(refusal)) => return Err(refusal),
            (Err(LogsError::Moved { .. }), None) if event.at.is_none() => {}
            (appended, _) => return Ok(appended?),
        }
    }
    Err(JsError::new(UNAVAILABLE, "other publishes always came first; try again"))
}

/// The end of the log at which the conditions were checked, and the error if one of them fails.
async fn check_conditions(
    server: &Server,
    log: &Opened,
    metadata: &Metadata,
) -> JsResult<(u64, Option<JsError>)> {
    let extent = log.extent(server).await?;
    if let Some(expected) = number(metadata, LAST_SUBJECT_SEQUENCE)? {
        let subject = metadata
            .header("Nats-Expected-Last-Subject-Sequence-Subject")
            .unwrap_or(&metadata.subject);
        let actual =
            log.last_event(&filter(subject)?, &extent).await?.map_or(0, |sequence| sequence + 1);
        if actual != expected {
            return Ok((extent.end, Some(JsError::wrong_last_sequence(actual))));
        }
    }
    if let Some(expected) = metadata.header(LAST_MESSAGE_ID) {
        let last = log.event(extent.end.saturating_sub(1)).await?.and_then(|event| event.metadata);
        let actual = last.as_ref().and_then(|it| it.header(MESSAGE_ID)).unwrap_or_default();
        if actual != expected {
            return Ok((
                extent.end,
                Some(JsError::new(WRONG_LAST_ID, format_args!("wrong last msg ID: {actual}"))),
            ));
        }
    }
    Ok((extent.end, None))
}
