//! Deletes the rows that no snapshot needs any more. The shared sweep of blobs then releases their blobs.
//!
//! The rows of a deleted file stay in the live tables while a snapshot needs them. Moving them would send all
//! small files through consensus again, and would take them out of their team's quota.
//!
//! Invariant: the snapshots are listed after the rows that are judged by them. A later snapshot cannot see a
//! version that was already old, or a file that was already deleted.

use std::collections::BTreeSet;

use aspen_api::kv::{Transact, WriteOperation};
use aspen_api::{ApiError, KeyValueStore};
use aspen_table::{AnyStore, Hex, RowKey, Scan, Table, Transactor};

use crate::READS;
use crate::history::{History, LiveKey, Versioned};
use crate::limits::MAX_DELETED_CHUNKS;
use crate::rows::*;

type Result<T> = core::result::Result<T, ApiError>;

/// Deletes rows of one volume in batches, in their order. Call [`Cleaner::flush`] last.
pub(crate) struct Cleaner<'s> {
    store: &'s AnyStore,
    /// The generations of the volume's snapshots.
    snapshots: BTreeSet<u64>,
    writes: Vec<WriteOperation>,
}

impl<'s> Cleaner<'s> {
    /// Call it after reading the rows that it will judge.
    pub(crate) async fn new(store: &'s AnyStore, id: Hex) -> Result<Self> {
        let rows = SNAPSHOT_GENERATIONS.scan().under(&id).all(store).await?.complete()?;
        let snapshots = rows.into_iter().map(|row| row.value).collect();
        Ok(Self { store, snapshots, writes: Vec::new() })
    }

    /// Whether a snapshot has one of these generations.
    pub(crate) fn has_snapshot(&self, Span { first, last }: Span) -> bool {
        self.snapshots.range(first..).next().is_some_and(|next| *next <= last)
    }

    pub(crate) async fn write(&mut self, write: WriteOperation) -> Result<()> {
        self.writes.push(write);
        if self.writes.len() >= MAX_DELETED_CHUNKS { self.flush().await } else { Ok(()) }
    }

    pub(crate) async fn flush(&mut self) -> Result<()> {
        if !self.writes.is_empty() {
            self.store.transact(Transact::always(std::mem::take(&mut self.writes))).await?;
        }
        Ok(())
    }

    /// Deletes the rows of a deleted file that no snapshot up to `last` sees. Returns the newest generation
    /// of the other rows.
    async fn trim_rows<K: RowKey, V>(
        &mut self,
        table: &Table<K, Versioned<V>>,
        scan: Scan<K, Versioned<V>>,
        last: u64,
    ) -> Result<Option<u64>> {
        let mut newest = None;
        let mut scan = scan.consistency(READS);
        while let Some(page) = scan.next_page(self.store).await? {
            // Any snapshot may need a damaged row, and its readers must get an error instead of zeros.
            let mut rows: Vec<_> = page.damaged.into_iter().map(|key| (key, 0)).collect();
            for row in page.rows {
                rows.push((table.key(&row.key)?, row.value.generation));
            }
            for (key, first) in rows {
                if self.has_snapshot(Span { first, last }) {
                    newest = newest.max(Some(first));
                } else {
                    self.write(WriteOperation::Delete { key }).await?;
                }
            }
        }
        Ok(newest)
    }

    /// Deletes what it can of a file whose inode is gone, and records the rest. `last` is the last generation
    /// at whose end the file had a name.
    pub(crate) async fn trim_file(&mut self, key: &Numbered, last: u64) -> Result<()> {
        let next = &(key.0, Hex(key.1.0.saturating_add(1)));
        let chunks = CHUNKS.live.scan().under(key);
        let xattrs = XATTRS.live.scan().from(key).before(next);
        let parent = PARENTS.live.scan().from(key).before(next);
        let chunks = self.trim_rows(&CHUNKS.live, chunks, last).await?;
        let xattrs = self.trim_rows(&XATTRS.live, xattrs, last).await?;
        let parent = self.trim_rows(&PARENTS.live, parent, last).await?;
        let record = match chunks.max(xattrs).max(parent) {
            Some(first) => RETAINED.set(key, &Span { first, last })?,
            None => RETAINED.delete(key)?,
        };
        self.write(record).await
    }
}

async fn sweep_versions<K: LiveKey, V>(
    store: &AnyStore,
    id: Hex,
    history: &History<K, V>,
) -> Result<()> {
    let mut next = None;
    loop {
        // Each page has its own revision, since a long sweep may outlast the store's history.
        let page = history.old.scan().under(&id).continuing(next.as_ref()).page(store).await?;
        let mut cleaner = Cleaner::new(store, id).await?;
        for row in page.rows {
            let span = Span { first: row.value.generation, last: K::last(&row.key) };
            if !cleaner.has_snapshot(span) {
                cleaner.write(history.old.delete(&row.key)?).await?;
            }
        }
        cleaner.flush().await?;
        next = page.next;
        if next.is_none() {
            return Ok(());
        }
    }
}

async fn sweep_deleted_files(store: &AnyStore, id: Hex) -> Result<()> {
    let mut next = None;
    loop {
        let page = RETAINED.scan().under(&id).continuing(next.as_ref()).page(store).await?;
        let mut cleaner = Cleaner::new(store, id).await?;
        for row in page.rows {
            if !cleaner.has_snapshot(row.value) {
                cleaner.trim_file(&row.key, row.value.last).await?;
            }
        }
        cleaner.flush().await?;
        next = page.next;
        if next.is_none() {
            return Ok(());
        }
    }
}

/// Deletes the rows that only removed snapshots needed. After an error or a new leader, it runs again.
pub(crate) async fn sweep(store: &AnyStore, name: &str, volume: &VolumeRow) -> Result<()> {
    let id = Hex(volume.id);
    sweep_versions(store, id, &CHUNKS).await?;
    sweep_versions(store, id, &INODES).await?;
    sweep_versions(store, id, &ENTRIES).await?;
    sweep_versions(store, id, &PARENTS).await?;
    sweep_versions(store, id, &XATTRS).await?;
    sweep_deleted_files(store, id).await?;
    let name = &name.to_owned();
    let transactor = Transactor::new(store.clone());
    let finish = transactor.run(|txn| async move {
        if let Some(mut row) = txn.get(&VOLUMES, name).await?.filter(|row| row.id == volume.id) {
            // Removals during this sweep need another one.
            row.unswept_removals = row.unswept_removals.saturating_sub(volume.unswept_removals);
            txn.set(&VOLUMES, name, &row);
        }
        Ok(())
    });
    finish.await
}
