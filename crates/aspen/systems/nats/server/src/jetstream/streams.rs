//! Creates, changes, purges and deletes streams and buckets.
//!
//! Invariant: the row comes before the log, and goes after it. So a request that fails halfway can be repeated.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::{Revision, Role};
use aspen_table::Only;
use net_redex::{LogSummary, Logs, LogsError, Retention, Settings};
use serde::Deserialize;
use serde_json::{Value, json};

use super::catalog::{self, CHANGES, PUSHES, STREAMS, StreamRow};
use super::error::{
    FORBIDDEN, JsError, JsResult, NAME_IN_USE, SUBJECTS_OVERLAP, TOO_MANY_STREAMS, ensure,
};
use super::reads;
use super::stream::Stream;
use super::stream_config::{Policy, StreamConfig};
use crate::limits::MAX_STREAMS;
use crate::links;
use crate::protocol::{literal_prefix, overlap};
use crate::session::Session;

/// As long as the other lines of the audit.
const AUDIT_LIFE: Duration = Duration::from_secs(400 * 86_400);
/// A log has as many replicas unless its creator asks for more.
const USUAL_REPLICAS: usize = 3;

/// The answer to `$JS.API.INFO`. Quotas belong to teams, so it reports neither limits nor usage in bytes.
pub(super) fn account(session: &Session) -> Value {
    let access = session.access();
    let streams = session.server.catalog.streams();
    json!({
        "memory": 0, "storage": 0, "reserved_memory": 0, "reserved_storage": 0, "consumers": 0,
        "streams": streams.iter().filter(|stream| stream.check_visible(&access).is_ok()).count(),
        "api": {"level": 1, "total": 0, "errors": 0},
        "limits": {
            "max_memory": -1, "max_storage": -1, "max_streams": MAX_STREAMS, "max_consumers": -1,
            "max_ack_pending": -1, "memory_max_stream_bytes": -1, "storage_max_stream_bytes": -1,
            "max_bytes_required": false,
        },
    })
}

/// A stream that is not stored yet. Its subjects need the right to subscribe, since it receives their messages.
fn draft(session: &Session, name: &str, body: &[u8], role: Role) -> JsResult<Stream> {
    let access = session.access();
    let config = StreamConfig::read(name, body)?;
    let draft = Stream::new(StreamRow { config, created_ms: session.server.site.member.wall().0 });
    draft.check(&access, role)?;
    let mut subjects = draft.config.subjects.iter().filter(|_| draft.bucket().is_none());
    if let Some(subject) = subjects.find(|subject| !access.may_subscribe(subject, false)) {
        let prefix = literal_prefix(subject).to_ascii_lowercase();
        let text = format!(
            "the token does not allow a stream for {subject}: it lacks the capability subscribe:{prefix}"
        );
        return Err(JsError::new(FORBIDDEN, text));
    }
    Ok(draft)
}

async fn summary_if_any(logs: &Logs, name: &str) -> JsResult<Option<LogSummary>> {
    match async { logs.open(name).await?.summary().await }.await {
        Err(LogsError::NotFound { .. }) => Ok(None),
        found => Ok(Some(found?)),
    }
}

/// The part of a retention that a log does not have yet.
fn missing(wanted: Retention, log: &LogSummary) -> Retention {
    let Settings { keep_events, keep_bytes, keep_ms, .. } = log.manifest.settings;
    Retention {
        events: wanted.events.filter(|it| *it != keep_events),
        bytes: wanted.bytes.filter(|it| *it != keep_bytes),
        age_ms: wanted.age_ms.filter(|it| *it != keep_ms),
        is_work_queue: wanted.is_work_queue.filter(|it| *it != log.is_work_queue),
    }
}

pub(super) async fn create(session: &Arc<Session>, name: &str, body: &[u8]) -> JsResult<Value> {
    let server = &session.server;
    let draft = match draft(session, name, body, Role::Write) {
        Err(error) if error.code == FORBIDDEN => {
            return existing(session, name, body).await.ok_or(error);
        }
        draft => draft?,
    };
    let logs = server.site.logs.wait().await.for_team(session.access().team());
    let has_log = draft.bucket().is_none();
    let old_log = if has_log { summary_if_any(&logs, &draft.log_name).await? } else { None };
    // A log that exists keeps the limits that the stream does not name.
    let mut retention = draft.config.log_retention();
    for limit in [&mut retention.events, &mut retention.bytes, &mut retention.age_ms] {
        limit.take_if(|limit| *limit == 0);
    }
    retention.is_work_queue.take_if(|flag| !*flag);
    let drops_events =
        old_log.as_ref().is_some_and(|log| missing(retention, log) != Retention::default());

    let (is_new, revision) = save(session, &draft, |old| match old {
        Some(old) if old.config == draft.config => Ok(None),
        // `aspen log rm` leaves the row of a stream behind.
        Some(_) if !has_log || old_log.is_some() => Err(JsError::new(
            NAME_IN_USE,
            "stream name already in use with a different configuration",
        )),
        None if drops_events => {
            draft.check(&session.access(), Role::Admin).map(|()| Some(draft.created_ms))
        }
        Some(_) | None => Ok(Some(draft.created_ms)),
    })
    .await?;
    if has_log && (is_new || old_log.is_none()) {
        let created = create_log(&logs, &draft, retention).await;
        if is_new && created.is_err() {
            forget(session, &draft).await?;
        }
        created?;
    }
    links::await_streams(server, revision).await;
    reads::describe(session, &*catalog::find(server, name).await?, None).await
}

/// Describes a stream if it has these settings already. Even readers often "create" it at each start.
async fn existing(session: &Session, name: &str, body: &[u8]) -> Option<Value> {
    let stream = catalog::find(&session.server, name).await.ok()?;
    stream.check_visible(&session.access()).ok()?;
    if stream.config != StreamConfig::read(name, body).ok()? {
        return None;
    }
    reads::describe(session, &stream, None).await.ok()
}

async fn create_log(logs: &Logs, stream: &Stream, retention: Retention) -> JsResult<()> {
    let replicas = stream.config.num_replicas;
    let settings = Settings {
        replicas: if replicas > USUAL_REPLICAS { replicas } else { 0 },
        keep_events: retention.events.unwrap_or(0),
        keep_bytes: retention.bytes.unwrap_or(0),
        keep_ms: retention.age_ms.unwrap_or(0),
        ..Settings::default()
    };
    let log = logs.open_or_create(&stream.log_name, settings).await?;
    // It returns once the log has a leader.
    log.end().await?;
    let summary = log.summary().await?;
    let settings = &summary.manifest.settings;
    let is_durable =
        settings.sync_ms == 0 && 2 * summary.manifest.needed() > summary.manifest.members.len();
    ensure(
        is_durable,
        "a log with this name exists, and acknowledges events before a majority has them on disk",
    )?;
    set_retention(logs, &summary, retention).await
}

async fn set_retention(logs: &Logs, log: &LogSummary, wanted: Retention) -> JsResult<()> {
    let change = missing(wanted, log);
    if change == Retention::default() {
        return Ok(());
    }
    Ok(logs.set_retention(&log.manifest.name, change).await?)
}

pub(super) async fn update(session: &Arc<Session>, name: &str, body: &[u8]) -> JsResult<Value> {
    let server = &session.server;
    let draft = draft(session, name, body, Role::Write)?;
    let old = catalog::find(server, name).await?;
    let log = match old.bucket() {
        Some(_) => None,
        None => Some(old.open(server).await?.extent(server).await?.log),
    };
    // Programs often repeat their settings at each start, which needs no further right.
    let current =
        log.as_ref().map_or_else(|| old.config.clone(), |log| old.config.with_limits_of(log));
    if current == draft.config {
        return reads::describe(session, &old, None).await;
    }
    draft.check(&session.access(), Role::Admin)?;
    ensure(
        draft.config.deny_purge || !current.deny_purge,
        "stream configuration update can not cancel deny purge",
    )?;
    let is_queue = |config: &StreamConfig| config.retention == Policy::WorkQueue;
    ensure(
        is_queue(&current) == is_queue(&draft.config),
        "stream configuration update can not change retention policy",
    )?;
    audit(session, format!("change the stream {name}")).await?;
    // Before the row, so that a request that fails halfway can be repeated.
    if let Some(bucket) = old.bucket().filter(|_| current.max_age != draft.config.max_age) {
        bucket.change_ttl(session, &current, &draft.config).await?;
    }
    let (_, revision) = save(session, &draft, |old| {
        old.map(|old| Some(old.created_ms)).ok_or_else(JsError::no_stream)
    })
    .await?;
    if let Some(log) = log {
        let logs = server.site.logs.wait().await;
        set_retention(logs, &log, draft.config.log_retention()).await?;
        if draft.config.num_replicas > log.manifest.members.len().max(USUAL_REPLICAS) {
            logs.set_replicas(&draft.log_name, draft.config.num_replicas).await?;
        }
    }
    links::await_streams(server, revision).await;
    let mut info = reads::describe(session, &*catalog::find(server, name).await?, None).await?;
    // The log's leader hears of its new limits a moment later.
    info["config"] = json!(draft.config);
    Ok(info)
}

/// Stores the row of a stream, if `decide` gives a time of creation for it. Returns whether it has, and the
/// revision of the row.
async fn save(
    session: &Session,
    stream: &Stream,
    decide: impl Fn(Option<StreamRow>) -> JsResult<Option<u64>>,
) -> JsResult<(bool, Revision)> {
    let site = &session.server.site;
    let store = site.store.for_team(session.access().team());
    let transactor = aspen_table::Transactor::new(store).on(site.member.clone());
    let key = &stream.log_name;
    let decide = &decide;
    let (is_written, txn) = transactor
        .run(|txn| async move {
            let changes = txn.get(&CHANGES, &Only).await?.unwrap_or(0);
            let Some(created_ms) = decide(txn.get(&STREAMS, key).await?)? else {
                return Ok((false, txn));
            };
            let mut others = STREAMS.scan().all(&site.store).await?.rows;
            others.retain(|other| other.key != *key);
            if others.len() >= MAX_STREAMS {
                return Err(JsError::new(TOO_MANY_STREAMS, "maximum number of streams reached"));
            }
            let is_shared =
                |subject: &String| stream.config.subjects.iter().any(|own| overlap(own, subject));
            let is_rival = |other: &StreamConfig| {
                other.bucket().is_none() && other.subjects.iter().any(is_shared)
            };
            if stream.bucket().is_none() && others.iter().any(|other| is_rival(&other.value.config))
            {
                return Err(JsError::new(
                    SUBJECTS_OVERLAP,
                    "subjects overlap with an existing stream",
                ));
            }
            txn.set(&CHANGES, &Only, &(changes + 1));
            txn.set(&STREAMS, key, &StreamRow { config: stream.config.clone(), created_ms });
            Ok((true, txn))
        })
        .await?;
    let revision = if is_written { txn.revision() } else { txn.written(&STREAMS, key) };
    Ok((is_written, revision.unwrap_or_default()))
}

/// Deletes the rows of a stream.
async fn forget(session: &Session, stream: &Stream) -> JsResult<()> {
    let site = &session.server.site;
    PUSHES.scan().under(&stream.log_name).clear(&site.store).await?;
    let deleted = site
        .transactor()
        .run(|txn| async move {
            if txn.get(&STREAMS, &stream.log_name).await?.is_some() {
                txn.delete(&STREAMS, &stream.log_name);
            }
            Ok::<_, JsError>(txn)
        })
        .await?;
    if let Some(revision) = deleted.revision().filter(|_| deleted.has_writes()) {
        links::await_streams(&session.server, revision).await;
    }
    Ok(())
}

pub(super) async fn delete(session: &Session, name: &str) -> JsResult<Value> {
    let stream = catalog::find(&session.server, name).await?;
    stream.check(&session.access(), Role::Admin)?;
    audit(session, format!("delete the stream {name}")).await?;
    match stream.bucket() {
        Some(bucket) => drop(bucket.clear(session).await?),
        None => match session.server.site.logs.wait().await.remove(&stream.log_name).await {
            Ok(_) | Err(LogsError::NotFound { .. }) => {}
            Err(error) => return Err(error.into()),
        },
    }
    forget(session, &stream).await?;
    Ok(json!({"success": true}))
}

#[derive(Deserialize)]
pub(super) struct Purge {
    /// The first message to keep.
    #[serde(default)]
    seq: u64,
    /// How many of the newest messages to keep.
    #[serde(default)]
    keep: u64,
    #[serde(default)]
    filter: String,
}

pub(super) async fn purge(
    session: &Session,
    name: &str,
    Purge { seq, keep, filter }: Purge,
) -> JsResult<Value> {
    let server = &session.server;
    let stream = catalog::find(server, name).await?;
    stream.check(&session.access(), Role::Admin)?;
    ensure(!stream.config.deny_purge, "stream purge not permitted")?;
    ensure(seq == 0 || keep == 0, "a purge has either seq or keep")?;
    if !matches!(&*filter, "" | ">") {
        return Err(JsError::unsupported("a purge by subject"));
    }
    if stream.bucket().is_some() && seq.max(keep) > 0 {
        return Err(JsError::unsupported("seq and keep in the purge of a bucket"));
    }
    audit(session, format!("purge the stream {name}")).await?;
    if let Some(bucket) = stream.bucket() {
        return Ok(json!({"success": true, "purged": bucket.clear(session).await?}));
    }
    let opened = stream.open(server).await?;
    let extent = opened.extent(server).await?;
    let before = seq.checked_sub(1).unwrap_or(extent.end.saturating_sub(keep)).min(extent.end);
    server.site.logs.wait().await.trim(&stream.log_name, before).await?;
    opened.log.skip_trimmed(before).await?;
    Ok(json!({"success": true, "purged": before.saturating_sub(extent.first).min(extent.count())}))
}

/// Writes a line of the audit before data is dropped.
async fn audit(session: &Session, what: String) -> JsResult<()> {
    let by = session.access().verified().map(|token| token.holder.clone()).unwrap_or_default();
    let line = (by, format!("ask the NATS server to {what}"), true);
    match session.server.site.member.audit(vec![line.clone()], AUDIT_LIFE).await {
        // Dropping data is a way out of full disks.
        Err(error) if error.code.is_out_of_space() => {
            tracing::warn!(?line, "the store has no space for this line of the audit");
            Ok(())
        }
        written => Ok(written?),
    }
}
