//! Garbage collection of store paths, concurrent with uploads.
//!
//! A collection reads a cache at one revision, and removes each path before its dependencies. A later upload
//! writes the rows of uses of its dependencies. The collection compares these rows, and keeps a changed path
//! with all that it needs.
//!
//! Invariant: after each transaction, the cache has all dependencies of its paths.

use std::sync::Arc;

use aspen_api::ApiError;
use aspen_api::service::Caller;
use aspen_nix::limits::MAX_NIX_REFERENCES;
use aspen_nix::{CollectNixCache, NixCache, NixRemoved, NixSettings, RemoveNixPath};

use crate::graph::Graph;
use crate::limits::{NIX_BATCH_PATHS, NIX_COLLECTION_INTERVAL};
use crate::rows::{self, CACHES, CacheRow, PATHS, USES};
use crate::{Caches, conflict, unavailable};

pub(crate) async fn collect(
    caches: Arc<Caches>,
    _: Caller,
    request: CollectNixCache,
) -> Result<NixRemoved, ApiError> {
    let work = |caches: Arc<Caches>| async move {
        let (settings, mut graph) = caches.begin_collection(&request.cache).await?;
        graph.keep_within(&settings, caches.now_ms());
        if !request.is_dry_run {
            caches.sweep(&request.cache, &mut graph).await?;
        }
        Ok(removed(&graph))
    };
    caches.alone(work(caches.clone())).await
}

pub(crate) async fn remove_path(
    caches: Arc<Caches>,
    _: Caller,
    request: RemoveNixPath,
) -> Result<NixRemoved, ApiError> {
    let RemoveNixPath { cache, hash, with_referrers } = request;
    let work = |caches: Arc<Caches>| async move {
        let (_, mut graph) = caches.begin_collection(&cache).await?;
        graph.keep_all_but(hash);
        let garbage = graph.garbage();
        let Some((own, referrers)) = garbage.split_last() else {
            return Err(rows::no_path(&(cache, hash)));
        };
        if let Some(pinned) = graph.nodes.iter().find(|node| node.is_pinned && !node.is_kept) {
            let command = format!("aspen nix path unpin {cache} {}", pinned.hash);
            return Err(conflict(format!("a pin keeps {hash}. First run: {command}")));
        }
        if !referrers.is_empty() && !with_referrers {
            let count = referrers.len();
            return Err(conflict(format!(
                "other paths need {hash}: {count}. Pass --force to remove them too"
            )));
        }
        caches.sweep(&cache, &mut graph).await?;
        if graph.nodes[*own].is_kept {
            Err(unavailable(format!("{hash} was used meanwhile")))
        } else {
            Ok(removed(&graph))
        }
    };
    caches.alone(work(caches.clone())).await
}

fn removed(graph: &Graph) -> NixRemoved {
    let garbage = graph.garbage();
    NixRemoved { paths: garbage.len() as u64, bytes: graph.bytes_of(&garbage) }
}

impl Caches {
    /// Runs one collection at a time, off the node's main thread. It continues if its caller hangs up.
    async fn alone(
        &self,
        work: impl Future<Output = Result<NixRemoved, ApiError>> + Send + 'static,
    ) -> Result<NixRemoved, ApiError> {
        let alone = self.collecting.clone().lock_owned().await;
        let task = self.site.pool.spawn(async move {
            let _alone = alone;
            work.await
        });
        task.await.map_err(unavailable)?
    }

    /// Writes the cache's row and reads the paths at that revision. So each upload is either in the graph, or
    /// marks all its dependencies later.
    pub(crate) async fn begin_collection(
        &self,
        name: &str,
    ) -> Result<(NixSettings, Graph), ApiError> {
        let guard = self.locks.lock(name.to_owned()).await;
        let transactor = self.site.transactor();
        let begun = transactor.run(|txn| async move {
            let row = rows::cache(&txn, name).await?;
            txn.set(&CACHES, &row.about.name, &row);
            Ok::<_, ApiError>((row.about.settings, txn))
        });
        let (settings, txn) = begun.await?;
        drop(guard);
        Ok((settings, Graph::read(&self.site.store, name, txn.revision()).await?))
    }

    /// Removes the paths that the graph does not keep. It keeps further paths if they were used since.
    pub(crate) async fn sweep(&self, name: &str, graph: &mut Graph) -> Result<(), ApiError> {
        let garbage = graph.garbage();
        let mut rest = &garbage[..];
        while !rest.is_empty() {
            // References make rows large, and the store limits the bytes that a transaction deletes.
            let mut references = 0;
            let batch = rest.iter().take(NIX_BATCH_PATHS).take_while(|position| {
                references += graph.nodes[**position].dependencies.len();
                references <= 2 * MAX_NIX_REFERENCES
            });
            let (batch, later) = rest.split_at(batch.count());
            if self.remove_batch(name, graph, batch).await? {
                rest = later;
            }
        }
        Ok(())
    }

    /// `false` after a conflict.
    async fn remove_batch(
        &self,
        name: &str,
        graph: &mut Graph,
        batch: &[usize],
    ) -> Result<bool, ApiError> {
        let _guard = self.locks.lock(name.to_owned()).await;
        let txn = self.site.transactor().begin();
        let mut cache = rows::cache(&txn, name).await?;
        let batch = batch.iter().copied().filter(|position| !graph.nodes[*position].is_kept);
        let batch: Vec<_> = batch
            .map(|position| (position, (name.to_owned(), graph.nodes[position].hash)))
            .collect();
        txn.load(batch.iter().map(|(_, key)| USES.key(key)).collect::<Result<_, _>>()?).await?;
        for (position, key) in batch {
            let node = &graph.nodes[position];
            if txn.written(&USES, &key) != Some(node.revision) {
                graph.keep(position);
            } else if !node.is_kept {
                cache.about.paths = cache.about.paths.saturating_sub(1);
                cache.about.bytes = cache.about.bytes.saturating_sub(node.bytes);
                cache.references = cache.references.saturating_sub(node.dependencies.len() as u64);
                txn.delete(&PATHS, &key);
                txn.delete(&USES, &key);
            }
        }
        txn.set(&CACHES, &cache.about.name, &cache);
        txn.commit().await
    }
}

/// Collects all caches now and then while this node leads, and finishes removals that were cut off.
pub(crate) async fn run(caches: Arc<Caches>) {
    let work = |_| async {
        loop {
            tokio::time::sleep(NIX_COLLECTION_INTERVAL).await;
            if let Err(error) = tidy_all(&caches).await {
                tracing::warn!(%error, "cannot list the Nix caches; retrying later");
            }
        }
    };
    caches.site.while_active(work).await;
}

pub(crate) async fn tidy_all(caches: &Arc<Caches>) -> Result<(), ApiError> {
    for row in CACHES.scan().all(&caches.site.store).await?.rows {
        if let Err(error) = tidy(caches, row.value).await {
            tracing::warn!(%error, cache = row.key, "cannot collect a Nix cache; retrying later");
        }
    }
    Ok(())
}

async fn tidy(caches: &Arc<Caches>, row: CacheRow) -> Result<(), ApiError> {
    let NixCache { name, settings, bytes, .. } = row.about;
    if row.is_removed {
        caches.finish_removal(&name).await?;
    } else if settings.max_age_ms > 0 || (1..bytes).contains(&settings.max_bytes) {
        let request = CollectNixCache { cache: name, is_dry_run: false };
        collect(caches.clone(), Caller::process(), request).await?;
    }
    Ok(())
}
