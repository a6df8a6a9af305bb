//! Reads and writes the entries of a mount of keys in the cluster's store. Methods called `read..` ask the
//! leader, and the others try the cache.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use aspen_api::cluster::GetTime;
use aspen_api::codec::Wire;
use aspen_api::kv::{
    BatchRead, Compare, CompareTarget, Consistency, Item, Lifetime, ReadChanges, Relation,
    ScanKeys, Transact, TransactionOperation, WriteOperation,
};
use aspen_api::{ApiError, ErrorCode, Key, KeyRange, Prefix, Request, Revision, invalid};
use aspen_blobs::large::{self, Reference};
use aspen_blobs::limits::MAX_VALUE_IN_MEMORY;
use aspen_client::Client;
use aspen_volumes_mount::{Retries, errno, is_in_doubt};
use bytes::Bytes;
use fuser::Errno;
use fuser::asynchronous::Result;
use net_types::lock;

use super::attributes::{Attributes, Entry, revision_of};
use super::cache::{self, Cache, Cached, Query};
use super::path::{ATTRIBUTES, KeyPath};

pub(super) struct Store {
    pub(super) client: Client,
    pub(super) retries: Retries,
    pub(super) root: KeyPath,
    /// The token's rights below `_files/` when the mount began.
    pub(super) reads_attributes: bool,
    pub(super) writes_attributes: bool,
    pub(super) cache: Arc<Mutex<Cache>>,
}

pub(super) fn first_key(range: KeyRange) -> ScanKeys {
    ScanKeys { is_keys_only: true, limit: Some(1), ..ScanKeys::newest(range) }
}

/// Holds if `revision` wrote the key last; 0 stands for an absent key.
pub(super) fn unchanged(key: Key, revision: Revision) -> Compare {
    Compare { key, relation: Relation::Equal, target: CompareTarget::ModRevision { revision } }
}

/// A transaction that needs the rights for the operations, and does not run them.
pub(super) fn dry_run(operations: impl IntoIterator<Item = WriteOperation>) -> Transact {
    let otherwise = operations.into_iter().map(Into::into).collect();
    Transact { compares: Vec::new(), then: Vec::new(), otherwise }
}

fn is_allowed<T>(result: std::result::Result<T, ApiError>) -> std::result::Result<bool, ApiError> {
    match result {
        Err(error) if error.code == ErrorCode::Forbidden => Ok(false),
        // Users need the mount to delete keys from a full disk.
        Err(error) if !error.code.is_out_of_space() => Err(error),
        _ => Ok(true),
    }
}

impl Store {
    pub(super) async fn open(
        client: Client,
        prefix: &Prefix,
        is_read_only: bool,
    ) -> std::result::Result<Self, ApiError> {
        let root = KeyPath::folder(prefix.as_bytes());
        let key = root.attributes_key(&root).filter(|_| !root.is_internal());
        let (Some(key), Ok(attributes)) = (key, root.attributes_folder().range()) else {
            return Err(invalid(format!("the prefix is too long, or starts with {ATTRIBUTES}")));
        };
        client.send(first_key(prefix.into())).await?;
        let reads_attributes = is_allowed(client.send(first_key(attributes.clone())).await)?;
        let write = dry_run([WriteOperation::set(key.clone(), ""), WriteOperation::Delete { key }]);
        let writes_attributes =
            reads_attributes && !is_read_only && is_allowed(client.send(write).await)?;
        let mut ranges = vec![KeyRange::from(prefix)];
        ranges.extend(reads_attributes.then_some(attributes));
        let cache = Arc::new(Mutex::new(Cache::new(root.clone(), ranges.len())));
        for (number, range) in ranges.into_iter().enumerate() {
            net_task::spawn(cache::watch(client.clone(), range, cache.clone(), number));
        }
        let retries = Retries::new(client.deadline());
        Ok(Self { client, retries, root, reads_attributes, writes_attributes, cache })
    }

    /// Waits through an outage. A change fails if it may have been applied.
    pub(super) async fn send<R: Request>(&self, request: R) -> Result<R::Reply> {
        let is_change = request.kind().is_change();
        self.repeat(request, !is_change).await.map_err(|error| errno(&error))
    }

    pub(super) async fn repeat<R: Request>(
        &self,
        request: R,
        is_harmless: bool,
    ) -> std::result::Result<R::Reply, ApiError> {
        let attempt = |time| Box::pin(self.client.send_within(request.clone(), time));
        self.retries.run(attempt, |error| is_harmless || !is_in_doubt(error)).await
    }

    pub(super) async fn entry(&self, path: &KeyPath) -> Result<Option<Entry>> {
        let query = Query::Entry(path.clone());
        let (cached, generation) = lock(&self.cache).get(&query, Instant::now());
        if let Some(Cached::Entry(entry)) = cached {
            return Ok(entry);
        }
        let entry = self.read(path).await?;
        lock(&self.cache).insert(query, Cached::Entry(entry.clone()), generation);
        Ok(entry)
    }

    /// A folder exists if it has keys or attributes.
    pub(super) async fn read(&self, path: &KeyPath) -> Result<Option<Entry>> {
        let (item, stored) = self.read_items(path).await?;
        let exists = if path.is_folder {
            stored.is_some() || *path == self.root || self.read_has_keys(path).await?
        } else {
            item.is_some()
        };
        if !exists {
            return Ok(None);
        }
        let created = item.as_ref().map_or(Revision(0), |item| item.create_revision);
        let decoded = stored.as_ref().and_then(|stored| Attributes::of(stored, created));
        let written = revision_of(item.as_ref());
        let attributes_revision = revision_of(stored.as_ref());
        let has_times = path.is_folder || decoded.is_some() && attributes_revision >= written;
        let mut attributes = decoded.unwrap_or_else(|| Attributes::plain(path.is_folder));
        if !has_times {
            attributes
                .touch(self.read_date_ms(&path.key()?, written).await?.saturating_mul(1_000_000));
        }
        // A slice would keep the whole answer in the cache.
        let item = item.map(|item| Item { value: Bytes::copy_from_slice(&item.value), ..item });
        Ok(Some(Entry { item, attributes, attributes_revision }))
    }

    /// The value and the attributes, at one revision.
    async fn read_items(&self, path: &KeyPath) -> Result<(Option<Item>, Option<Item>)> {
        let mut keys = if path.is_folder { Vec::new() } else { vec![path.key()?] };
        keys.extend(path.attributes_key(&self.root).filter(|_| self.reads_attributes));
        if keys.is_empty() {
            return Ok((None, None));
        }
        let read = BatchRead { keys, consistency: Consistency::Linearizable, revision: None };
        let mut items = self.send(read).await?.items.into_iter();
        let item = if path.is_folder { None } else { items.next().flatten() };
        Ok((item, items.next().flatten()))
    }

    async fn read_has_keys(&self, folder: &KeyPath) -> Result<bool> {
        let mut scan = first_key(folder.range()?);
        loop {
            // A page may end before its first key, among deleted keys.
            let page = self.send(scan.clone()).await?;
            if !page.entries.is_empty() || !page.is_truncated() {
                return Ok(!page.entries.is_empty());
            }
            scan.continuation_token = page.continuation_token;
        }
    }

    /// The date of a write, from the history. After compaction, the revision stands in for the date: it is
    /// plainly no real date, it is the same for all mounts, and it keeps the order of writes.
    async fn read_date_ms(&self, key: &Key, revision: Revision) -> Result<u64> {
        let limit = Some(1);
        let consistency = Consistency::Linearizable;
        let read = ReadChanges { limit, consistency, ..ReadChanges::since(key, revision) };
        let changes = match self.repeat(read, true).await {
            Ok(page) => page.changes,
            Err(error) if error.code == ErrorCode::Compacted => Vec::new(),
            Err(error) => return Err(errno(&error)),
        };
        let write = changes.iter().find(|change| change.revision == revision);
        Ok(write.map_or(revision.0, |change| change.committed_at_ms))
    }

    /// The value of an item, which may be in a blob. Without an item, it is empty.
    pub(super) async fn value(&self, item: Option<&Item>) -> Result<Bytes> {
        let held = item.map(|item| item.value.clone()).unwrap_or_default();
        let Some(reference) = Reference::of(&held) else { return Ok(held) };
        if reference.bytes > MAX_VALUE_IN_MEMORY {
            return Err(Errno::EFBIG);
        }
        let query = Query::Blob(held.clone());
        let (cached, generation) = lock(&self.cache).get(&query, Instant::now());
        if let Some(Cached::Blob(value)) = cached {
            return Ok(value);
        }
        let load = |_| async { Ok(large::loaded(&self.client, held.clone()).await?) };
        let value = self.retries.run(load, |_| true).await.map_err(|error| {
            // The file exists, even if its blob is lost.
            Some(errno(&error)).filter(|it| *it == Errno::EACCES).unwrap_or(Errno::EIO)
        })?;
        lock(&self.cache).insert(query, Cached::Blob(value.clone()), generation);
        Ok(value)
    }

    /// The lifetime with which a new value ends when the item would.
    pub(super) async fn read_lifetime(&self, item: Option<&Item>) -> Result<Lifetime> {
        Ok(match item.map_or((None, None), |item| (item.lease_id, item.expires_at_ms)) {
            (Some(lease_id), _) => Lifetime::Lease { lease_id },
            (None, Some(end)) => {
                Lifetime::Ttl { ttl_ms: end.ms_since(self.send(GetTime {}).await?.log_time).max(1) }
            }
            (None, None) => Lifetime::Forever {},
        })
    }

    /// The key for the attributes of a path, if this mount can write it.
    pub(super) fn attributes_key(&self, path: &KeyPath) -> Option<Key> {
        path.attributes_key(&self.root).filter(|_| self.writes_attributes)
    }

    /// The writes that set the attributes, if possible, and the value, if there is one.
    pub(super) fn set(
        &self,
        path: &KeyPath,
        value: Option<Bytes>,
        attributes: &Attributes,
        lifetime: Lifetime,
    ) -> Result<Vec<WriteOperation>> {
        let mut writes = Vec::new();
        if let Some(key) = self.attributes_key(path) {
            // The owner of a lease needs rights over all its keys, so the attributes stay off the lease.
            let lifetime = match lifetime {
                Lifetime::Ttl { ttl_ms } => Lifetime::Ttl { ttl_ms },
                Lifetime::Lease { .. } | Lifetime::Forever {} => Lifetime::Forever {},
            };
            writes.push(WriteOperation::Set { key, value: attributes.to_bytes(), lifetime });
        }
        if let Some(value) = value {
            writes.push(WriteOperation::Set { key: path.key()?, value, lifetime });
        }
        Ok(writes)
    }

    /// The writes that delete a file, or the attributes of a folder.
    pub(super) fn delete(&self, path: &KeyPath) -> Result<Vec<WriteOperation>> {
        let value = (!path.is_folder).then(|| path.key()).transpose()?;
        let keys = value.into_iter().chain(self.attributes_key(path));
        Ok(keys.map(|key| WriteOperation::Delete { key }).collect())
    }

    /// The comparisons that hold while an entry is as it was read.
    pub(super) fn guards(&self, path: &KeyPath, entry: &Entry) -> Result<Vec<Compare>> {
        let value = (!path.is_folder).then(|| path.key()).transpose()?;
        let value = value.map(|key| unchanged(key, entry.revision()));
        let stored = self.attributes_key(path).map(|key| unchanged(key, entry.attributes_revision));
        Ok(value.into_iter().chain(stored).collect())
    }

    /// Runs a transaction, and returns its revision; `None` if a comparison has failed.
    pub(super) async fn commit(
        &self,
        compares: Vec<Compare>,
        steps: Vec<impl Into<TransactionOperation>>,
    ) -> Result<Option<Revision>> {
        let transaction = Transact { compares, ..Transact::always(steps) };
        let result = self.send(transaction.clone()).await;
        let mut cache = lock(&self.cache);
        for step in &transaction.then {
            match step {
                TransactionOperation::Write { operation, .. } => cache.invalidate(operation.key()),
                _ => cache.clear(),
            }
        }
        result.map(|result| result.is_success().then_some(result.revision))
    }
}
