//! Deletes the rows of removed volumes and snapshots, of silent mounts, and of files that have no name and that
//! no mount has open.
//!
//! Invariant: the row that asks for a deletion goes last, so the next leader can continue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aspen_api::{ApiError, KeyValueStore, LogTime};
use aspen_table::{AnyStore, Hex, StartsWith, Transactor};
use aspen_volumes::limits::CHUNK_BYTES;
use net_types::lock;

use crate::Volumes;
use crate::history::{History, LiveKey};
use crate::limits::{MAX_DELETED_CHUNKS, ORPHAN_LIFE, SESSION_LIFE};
use crate::rows::*;
use crate::snapshots::cleanup::{Cleaner, sweep};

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
    // The rows of other ids belong to an unfinished restore, which may still lack their snapshots.
    let volumes = VOLUMES.scan().all(store).await?.rows;
    let ids: BTreeSet<Hex> = volumes.iter().map(|row| Hex(row.value.id)).collect();
    let mut next = None;
    loop {
        let mut page =
            ORPHANS.scan().continuing(next.as_ref()).limit(MAX_DELETED_CHUNKS).page(store).await?;
        page.rows.retain(|row| age(row.value.since) > ORPHAN_LIFE && ids.contains(&row.key.0));
        let mut by_volume = BTreeMap::<Hex, Orphans>::new();
        for row in page.rows {
            by_volume.entry(row.key.0).or_default().insert(row.key, row.value);
        }
        for (id, orphans) in by_volume {
            let unopened = unopened(store, id, orphans).await?;
            reap(store, id, &unopened).await?;
        }
        next = page.next;
        if next.is_none() {
            break;
        }
    }
    for row in &volumes {
        if row.value.unswept_removals > 0 {
            sweep(store, &row.key, &row.value).await?;
        }
    }
    Ok(())
}

/// Orphans of one volume.
type Orphans = BTreeMap<Numbered, Orphan>;

/// The orphans that no session lists.
async fn unopened(store: &AnyStore, id: Hex, mut orphans: Orphans) -> Result<Orphans, ApiError> {
    let mut sessions = SESSIONS.scan().under(&id);
    while let Some(page) = sessions.next_page(store).await? {
        for inode in page.complete()?.into_iter().flat_map(|session| session.value.open) {
            orphans.remove(&(id, Hex(inode)));
        }
    }
    Ok(orphans)
}

async fn reap(store: &AnyStore, id: Hex, orphans: &Orphans) -> Result<(), ApiError> {
    if orphans.is_empty() {
        return Ok(());
    }
    // The inodes go first. A late reader then gets an error and no zeros, and a late writer adds no chunk.
    // No snapshot needs them, since they have no name.
    let txn = Transactor::new(store.clone()).begin();
    let keys = orphans.keys().map(|key| INODES.live.key(key)).collect::<Result<_, _>>()?;
    txn.load(keys).await?;
    let mut small = BTreeSet::new();
    for key in orphans.keys() {
        if matches!(txn.get(&INODES.live, key).await, Ok(Some(it)) if it.value.size <= CHUNK_BYTES)
        {
            small.insert(key);
        }
        txn.delete(&INODES.live, key);
    }
    if !txn.commit().await? {
        return Ok(());
    }
    let mut cleaner = Cleaner::new(store, id).await?;
    for (key, orphan) in orphans {
        let last = orphan.generation.saturating_sub(1);
        if cleaner.has_snapshot(Span { first: 0, last }) {
            cleaner.trim_file(key, last).await?;
        } else {
            if small.contains(key) {
                cleaner.write(CHUNKS.live.delete(&(id, key.1, Hex(0)))?).await?;
            } else {
                CHUNKS.live.scan().under(key).clear(store).await?;
            }
            cleaner.write(PARENTS.live.delete(key)?).await?;
            cleaner.write(XATTRS.live.delete(key)?).await?;
        }
        cleaner.write(LOCKS.delete(key)?).await?;
        cleaner.write(ORPHANS.delete(key)?).await?;
    }
    cleaner.flush().await
}

async fn clear_history<K: LiveKey + StartsWith<Hex>, V>(
    store: &AnyStore,
    id: Hex,
    history: &History<K, V>,
) -> Result<(), ApiError> {
    history.live.scan().under(&id).clear(store).await?;
    history.old.scan().under(&id).clear(store).await.map(drop)
}

async fn clear(store: &AnyStore, id: Hex) -> Result<(), ApiError> {
    // The tags go first, so that a late reader of a snapshot gets an error and no zeros.
    SNAPSHOT_GENERATIONS.scan().under(&id).clear(store).await?;
    SNAPSHOTS.scan().under(&id).clear(store).await?;
    clear_history(store, id, &CHUNKS).await?;
    clear_history(store, id, &ENTRIES).await?;
    clear_history(store, id, &INODES).await?;
    clear_history(store, id, &PARENTS).await?;
    clear_history(store, id, &XATTRS).await?;
    RETAINED.scan().under(&id).clear(store).await?;
    USAGE.scan().under(&id).clear(store).await?;
    ORPHANS.scan().under(&id).clear(store).await?;
    SESSIONS.scan().under(&id).clear(store).await?;
    LOCKS.scan().under(&id).clear(store).await?;
    REPLIES.scan().under(&id).clear(store).await?;
    store.delete(REMOVED.key(&id)?).await.map(drop)
}
