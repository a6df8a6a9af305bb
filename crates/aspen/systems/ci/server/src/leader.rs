//! The leader's CI tasks: one for each repository with events, one for each unfinished run, and one that
//! removes the runs of deleted repositories. All of them watch the store.

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::KeyValueStore;
use aspen_ci::{RunStatus, Stop};
use aspen_forge::RepoId;
use aspen_forge_server::{ApiResult, EVENTS, REMOVED};
use aspen_table::{Row, Watch};
use futures_util::FutureExt;
use net_types::Backoff;
use tokio::task::JoinSet;

use crate::rows::{ACTIVE, CACHES, COUNTERS, DETAILS, SUMMARIES};
use crate::{Pipelines, if_found};

/// The first and the longest pause after an error.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(30));

/// Counts errors in a row, and pauses after each.
pub(crate) struct Attempts {
    pub(crate) failures: u32,
    backoff: Backoff,
}

impl Attempts {
    pub(crate) fn new() -> Self {
        Self { failures: 0, backoff: Backoff::new(PAUSES) }
    }

    /// Returns the value of an answer at once, or else pauses.
    pub(crate) async fn check<T>(&mut self, answer: ApiResult<T>) -> Option<T> {
        match answer {
            Ok(value) => {
                *self = Self::new();
                Some(value)
            }
            Err(error) => {
                let pause = self.backoff.pause();
                // A change of the leader causes a few errors.
                if pause == PAUSES.1 {
                    tracing::warn!(%error, "a pipeline makes no progress; retrying");
                } else {
                    tracing::debug!(%error, "a pipeline makes no progress; retrying");
                }
                self.failures = self.failures.saturating_add(1);
                tokio::time::sleep(pause).await;
                None
            }
        }
    }
}

impl Pipelines {
    /// Never returns. Dropping it ends all tasks.
    pub(crate) async fn lead(self: &Arc<Self>) {
        let store = &self.site.store;
        let with_events = || async {
            Ok(EVENTS.scan().all(store).await?.values().map(|event| event.repo_id).collect())
        };
        let forget = async {
            let mut removals = REMOVED.watch(store);
            let mut attempts = Attempts::new();
            loop {
                removals.changed().await;
                while attempts.check(self.forget_removed().await).await.is_none() {}
            }
        };
        tokio::join!(
            supervise(EVENTS.watch(store), with_events, |repo| self.clone().process_events(repo)),
            supervise(ACTIVE.watch(store), || self.active(None), |id| self.clone().drive(id)),
            forget,
        );
    }

    /// Deletes the rows of all repositories that are gone.
    async fn forget_removed(&self) -> ApiResult<()> {
        for Row { key: id, value, .. } in COUNTERS.scan().all(&self.site.store).await?.rows {
            if if_found(self.forge.repo(&value.name).await)?.is_none_or(|repo| repo.id != id) {
                self.forget(id).await?;
            }
        }
        Ok(())
    }

    async fn forget(&self, repo: RepoId) -> ApiResult<()> {
        let stop =
            Stop { status: RunStatus::Cancelled, note: "the repository was removed".to_owned() };
        let active = self.active(Some(repo)).await?;
        for id in &active {
            self.stop(*id, &stop, None).await?;
        }
        for id in active {
            while let Some(rows) =
                self.load(id).await?.filter(|rows| !rows.run.summary.status.is_final())
            {
                self.until_changed(&rows).await?;
            }
        }
        let store = &self.site.store;
        SUMMARIES.scan().under(&repo).clear(store).await?;
        DETAILS.scan().under(&repo).clear(store).await?;
        CACHES.scan().under(&repo).clear(store).await?;
        store.delete(COUNTERS.key(&repo)?).await.map(drop)
    }
}

/// Keeps one task running for each group of rows that `list` finds. A task deletes its rows before it ends.
async fn supervise<T, G, L, F>(mut watch: Watch<T>, list: impl Fn() -> L, work: impl Fn(G) -> F)
where
    G: Copy + Ord + Send + 'static,
    L: Future<Output = ApiResult<Vec<G>>>,
    F: Future<Output = ()> + Send + 'static,
{
    let mut tasks = JoinSet::new();
    let mut busy = BTreeSet::new();
    let mut attempts = Attempts::new();
    loop {
        let Some(groups) = attempts.check(list().await).await else { continue };
        for group in groups.into_iter().filter(|group| busy.insert(*group)) {
            let work = AssertUnwindSafe(work(group)).catch_unwind();
            tasks.spawn(async move {
                if work.await.is_err() {
                    tokio::time::sleep(PAUSES.1).await;
                }
                group
            });
        }
        tokio::select! {
            Some(Ok(group)) = tasks.join_next() => drop(busy.remove(&group)),
            () = watch.changed() => {}
        }
    }
}
