//! Creates, changes and removes caches.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::service::Caller;
use aspen_api::status::{ClusterStatus, GetStatus};
use aspen_api::{ApiError, ErrorCode, Role, Scope, invalid};
use aspen_nix::limits::{MAX_NAR_BYTES, MAX_NIX_CACHE_NAME_BYTES, MAX_NIX_CACHES, MAX_NIX_URLS};
use aspen_nix::{
    ChangeNixCache, CheckNixAccess, CreateNixCache, GetNixEndpoint, ListNixCaches, NixAccess,
    NixCache, NixCaches, NixChanges, NixEndpoint, NixSettings, RemoveNixCache, RotateNixKey,
    ShowNixCache, check_public_keys,
};
use aspen_secrets::GetNodeAuthority;
use aspen_table::{KeyPart, Table, Txn};
use net_types::{QuotaExceeded, QuotaRule};

use crate::limits::NIX_BATCH_PATHS;
use crate::rows::{self, CACHES, CacheRow, PATHS, UPLOADS, USES};
use crate::{Caches, conflict, unavailable};

const DEFAULTS: NixSettings = NixSettings {
    is_public: false,
    // Before cache.nixos.org, which has 40.
    priority: 30,
    max_age_ms: 0,
    max_bytes: 0,
    min_age_ms: 3_600_000,
    max_path_bytes: 8 << 30,
    upstream_keys: String::new(),
};

pub(crate) fn check_name(name: &str) -> Result<(), ApiError> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_valid = name.len() <= MAX_NIX_CACHE_NAME_BYTES
        && name.starts_with(is_plain)
        && name.chars().all(|c| is_plain(c) || "._-".contains(c));
    let advice = "a cache's name has up to 64 small letters, digits and . _ -, and starts with a letter or a digit";
    if is_valid { Ok(()) } else { Err(invalid(advice)) }
}

fn changed(old: &NixSettings, changes: &NixChanges) -> Result<NixSettings, ApiError> {
    let new = NixSettings {
        is_public: changes.is_public.unwrap_or(old.is_public),
        priority: changes.priority.unwrap_or(old.priority),
        max_age_ms: changes.max_age_ms.unwrap_or(old.max_age_ms),
        max_bytes: changes.max_bytes.unwrap_or(old.max_bytes),
        min_age_ms: changes.min_age_ms.unwrap_or(old.min_age_ms),
        max_path_bytes: changes.max_path_bytes.unwrap_or(old.max_path_bytes),
        upstream_keys: changes.upstream_keys.as_ref().unwrap_or(&old.upstream_keys).clone(),
    };
    check_public_keys(&new.upstream_keys)?;
    let rules = [
        (new.priority <= 1_000, "--priority is at most 1000"),
        (new.min_age_ms >= 1_000, "--min-age is at least 1s"),
        (
            !(1..new.min_age_ms).contains(&new.max_age_ms),
            "--max-age is below --min-age; lower that too",
        ),
        ((1..=MAX_NAR_BYTES).contains(&new.max_path_bytes), "--max-path-size is 1 byte to 64 GiB"),
    ];
    rules.into_iter().find(|(holds, _)| !holds).map_or(Ok(new), |(_, rule)| Err(invalid(rule)))
}

pub(crate) async fn create(
    caches: Arc<Caches>,
    caller: Caller,
    request: CreateNixCache,
) -> Result<NixCache, ApiError> {
    let name = &request.cache;
    let caches = &*caches;
    check_name(name)?;
    let settings = changed(&DEFAULTS, &request.changes)?;
    let _alone = caches.creating.lock().await;
    let key = caches.create_key(name).await?;
    let public_key = key.public_key.clone();
    let created_at_ms = caches.now_ms();
    let row = &CacheRow {
        about: NixCache {
            name: name.clone(),
            public_key,
            settings,
            paths: 0,
            bytes: 0,
            created_at_ms,
        },
        team: rows::own_team(),
        key: key.number,
        previous_key: None,
        next_number: 0,
        references: 0,
        is_removed: false,
    };
    let stored = caches.site.update(caller.request_id, |txn| async move {
        if let Some(old) = txn.get(&CACHES, name).await? {
            let state = if old.is_removed {
                "is still being removed. Finish that with `nix cache rm`"
            } else {
                "exists already"
            };
            return Err(conflict(format!("the Nix cache {name} {state}")));
        }
        caches.check_quota(row).await?;
        txn.set(&CACHES, name, row);
        Ok(row.clone())
    });
    let stored = stored.await;
    caches.delete_if_unused(name, &key, stored.as_ref().map(|row| row.key)).await;
    Ok(stored?.about)
}

pub(crate) async fn change(
    caches: Arc<Caches>,
    caller: Caller,
    request: ChangeNixCache,
) -> Result<NixCache, ApiError> {
    let ChangeNixCache { cache, changes } = &request;
    let _guard = caches.locks.lock(cache.to_owned()).await;
    let update = caches.site.update(caller.request_id, |txn| async move {
        let mut row = rows::cache(&txn, cache).await?;
        row.about.settings = changed(&row.about.settings, changes)?;
        txn.set(&CACHES, cache, &row);
        Ok(row.about)
    });
    update.await
}

pub(crate) async fn rotate(
    caches: Arc<Caches>,
    caller: Caller,
    request: RotateNixKey,
) -> Result<NixCache, ApiError> {
    let name = &request.cache;
    let _guard = caches.locks.lock(name.to_owned()).await;
    let old = caches.read(name).await?.previous_key;
    let key = &caches.create_key(name).await?;
    let stored = caches.site.update(caller.request_id, |txn| async move {
        let mut row = rows::cache(&txn, name).await?;
        row.previous_key = Some(row.key);
        (row.key, row.about.public_key) = (key.number, key.public_key.clone());
        txn.set(&CACHES, name, &row);
        Ok(row)
    });
    let stored = stored.await;
    caches.delete_if_unused(name, key, stored.as_ref().map(|row| row.key)).await;
    let stored = stored?;
    if let Some(old) = old.filter(|_| stored.key == key.number) {
        caches.delete_key(name, old).await;
    }
    Ok(stored.about)
}

pub(crate) async fn show(
    caches: Arc<Caches>,
    _: Caller,
    request: ShowNixCache,
) -> Result<NixCache, ApiError> {
    Ok(caches.read(&request.cache).await?.about)
}

pub(crate) async fn list(
    caches: Arc<Caches>,
    caller: Caller,
    _: ListNixCaches,
) -> Result<NixCaches, ApiError> {
    let all = CACHES.scan().all(&caches.site.store).await?;
    let damaged_count = all.damaged.len() as u32;
    let all = all.values().filter(|row| !row.is_removed).map(|row| row.about);
    let own = all.filter(|cache| caller.may(Role::Read, Scope::NixCaches, &cache.name));
    Ok(NixCaches { caches: own.collect(), damaged_count })
}

pub(crate) async fn check_access(
    _: Arc<Caches>,
    caller: Caller,
    request: CheckNixAccess,
) -> Result<NixAccess, ApiError> {
    let may_write = caller.may(Role::Write, Scope::NixCaches, &request.cache);
    Ok(NixAccess { may_write, team: caller.team })
}

pub(crate) async fn endpoint(
    caches: Arc<Caches>,
    _: Caller,
    request: GetNixEndpoint,
) -> Result<NixEndpoint, ApiError> {
    let NixCache { name, public_key, .. } = caches.read(&request.cache).await?.about;
    let status = caches.site.others.ask(&GetStatus { has_names: false }).await?;
    let status: ClusterStatus = serde_json::from_str(&status.json).map_err(unavailable)?;
    let pages = status.members.iter().filter_map(|member| member.page.as_deref());
    let url = |page: &str| format!("{}/nix/{name}", page.trim_end_matches('/'));
    let urls: Vec<_> = pages.take(MAX_NIX_URLS).map(url).collect();
    if urls.is_empty() {
        let text =
            "Nix cannot reach the cache: no member has an HTTP port. Pass --http-port to the nodes";
        return Err(ApiError::new(ErrorCode::FeatureDisabled, text));
    }
    let authority = caches.site.others.ask(&GetNodeAuthority {}).await?.certificate;
    Ok(NixEndpoint { urls: urls.join(" "), public_key, authority })
}

pub(crate) async fn remove(
    caches: Arc<Caches>,
    caller: Caller,
    request: RemoveNixCache,
) -> Result<Done, ApiError> {
    let name = &request.cache;
    let guard = caches.locks.lock(name.to_owned()).await;
    let marked = caches.site.update(caller.request_id, |txn| async move {
        let row = txn.get(&CACHES, name).await?.ok_or_else(|| rows::no_cache(name))?;
        txn.set(&CACHES, name, &CacheRow { is_removed: true, ..row });
        Ok(Done {})
    });
    marked.await?;
    drop(guard);
    caches.finish_removal(name).await.map(|()| Done {})
}

impl Caches {
    pub(crate) async fn read(&self, name: &str) -> Result<CacheRow, ApiError> {
        rows::cache(&self.site.transactor().begin(), name).await
    }

    async fn check_quota(&self, new: &CacheRow) -> Result<(), ApiError> {
        let all = CACHES.scan().all(&self.site.store).await?.rows;
        let own = all.iter().filter(|row| row.value.team == new.team).count();
        let free = MAX_NIX_CACHES.saturating_sub(all.len()) as u64;
        let own = own as u64;
        let (who, limit) = match &new.team {
            Some(team) => (format!("the team {team}"), QuotaRule::FourFifths.limit(own, free)),
            None => ("the cluster".to_owned(), own + free),
        };
        if own >= limit {
            return Err(
                QuotaExceeded::count(who, "Nix caches", own, limit, "Remove a cache").into()
            );
        }
        Ok(())
    }

    /// Deletes the rows of a removed cache. Each step compares the cache's row, so a late step cannot harm a
    /// new cache with the same name.
    pub(crate) async fn finish_removal(&self, name: &str) -> Result<(), ApiError> {
        let name = &name.to_owned();
        loop {
            let txn = self.site.transactor().begin();
            let Some(row) = txn.get(&CACHES, name).await?.filter(|row| row.is_removed) else {
                return Ok(());
            };
            self.delete_some(&txn, &PATHS, name).await?;
            self.delete_some(&txn, &USES, name).await?;
            self.delete_some(&txn, &UPLOADS, name).await?;
            if !txn.has_writes() {
                for key in row.previous_key.into_iter().chain([row.key]) {
                    self.delete_key(name, key).await;
                }
                txn.delete(&CACHES, name);
            }
            txn.commit().await?;
        }
    }

    /// Deletes a page of a cache's rows, unless the transaction has one already.
    async fn delete_some<K: KeyPart, V>(
        &self,
        txn: &Txn,
        table: &Table<(String, K), V>,
        name: &str,
    ) -> Result<(), ApiError> {
        if !txn.has_writes() {
            // A page with values ends early if they are large, as a transaction must.
            let page = table
                .scan()
                .under(&name.to_owned())
                .limit(NIX_BATCH_PATHS)
                .page(&self.site.store)
                .await?;
            page.rows.iter().for_each(|row| txn.delete(table, &row.key));
            page.damaged
                .into_iter()
                .for_each(|key| txn.write(Ok(aspen_api::kv::WriteOperation::Delete { key })));
        }
        Ok(())
    }
}
