//! Adds, lists and pins paths.
//!
//! Invariants: only a narinfo that matches an archive of the same cache is signed; a path never gets other
//! contents.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::limits::MAX_TEAM_BYTES;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode};
use aspen_nix::limits::MAX_NIX_PAGE_PATHS;
use aspen_nix::{AddNixPath, ListNixPaths, NarInfo, NixPath, NixPaths, PinNixPath, StorePath};
use aspen_table::Txn;
use net_blobs::Part;

use crate::limits::{MAX_NIX_CACHE_REFERENCES, MAX_NIX_PATHS, NIX_BATCH_PATHS};
use crate::rows::{self, CACHES, CacheRow, PATHS, PathRow, UPLOADS, USES, UseRow};
use crate::{Caches, conflict};

pub(crate) async fn add(
    caches: Arc<Caches>,
    caller: Caller,
    request: AddNixPath,
) -> Result<Done, ApiError> {
    let (info, url) = NarInfo::parse(&request.narinfo)?;
    let by = uploader(&caches, caller).await;
    let _guard = caches.locks.lock(request.cache.clone()).await;
    caches
        .site
        .transactor()
        .run(|txn| caches.add(txn, &request.cache, info.clone(), url, by.clone()))
        .await?;
    Ok(Done {})
}

/// The caller's team. An administrator has none, but its token has a holder.
async fn uploader(caches: &Caches, caller: Caller) -> Option<String> {
    if let Some(team) = rows::own_team() {
        return Some(team);
    }
    let token = caller.token?.0;
    let holder = (caches.site.check_token)(caller.origin, token).await.ok()?.holder;
    let fitting = holder.char_indices().take_while(|(at, it)| at + it.len_utf8() <= MAX_TEAM_BYTES);
    Some(fitting.map(|(_, it)| it).collect())
}

fn other_contents(cache: &str, old: &PathRow) -> ApiError {
    let path = &old.info.path;
    let advice = if old.is_lost {
        format!("They are lost. First run: aspen nix path rm {cache} {}", path.hash)
    } else {
        "It keeps them. Run `nix copy` with --refresh, which skips this path".to_owned()
    };
    conflict(format!("the cache has {path} with other contents. {advice}"))
}

/// Compares a narinfo with its uploaded archive.
async fn with_archive(
    txn: &Txn,
    upload: &(String, String),
    info: NarInfo,
) -> Result<(NarInfo, Option<Part>), ApiError> {
    let absent =
        || conflict(format!("the cache has no upload {:?}; upload the archive first", upload.1));
    let upload = txn.get(&UPLOADS, upload).await?.ok_or_else(absent)?;
    Ok((info.verified(&upload.facts)?, Some(upload.data)))
}

impl Caches {
    pub(crate) async fn add(
        &self,
        txn: Txn,
        name: &str,
        info: NarInfo,
        url: &str,
        uploaded_by: Option<String>,
    ) -> Result<(), ApiError> {
        let key = (name.to_owned(), info.path.hash);
        let upload = (name.to_owned(), url.to_owned());
        txn.load(vec![CACHES.key(&key.0)?, PATHS.key(&key)?, UPLOADS.key(&upload)?]).await?;
        let mut cache = rows::cache(&txn, name).await?;
        let old = txn.get(&PATHS, &key).await?;
        let is_held = old.as_ref().is_some_and(|old| old.data.is_some());
        let (info, data) = if !is_held && info.is_signed_by(&cache.about.settings.upstream_keys) {
            // Signatures do not cover a content address, and only the archive could prove it.
            (NarInfo { content_address: None, ..info }, None)
        } else {
            with_archive(&txn, &upload, info).await?
        };
        let number = match old {
            Some(old) if old.info.fingerprint() != info.fingerprint() => {
                return Err(other_contents(name, &old));
            }
            Some(old) if is_held => {
                if old.is_lost {
                    let team = rows::own_team();
                    txn.set(&PATHS, &key, &PathRow { data, is_lost: false, team, ..old });
                }
                return self.require(txn, name, &[&info.path]).await;
            }
            // An upstream path gets its archive if its key is no longer listed.
            Some(old) => {
                self.require(txn.clone(), name, &[&info.path]).await?;
                old.number
            }
            None => {
                self.require_dependencies(&txn, name, &info).await?;
                let used =
                    UseRow { path: info.path.clone(), used_at_ms: self.now_ms(), is_pinned: false };
                txn.set(&USES, &key, &used);
                count(&mut cache, &info)?
            }
        };
        let mut signatures = Vec::new();
        if data.is_some() {
            count_bytes(&mut cache, &info)?;
            signatures.push(self.sign(name, cache.key, &info).await?);
        }
        let row = PathRow {
            data,
            number,
            key: cache.key,
            signatures,
            is_lost: false,
            team: rows::own_team(),
            uploaded_by,
            uploaded_at_ms: self.now_ms(),
            info,
        };
        txn.set(&CACHES, &key.0, &cache);
        txn.set(&PATHS, &key, &row);
        Ok(())
    }

    /// Dependencies that do not fit into `txn` get transactions of their own. That is safe because `txn` has
    /// read the cache's row, which a collection writes when it begins and when it removes a path.
    async fn require_dependencies(
        &self,
        txn: &Txn,
        cache: &str,
        info: &NarInfo,
    ) -> Result<(), ApiError> {
        let all: Vec<_> = info.dependencies().collect();
        let (first, rest) = all.split_at(all.len().min(NIX_BATCH_PATHS));
        for batch in rest.chunks(NIX_BATCH_PATHS) {
            self.site.transactor().run(|txn| self.require(txn, cache, batch)).await?;
        }
        self.require(txn.clone(), cache, first).await
    }

    /// Marks paths as used, and fails if one is absent.
    async fn require(&self, txn: Txn, cache: &str, paths: &[&StorePath]) -> Result<(), ApiError> {
        let hashes: Vec<_> = paths.iter().map(|path| path.hash).collect();
        let found = self.mark_used(txn, cache, &hashes).await?;
        match paths.iter().zip(found).find(|(path, found)| found.as_ref() != Some(**path)) {
            None => Ok(()),
            Some((path, _)) => Err(conflict(format!(
                "the cache lacks the dependency {path}. Nix may remember a path that was removed: run `nix copy` with --refresh"
            ))),
        }
    }
}

/// Counts a new archive.
fn count_bytes(cache: &mut CacheRow, info: &NarInfo) -> Result<(), ApiError> {
    if (1..info.nar_bytes).contains(&cache.about.settings.max_bytes) {
        let text = format!("{} is larger than the whole cache. Raise its --max-size", info.path);
        return Err(ApiError::new(ErrorCode::TooLarge, text));
    }
    cache.about.bytes += info.nar_bytes;
    Ok(())
}

/// Counts a new path, and returns its number.
fn count(cache: &mut CacheRow, info: &NarInfo) -> Result<u64, ApiError> {
    cache.about.paths += 1;
    cache.references += info.dependencies().count() as u64;
    cache.next_number += 1;
    if cache.about.paths > MAX_NIX_PATHS || cache.references > MAX_NIX_CACHE_REFERENCES {
        let text = format!(
            "a cache has at most {MAX_NIX_PATHS} paths with {MAX_NIX_CACHE_REFERENCES} references. Lower its --max-age or --max-size"
        );
        return Err(ApiError::new(ErrorCode::TooLarge, text));
    }
    Ok(cache.next_number - 1)
}

pub(crate) async fn list(
    caches: Arc<Caches>,
    _: Caller,
    request: ListNixPaths,
) -> Result<NixPaths, ApiError> {
    let name = &request.cache;
    let store = &caches.site.store;
    caches.read(name).await?;
    let after = request.after.map(|hash| (name.clone(), hash));
    let scan = PATHS.scan().under(name).continuing(after.as_ref()).limit(MAX_NIX_PAGE_PATHS);
    let page = scan.page(store).await?;
    let keys: Vec<_> = page.rows.iter().map(|row| row.key.clone()).collect();
    let uses = USES.get_many(store, &keys, Some(page.revision)).await?;
    let next = page.next.as_ref().map(|key| key.1);
    let damaged_count = page.damaged.len() as u32;
    let paths = page.values().zip(uses).map(|(row, used)| NixPath {
        path: row.info.path,
        bytes: row.info.nar_bytes,
        uploaded_by: row.uploaded_by,
        uploaded_at_ms: row.uploaded_at_ms,
        used_at_ms: used.as_ref().map_or(row.uploaded_at_ms, |used| used.value.used_at_ms),
        is_pinned: used.is_some_and(|used| used.value.is_pinned),
        is_upstream: row.data.is_none(),
    });
    Ok(NixPaths { paths: paths.collect(), next, damaged_count })
}

pub(crate) async fn pin(
    caches: Arc<Caches>,
    caller: Caller,
    request: PinNixPath,
) -> Result<Done, ApiError> {
    let key = &(request.cache, request.hash);
    let is_pinned = request.is_pinned;
    caches.read(&key.0).await?;
    let update = caches.site.update(caller.request_id, |txn| async move {
        let row = txn.get(&USES, key).await?.ok_or_else(|| rows::no_path(key))?;
        txn.set(&USES, key, &UseRow { is_pinned, ..row });
        Ok(Done {})
    });
    update.await
}
