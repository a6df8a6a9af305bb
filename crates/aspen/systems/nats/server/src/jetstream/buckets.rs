//! Buckets: the key `KEY` of the bucket `BUCKET` is the cluster's key `nats/BUCKET/KEY`.
//!
//! The revision of an entry is that of the store. A deletion deletes the key, and leaves no marker.
//!
//! Invariant: keys are read and written with the client's token, so the node checks its rights and quotas.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_api::kv::{
    Compare, CompareTarget, Consistency, CountKeys, Item, KeyValue, Lifetime, ReadChanges, ReadKey,
    Relation, ScanKeys, Transact, TransactionOperation, TransactionOutcome, WriteOperation,
};
use aspen_api::{
    Action, ApiError, ErrorCode, Key, KeyRange, KeySet, KeyValueStore, Needs, Over, Prefix,
    Request, Revision,
};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use net_node::{InvalidMetadata, Metadata, SubjectFilter};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::error::{INSUFFICIENT_RESOURCES, JsError, JsResult, ensure};
use super::publish::{self, LAST_SUBJECT_SEQUENCE, TTL};
use super::reads::Stored;
use super::stream::Stream;
use super::stream_config::{BUCKET, StreamConfig};
use super::{Ticket, catalog, millis, timestamp};
use crate::access::{Access, ORIGIN};
use crate::limits::{CALL_TIMEOUT, MAX_WATCHED_KEYS};
use crate::message::{Headers, Message};
use crate::protocol::{is_subject, literal_prefix};
use crate::server::Server;
use crate::session::Session;

/// Time between two attempts while the cluster elects a leader.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Keys whose sizes stand for all in the size of a bucket.
const SAMPLED_KEYS: u32 = 100;
/// Keys that get a new time to live at once.
const CONCURRENT_WRITES: usize = 64;

/// Carries out a request with the rights of a client. It waits through an election.
pub(super) async fn ask<R: Request>(session: &Session, request: &R) -> Result<R::Reply, ApiError> {
    let access = session.access();
    let own = &session.server.opened.wait().await.services;
    let services = if access.record().is_some() { own.of(ORIGIN) } else { own.clone() };
    let deadline = Instant::now() + CALL_TIMEOUT;
    loop {
        let answer = services.ask(access.record(), request).await;
        // After a timeout, a change may have happened.
        let may_repeat = |error: &ApiError| {
            error.code == ErrorCode::NotLeader
                || (error.code == ErrorCode::Timeout && !request.kind().is_change())
        };
        if !answer.as_ref().is_err_and(may_repeat) || Instant::now() > deadline {
            return answer;
        }
        sleep(RETRY_PAUSE).await;
    }
}

#[derive(Clone)]
pub(super) struct Bucket {
    /// What its keys begin with, and what its subjects begin with.
    keys: String,
    subjects: String,
}

impl Bucket {
    pub(super) fn new(name: &str) -> Self {
        Self { keys: format!("nats/{name}/"), subjects: format!("$KV.{name}.") }
    }

    fn all(&self) -> KeyRange {
        Prefix::new(self.keys.clone())
            .expect("the name of a stream is far shorter than a key")
            .into()
    }

    fn key(&self, subject: &str) -> JsResult<Key> {
        let name = subject.strip_prefix(&self.subjects).filter(|name| is_subject(name));
        let name = name.ok_or_else(|| {
            JsError::invalid(format_args!("{subject} names no key of the bucket"))
        })?;
        Key::new(format!("{}{name}", self.keys)).map_err(JsError::invalid)
    }

    /// The subject of a key. `None` for a key from another client that no subject can name.
    pub(super) fn subject(&self, key: &Key) -> Option<String> {
        let name = key.as_text()?.strip_prefix(&self.keys)?;
        let is_valid =
            is_subject(name) && !name.contains(|c: char| c.is_whitespace() || c.is_control());
        is_valid.then(|| format!("{}{name}", self.subjects))
    }

    /// The narrowest range with all keys of a filter, so that a token for a part of the bucket is enough.
    pub(super) fn range(&self, filter: &SubjectFilter) -> JsResult<KeyRange> {
        if let Some(key) = self.key(filter.as_str()).ok().filter(|_| !filter.as_str().contains(' '))
        {
            return Ok(KeyRange::from(&key));
        }
        let starts = filter
            .as_str()
            .split(' ')
            .map(|it| literal_prefix(it).strip_prefix(&self.subjects).unwrap_or(""));
        let common = starts
            .map(str::as_bytes)
            .reduce(|a, b| &a[..a.iter().zip(b).take_while(|(a, b)| a == b).count()]);
        Ok(Prefix::new([self.keys.as_bytes(), common.unwrap_or_default()].concat())
            .map_err(JsError::invalid)?
            .into())
    }

    pub(super) fn check(&self, access: &Access, action: Action) -> JsResult<()> {
        Ok(access.check(&Needs::right(action, Over::Range(&self.all())))?)
    }

    /// Whether a client may read or write some of its keys.
    pub(super) fn is_partly_open_to(&self, access: &Access) -> bool {
        let all = KeySet::of(vec![self.all()]);
        let reaches = |keys: &KeySet| !keys.and(&all).into_ranges().is_empty();
        access.verified().is_none_or(|it| {
            [Action::Read, Action::Write].into_iter().any(|action| reaches(it.grant.keys(action)))
        })
    }

    /// Deletes all keys, and returns their number. The caller has checked the right.
    pub(super) async fn clear(&self, session: &Session) -> JsResult<u64> {
        Ok(session.server.site.store.delete_all(self.all()).await?)
    }

    /// Writes the keys again whose time to live a change of the bucket concerns. Their new time begins now.
    pub(super) async fn change_ttl(
        &self,
        session: &Session,
        old: &StreamConfig,
        new: &StreamConfig,
    ) -> JsResult<()> {
        let ttl_ms = millis(new.max_age);
        let end_ms = session.server.site.member.wall().0.saturating_add(ttl_ms);
        let is_longer = old.max_age > 0 && (ttl_ms == 0 || new.max_age > old.max_age);
        let is_concerned = |item: &Item| match item.expires_at_ms {
            _ if item.lease_id.is_some() => false,
            // With markers, a key may have a time of its own.
            Some(_) if is_longer => old.subject_delete_marker_ttl == 0,
            Some(expiry) => expiry.0 > end_ms,
            None => !is_longer,
        };
        let mut next = Some(ScanKeys::newest(self.all()));
        while let Some(scan) = next {
            let page = ask(session, &scan).await?;
            next = scan.next(&page);
            let entries = page.entries.into_iter().filter(|it| is_concerned(&it.item));
            let write = async |KeyValue { key, item }| {
                let set = WriteOperation::Set {
                    key: key.clone(),
                    value: item.value,
                    lifetime: lifetime(ttl_ms),
                };
                let mut transaction = Transact::always([set]);
                transaction.compares.push(has_revision(key, item.mod_revision));
                ask(session, &transaction).await.map(drop)
            };
            let writes = futures_util::stream::iter(entries).map(Ok);
            writes.try_for_each_concurrent(CONCURRENT_WRITES, write).await?;
        }
        Ok(())
    }

    /// The state of its stream. Its size is an estimate from the first keys.
    pub(super) async fn state(&self, server: &Server) -> JsResult<Value> {
        let others = &server.site.others;
        let sample = others
            .ask(&ScanKeys { limit: Some(SAMPLED_KEYS), ..ScanKeys::newest(self.all()) })
            .await?;
        let consistency = Consistency::Linearizable;
        let first =
            CountKeys { range: self.all(), continuation_token: None, consistency, revision: None };
        let mut request = sample.is_truncated().then_some(first);
        let mut count = if sample.is_truncated() { 0 } else { sample.entries.len() as u64 };
        while let Some(next) = request {
            let page = others.ask(&next).await?;
            count += page.count;
            request = next.next(&page);
        }
        let sampled: usize =
            sample.entries.iter().map(|it| it.key.as_bytes().len() + it.item.value.len()).sum();
        Ok(json!({
            "messages": count,
            "num_subjects": count,
            "bytes": sampled as u64 * count / sample.entries.len().max(1) as u64,
            "first_seq": 1,
            "first_ts": timestamp(0),
            "last_seq": sample.revision.0,
            "last_ts": timestamp(0),
            "consumer_count": 0,
        }))
    }

    /// The keys that match a filter with their revisions, and the revision at which they were listed.
    pub(super) async fn list(
        &self,
        session: &Session,
        filter: &SubjectFilter,
    ) -> JsResult<(Vec<(Revision, Key)>, Revision)> {
        let mut keys = Vec::new();
        let mut scan = ScanKeys { is_keys_only: true, ..ScanKeys::newest(self.range(filter)?) };
        loop {
            let page = ask(session, &scan).await?;
            let next = scan.next(&page);
            let matches = |key: &Key| {
                self.subject(key).is_some_and(|subject| filter.matches_subject(&subject))
            };
            keys.extend(
                page.entries
                    .into_iter()
                    .filter(|it| matches(&it.key))
                    .map(|it| (it.item.mod_revision, it.key)),
            );
            if keys.len() > MAX_WATCHED_KEYS {
                let text = format!("more than {MAX_WATCHED_KEYS} keys match; narrow the filter");
                return Err(JsError::new(INSUFFICIENT_RESOURCES, text));
            }
            let Some(next) = next else { return Ok((keys, page.revision)) };
            scan = next;
        }
    }

    pub(super) async fn subjects(
        &self,
        session: &Session,
        filter: &SubjectFilter,
    ) -> JsResult<BTreeMap<String, u64>> {
        let (keys, _) = self.list(session, filter).await?;
        Ok(keys.iter().filter_map(|(_, key)| Some((self.subject(key)?, 1))).collect())
    }

    pub(super) async fn get(&self, session: &Session, subject: &str) -> JsResult<Stored> {
        let key = self.key(subject)?;
        let item = ask(session, &ReadKey::newest(key.clone()))
            .await?
            .item
            .ok_or_else(JsError::no_message)?;
        let time_ms = written_at(&session.server, &key, item.mod_revision).await;
        self.entry(&key, item, time_ms).ok_or_else(JsError::no_message)
    }

    /// The entry with a revision, unless its key has changed since.
    pub(super) async fn get_revision(&self, session: &Session, revision: u64) -> JsResult<Stored> {
        let (keys, _) = self.list(session, &SubjectFilter::default()).await?;
        let subject =
            keys.iter().find(|(own, _)| own.0 == revision).and_then(|(_, key)| self.subject(key));
        let entry = self.get(session, &subject.ok_or_else(JsError::no_message)?).await?;
        if entry.seq == revision { Ok(entry) } else { Err(JsError::no_message()) }
    }

    pub(super) fn entry(&self, key: &Key, item: Item, time_ms: u64) -> Option<Stored> {
        Some(Stored {
            seq: item.mod_revision.0,
            time_ms,
            subject: self.subject(key)?,
            headers: Headers::default(),
            payload: item.value,
        })
    }
}

/// The date of a write in Unix milliseconds. Only the history of the store has it, so it is 0 for old writes.
pub(super) async fn written_at(server: &Server, key: &Key, revision: Revision) -> u64 {
    let mut read = ReadChanges { limit: Some(1), ..ReadChanges::since(key, revision) };
    let mut page = server.site.store.changes(read.clone()).await;
    if page.as_ref().is_ok_and(|page| page.up_to < revision) {
        read.consistency = Consistency::Linearizable;
        page = server.site.store.changes(read).await;
    }
    page.ok().and_then(|page| Some(page.changes.first()?.committed_at_ms)).unwrap_or(0)
}

/// A message for a subject below `$KV.`.
pub(super) struct Write {
    subject: String,
    metadata: Result<Metadata, InvalidMetadata>,
    value: Bytes,
    bytes: usize,
}

impl Write {
    pub(super) fn of(message: Message<'_>) -> Self {
        Self {
            subject: message.subject.to_owned(),
            // A key may be longer than the subject of an event.
            metadata: Message { subject: "", ..message }.metadata(),
            value: Bytes::copy_from_slice(message.payload),
            bytes: message.headers.len() + message.payload.len(),
        }
    }
}

/// Puts, creates, updates or deletes a key, and answers the client.
pub(super) async fn write(ticket: &Ticket, write: Write) {
    let session = &ticket.session;
    let name = write.subject.split('.').nth(1).unwrap_or_default().to_owned();
    match catalog::find(&session.server, &format!("{BUCKET}{name}")).await {
        Ok(stream) => {
            let revision = apply(session, &stream, &Bucket::new(&name), write).await;
            publish::acknowledge(ticket, &stream, revision.map(|revision| (revision.0, false)));
        }
        Err(error) if error == JsError::no_stream() => session.no_responders(&ticket.reply),
        Err(error) => ticket.answer(Err(error)),
    }
}

async fn apply(
    session: &Session,
    stream: &Stream,
    bucket: &Bucket,
    write: Write,
) -> JsResult<Revision> {
    let key = bucket.key(&write.subject)?;
    let metadata = write.metadata.map_err(JsError::invalid)?;
    let is_deletion = matches!(metadata.header("KV-Operation"), Some("DEL" | "PURGE"));
    publish::check(stream, &metadata, if is_deletion { 0 } else { write.bytes })?;
    let operation = if is_deletion {
        WriteOperation::Delete { key: key.clone() }
    } else {
        let lifetime = lifetime(time_to_live(metadata.header(TTL), millis(stream.config.max_age))?);
        WriteOperation::Set { key: key.clone(), value: write.value, lifetime }
    };
    let mut transaction = Transact::always([operation]);
    if let Some(expected) = publish::number(&metadata, LAST_SUBJECT_SEQUENCE)? {
        transaction.compares.push(has_revision(key.clone(), Revision(expected)));
        transaction.otherwise.push(TransactionOperation::Read { key });
    }
    let result = ask(session, &transaction).await?;
    if result.is_success() {
        return Ok(result.revision);
    }
    let actual = result.outcomes.into_iter().find_map(|outcome| match outcome {
        TransactionOutcome::Read { item } => item,
        _ => None,
    });
    Err(JsError::wrong_last_sequence(actual.map_or(0, |item| item.mod_revision.0)))
}

fn has_revision(key: Key, revision: Revision) -> Compare {
    Compare { key, relation: Relation::Equal, target: CompareTarget::ModRevision { revision } }
}

fn lifetime(ttl_ms: u64) -> Lifetime {
    if ttl_ms == 0 { Lifetime::Forever {} } else { Lifetime::Ttl { ttl_ms } }
}

/// The milliseconds for which a key lives, or 0 for ever. The header has seconds, or a time such as `1h30m`.
fn time_to_live(header: Option<&str>, of_bucket: u64) -> JsResult<u64> {
    let Some(text) = header else { return Ok(of_bucket) };
    if text == "never" {
        return Ok(0);
    }
    let time = text.parse().map(jiff::SignedDuration::from_secs).or_else(|_| text.parse());
    let own = time.ok().and_then(|time| u64::try_from(time.as_millis()).ok());
    ensure(own.is_some(), "invalid per-message TTL")?;
    Ok([own.unwrap_or(0), of_bucket].into_iter().filter(|ms| *ms > 0).min().unwrap_or(0))
}
