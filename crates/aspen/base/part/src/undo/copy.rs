//! Copies rows from a backup into the store: rows that are things by themselves, and things with many rows.

use std::collections::BTreeMap;

use aspen_api::kv::{Compare, CompareTarget, Item, KeyValue, Relation, ScanKeys, WriteOperation};
use aspen_api::{ApiError, ErrorCode, Key, KeyRange, KeyValueStore, Prefix, Request, Revision};
use aspen_table::{AnyTable, KeyPart, PartRole, Table};
use bytes::Bytes;
use net_types::lock;

use super::{Live, Result, Undo, bad_name};

/// Rows of the store that are compared with the backup at once.
const COMPARED_ROWS: u32 = 500;

/// The id of a copy. Each attempt gets the same id, and so finds the rows of an interrupted one.
pub fn copied_id(id: u64, new_name: &str) -> u64 {
    let mut bytes = [0; 8];
    let mut hasher = blake3::Hasher::new();
    hasher.update(&id.to_le_bytes()).update(new_name.as_bytes()).finalize_xof().fill(&mut bytes);
    u64::from_le_bytes(bytes)
}

fn range_of(start: &str, is_prefix: bool) -> Result<KeyRange> {
    if is_prefix {
        Prefix::new(start.to_owned()).map(KeyRange::from).map_err(bad_name)
    } else {
        Key::new(start.to_owned()).map(|key| KeyRange::from(&key)).map_err(bad_name)
    }
}

/// A key that starts with `to` in place of `from`.
fn moved(key: &[u8], (from, to): (&str, &str)) -> Bytes {
    [to.as_bytes(), key.get(from.len()..).unwrap_or_default()].concat().into()
}

fn is_lasting(item: &Item) -> bool {
    item.lease_id.is_none() && item.expires_at_ms.is_none()
}

/// A write, and the revision that its row must have; 0 for an absent row.
type Write = (WriteOperation, Revision);

impl Undo {
    async fn commit(&self, writes: Vec<Write>) -> Result<()> {
        let txn = self.site.transactor().begin();
        for (write, revision) in writes {
            let target = CompareTarget::ModRevision { revision };
            txn.require(Compare { key: write.key().clone(), relation: Relation::Equal, target });
            txn.write(Ok(write));
        }
        if !self.wanted.is_dry_run && txn.has_writes() && !txn.commit().await? {
            let text = "another client has changed the same data during the restore; run the command again";
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        Ok(())
    }

    /// Writes rows with their blobs. Each comes with the revision that it replaces.
    async fn put(&self, rows: Vec<(KeyValue, Revision)>) -> Result<()> {
        let (rows, revisions): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
        self.saved.bring_blobs(&rows, false).await?;
        let writes = rows.into_iter().map(|row| WriteOperation::set(row.key, row.item.value));
        self.commit(writes.zip(revisions).collect()).await
    }

    /// Brings back the lost blobs of rows that the cluster still has. Returns their number.
    #[net_task::boxed]
    pub async fn repair(&self, rows: &[KeyValue]) -> Result<u64> {
        let count = self.saved.bring_blobs(rows, true).await?;
        lock(&self.restored).repaired_files += count;
        Ok(count)
    }

    /// Restores rows that are things by themselves. Their keys are `base` and a name. `names` has the name or
    /// prefix in the backup, and in the cluster. An empty `base` stands for plain keys.
    #[net_task::boxed]
    pub async fn copy_rows(&self, base: &str, names: (&str, &str), is_prefix: bool) -> Result<()> {
        let [from, to] = &[names.0, names.1].map(|name| format!("{base}{name}"));
        let target = range_of(to, is_prefix)?;
        let mut start = Bytes::copy_from_slice(target.start());
        let mut rest = Some(range_of(from, is_prefix)?);
        while let Some(page) = self.next_page(&mut rest).await? {
            let mut saved = BTreeMap::new();
            for row in page.into_iter().filter(|row| is_own(base, &row.key)) {
                let key = Key::new(moved(row.key.as_bytes(), (from, to))).map_err(bad_name)?;
                if !is_own(base, &key) {
                    return Err(bad_name(format!("{key} belongs to a service of the cluster")));
                }
                saved.insert(key, row.item);
            }
            // A misspelled name must not delete everything under it.
            if saved.is_empty() && lock(&self.restored).is_empty() {
                continue;
            }
            let end = rest.as_ref().map(|rest| moved(rest.start(), (from, to)));
            let end = end.or_else(|| target.end().map(Bytes::copy_from_slice));
            self.merge(base, KeyRange::new(start, end.clone()).map_err(bad_name)?, saved).await?;
            start = end.unwrap_or_default();
        }
        Ok(())
    }

    /// Compares a range of the store with the rows that the backup has for it, and writes the admitted rows.
    async fn merge(
        &self,
        base: &str,
        range: KeyRange,
        mut saved: BTreeMap<Key, Item>,
    ) -> Result<()> {
        let mut pairs = Vec::new();
        let mut next = Some(ScanKeys { limit: Some(COMPARED_ROWS), ..ScanKeys::newest(range) });
        while let Some(scan) = next {
            let page = self.site.store.scan(scan.clone()).await?;
            next = scan.next(&page);
            let mut newer = Vec::new();
            for KeyValue { key, item: live } in page.entries {
                match saved.remove(&key) {
                    Some(item) => {
                        let is_same = is_lasting(&live) && live.value == item.value;
                        let state = if is_same { Live::Same } else { Live::Different };
                        pairs.push((KeyValue { key, item }, state, live.mod_revision));
                    }
                    None if !is_own(base, &key) => {}
                    None if !is_lasting(&live) => lock(&self.restored).expiring += 1,
                    None => newer.push((WriteOperation::Delete { key }, live.mod_revision)),
                }
            }
            lock(&self.restored).newer += newer.len() as u64;
            if self.wanted.deletes {
                self.commit(newer).await?;
            }
        }
        pairs.extend(
            saved
                .into_iter()
                .map(|(key, item)| (KeyValue { key, item }, Live::Absent, Revision(0))),
        );
        let mut admitted = Vec::new();
        let mut same = Vec::new();
        for (row, live, revision) in pairs {
            if !is_lasting(&row.item) {
                lock(&self.restored).expiring += 1;
            } else if self.admit(&row.key.as_bytes()[base.len()..], live) {
                admitted.push((row, revision));
            } else if live == Live::Same {
                same.push(row);
            }
        }
        self.repair(&same).await?;
        self.put(admitted).await
    }

    /// Restores the wanted things whose tables are declared with [`Table::part_of`]. `rename` gives a root its
    /// new name, and its ids from [`copied_id`]. A thing that exists only gets its lost blobs back.
    pub async fn copy_things<K: KeyPart + PartialEq, V>(
        &self,
        roots: &Table<K, V>,
        rename: fn(&K, V) -> Result<V>,
    ) -> Result<()> {
        self.reject_delete()?;
        for (name, new_name, root) in self.named(roots).await? {
            let old = roots.aliases_of(&roots.key(&name)?, roots.encode(&root)?);
            let root = if name == new_name { root } else { rename(&new_name, root)? };
            let key = roots.key(&new_name)?;
            let value = roots.encode(&root)?;
            let ids = old.into_iter().zip(roots.aliases_of(&key, value.clone()));
            let ids = ids.map(|((old, _), (new, _))| (old, new)).collect();
            self.copy_thing(new_name.to_string(), WriteOperation::set(key, value), ids).await?;
        }
        Ok(())
    }

    /// How the keys of the tables with a role begin, for the kind that is being restored.
    fn prefixes(&self, role: PartRole) -> Vec<&'static str> {
        let tables = self.site.tables.all().iter();
        let tables = tables.filter(|table| table.owner() == Some((&self.wanted.kind, role)));
        tables.map(|table| table.prefix()).collect()
    }

    /// `ids` has each id in the backup with the id in the cluster.
    #[net_task::boxed]
    async fn copy_thing(
        &self,
        name: String,
        root: WriteOperation,
        ids: BTreeMap<String, String>,
    ) -> Result<()> {
        let store = &self.site.store;
        let exists = store.get(root.key().clone()).await?.item.is_some();
        let mut contents = Vec::new();
        for (old, new) in &ids {
            for prefix in self.prefixes(PartRole::Contents) {
                contents.push([old, new].map(|id| format!("{prefix}{id}/")));
            }
            for prefix in self.prefixes(PartRole::Removal) {
                // The system would delete the restored rows too.
                let mark = Key::new(format!("{prefix}{new}")).map_err(bad_name)?;
                while !exists && store.get(mark.clone()).await?.item.is_some() {
                    tokio::time::sleep(core::time::Duration::from_millis(200)).await;
                }
            }
        }
        if exists {
            let mut repaired = 0;
            for [from, to] in &contents {
                repaired += self.repair_range((from, to)).await?;
            }
            self.admit(name, if repaired > 0 { Live::Same } else { Live::Protected });
        } else if self.admit(name, Live::Absent) {
            for [from, to] in &contents {
                self.replace_range((from, to)).await?;
            }
            // The root comes last, so the thing exists only with all its contents.
            self.commit(vec![(root, Revision(0))]).await?;
        }
        Ok(())
    }

    async fn replace_range(&self, (from, to): (&str, &str)) -> Result<()> {
        // An interrupted restore may have left the rows of another backup.
        self.site.store.delete_all(range_of(to, true)?).await?;
        let mut rest = Some(range_of(from, true)?);
        while let Some(page) = self.next_page(&mut rest).await? {
            let mut rows = Vec::new();
            for row in page.into_iter().filter(|row| is_lasting(&row.item)) {
                let key = Key::new(moved(row.key.as_bytes(), (from, to))).map_err(bad_name)?;
                rows.push((KeyValue { key, ..row }, Revision(0)));
            }
            self.put(rows).await?;
        }
        Ok(())
    }

    /// Brings back the lost blobs of the rows that are under one prefix in the backup, and unchanged under
    /// another prefix in the store. Returns their number.
    #[net_task::boxed]
    pub async fn repair_range(&self, prefixes: (&str, &str)) -> Result<u64> {
        let mut tables = self.site.tables.all().iter();
        let has_blobs =
            tables.any(|it| prefixes.0.starts_with(it.prefix()) && it.blob_name().is_some());
        let mut rest = Some(range_of(prefixes.0, true)?).filter(|_| has_blobs);
        let mut count = 0;
        while let Some(page) = self.next_page(&mut rest).await? {
            let mut same = Vec::new();
            for row in page {
                let key = Key::new(moved(row.key.as_bytes(), prefixes)).map_err(bad_name)?;
                let live = self.site.store.get(key).await?.item;
                same.extend(live.is_some_and(|live| live.value == row.item.value).then_some(row));
            }
            count += self.repair(&same).await?;
        }
        Ok(count)
    }
}

/// A range of plain keys may contain the rows of systems.
fn is_own(base: &str, key: &Key) -> bool {
    let is_reserved = |prefix: &&str| key.as_bytes().starts_with(prefix.as_bytes());
    !base.is_empty() || !aspen_api::RESERVED_PREFIXES.iter().any(is_reserved)
}
