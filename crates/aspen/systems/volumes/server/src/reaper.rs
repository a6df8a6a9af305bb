//! Deletes the rows of removed volumes, of silent mounts, and of files that have no name and that no mount has
//! open.
//!
//! Invariant: the row that asks for a deletion goes last, so the next leader can continue.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::kv::Transact;
use aspen_api::{ApiError, KeyValueStore, LogTime};
use aspen_table::{AnyStore, Hex, Transactor};
use aspen_volumes::limits::CHUNK_BYTES;
use net_types::lock;

use crate::Volumes;
use crate::limits::{MAX_DELETED_CHUNKS, ORPHAN_LIFE, SESSION_LIFE};
use crate::rows::*;

/// Time between two passes.
const INTERVAL: Duration = Duration::from_secs(10);

/// The time in which this node has led without an outage.
#[derive(Clone, Copy)]
pub(crate) struct Uptime {
    pub(crate) since: LogTime,
    /// When a majority last answered.
    pub(crate) confirmed: LogTime,
}

/// Ends the uptime with the leadership.
struct Serving<'v>(&'v Volumes);

impl Drop for Serving<'_> {
    fn drop(&mut self) {
        *lock(&self.0.uptime) = None;
    }
}

impl Volumes {
    /// Since when mounts could renew their sessions. After an outage or a suspension, they need time for that.
    pub(crate) fn serving_since(&self) -> Option<LogTime> {
        let Uptime { since, confirmed } = (*lock(&self.uptime))?;
        let age_ms = self.site.member.log_time().ms_since(confirmed);
        (u128::from(age_ms) <= 2 * INTERVAL.as_millis()).then_some(since)
    }

    async fn track_uptime(&self) {
        let _serving = Serving(self);
        loop {
            let is_served = REMOVED.scan().keys(&self.site.store, 1).await.is_ok();
            let confirmed = self.site.member.log_time();
            let since = self.serving_since().unwrap_or(confirmed);
            *lock(&self.uptime) = is_served.then_some(Uptime { since, confirmed });
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn run_passes(&self) {
        loop {
            // This time comes first, so that a suspension cannot lie between it and the check.
            let now = self.site.member.log_time();
            if let Some(since) = self.serving_since()
                && let Err(error) = pass(&self.site.store, since, now).await
            {
                tracing::warn!(%error, "cannot delete the rows of removed files; retrying");
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

pub(crate) async fn run(volumes: Arc<Volumes>) {
    let volumes = &*volumes;
    let work = |_| async move {
        tokio::join!(volumes.track_uptime(), volumes.run_passes());
    };
    volumes.site.while_leading(work).await;
}

/// Mounts could renew their sessions between `since` and `now`.
pub(crate) async fn pass(store: &AnyStore, since: LogTime, now: LogTime) -> Result<(), ApiError> {
    for id in REMOVED.scan().keys(store, 100).await? {
        clear(store, id).await?;
    }
    let age = |time: LogTime| Duration::from_millis(now.ms_since(time.max(since)));
    // Sessions have no time to live, because log time continues while a majority is missing.
    let mut sessions = SESSIONS.scan();
    while let Some(page) = sessions.next_page(store).await? {
        for row in page.rows.iter().filter(|row| age(row.value.renewed) > SESSION_LIFE) {
            let txn = Transactor::new(store.clone()).begin();
            txn.expect(&SESSIONS, &row.key, row.revision);
            txn.delete(&SESSIONS, &row.key);
            txn.commit().await?;
        }
    }
    let is_old = |time| age(time) > ORPHAN_LIFE;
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
    let txn = Transactor::new(store.clone()).begin();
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
    REPLIES.scan().under(&id).clear(store).await?;
    store.delete(REMOVED.key(&id)?).await.map(drop)
}
