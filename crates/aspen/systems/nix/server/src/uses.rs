//! Records when store paths are used, so that garbage collection keeps them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::ApiError;
use aspen_nix::{PathHash, StorePath};
use aspen_table::Txn;
use net_types::lock;
use tokio::sync::Notify;

use crate::Caches;
use crate::limits::{MAX_NIX_PENDING_USES, NIX_BATCH_PATHS};
use crate::rows::{PathKey, USES};

/// Time for which uses gather, so that they share a transaction.
const BATCH_WINDOW: Duration = Duration::from_millis(250);

/// Uses that are not written yet, by cache. Downloads do not wait for them.
#[derive(Default)]
pub(crate) struct Pending {
    paths: Mutex<HashMap<String, Vec<PathHash>>>,
    added: Notify,
}

impl Pending {
    pub(crate) fn add(&self, (cache, hash): PathKey) {
        let mut all = lock(&self.paths);
        let own = all.entry(cache).or_default();
        if own.len() < MAX_NIX_PENDING_USES && !own.contains(&hash) {
            own.push(hash);
            self.added.notify_one();
        }
    }
}

impl Caches {
    /// Marks paths as used now. Returns each path, or `None` if the cache lacks it.
    pub(crate) async fn mark_used(
        &self,
        txn: Txn,
        cache: &str,
        hashes: &[PathHash],
    ) -> Result<Vec<Option<StorePath>>, ApiError> {
        let keys: Vec<_> = hashes.iter().map(|hash| (cache.to_owned(), *hash)).collect();
        txn.load(keys.iter().map(|key| USES.key(key)).collect::<Result<_, _>>()?).await?;
        let mut found = Vec::new();
        for key in &keys {
            let mut row = txn.get(&USES, key).await?;
            if let Some(row) = &mut row {
                row.used_at_ms = self.now_ms();
                txn.set(&USES, key, row);
            }
            found.push(row.map(|row| row.path));
        }
        Ok(found)
    }
}

/// Runs until it is dropped. After a failure, the next download of a path notes it again.
pub(crate) async fn write_pending(caches: Arc<Caches>) {
    let transactor = caches.site.transactor();
    loop {
        caches.uses.added.notified().await;
        tokio::time::sleep(BATCH_WINDOW).await;
        let all = std::mem::take(&mut *lock(&caches.uses.paths));
        for (cache, hashes) in all {
            for batch in hashes.chunks(NIX_BATCH_PATHS) {
                if let Err(error) = transactor.run(|txn| caches.mark_used(txn, &cache, batch)).await
                {
                    tracing::warn!(%error, cache, "cannot note the use of paths in a Nix cache");
                }
            }
        }
    }
}
