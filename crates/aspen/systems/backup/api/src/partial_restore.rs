//! Restores selected keys, or one resource such as a bucket, into a running cluster.
//!
//! Invariants: a row is written after its blobs; rows that the backup lacks stay, unless the caller says
//! otherwise; a second run completes an interrupted one.

use std::collections::{BTreeMap, BTreeSet};

use aspen_api::kv::{Item, KeyValue, ScanKeys};
use aspen_api::limits::MAX_BATCH_OPERATIONS;
use aspen_api::{Key, KeyRange, KeyValueStore, Prefix, RESERVED_PREFIXES, Request};
use aspen_client::Client;
use aspen_kv::TableId;
use aspen_kv::export::RawRow;
use bytes::Bytes;
use futures_util::stream::iter;
use futures_util::{StreamExt, TryStreamExt};
use net_backup::Restore;
use net_backup::limits::PARALLEL_BLOBS;
use net_blobs::{BlobHash, Blobs};
use net_types::{Exit, Failure};

use crate::create::{ClusterAccess, next_page};
use crate::limits::PAGE_BYTES;
use crate::requests::{BackupRow, NeededBlob, RestoreRows, RestoredRow, SelectRows};

/// What to restore.
#[derive(Clone, Copy, Debug)]
pub struct Only<'a> {
    /// `keys`, or a kind of `Table::part_of`.
    pub kind: &'a str,
    /// The prefix of the keys, or the name of the thing.
    pub name: &'a str,
    /// Whether rows are deleted that the backup lacks.
    pub deletes: bool,
    /// Whether changes are only counted.
    pub is_dry: bool,
}

/// What a restore has changed, or would change.
#[derive(Clone, Copy, Debug, Default, serde::Serialize)]
pub struct Changes {
    /// Rows that were missing.
    pub created: u64,
    /// Rows that had another value.
    pub overwritten: u64,
    /// Rows that were as in the backup.
    pub unchanged: u64,
    /// Rows that the backup lacks. They were deleted if the caller said so.
    pub newer: u64,
    /// Rows with a lease or a time to live, which are neither restored nor deleted.
    pub expiring: u64,
    /// Blobs of unchanged rows that the cluster had lost.
    pub repaired_files: u64,
}

/// The rows that are meant.
#[derive(Default)]
struct Scope {
    prefixes: Vec<Bytes>,
    /// Absent for plain keys.
    root: Option<(KeyValue, Vec<NeededBlob>)>,
    is_root_last: bool,
    obstacle: Option<String>,
}

impl Scope {
    fn has(&self, key: &[u8]) -> bool {
        let is_reserved =
            || RESERVED_PREFIXES.iter().any(|prefix| key.starts_with(prefix.as_bytes()));
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
            && (self.root.is_some() || !is_reserved())
    }
}

/// A row of a key, with its blobs.
fn entry(BackupRow { table, key, value, blobs }: BackupRow) -> Option<(KeyValue, Vec<NeededBlob>)> {
    Some((RawRow { table, key, value }.entry()?, blobs))
}

/// The hash of a value that stays; `None` for a value with a lease or a time to live.
fn lasting(item: &Item) -> Option<blake3::Hash> {
    (item.lease_id.is_none() && item.expires_at_ms.is_none()).then(|| blake3::hash(&item.value))
}

/// One restore.
struct Run<'a> {
    client: &'a Client,
    blobs: &'a Blobs,
    restore: &'a Restore,
    only: Only<'a>,
    changes: Changes,
    /// The [`lasting`] values of the cluster, as far as the backup has not had their keys yet.
    present: BTreeMap<Key, Option<blake3::Hash>>,
}

impl Run<'_> {
    async fn scope(&self) -> Result<Scope, Failure> {
        let Only { kind, name, .. } = self.only;
        if kind == "keys" {
            if let Some(prefix) = RESERVED_PREFIXES.iter().find(|prefix| name.starts_with(*prefix))
            {
                return Err(Failure::usage(format!(
                    "keys that start with {prefix} belong to a service of the cluster"
                )));
            }
            return Ok(Scope { prefixes: vec![name.to_owned().into()], ..Scope::default() });
        }
        let key = Key::new(name.to_owned())
            .map_err(|error| Failure::usage(format!("invalid name: {error}")))?;
        let select = SelectRows { kind: kind.to_owned(), name: key, root: None };
        let key = self.client.send(select.clone()).await?.root;
        let mut rows = self.restore.rows();
        while let Some(page) = next_page(&mut rows).await? {
            let found = page
                .into_iter()
                .find(|row| row.table == TableId::Live && row.key == key.as_bytes());
            if let Some(root) = found.and_then(entry) {
                let all = self
                    .client
                    .send(SelectRows { root: Some(root.0.item.value.clone()), ..select })
                    .await?;
                let prefixes =
                    all.prefixes.iter().map(|it| Bytes::copy_from_slice(it.as_bytes())).collect();
                return Ok(Scope {
                    prefixes,
                    root: Some(root),
                    is_root_last: all.is_root_last,
                    obstacle: all.obstacle,
                });
            }
        }
        Err(Failure::not_found(format!(
            "the backup {} has no {kind} {name:?}",
            self.restore.manifest.id
        )))
    }

    async fn read_present(&mut self, scope: &Scope) -> Result<(), Failure> {
        for prefix in &scope.prefixes {
            let range =
                Prefix::new(prefix.clone()).map_err(|error| Failure::usage(error.to_string()))?;
            let mut next = Some(ScanKeys::newest(KeyRange::from(range)));
            while let Some(scan) = next {
                let page = self.client.scan(scan.clone()).await?;
                next = scan.next(&page);
                let rows = page.entries.into_iter().filter(|row| scope.has(row.key.as_bytes()));
                self.present.extend(rows.map(|row| (row.key, lasting(&row.item))));
            }
        }
        if let Some((root, _)) = &scope.root {
            let now = self.client.get(root.key.clone()).await?.item;
            self.present.extend(now.map(|item| (root.key.clone(), lasting(&item))));
        }
        Ok(())
    }

    async fn write(&self, rows: Vec<RestoredRow>) -> Result<(), Failure> {
        let mut rows = rows.into_iter().filter(|_| !self.only.is_dry).peekable();
        while let Some(first) = rows.next() {
            let bytes_of = |row: &RestoredRow| {
                row.key.as_bytes().len() + row.value.as_ref().map_or(0, Bytes::len)
            };
            let mut bytes = bytes_of(&first);
            let mut batch = vec![first];
            while let Some(row) = rows.next_if(|row| {
                batch.len() < MAX_BATCH_OPERATIONS && bytes + bytes_of(row) <= PAGE_BYTES
            }) {
                bytes += bytes_of(&row);
                batch.push(row);
            }
            self.client.send(RestoreRows { rows: batch }).await?;
        }
        Ok(())
    }

    /// Restores some rows with their blobs. Unless it `may_write`, it only brings lost blobs back.
    async fn put(
        &mut self,
        rows: Vec<(KeyValue, Vec<NeededBlob>)>,
        may_write: bool,
    ) -> Result<(), Failure> {
        let mut writes = Vec::new();
        let mut needed = BTreeSet::new();
        let mut kept = BTreeSet::new();
        for (KeyValue { key, item }, blobs) in rows {
            let now = self.present.remove(&key);
            let blobs = blobs.into_iter().map(|it| (it.hash, it.name));
            let saved = lasting(&item);
            if saved.is_none() {
                self.changes.expiring += 1;
            } else if now == Some(saved) {
                self.changes.unchanged += 1;
                kept.extend(blobs);
            } else if may_write {
                *if now.is_some() {
                    &mut self.changes.overwritten
                } else {
                    &mut self.changes.created
                } += 1;
                needed.extend(blobs);
                writes.push(RestoredRow { key, value: Some(item.value) });
            }
        }
        let lost =
            self.blobs.lost(&kept.iter().map(|(hash, _)| *hash).collect::<Vec<BlobHash>>()).await?;
        self.changes.repaired_files += lost.len() as u64;
        needed.extend(kept.into_iter().filter(|(hash, _)| lost.contains(hash)));
        if !self.only.is_dry && !needed.is_empty() {
            let stored =
                iter(&needed).map(|(hash, name)| self.restore.blob(self.blobs, *hash, name));
            self.blobs
                .uploading(stored.buffer_unordered(PARALLEL_BLOBS).try_collect::<()>())
                .await?;
        }
        self.write(writes).await
    }

    async fn run(mut self) -> Result<Changes, Failure> {
        let scope = self.scope().await?;
        self.read_present(&scope).await?;
        let may_write = scope.obstacle.is_none();
        let mut rows = self.restore.rows();
        let mut count = 0;
        self.put(
            scope.root.clone().filter(|_| !scope.is_root_last).into_iter().collect(),
            may_write,
        )
        .await?;
        while let Some(page) = next_page(&mut rows).await? {
            let page: Vec<_> =
                page.into_iter().filter(|row| scope.has(&row.key)).filter_map(entry).collect();
            count += page.len();
            self.put(page, may_write).await?;
        }
        if count == 0 && scope.root.is_none() {
            let id = &self.restore.manifest.id;
            let name = self.only.name;
            return Err(Failure::not_found(format!(
                "the backup {id} has no key that starts with {name:?}"
            )));
        }
        self.put(scope.root.filter(|_| scope.is_root_last).into_iter().collect(), may_write)
            .await?;
        match scope.obstacle {
            Some(why) if self.changes.repaired_files == 0 => {
                return Err(Failure::new(Exit::Exists, why));
            }
            Some(_) => return Ok(self.changes),
            None => {}
        }
        let (newer, expiring): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.present).into_iter().partition(|(_, value)| value.is_some());
        self.changes.newer = newer.len() as u64;
        self.changes.expiring += expiring.len() as u64;
        let deleted = newer.into_iter().filter(|_| self.only.deletes);
        self.write(deleted.map(|(key, _)| RestoredRow { key, value: None }).collect()).await?;
        Ok(self.changes)
    }
}

/// Restores some rows, with the rights of an administrator.
pub async fn restore_only(
    client: &Client,
    blobs: &Blobs,
    restore: &Restore,
    only: Only<'_>,
) -> Result<Changes, Failure> {
    let run =
        Run { client, blobs, restore, only, changes: Changes::default(), present: BTreeMap::new() };
    ClusterAccess::Client(client).paused(run.run()).await
}
