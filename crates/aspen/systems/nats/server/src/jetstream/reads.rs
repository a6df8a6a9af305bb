//! Describes and lists streams, and reads single messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_api::Role;
use bytes::Bytes;
use data_encoding::BASE64;
use futures_util::StreamExt;
use net_node::SubjectFilter;
use net_redex::Event;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::api::{check_options, page, parse};
use super::error::{FORBIDDEN, JsError, JsResult, NO_MESSAGE, STREAM_NOT_FOUND, ensure};
use super::stream::{Extent, Opened, Stream};
use super::{Ticket, catalog, timestamp};
use crate::limits::MAX_LISTED_SUBJECTS;
use crate::message::{Headers, Message};
use crate::protocol::overlap;
use crate::session::Session;

const NAMES_PER_PAGE: usize = 1_024;
const STREAMS_PER_PAGE: usize = 64;
const PARALLEL_STREAMS: usize = 16;

/// A message of a stream or a bucket.
pub(super) struct Stored {
    pub(super) seq: u64,
    pub(super) time_ms: u64,
    pub(super) subject: String,
    pub(super) headers: Headers,
    pub(super) payload: Bytes,
}

impl Stored {
    pub(super) fn of(log: &Opened, event: Event) -> Self {
        let subject = log.subject_of(&event).to_owned();
        let headers = Headers::of(event.metadata.as_deref());
        Self { seq: event.seq + 1, time_ms: event.time.0, subject, headers, payload: event.data }
    }
}

pub(super) fn filter(text: &str) -> JsResult<SubjectFilter> {
    // Unlike `>`, the empty filter also matches the events of programs that have no subject.
    if text == ">" { "" } else { text }.parse().map_err(JsError::invalid)
}

#[derive(Deserialize)]
pub(super) struct Info {
    subjects_filter: Option<String>,
}

pub(super) async fn info(session: &Session, name: &str, request: Info) -> JsResult<Value> {
    let stream = catalog::find(&session.server, name).await?;
    stream.check_visible(&session.access())?;
    let subjects = request.subjects_filter.filter(|it| !it.is_empty());
    describe(session, &stream, subjects.as_deref()).await
}

/// The settings and the state of a stream. With a filter, it counts the messages of each matching subject.
pub(super) async fn describe(
    session: &Session,
    stream: &Stream,
    subjects: Option<&str>,
) -> JsResult<Value> {
    let server = &session.server;
    let subjects = subjects.map(filter).transpose()?;
    if subjects.is_some() {
        stream.check(&session.access(), Role::Read)?;
    }
    let (config, mut state, counts) = if let Some(bucket) = stream.bucket() {
        let counts = match &subjects {
            Some(filter) => bucket.subjects(session, filter).await?,
            None => BTreeMap::new(),
        };
        (stream.config.clone(), bucket.state(server).await?, counts)
    } else {
        let log = stream.open(server).await?;
        let extent = log.extent(server).await?;
        let counts = match &subjects {
            Some(filter) => count_subjects(&log, &extent, filter).await?,
            None => BTreeMap::new(),
        };
        (stream.config.with_limits_of(&extent.log), state(&log, &extent).await?, counts)
    };
    let total = counts.len();
    if total > MAX_LISTED_SUBJECTS {
        return Err(JsError::invalid(format_args!(
            "more than {MAX_LISTED_SUBJECTS} subjects match; narrow the filter"
        )));
    }
    if total > 0 {
        (state["num_subjects"], state["subjects"]) = (json!(total), json!(counts));
    }
    Ok(json!({
        "config": config,
        "state": state,
        "created": timestamp(stream.created_ms),
        "ts": timestamp(server.site.member.wall().0),
        "total": total, "offset": 0, "limit": MAX_LISTED_SUBJECTS,
    }))
}

async fn state(log: &Opened, extent: &Extent) -> JsResult<Value> {
    let count = extent.count();
    let time = async |sequence| {
        let event = if count > 0 { log.event(sequence).await? } else { None };
        Ok::<_, JsError>(timestamp(event.map_or(0, |event| event.time.0)))
    };
    let (first_ts, last_ts, groups) = tokio::join!(
        time(extent.first),
        time(extent.end.saturating_sub(1)),
        log.log.group_states(None)
    );
    // The log's bytes include events that it is about to drop.
    let bytes = u128::from(extent.log.bytes) * u128::from(count)
        / u128::from(extent.log.events.max(count).max(1));
    Ok(json!({
        "messages": count,
        "bytes": bytes as u64,
        "first_seq": if extent.end == 0 { 0 } else { extent.first + 1 },
        "first_ts": first_ts?,
        "last_seq": extent.end,
        "last_ts": last_ts?,
        "consumer_count": groups?.len(),
    }))
}

async fn count_subjects(
    log: &Opened,
    extent: &Extent,
    filter: &SubjectFilter,
) -> JsResult<BTreeMap<String, u64>> {
    let mut counts = BTreeMap::new();
    let count = |event: Event| {
        let subject = log.subject_of(&event);
        if filter.matches_subject(subject) {
            *counts.entry(subject.to_owned()).or_default() += 1;
        }
        Ok(counts.len() <= MAX_LISTED_SUBJECTS)
    };
    log.scan(extent.first, extent.end, count).await?;
    Ok(counts)
}

#[derive(Deserialize)]
pub(super) struct List {
    #[serde(default)]
    pub(super) offset: usize,
    #[serde(default)]
    subject: String,
}

/// The streams that the client may see, and that have some of the subjects that it asks for.
fn listed(session: &Session, request: &List) -> JsResult<Vec<Arc<Stream>>> {
    let access = session.access();
    let mut streams = session.server.catalog.streams();
    if !request.subject.is_empty() {
        streams
            .retain(|stream| stream.config.subjects.iter().any(|it| overlap(it, &request.subject)));
    }
    let is_found = !request.subject.is_empty() && !streams.is_empty();
    streams.retain(|stream| stream.check_visible(&access).is_ok());
    if is_found && streams.is_empty() {
        let text = "the token does not allow this caller to read the stream: it lacks the capability log-read:STREAM";
        return Err(JsError::new(FORBIDDEN, text));
    }
    Ok(streams)
}

pub(super) fn names(session: &Session, request: &List) -> JsResult<Value> {
    let streams = listed(session, request)?;
    let names =
        streams.iter().skip(request.offset).take(NAMES_PER_PAGE).map(|it| json!(it.config.name));
    Ok(page("streams", names.collect(), request.offset, NAMES_PER_PAGE, streams.len()))
}

pub(super) async fn list(session: &Session, request: List) -> JsResult<Value> {
    let mut streams = listed(session, &request)?;
    let logs = session.server.site.logs.wait().await;
    // `aspen log rm` leaves the row of a stream behind. Clients count on full pages.
    streams.retain(|stream| stream.bucket().is_some() || logs.has_name(&stream.log_name));
    let total = streams.len();
    let wanted =
        futures_util::stream::iter(streams.into_iter().skip(request.offset).take(STREAMS_PER_PAGE));
    let infos = wanted.map(|stream| async move { describe(session, &stream, None).await });
    let mut infos: Vec<_> = infos.buffered(PARALLEL_STREAMS).collect().await;
    infos.retain(|info| !info.as_ref().is_err_and(|error| error.code == STREAM_NOT_FOUND));
    Ok(page(
        "streams",
        infos.into_iter().collect::<JsResult<_>>()?,
        request.offset,
        STREAMS_PER_PAGE,
        total,
    ))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Get {
    seq: u64,
    last_by_subj: String,
    next_by_subj: String,
    #[serde(flatten)]
    other: Map<String, Value>,
}

async fn find(session: &Session, name: &str, mut request: Get) -> JsResult<Stored> {
    let server = &session.server;
    check_options(&mut request.other, &[])?;
    let Get { seq, last_by_subj, next_by_subj, .. } = request;
    ensure(
        seq > 0 || !last_by_subj.is_empty() || !next_by_subj.is_empty(),
        "the request names no message",
    )?;
    let stream = catalog::find(server, name).await?;
    if let Some(bucket) = stream.bucket() {
        ensure(next_by_subj.is_empty(), "Aspen does not support next_by_subj in a bucket")?;
        return if seq > 0 {
            bucket.get_revision(session, seq).await
        } else {
            bucket.get(session, &last_by_subj).await
        };
    }
    stream.check(&session.access(), Role::Read)?;
    let log = stream.open(server).await?;
    let extent = log.extent(server).await?;
    let mut found = None;
    if next_by_subj.is_empty() {
        let sequence = match seq.checked_sub(1) {
            Some(sequence) => Some(sequence).filter(|it| (extent.first..extent.end).contains(it)),
            None => log.last_event(&filter(&last_by_subj)?, &extent).await?,
        };
        found = log.event(sequence.ok_or_else(JsError::no_message)?).await?;
    } else {
        let filter = filter(&next_by_subj)?;
        let visit = |event: Event| {
            found = filter.matches(event.metadata.as_deref()).then_some(event);
            Ok(found.is_none())
        };
        log.scan(seq.saturating_sub(1).max(extent.first), extent.end, visit).await?;
    }
    found.map(|event| Stored::of(&log, event)).ok_or_else(JsError::no_message)
}

pub(super) async fn get(session: &Session, name: &str, body: &[u8]) -> JsResult<Value> {
    let Stored { seq, time_ms, subject, headers, payload } =
        find(session, name, parse(body)?).await?;
    let mut message = json!({"subject": subject, "seq": seq, "time": timestamp(time_ms)});
    for (field, bytes) in [("hdrs", &headers.into_bytes()[..]), ("data", &payload)] {
        if !bytes.is_empty() {
            message[field] = BASE64.encode(bytes).into();
        }
    }
    Ok(json!({"message": message}))
}

/// A direct get. `rest` is the name of the stream, and perhaps a subject whose last message is wanted.
pub(super) async fn direct(
    session: &Session,
    rest: &str,
    body: &[u8],
) -> JsResult<(String, Stored)> {
    let (name, request) = match rest.split_once('.') {
        Some((name, subject)) => (name, Get { last_by_subj: subject.to_owned(), ..Get::default() }),
        None => (rest, parse(body)?),
    };
    Ok((name.to_owned(), find(session, name, request).await?))
}

/// The answer to a direct get is the message itself, and an error is a status.
pub(super) fn answer_directly(
    Ticket { session, reply, .. }: &Ticket,
    found: JsResult<(String, Stored)>,
) {
    let status = match found {
        Ok((stream, Stored { seq, time_ms, subject, headers, payload })) => {
            let headers = headers.with("Nats-Stream", stream).with("Nats-Subject", subject);
            let headers =
                headers.with("Nats-Sequence", seq).with("Nats-Time-Stamp", timestamp(time_ms));
            session.send(
                reply,
                Message {
                    subject: reply,
                    reply: "",
                    headers: &headers.into_bytes(),
                    payload: &payload,
                },
            );
            return;
        }
        Err(error) if error.code == NO_MESSAGE => "404 Message Not Found".to_owned(),
        // With 404, the client would take a missing bucket for a missing key.
        Err(error) if error.code == STREAM_NOT_FOUND => "503".to_owned(),
        Err(error) => format!("{} {}", error.code.0, error.description),
    };
    session.reply_status(reply, Headers::status(&status));
}
