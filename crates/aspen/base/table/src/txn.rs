//! One attempt of an optimistic transaction.
//!
//! Invariant: a transaction commits only if each row that it has read is unchanged, also if the row was absent.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use aspen_api::kv::{
    BatchRead, Compare, CompareTarget, Item, Lifetime, Relation, Transact, TransactionOperation,
    TransactionOutcome, WriteOperation,
};
use aspen_api::limits::MAX_BATCH_OPERATIONS;
use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, Revision};
use bytes::Bytes;
use net_types::lock;

use crate::key::RowKey;
use crate::limits::MAX_FULL_DISK_GROWTH_BYTES;
use crate::table::{Row, Table};
use crate::update::Transactor;

/// Reads rows, collects writes, and commits them if the rows are unchanged. Clones are handles of the same
/// transaction. [`Transactor::run`] repeats it after a conflict.
///
/// It reads its own writes. Scans are not part of it: if a change depends on a list, read and write a parent
/// row with each change of the list.
#[derive(Clone)]
pub struct Txn(Arc<Shared>);

struct Shared {
    transactor: Transactor,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    reads: BTreeMap<Key, Option<Item>>,
    /// The oldest and the newest revision of the store that the reads have shown.
    revisions: Option<(Revision, Revision)>,
    conditions: Vec<Compare>,
    writes: BTreeMap<Key, WriteOperation>,
    /// Rows that the commit reads again after its writes.
    read_back: Vec<Key>,
    /// The first write that could not be encoded.
    error: Option<ApiError>,
    is_allowed_on_full_disk: bool,
}

fn written(item: Option<&Item>) -> Revision {
    item.map_or(Revision(0), |item| item.mod_revision)
}

fn written_at(key: Key, revision: Revision) -> Compare {
    Compare { key, relation: Relation::Equal, target: CompareTarget::ModRevision { revision } }
}

impl State {
    /// The value of a key for this transaction. `None` if the key was neither read nor written.
    fn value(&self, key: &Key) -> Option<Option<Bytes>> {
        match self.writes.get(key) {
            Some(WriteOperation::Set { value, .. }) => Some(Some(value.clone())),
            Some(WriteOperation::Delete { .. }) => Some(None),
            None => self.reads.get(key).map(|item| item.as_ref().map(|item| item.value.clone())),
        }
    }

    /// Whether the writes need more space than the rows that they are known to replace.
    fn grows(&self) -> bool {
        let mut added = 0;
        let mut freed = MAX_FULL_DISK_GROWTH_BYTES;
        for (key, write) in &self.writes {
            let size = |value: &Bytes| key.as_bytes().len() + value.len();
            if let WriteOperation::Set { value, .. } = write {
                added += size(value);
            }
            freed += self.reads.get(key).and_then(Option::as_ref).map_or(0, |old| size(&old.value));
        }
        added > freed
    }
}

impl Txn {
    pub(crate) fn new(transactor: Transactor) -> Self {
        Self(Arc::new(Shared { transactor, state: Mutex::default() }))
    }

    /// Reads a row. `INTERNAL_ERROR` if it is damaged.
    pub async fn get<K: RowKey, V>(
        &self,
        table: &Table<K, V>,
        key: &K,
    ) -> Result<Option<V>, ApiError> {
        let key = table.key(key)?;
        self.load(vec![key.clone()]).await?;
        let value = lock(&self.0.state).value(&key).flatten();
        value.map(|value| table.decode(&key, value)).transpose()
    }

    /// Reads rows of any tables with one request, so that [`Txn::get`] needs no further request for them.
    #[net_task::boxed]
    pub async fn load(&self, mut keys: Vec<Key>) -> Result<(), ApiError> {
        keys.retain(|key| lock(&self.0.state).value(key).is_none());
        if keys.is_empty() {
            return Ok(());
        }
        let (items, revision) = self.read(keys.clone()).await?;
        let mut state = lock(&self.0.state);
        let (oldest, newest) = state.revisions.unwrap_or((revision, revision));
        state.revisions = Some((oldest.min(revision), newest.max(revision)));
        for (key, item) in keys.into_iter().zip(items) {
            state.reads.entry(key).or_insert(item);
        }
        Ok(())
    }

    async fn read(&self, keys: Vec<Key>) -> Result<(Vec<Option<Item>>, Revision), ApiError> {
        let Transactor { store, consistency, .. } = &self.0.transactor;
        let read = BatchRead { keys, consistency: *consistency, revision: None };
        store.batch_read(read).await.map(|read| (read.items, read.revision))
    }

    /// The revision that wrote a row which this transaction has read. `None` if the row is absent or unread.
    pub fn written<K: RowKey, V>(&self, table: &Table<K, V>, key: &K) -> Option<Revision> {
        let key = table.key(key).ok()?;
        lock(&self.0.state).reads.get(&key)?.as_ref().map(|item| item.mod_revision)
    }

    /// A row as this transaction has read it, without its own writes. `None` if the row is absent or unread.
    pub fn row<K: RowKey, V>(
        &self,
        table: &Table<K, V>,
        key: &K,
    ) -> Result<Option<Row<K, V>>, ApiError> {
        let key = table.key(key)?;
        let item = lock(&self.0.state).reads.get(&key).cloned().flatten();
        item.map(|item| table.row(&key, item)).transpose()
    }

    /// Has the commit read a row after the writes. [`Txn::row`] then shows what only the store knows, such as
    /// the end of the row.
    pub fn read_back<K: RowKey, V>(&self, table: &Table<K, V>, key: &K) {
        match table.key(key) {
            Ok(key) => lock(&self.0.state).read_back.push(key),
            Err(error) => self.write(Err(error)),
        }
    }

    /// The newest revision of the store that it has seen: that of its last read, or of its commit.
    pub fn revision(&self) -> Option<Revision> {
        lock(&self.0.state).revisions.map(|(_, newest)| newest)
    }

    /// Sets a row. If the key or the value is too large, the commit fails.
    pub fn set<K: RowKey, V>(&self, table: &Table<K, V>, key: &K, value: &V) {
        self.write(table.set(key, value));
    }

    /// Sets a row that ends after a time or with a lease.
    pub fn set_with_lifetime<K: RowKey, V>(
        &self,
        table: &Table<K, V>,
        key: &K,
        value: &V,
        lifetime: Lifetime,
    ) {
        let set = |key| Ok(WriteOperation::Set { key, value: table.encode(value)?, lifetime });
        self.write(table.key(key).and_then(set));
    }

    /// Deletes a row, whether or not it exists.
    pub fn delete<K: RowKey, V>(&self, table: &Table<K, V>, key: &K) {
        self.write(table.delete(key));
    }

    /// Adds a write that was prepared elsewhere. It replaces an earlier write of the same key.
    pub fn write(&self, write: Result<WriteOperation, ApiError>) {
        let mut state = lock(&self.0.state);
        match write {
            Ok(write) => drop(state.writes.insert(write.key().clone(), write)),
            Err(error) => drop(state.error.get_or_insert(error)),
        }
    }

    /// Commits only if a row that was read elsewhere still has its [`Row::revision`](crate::Row::revision).
    /// The revision 0 stands for an absent row.
    pub fn expect<K: RowKey, V>(&self, table: &Table<K, V>, key: &K, revision: Revision) {
        match table.key(key) {
            Ok(key) => self.require(written_at(key, revision)),
            Err(error) => self.write(Err(error)),
        }
    }

    /// Commits only if a further condition holds.
    pub fn require(&self, condition: Compare) {
        lock(&self.0.state).conditions.push(condition);
    }

    /// Lets the writes enlarge their rows while the disks are almost full. For the node's own progress, never
    /// for the data of users.
    pub fn allow_on_full_disk(&self) {
        lock(&self.0.state).is_allowed_on_full_disk = true;
    }

    /// Whether it has anything to commit.
    pub fn has_writes(&self) -> bool {
        let state = lock(&self.0.state);
        !state.writes.is_empty() || state.error.is_some()
    }

    /// `DISK_FULL` if the writes need space that the cluster lacks.
    pub(crate) fn check_disk_space(&self) -> Result<(), ApiError> {
        let state = lock(&self.0.state);
        let needs_space = !state.is_allowed_on_full_disk && state.grows();
        drop(state);
        let member = self.0.transactor.member.as_ref().filter(|_| needs_space);
        member.map_or(Ok(()), |member| member.check_disk_space())
    }

    /// Whether the rows that it has read existed together at some revision.
    pub(crate) async fn is_consistent(&self) -> Result<bool, ApiError> {
        let (keys, revisions): (Vec<_>, Vec<_>) = {
            let state = lock(&self.0.state);
            if state.revisions.is_none_or(|(oldest, newest)| oldest == newest) {
                return Ok(true);
            }
            state.reads.iter().map(|(key, item)| (key.clone(), written(item.as_ref()))).unzip()
        };
        let (items, _) = self.read(keys).await?;
        Ok(items.iter().map(|item| written(item.as_ref())).eq(revisions))
    }

    /// Commits the writes. `false` if a row has changed or a condition fails: nothing is written then.
    ///
    /// `TOO_LARGE` above 1,000 reads or 1,000 writes, and `DISK_FULL` if the writes enlarge their rows while
    /// the disks are almost full. After `TIMEOUT` it is unknown whether the writes happened.
    #[net_task::boxed]
    pub async fn commit(&self) -> Result<bool, ApiError> {
        self.check_disk_space()?;
        let transaction = {
            let state = lock(&self.0.state);
            state.error.clone().map_or(Ok(()), Err)?;
            let reads = state.reads.iter();
            let reads = reads.map(|(key, item)| written_at(key.clone(), written(item.as_ref())));
            let compares = reads.chain(state.conditions.iter().cloned()).collect();
            let writes = state.writes.values().cloned().map(TransactionOperation::from);
            let reads =
                state.read_back.iter().cloned().map(|key| TransactionOperation::Read { key });
            Transact { compares, ..Transact::always(writes.chain(reads)) }
        };
        if transaction.compares.len().max(transaction.then.len()) > MAX_BATCH_OPERATIONS {
            let text = format!("one change can read and write at most {MAX_BATCH_OPERATIONS} rows");
            return Err(ApiError::new(ErrorCode::TooLarge, text));
        }
        let result = self.0.transactor.store.transact(transaction).await?;
        if !result.is_success() {
            return Ok(false);
        }
        let state = &mut *lock(&self.0.state);
        state.revisions = Some((result.revision, result.revision));
        let items = result.outcomes.into_iter().filter_map(|outcome| match outcome {
            TransactionOutcome::Read { item } => Some(item),
            _ => None,
        });
        state.reads.extend(state.read_back.drain(..).zip(items));
        Ok(true)
    }
}
