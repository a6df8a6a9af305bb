//! The names of logs, as rows of the cluster's store.
//!
//! A log keeps its name until it is removed; its row changes when it has begun, and when its replicas move. A
//! cluster that begins from a backup enters each log again as it restores it.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::kv::{Change, ChangeKind, Consistency, Item, ReadChanges};
use aspen_api::{ApiError, ErrorCode, KeyValueStore, Revision, Scope};
use aspen_logs::is_internal;
use aspen_table::{AnyStore, Column, Scan, Table, Transactor, Txn};
use futures_util::future::BoxFuture;
use net_redex::{Listed, LogsError, NameChange, NameChanges, NameStore};
use tokio::sync::OnceCell;

/// The logs, by the id of their mesh and their name.
pub const NAMES: Table<(String, String), Listed> =
    Table::<(String, String), Listed>::json("log_names", "_sys:log/{}/{}")
        .columns(&[
            Column::text("name", |_, log| log.name.clone()),
            Column::text("id", |_, log| log.id.clone()),
            Column::number("replicas", |_, log| log.members.len() as u64),
        ])
        .readers(Scope::Logs, |_, log| &log.name)
        .only_if(|_, _, log| !is_internal(&log.name));
/// Time for which one question waits for a change.
pub const NAMES_WAIT: Duration = Duration::from_secs(60);

/// Tells the id of a cluster's list, once the node knows what it derives from.
pub type ListId = Arc<dyn Fn() -> BoxFuture<'static, Result<String, ApiError>> + Send + Sync>;

/// The list of logs in the store of a cluster.
pub struct StoreNames {
    store: AnyStore,
    ask_id: ListId,
    id: OnceCell<String>,
}

fn failed(error: impl ToString) -> LogsError {
    LogsError::Unreachable(error.to_string())
}

/// What a change of a row means; `None` if the row it replaced is not known any more.
fn meaning(change: &Change, previous: Option<&Item>) -> Option<Result<NameChange, LogsError>> {
    let read =
        |item: &Item| NAMES.row(&change.key, item.clone()).map(|row| row.value).map_err(failed);
    match (change.kind, &change.item) {
        (ChangeKind::Set, Some(item)) => Some(read(item).map(NameChange::Created)),
        _ => Some(read(previous?).map(|log| NameChange::Removed { id: log.id })),
    }
}

impl StoreNames {
    /// The names in a store. `id` tells this store from the lists of other meshes: 32 hexadecimal digits.
    pub fn new(store: impl KeyValueStore, id: ListId) -> Self {
        Self { store: AnyStore::new(store), ask_id: id, id: OnceCell::new() }
    }

    async fn known_id(&self) -> Result<&str, LogsError> {
        let id = self.id.get_or_try_init(|| (self.ask_id)()).await;
        id.map(String::as_str).map_err(failed)
    }

    async fn rows(&self) -> Result<Scan<(String, String), Listed>, LogsError> {
        Ok(NAMES.scan().under(&self.known_id().await?.to_owned()))
    }

    /// Replaces the row of a name with the result of `decide`, if that differs.
    async fn edit(
        &self,
        name: &str,
        decide: impl Fn(Option<Listed>) -> Option<Listed>,
    ) -> Result<(), LogsError> {
        let key = &(self.known_id().await?.to_owned(), name.to_owned());
        let decide = &decide;
        NAMES.key(key).map_err(|error| LogsError::Name(error.message))?;
        let change = |txn: Txn| async move {
            let old = txn.get(&NAMES, key).await?;
            match decide(old.clone()) {
                new if new == old => {}
                Some(log) => txn.set(&NAMES, key, &log),
                None => txn.delete(&NAMES, key),
            }
            Ok::<_, ApiError>(())
        };
        Transactor::new(self.store.clone()).run(change).await.map_err(failed)
    }

    /// All names, as a majority knows them. A damaged row fails the list, or its log would count as removed.
    async fn all(&self) -> Result<NameChanges, LogsError> {
        let all = self.rows().await?.all(&self.store).await.map_err(failed)?;
        let version = all.revision.0;
        let logs = all.complete().map_err(failed)?.into_iter().map(|row| row.value).collect();
        Ok(NameChanges { version, changes: vec![(version, NameChange::All(logs))] })
    }

    /// What changed; `None` if that is no longer kept.
    async fn since(&self, since: u64, waits: bool) -> Result<Option<NameChanges>, LogsError> {
        let Some(range) = self.rows().await?.range().map_err(failed)? else { return Ok(None) };
        let mut read = ReadChanges {
            consistency: if waits { Consistency::Stale } else { Consistency::Linearizable },
            wait_ms: if waits { NAMES_WAIT.as_millis() as u64 } else { 0 },
            should_include_previous: true,
            ..ReadChanges::since(range, Revision(since + 1))
        };
        let mut changes = Vec::new();
        let mut until = None;
        loop {
            let page = match self.store.changes(read.clone()).await {
                Ok(page) => page,
                Err(ApiError { code: ErrorCode::Compacted, .. }) => return Ok(None),
                Err(error) => return Err(failed(error)),
            };
            for (at, change) in page.changes.iter().enumerate() {
                let previous = page.previous.get(at).and_then(Option::as_ref);
                let Some(meaning) = meaning(change, previous) else {
                    return Ok(None);
                };
                changes.push((change.revision.0, meaning?));
            }
            // What happens meanwhile is for the next question.
            if waits || page.up_to >= *until.get_or_insert(page.revision) {
                return Ok(Some(NameChanges { version: page.up_to.0, changes }));
            }
            read.from = Revision(page.up_to.0 + 1);
        }
    }
}

/// Forgets the names of all logs, whose rows in a backup name the replicas of the old cluster.
pub async fn forget_names(store: &impl KeyValueStore) -> Result<(), ApiError> {
    NAMES.scan().clear(store).await.map(drop)
}

impl NameStore for StoreNames {
    fn id(&self) -> BoxFuture<'_, Result<String, LogsError>> {
        Box::pin(async move { self.known_id().await.map(str::to_owned) })
    }

    fn add(&self, log: Listed) -> BoxFuture<'_, Result<(), LogsError>> {
        Box::pin(async move { self.edit(&log.name, |known| known.or(Some(log.clone()))).await })
    }

    fn update(&self, log: Listed) -> BoxFuture<'_, Result<(), LogsError>> {
        Box::pin(async move {
            let newer = |mut known: Listed| {
                known.update(log.clone());
                known
            };
            self.edit(&log.name, |known| known.map(newer)).await
        })
    }

    fn remove(&self, name: String, id: String) -> BoxFuture<'_, Result<(), LogsError>> {
        Box::pin(
            async move { self.edit(&name, |known| known.filter(|known| known.id != id)).await },
        )
    }

    fn changes(&self, since: u64, waits: bool) -> BoxFuture<'_, Result<NameChanges, LogsError>> {
        Box::pin(async move {
            let known = if since == 0 { None } else { self.since(since, waits).await? };
            match known {
                Some(changes) => Ok(changes),
                None => self.all().await,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::atomic::{AtomicBool, Ordering};

    use aspen_api::kv::ScanKeys;
    use aspen_api::{Key, Prefix};
    use aspen_kv::{MemoryStore, Store};

    use super::*;

    fn log(name: &str, id: &str) -> Listed {
        let name = name.to_owned();
        let id = id.to_owned();
        Listed { name, id, members: vec![1], epoch: [0; 3], manifest: None, policy: None }
    }

    #[tokio::test]
    async fn more_names_are_forgotten_than_one_transaction_can_delete() {
        let store = Store(Arc::new(MemoryStore::new()));
        let key = |text: String| Key::new(text).unwrap();
        for number in 0..2_500 {
            store.set(key(format!("_sys:log/0/{number}")), "{}").await.unwrap();
        }
        for number in 0..600 {
            store.set(key(format!("_sys:log/1/{number}")), vec![0; 100_000]).await.unwrap();
        }
        store.set(key("_sys:log0".to_owned()), "stays").await.unwrap();
        forget_names(&store).await.unwrap();
        let left = store.scan(ScanKeys::newest(Prefix::new("_sys:log").unwrap())).await.unwrap();
        assert_eq!(left.entries.len(), 1);
    }

    #[tokio::test]
    async fn a_name_has_one_log_and_every_change_is_told_once() {
        let store = Store(Arc::new(MemoryStore::new()));
        store.set("other".parse().unwrap(), "x").await.unwrap();
        let has_joined = Arc::new(AtomicBool::new(false));
        let joined = has_joined.clone();
        let id = move || -> BoxFuture<'static, _> {
            let is_known = joined.load(Ordering::Relaxed);
            let error = ApiError::new(ErrorCode::ServiceUnavailable, "this node has just joined");
            Box::pin(async move { is_known.then(|| "0".repeat(32)).ok_or(error) })
        };
        let names = StoreNames::new(store.clone(), Arc::new(id));
        // A name under another id would be in a list that no other member has.
        assert!(names.add(log("a", "0")).await.is_err());
        has_joined.store(true, Ordering::Relaxed);
        names.add(log("a", "1")).await.unwrap();
        let all = names.changes(0, false).await.unwrap();
        assert_eq!(all.changes[0].1, NameChange::All(vec![log("a", "1")]));

        names.add(log("a", "2")).await.unwrap();
        names.add(log("b", "3")).await.unwrap();
        names.remove("a".to_owned(), "2".to_owned()).await.unwrap();
        names.remove("a".to_owned(), "1".to_owned()).await.unwrap();
        store.set("other".parse().unwrap(), "y").await.unwrap();
        let later = names.changes(all.version, false).await.unwrap();
        let changes: Vec<_> = later.changes.into_iter().map(|(_, change)| change).collect();
        let removed = NameChange::Removed { id: "1".to_owned() };
        assert_eq!(changes, [NameChange::Created(log("b", "3")), removed]);
        assert_eq!(names.changes(later.version, false).await.unwrap().changes, []);

        let moved = |id| Listed { members: vec![2], epoch: [0, 1, 1], ..log("b", id) };
        for update in [moved("4"), moved("3"), log("b", "3")] {
            names.update(update).await.unwrap();
        }
        let changes = names.changes(later.version, false).await.unwrap().changes;
        assert!(matches!(&changes[..], [(_, NameChange::Created(log))] if *log == moved("3")));
    }
}
