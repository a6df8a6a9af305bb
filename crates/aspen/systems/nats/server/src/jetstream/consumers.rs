//! Creates, describes, lists and deletes consumers.
//!
//! An ordered consumer belongs to its connection. Each other consumer is a consumer group of the stream's log.

use std::sync::Arc;

use aspen_api::Role;
use net_redex::Position;
use net_redex::consumers::GroupStatus;
use serde::Deserialize;
use serde_json::{Value, json};

use super::api::{page, parse};
use super::catalog::{self, PushRow};
use super::consumer_config::{ConsumerConfig, DeliverPolicy};
use super::delivery::{self, Ordered};
use super::error::{
    CONSUMER_EXISTS, CONSUMER_MISSING, CONSUMER_NOT_FOUND, JsError, JsResult, TOO_MANY_CONSUMERS,
    ensure,
};
use super::reads::List;
use super::sources::{KeyReader, LogReader, Progress, Source};
use super::stream::{Extent, Opened, Stream};
use super::stream_config::limit;
use super::timestamp;
use crate::limits::MAX_PUSH_CONSUMERS;
use crate::server::Server;
use crate::session::Session;

#[derive(Deserialize)]
struct Create {
    config: ConsumerConfig,
    /// `create`, `update`, or empty for either.
    #[serde(default)]
    action: String,
}

pub(super) async fn create(
    session: &Arc<Session>,
    stream: &str,
    name: &str,
    body: &[u8],
) -> JsResult<Value> {
    let server = &session.server;
    let Create { mut config, action } = parse(body)?;
    config.complete(name)?;
    let stream = catalog::find(server, stream).await?;
    if config.is_ordered() {
        return create_ordered(session, stream, config).await;
    }
    ensure(
        stream.bucket().is_none(),
        "Aspen does not support durable consumers of a bucket; watch it",
    )?;
    stream.check_consume(&session.access())?;
    let log = stream.open(server).await?;
    let groups = log.log.group_states(None).await?;
    let old = groups
        .iter()
        .find(|it| it.group == config.name)
        .map(|it| ConsumerConfig::of_group(&it.group, &it.options));
    match (&old, &*action) {
        (Some(old), "create") if *old != config => {
            return Err(JsError::new(CONSUMER_EXISTS, "consumer already exists"));
        }
        (Some(old), _) => old.check_update(&config)?,
        (None, "update") => return Err(JsError::new(CONSUMER_MISSING, "consumer does not exist")),
        (None, _) => {
            let has_too_many_pushes = !config.deliver_subject.is_empty()
                && server.catalog.push_count() >= MAX_PUSH_CONSUMERS;
            if has_too_many_pushes
                || (1..=groups.len() as u64).contains(&limit(stream.config.max_consumers))
            {
                return Err(JsError::new(TOO_MANY_CONSUMERS, "maximum consumers limit reached"));
            }
        }
    }
    let extent = log.extent(server).await?;
    if extent.log.is_work_queue {
        config.check_work_queue(&groups)?;
    }
    let (backlog, start) =
        if old.is_some() { Default::default() } else { start(&log, &extent, &config).await? };
    log.log.set_group(&config.name, config.group_options()?, start, backlog).await?;
    // Before the push begins, so that the answer counts all messages as pending.
    let group = stream.group(server, &config.name).await?;
    let info = describe(server, &stream, &log, &extent, &group).await?;
    let key = (stream.log_name.clone(), config.name.clone());
    if !config.deliver_subject.is_empty() {
        let row =
            PushRow { may_expire: config.inactive_threshold > 0, subject: config.deliver_subject };
        catalog::set_push(server, &key, Some(&row)).await?;
    } else if server.catalog.push_subject(&key).is_some() {
        catalog::set_push(server, &key, None).await?;
    }
    Ok(info)
}

/// Where a new consumer begins: some earlier events, and then all from a sequence number of the log.
async fn start(
    log: &Opened,
    extent: &Extent,
    config: &ConsumerConfig,
) -> JsResult<(Vec<u64>, u64)> {
    let start = match config.deliver_policy {
        DeliverPolicy::All => extent.first,
        DeliverPolicy::New => extent.end,
        DeliverPolicy::Last => {
            log.last_event(&config.filter()?, extent).await?.unwrap_or(extent.end)
        }
        DeliverPolicy::ByStartSequence => config.opt_start_seq.saturating_sub(1),
        DeliverPolicy::ByStartTime => {
            log.log.sequence_at(Position::Time(config.start_time_ms()?)).await?
        }
        DeliverPolicy::LastPerSubject => {
            let last = log.last_events(&config.filter()?, extent).await?;
            // Another request may have read further.
            let end = last.last().map_or(0, |sequence| sequence + 1).max(extent.end);

            return Ok((last, end));
        }
    };
    Ok((Vec::new(), start.max(extent.first)))
}

async fn create_ordered(
    session: &Arc<Session>,
    stream: Arc<Stream>,
    config: ConsumerConfig,
) -> JsResult<Value> {
    let server = &session.server;
    let (next, source, progress) = if let Some(bucket) = stream.bucket() {
        let (reader, pending) = KeyReader::new(session, &stream, bucket, &config).await?;
        (reader.next_revision(), Source::Keys(reader), Progress { pending, ..Progress::default() })
    } else {
        stream.check(&session.access(), Role::Read)?;
        let log = stream.open(server).await?;
        let extent = log.extent(server).await?;
        let (backlog, start) = start(&log, &extent, &config).await?;
        let stream_seq = backlog.first().copied().unwrap_or(start);
        let mut reader = LogReader::new(log, config.filter()?, backlog, start);
        let pending = reader.pending(extent.end).await?;
        (start + 1, Source::Log(reader), Progress { pending, stream_seq, consumer_seq: 0 })
    };
    let ordered = Arc::new(Ordered {
        resumption: config.resumption(&stream.config.name, next),
        config,
        created_ms: server.site.member.wall().0,
        progress: progress.into(),
    });
    let info = describe_ordered(server, &stream, &ordered, progress);
    delivery::start_ordered(session, stream, ordered.clone(), source)?;
    if let Some(resumption) = &ordered.resumption {
        session.set_resumption(&ordered.config.deliver_subject, resumption);
    }
    Ok(info)
}

fn describe_ordered(
    server: &Server,
    stream: &Stream,
    ordered: &Ordered,
    progress: Progress,
) -> Value {
    let position =
        json!({"consumer_seq": progress.consumer_seq, "stream_seq": progress.stream_seq});
    json!({
        "stream_name": stream.config.name,
        "name": ordered.config.name,
        "created": timestamp(ordered.created_ms),
        "ts": timestamp(server.site.member.wall().0),
        "config": ordered.config,
        "delivered": position,
        "ack_floor": position,
        "num_ack_pending": 0,
        "num_redelivered": 0,
        "num_waiting": 0,
        "num_pending": progress.pending,
    })
}

async fn describe(
    server: &Server,
    stream: &Stream,
    log: &Opened,
    extent: &Extent,
    group: &GroupStatus,
) -> JsResult<Value> {
    let config = ConsumerConfig::of_group(&group.group, &group.options);
    let unread = (group.next.max(extent.first), extent.end);
    let unread =
        log.backlog(&group.group).lock().await.count(log, &config.filter()?, unread, false).await?;
    let unacknowledged = group.lag - group.undelivered;
    // A group does not keep which delivery an event had, so this counts the deliveries that are over.
    let floor_seq = group.deliveries.saturating_sub(unacknowledged);
    let is_bound = !server
        .router
        .find(&config.deliver_subject, |_| !config.deliver_subject.is_empty())
        .is_empty();
    Ok(json!({
        "stream_name": stream.config.name,
        "name": group.group,
        "created": timestamp(group.created_ms),
        "ts": timestamp(server.site.member.wall().0),
        "delivered": {"consumer_seq": group.deliveries, "stream_seq": group.delivered_until},
        "ack_floor": {
            "consumer_seq": floor_seq,
            "stream_seq": if floor_seq == 0 { 0 } else { group.position.min(group.delivered_until) },
        },
        "num_ack_pending": unacknowledged,
        "num_redelivered": group.redelivered,
        "num_waiting": if config.deliver_subject.is_empty() { group.consumers } else { 0 },
        "num_pending": unread + group.undelivered,
        "push_bound": is_bound,
        "config": config,
    }))
}

pub(super) async fn info(session: &Session, stream: &str, name: &str) -> JsResult<Value> {
    let server = &session.server;
    let stream = catalog::find(server, stream).await?;
    if let Some(ordered) = delivery::ordered(session, &stream, name) {
        let mut progress = *net_types::lock(&ordered.progress);
        if stream.bucket().is_none()
            && ordered.config.deliver_policy != DeliverPolicy::LastPerSubject
        {
            // Events may have come since its last delivery.
            let log = stream.open(server).await?;
            let unread = (progress.stream_seq, log.log.end().await?);
            progress.pending = log
                .backlog(name)
                .lock()
                .await
                .count(&log, &ordered.config.filter()?, unread, false)
                .await?;
        }
        return Ok(describe_ordered(server, &stream, &ordered, progress));
    }
    if stream.bucket().is_none() {
        stream.check(&session.access(), Role::Read)?;
    }
    let group = stream.group(server, name).await?;
    let log = stream.open(server).await?;
    describe(server, &stream, &log, &log.extent(server).await?, &group).await
}

pub(super) async fn delete(session: &Session, stream: &str, name: &str) -> JsResult<Value> {
    let server = &session.server;
    let stream = catalog::find(server, stream).await?;
    let key = (stream.log_name.clone(), name.to_owned());
    if delivery::ordered(session, &stream, name).is_none() {
        stream.check_visible(&session.access())?;
        let found = stream.group(server, name).await;
        if found.as_ref().is_err_and(|error| error.code == CONSUMER_NOT_FOUND) {
            return Err(JsError::no_consumer());
        }
        stream.check_consume(&session.access())?;
        stream.open(server).await?.log.remove_group(name).await?;
        if server.catalog.push_subject(&key).is_some() {
            catalog::set_push(server, &key, None).await?;
        }
    }
    delivery::stop(session, &key);
    Ok(json!({"success": true}))
}

pub(super) async fn list(
    session: &Session,
    stream: &str,
    is_detailed: bool,
    request: List,
) -> JsResult<Value> {
    let server = &session.server;
    let stream = catalog::find(server, stream).await?;
    stream.check(&session.access(), Role::Read)?;
    let limit = net_redex::limits::MAX_GROUPS;
    if stream.bucket().is_some() {
        return Ok(page("consumers", Vec::new(), request.offset, limit, 0));
    }
    let log = stream.open(server).await?;
    let extent = log.extent(server).await?;
    let groups = log.log.group_states(None).await?;
    let mut items = Vec::new();
    for group in groups.iter().skip(request.offset) {
        items.push(if is_detailed {
            describe(server, &stream, &log, &extent, group).await?
        } else {
            json!(group.group)
        });
    }
    Ok(page("consumers", items, request.offset, limit, groups.len()))
}
