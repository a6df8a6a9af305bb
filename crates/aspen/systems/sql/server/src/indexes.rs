//! Builds the indexes of a member from its own copy of the store, and keeps them current.
//!
//! Invariant: queries see only versions that hold exactly the keys of their revision.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use aspen_api::kv::Consistency;
use aspen_sql::limits::MAX_INDEXES;
use aspen_sql::{IndexSpec, IndexState, IndexStatus};
use aspen_table::{AnyStore, Update, Watch};
use net_types::lock;
use tokio::task::{AbortHandle, JoinSet};

use crate::index::{Index, IndexVersion, term};
use crate::limits::{INDEX_RETRY, MAX_INDEX_BYTES};
use crate::service::INDEXES;
use crate::view::USER_KEYS;

/// Time between two versions of a quiet index. A query reads the changes of the store since the last one.
const PROGRESS: Duration = Duration::from_secs(1);

/// The indexes of this member, by name. Clones are handles of the same indexes.
#[derive(Clone, Default)]
pub(crate) struct Indexes(Arc<Mutex<BTreeMap<String, Entry>>>);

struct Entry {
    status: IndexStatus,
    version: Option<Arc<IndexVersion>>,
    task: AbortHandle,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn unbuilt(spec: IndexSpec) -> IndexStatus {
    IndexStatus { spec, state: IndexState::Building, keys: 0, bytes: 0 }
}

impl Indexes {
    pub(crate) fn versions(&self) -> Vec<Arc<IndexVersion>> {
        lock(&self.0).values().filter_map(|entry| entry.version.clone()).collect()
    }

    pub(crate) fn status(&self, spec: IndexSpec) -> IndexStatus {
        let status = lock(&self.0).get(&spec.name).map(|entry| entry.status.clone());
        status.filter(|status| status.spec == spec).unwrap_or(unbuilt(spec))
    }

    pub(crate) fn too_large(&self) -> Option<String> {
        lock(&self.0)
            .iter()
            .find(|(_, it)| it.status.state == IndexState::TooLarge)
            .map(|(name, _)| name.clone())
    }

    /// Keeps one task for each definition.
    pub(crate) async fn follow(self, store: AnyStore) {
        let mut watch = INDEXES.watch(&store).consistency(Consistency::Stale);
        let mut wanted = BTreeMap::new();
        let mut tasks = JoinSet::new();
        loop {
            match watch.next().await {
                Update::Reset => wanted.clear(),
                Update::Rows(rows) => {
                    for (name, row) in rows {
                        wanted.remove(&name);
                        wanted.extend(row.map(|row| (name, row.value)));
                    }
                }
                Update::Current(_) => {
                    while tasks.try_join_next().is_some() {}
                    let mut all = lock(&self.0);
                    all.retain(|name, entry| wanted.get(name) == Some(&entry.status.spec));
                    for spec in wanted.values().take(MAX_INDEXES) {
                        all.entry(spec.name.clone()).or_insert_with(|| {
                            let task = tasks.spawn(self.clone().keep(store.clone(), spec.clone()));
                            Entry { status: unbuilt(spec.clone()), version: None, task }
                        });
                    }
                }
                Update::Failed(error) => {
                    tracing::debug!(%error, "cannot follow the indexes; retrying");
                }
            }
        }
    }

    async fn keep(self, store: AnyStore, spec: IndexSpec) {
        loop {
            self.build(&store, &spec).await;
            tokio::time::sleep(INDEX_RETRY).await;
        }
    }

    /// Returns once the index is too large, or removed.
    async fn build(&self, store: &AnyStore, spec: &IndexSpec) {
        let on = spec.on.clone();
        let watch = Watch::new(store.clone(), (&spec.prefix).into(), move |key, item| {
            USER_KEYS
                .contains(key.as_bytes())
                .then(|| (key, item.and_then(|item| term(&on, &item))))
        });
        let mut watch = watch.consistency(Consistency::Stale).progress_every(PROGRESS);
        let mut index = Index::default();
        loop {
            let version = match watch.next().await {
                Update::Reset => {
                    index = Index::default();
                    Some(None)
                }
                Update::Rows(rows) => {
                    rows.into_iter().for_each(|(key, term)| index.set(&key, term));
                    None
                }
                Update::Current(revision) => Some(Some(Arc::new(index.version(spec, revision)))),
                // The last version stays right for its revision.
                Update::Failed(_) => continue,
            };
            if !self.report(spec, &index, version) {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Notes the size of an index, and replaces its version if one is given. Says whether it may continue.
    fn report(
        &self,
        spec: &IndexSpec,
        index: &Index,
        version: Option<Option<Arc<IndexVersion>>>,
    ) -> bool {
        let mut all = lock(&self.0);
        let used: u64 = all.values().map(|entry| entry.status.bytes).sum();
        let Some(entry) = all.get_mut(&spec.name).filter(|entry| entry.status.spec == *spec) else {
            return false;
        };
        let status = &mut entry.status;
        if (used - status.bytes) as usize + index.bytes > MAX_INDEX_BYTES {
            (status.state, status.keys, status.bytes, entry.version) =
                (IndexState::TooLarge, 0, 0, None);
            return false;
        }
        (status.keys, status.bytes) = (index.count() as u64, index.bytes as u64);
        if let Some(version) = version {
            status.state = if version.is_some() { IndexState::Ready } else { IndexState::Building };
            entry.version = version;
        }
        true
    }
}
