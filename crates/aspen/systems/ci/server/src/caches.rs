//! Chooses the caches that a CI job reads and writes.
//!
//! Invariants:
//! - A run writes only the caches of its own ref and level. It reads those, or else the caches of its base or
//!   of the default branch.
//! - No run reads a cache of a lower level. It reads one of a higher level only if that cache is shared.
//! - A run that a merge requires reads only caches that a protected ref has written.
//! - A job that keeps failing starts without its cache, and replaces the cache when it succeeds.

use aspen_api::kv::Lifetime;
use aspen_ci::limits::MAX_PIPELINE_CACHES;
use aspen_ci::requests::{CacheList, RemoveCaches};
use aspen_ci::{Archive, Cache, CacheLevel, JobState, RunStatus, RunSummary, SavedCache, Trigger};
use aspen_forge::{RefName, RepoId, RepoName};
use aspen_forge_server::ApiResult;
use aspen_jobs::shell::PackedBlob;

use crate::limits::{MAX_FAILURES_WITH_CACHE, PIPELINE_CACHE_TIME};
use crate::rows::{CACHES, RunId, RunRows};
use crate::{Pipelines, if_found};

/// The levels, lowest first.
const LEVELS: [CacheLevel; 3] = [CacheLevel::Open, CacheLevel::Trusted, CacheLevel::Protected];

fn key_of(repo: RepoId, cache: &SavedCache) -> (RepoId, String) {
    (repo, format!("{}/{}/{}", cache.level.name(), cache.key, cache.ref_name))
}

/// The best of the fitting caches for a run. `fallback` is its base, or the default branch.
fn choose<'c>(
    all: &'c [SavedCache],
    run: &RunSummary,
    fallback: &RefName,
) -> Option<&'c SavedCache> {
    let own = run.cache_level();
    let readable = |name: &RefName| {
        LEVELS.iter().skip_while(|level| **level != own).find_map(|level| {
            let mut found = all.iter().filter(|one| one.level == *level && one.ref_name == *name);
            found.find(|one| one.level == own || one.is_shared)
        })
    };
    readable(&run.own_ref()).or_else(|| readable(fallback))
}

impl Pipelines {
    async fn caches(&self, repo: RepoId) -> ApiResult<Vec<SavedCache>> {
        Ok(CACHES.scan().under(&repo).all(&self.site.store).await?.values().collect())
    }

    async fn fingerprint(&self, run: &RunSummary, cache: &Cache) -> ApiResult<String> {
        let mut hasher = blake3::Hasher::new();
        for path in &cache.paths {
            hasher.update(path.as_str().as_bytes()).update(b"\0");
        }
        if !cache.key_files.is_empty() {
            let names = cache.key_files.iter().map(|path| format!("{}:{path}", run.commit));
            let git = self.forge.open(&run.repo).await?.git;
            for object in git.objects(&names.collect::<Vec<_>>()).await? {
                hasher.update(&object.map_or([0; 20], |(id, _)| id.0));
            }
        }
        Ok(hasher.finalize().to_hex().to_string())
    }

    /// Whether a job has failed so often in the runs before this one that its cache may be the cause.
    async fn keeps_failing(&self, rows: &RunRows, job: &str) -> ApiResult<bool> {
        let run = &rows.run.summary;
        let is_asked = matches!(run.trigger, Trigger::Manual | Trigger::Rerun);
        let count = if is_asked { 1 } else { MAX_FAILURES_WITH_CACHE };
        let own = run.own_ref();
        let counts = |other: &RunSummary| {
            other.own_ref() == own && matches!(other.status, RunStatus::Success | RunStatus::Failed)
        };
        let mut failures = 0;
        for other in self.summaries(rows.id, count, counts).await? {
            let other = self.load(RunId { number: other.number, ..rows.id }).await?;
            let mut jobs = other.iter().flat_map(|other| &other.run.jobs);
            failures +=
                usize::from(jobs.any(|one| one.name == job && one.state == JobState::Failed));
        }
        Ok(failures == count)
    }

    /// The files that a job starts with.
    pub(crate) async fn cache_for(
        &self,
        rows: &RunRows,
        job: &str,
        cache: &Cache,
    ) -> ApiResult<Option<Archive>> {
        let run = &rows.run.summary;
        let mut all = self.caches(rows.id.repo).await?;
        all.retain(|one| one.key == cache.key);
        // The job of a removed repository is submitted only to be cancelled.
        let Some(repo) = if_found(self.forge.repo(&run.repo).await)? else { return Ok(None) };
        if all.is_empty() || rows.internals.stop.is_some() || self.keeps_failing(rows, job).await? {
            return Ok(None);
        }
        let fingerprint = self.fingerprint(run, cache).await?;
        all.retain(|one| one.fingerprint == fingerprint);
        // An earlier commit of the patch, which no reviewer sees, could leave files that make any test pass.
        let base = run.patch.and_then(|_| run.ref_name.branch());
        if base.is_some_and(|base| repo.settings.requires_run_for(&base)) {
            all.retain(|one| one.level == CacheLevel::Protected);
        }
        let default = repo.settings.default_branch.to_ref();
        let fallback = if run.patch.is_some() { &run.ref_name } else { &default };
        Ok(choose(&all, run, fallback).map(|found| found.archive))
    }

    /// Saves a cache. If its level is full, the oldest cache of that level goes.
    pub(crate) async fn save_cache(
        &self,
        rows: &RunRows,
        cache: &Cache,
        packed: &PackedBlob,
    ) -> ApiResult<()> {
        let run = &rows.run.summary;
        let repo = rows.id.repo;
        let fingerprint = self.fingerprint(run, cache).await?;
        let (archive, hold) = self.adopt(run, packed).await?;
        let new = SavedCache {
            key: cache.key.clone(),
            ref_name: run.own_ref(),
            level: run.cache_level(),
            is_shared: cache.is_shared,
            fingerprint,
            archive,
            saved_ms: self.site.member.wall().0,
        };
        let _saving = self.saving.lock().await;
        let key = key_of(repo, &new);
        let mut others = self.caches(repo).await?;
        others.retain(|other| other.level == new.level && key_of(repo, other) != key);
        others.sort_by_key(|other| std::cmp::Reverse(other.saved_ms));
        let txn = self.site.transactor().begin();
        for oldest in others.iter().skip(MAX_PIPELINE_CACHES - 1) {
            txn.delete(&CACHES, &key_of(repo, oldest));
        }
        let lifetime = Lifetime::Ttl { ttl_ms: PIPELINE_CACHE_TIME.as_millis() as u64 };
        txn.set_with_lifetime(&CACHES, &key, &new, lifetime);
        txn.commit().await?;
        hold.end().await;
        Ok(())
    }

    pub(crate) async fn list_caches(&self, name: &RepoName) -> ApiResult<CacheList> {
        let mut caches = self.caches(self.forge.repo(name).await?.id).await?;
        // Two leaders can each add one at the same time.
        caches.truncate(LEVELS.len() * MAX_PIPELINE_CACHES);
        Ok(CacheList { caches })
    }

    pub(crate) async fn remove_caches(&self, remove: &RemoveCaches) -> ApiResult<CacheList> {
        let repo = self.forge.repo(&remove.repo).await?.id;
        let mut list = self.list_caches(&remove.repo).await?;
        list.caches.retain(|one| remove.key.as_ref().is_none_or(|key| one.key == *key));
        if !list.caches.is_empty() {
            let txn = self.site.transactor().begin();
            list.caches.iter().for_each(|one| txn.delete(&CACHES, &key_of(repo, one)));
            txn.commit().await?;
        }
        Ok(list)
    }
}
