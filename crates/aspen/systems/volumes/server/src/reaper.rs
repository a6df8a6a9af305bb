//! Deletes the rows of removed volumes, and of files that have no name and that no mount has open.
//!
//! Invariant: the row that asks for a deletion goes last, so the next leader can continue.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::kv::Transact;
use aspen_api::{ApiError, KeyValueStore, LogTime};
use aspen_table::{AnyStore, Hex};
use aspen_volumes::limits::CHUNK_BYTES;
use net_types::lock;

use crate::Volumes;
use crate::limits::{MAX_DELETED_CHUNKS, ORPHAN_LIFE};
use crate::rows::*;

/// Time between two passes.
const INTERVAL: Duration = Duration::from_secs(10);

/// Marks the time in which the leader answers.
struct Serving<'v>(&'v Volumes);

impl Drop for Serving<'_> {
    fn drop(&mut self) {
        *lock(&self.0.serving_since) = None;
    }
}

pub(crate) async fn run(volumes: Arc<Volumes>) {
    let volumes = &*volumes;
    let work = |_| async move {
        let _serving = Serving(volumes);
        let site = &volumes.site;
        let mut woken = site.member.log_time();
        loop {
            let is_served = REMOVED.scan().keys(&site.store, 1).await.is_ok();
            let now = site.member.log_time();
            // After an outage or a suspension, mounts need time to speak again.
            let is_late = u128::from(now.ms_since(woken)) > 2 * INTERVAL.as_millis();
            let since =
                lock(&volumes.serving_since).filter(|_| is_served && !is_late).unwrap_or(now);
            *lock(&volumes.serving_since) = Some(since);
            if is_served && let Err(error) = pass(&site.store, since, now).await {
                tracing::warn!(%error, "cannot delete the rows of removed files; retrying");
            }
            woken = site.member.log_time();
            tokio::time::sleep(INTERVAL).await;
        }
    };
    volumes.site.while_leading(work).await;
}

/// Mounts could renew their sessions between `since` and `now`.
pub(crate) async fn pass(store: &AnyStore, since: LogTime, now: LogTime) -> Result<(), ApiError> {
    for id in REMOVED.scan().keys(store, 100).await? {
        clear(store, id).await?;
    }
    let is_old =
        |time: LogTime| u128::from(now.ms_since(time.max(since))) > ORPHAN_LIFE.as_millis();
    let mut next = None;
    loop {
        let page =
            ORPHANS.scan().continuing(next.as_ref()).limit(MAX_DELETED_CHUNKS).page(store).await?;
        let old: Vec<Numbered> =
            page.rows.iter().filter(|row| is_old(row.value)).map(|row| row.key).collect();
        let volumes: Vec<&[Numbered]> = old.chunk_by(|a, b| a.0 == b.0).collect();
        for orphans in volumes {
            reap(store, &unopened(store, orphans).await?).await?;
        }
        next = page.next;
        if next.is_none() {
            return Ok(());
        }
    }
}

/// The orphans of one volume that no session lists.
async fn unopened(store: &AnyStore, orphans: &[Numbered]) -> Result<Vec<Numbered>, ApiError> {
    let id = orphans[0].0;
    let mut left = BTreeSet::from_iter(orphans.iter().copied());
    let mut sessions = SESSIONS.scan().under(&id);
    while let Some(page) = sessions.next_page(store).await? {
        for inode in page.complete()?.into_iter().flat_map(|session| session.value.open) {
            left.remove(&(id, Hex(inode)));
        }
    }
    Ok(left.into_iter().collect())
}

async fn reap(store: &AnyStore, orphans: &[Numbered]) -> Result<(), ApiError> {
    if orphans.is_empty() {
        return Ok(());
    }
    // The inodes go first. A late reader then gets an error and no zeros, and a late writer adds no chunk.
    let txn = aspen_table::Transactor::new(store.clone()).begin();
    txn.load(orphans.iter().map(|key| INODES.key(key)).collect::<Result<_, _>>()?).await?;
    let mut large = Vec::new();
    let mut rest = Vec::new();
    for key in orphans {
        if !matches!(txn.get(&INODES, key).await, Ok(Some(inode)) if inode.size <= CHUNK_BYTES) {
            large.push(key);
        }
        txn.delete(&INODES, key);
        rest.extend([PARENTS.delete(key)?, XATTRS.delete(key)?, ORPHANS.delete(key)?]);
        rest.extend([LOCKS.delete(key)?, CHUNKS.delete(&(key.0, key.1, Hex(0)))?]);
    }
    if txn.commit().await? {
        for key in large {
            CHUNKS.scan().under(key).clear(store).await?;
        }
        // The largest rows of 32 files stay below the bytes that one transaction may delete.
        for some in rest.chunks(5 * 32) {
            store.transact(Transact::always(some.to_vec())).await?;
        }
    }
    Ok(())
}

async fn clear(store: &AnyStore, id: Hex) -> Result<(), ApiError> {
    CHUNKS.scan().under(&id).clear(store).await?;
    ENTRIES.scan().under(&id).clear(store).await?;
    INODES.scan().under(&id).clear(store).await?;
    PARENTS.scan().under(&id).clear(store).await?;
    XATTRS.scan().under(&id).clear(store).await?;
    USAGE.scan().under(&id).clear(store).await?;
    ORPHANS.scan().under(&id).clear(store).await?;
    SESSIONS.scan().under(&id).clear(store).await?;
    LOCKS.scan().under(&id).clear(store).await?;
    store.delete(REMOVED.key(&id)?).await.map(drop)
}
