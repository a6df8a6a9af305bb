//! The tables of streams and of push consumers, and each server's copy of them in memory.
//!
//! A row has only what a log or a group lacks: the subjects, and settings that the server applies itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use aspen_api::kv::Consistency;
use aspen_api::{KeyValueStore, Prefix, Revision, Scope};
use aspen_table::{AnyTable, Change, Column, Only, Table, Update, Watch};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::delivery;
use super::error::{CONSUMER_NOT_FOUND, JsError, JsResult, STREAM_NOT_FOUND};
use super::stream::Stream;
use super::stream_config::StreamConfig;
use crate::index::{Index, id_of};

use crate::server::Server;

/// Time between two looks for memory and rows that are no longer needed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(300);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct StreamRow {
    pub(super) config: StreamConfig,
    pub(super) created_ms: u64,
}

/// Where a push consumer delivers. A client may subscribe there without any request, so servers must know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PushRow {
    pub(super) subject: String,
    /// Whether its group ends by itself once it is idle.
    pub(super) may_expire: bool,
}

/// The name of a stream in lower case, which is that of its log; and the name of a consumer.
pub(super) type ConsumerKey = (String, String);

/// By the name in lower case.
pub(super) const STREAMS: Table<String, StreamRow> =
    Table::<String, StreamRow>::json("nats_streams", "_sys:nats/stream/{}")
        .columns(&[
            Column::text("stream", |_, row| row.config.name.clone()),
            Column::text("subjects", |_, row| row.config.subjects.join(" ")),
            Column::flag("is_bucket", |_, row| row.config.bucket().is_some()),
            Column::date("created_ms", |_, row| Some(row.created_ms)),
        ])
        .readers(Scope::Logs, |name, _| name);

pub(super) const PUSHES: Table<ConsumerKey, PushRow> =
    Table::<ConsumerKey, PushRow>::json("nats_push_consumers", "_sys:nats/push/{}/{}").columns(&[
        Column::text("log", |(log, _), _| log.clone()),
        Column::text("consumer", |(_, consumer), _| consumer.clone()),
        Column::text("deliver_subject", |_, row| row.subject.clone()),
    ]);

/// Counts the changes of streams. Each change reads and writes it, so no two streams get the same subject.
pub(super) const CHANGES: Table<Only, u64> = Table::new("nats_changes", "_sys:nats/changes");

pub(crate) const TABLES: [&dyn AnyTable; 3] = [&STREAMS, &PUSHES, &CHANGES];

#[derive(Default)]
struct Known {
    streams: BTreeMap<String, Arc<Stream>>,
    by_subject: Index<Arc<Stream>>,
    pushes: BTreeMap<ConsumerKey, PushRow>,
    pushes_by_subject: BTreeSet<(String, ConsumerKey)>,
}

enum Changed {
    Stream(Box<Change<String, StreamRow>>),
    Push(Change<ConsumerKey, PushRow>),
}

impl Known {
    fn apply(&mut self, changed: &Changed) {
        match changed {
            Changed::Stream(change) => {
                let (key, row) = &**change;
                for subject in self.streams.remove(key).iter().flat_map(|old| &old.config.subjects)
                {
                    self.by_subject.remove(subject, id_of(key));
                }
                let Some(row) = row else { return };
                let stream = Arc::new(Stream::new(row.value.clone()));
                for subject in
                    stream.config.subjects.iter().filter(|_| stream.config.bucket().is_none())
                {
                    self.by_subject.insert(subject, id_of(key), stream.clone());
                }
                self.streams.insert(key.clone(), stream);
            }
            Changed::Push((key, row)) => {
                if let Some(old) = self.pushes.remove(key) {
                    self.pushes_by_subject.remove(&(old.subject, key.clone()));
                }
                let Some(row) = row else { return };
                self.pushes_by_subject.insert((row.value.subject.clone(), key.clone()));
                self.pushes.insert(key.clone(), row.value.clone());
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct Catalog {
    known: RwLock<Known>,
    /// It has all changes up to this revision; `None` until it has read the tables.
    revision: watch::Sender<Option<Revision>>,
}

impl Catalog {
    fn read(&self) -> RwLockReadGuard<'_, Known> {
        self.known.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) async fn loaded(&self) {
        self.reached(Revision(0)).await;
    }

    /// Waits for a revision at which one of its rows has changed.
    pub(crate) async fn reached(&self, revision: Revision) {
        let _ = self.revision.subscribe().wait_for(|known| *known >= Some(revision)).await;
    }

    /// The stream that stores the messages of a subject.
    pub(crate) fn stream_of(&self, subject: &str) -> Option<Arc<Stream>> {
        let mut found = None;
        self.read().by_subject.visit(subject, &mut |stream| found = Some(stream.clone()));
        found
    }

    /// All streams and buckets, by name.
    pub(super) fn streams(&self) -> Vec<Arc<Stream>> {
        self.read().streams.values().cloned().collect()
    }

    /// A stream by its name in lower case.
    pub(super) fn of_log(&self, log: &str) -> Option<Arc<Stream>> {
        self.read().streams.get(log).cloned()
    }

    pub(super) fn push_count(&self) -> usize {
        self.read().pushes.len()
    }

    pub(super) fn push_subject(&self, key: &ConsumerKey) -> Option<String> {
        self.read().pushes.get(key).map(|row| row.subject.clone())
    }

    /// The push consumers that deliver to a subject.
    pub(super) fn pushes_to(&self, subject: &str) -> Vec<ConsumerKey> {
        let known = self.read();
        let near = known.pushes_by_subject.range((subject.to_owned(), ConsumerKey::default())..);
        near.take_while(|(own, _)| own == subject).map(|(_, key)| key.clone()).collect()
    }
}

/// A stream by its name. Only the leader can say that there is none.
pub(super) async fn find(server: &Server, name: &str) -> JsResult<Arc<Stream>> {
    let key = name.to_ascii_lowercase();
    let known = || server.catalog.of_log(&key).filter(|stream| stream.config.name == name);
    if let Some(stream) = known() {
        return Ok(stream);
    }
    if let Some(row) = STREAMS.get(&server.site.store, &key).await? {
        server.catalog.reached(row.revision).await;
    }
    known().ok_or_else(JsError::no_stream)
}

/// Follows the tables, and frees what is no longer needed. Never returns.
pub(crate) async fn maintain(server: &Server) {
    let sweep = async {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            server.catalog.streams().iter().for_each(|stream| stream.drop_unused_memory());
            if let Err(error) = drop_expired_pushes(server).await {
                tracing::debug!(
                    error = error.description,
                    "cannot drop the rows of expired push consumers"
                );
            }
        }
    };
    tokio::join!(follow(server), sweep);
}

async fn follow(server: &Server) {
    let catalog = &server.catalog;
    let all = Prefix::new("_sys:nats/").expect("shorter than a key");
    let watch = Watch::new(server.site.store.clone(), all.into(), |key, item| {
        let stream =
            STREAMS.change(&key, item.clone()).map(|change| Changed::Stream(Box::new(change)));
        stream.or_else(|| PUSHES.change(&key, item).map(Changed::Push))
    });
    let mut watch = watch.consistency(Consistency::Stale);
    let mut is_reset = false;
    let mut changes = Vec::new();
    loop {
        match watch.next().await {
            Update::Reset => (is_reset, changes) = (true, Vec::new()),
            Update::Rows(rows) => changes.extend(rows),
            Update::Failed(error) => tracing::debug!(%error, "cannot follow the streams"),
            Update::Current(revision) => {
                let mut known = catalog.known.write().unwrap_or_else(PoisonError::into_inner);
                if std::mem::take(&mut is_reset) {
                    *known = Known::default();
                }
                changes.iter().for_each(|changed| known.apply(changed));
                drop(known);
                for changed in changes.drain(..) {
                    if let Changed::Push((_, Some(row))) = changed {
                        delivery::start_push_for_subscribers(server, &row.value.subject);
                    }
                }
                catalog.revision.send_replace(Some(revision));
            }
        }
    }
}

/// The leader deletes the rows of groups that have ended by themselves.
async fn drop_expired_pushes(server: &Server) -> JsResult<()> {
    if !server.site.member.is_leader() {
        return Ok(());
    }
    for row in PUSHES.scan().all(&server.site.store).await?.rows {
        let (log, name) = &row.key;
        let Some(stream) = server.catalog.of_log(log).filter(|_| row.value.may_expire) else {
            continue;
        };
        let found = stream.group(server, name).await;
        if found.is_err_and(|error| [CONSUMER_NOT_FOUND, STREAM_NOT_FOUND].contains(&error.code)) {
            let txn = server.site.transactor().begin();
            txn.expect(&PUSHES, &row.key, row.revision);
            txn.delete(&PUSHES, &row.key);
            txn.commit().await?;
        }
    }
    Ok(())
}

/// Sets or deletes the row of a push consumer, and waits until the servers know.
pub(super) async fn set_push(
    server: &Server,
    key: &ConsumerKey,
    row: Option<&PushRow>,
) -> JsResult<()> {
    let write = row.map_or_else(|| PUSHES.delete(key), |row| PUSHES.set(key, row))?;
    let written = server.site.store.write(vec![write]).await?;
    if row.is_some() {
        crate::links::await_streams(server, written.revision).await;
    }
    Ok(())
}
