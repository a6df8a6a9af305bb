//! Renames a file or a folder in a mount of keys, in one transaction.
//!
//! A folder that is too large for that gives `EXDEV`, as overlayfs does. `mv` then copies and deletes, and a
//! program that relies on an atomic rename learns that it got none.

use std::collections::HashMap;

use aspen_api::Revision;
use aspen_api::kv::{
    Compare, CompareTarget, Item, KeyValue, RangeTarget, Relation, ScanKeys, TransactionOperation,
    WriteOperation,
};
use aspen_api::limits::MAX_BATCH_OPERATIONS;
use fuser::Errno;
use fuser::asynchronous::Result;
use futures_util::future::try_join_all;

use super::Keys;
use super::attributes::{Attributes, Entry, now_ns, revision_of};
use super::path::KeyPath;
use super::store::unchanged;
use crate::limits::{MAX_ATTEMPTS, MAX_RENAMED_BYTES, MAX_RENAMED_KEYS};

/// Entries that are read at the same time.
const PARALLEL_READS: usize = 32;

#[derive(Default)]
struct Plan {
    compares: Vec<Compare>,
    steps: Vec<TransactionOperation>,
    /// The revisions of the moved keys.
    before: HashMap<KeyPath, Revision>,
    bytes: usize,
}

impl Plan {
    fn write(&mut self, writes: Vec<WriteOperation>) {
        self.steps.extend(writes.into_iter().map(Into::into));
    }

    fn compare(&mut self, folder: &KeyPath, relation: Relation, target: RangeTarget) -> Result<()> {
        let target = CompareTarget::Range { range: folder.range()?, target };
        self.compares.push(Compare { key: folder.key()?, relation, target });
        Ok(())
    }
}

impl Keys {
    pub(super) async fn rename(
        &self,
        from: &KeyPath,
        to: &KeyPath,
        may_replace: bool,
    ) -> Result<()> {
        if from == to {
            return Ok(());
        }
        let _guard = self.lock_tree().await?;
        let pending = self.inodes().pending_in(from);
        for ino in pending {
            self.save(ino).await?;
        }
        for _ in 0..MAX_ATTEMPTS {
            let source = self.or_local(from, self.store.read(from).await?).ok_or(Errno::ENOENT)?;
            let target = self.store.read(to).await?;
            if target.is_some() && !may_replace {
                return Err(Errno::EEXIST);
            }
            let mut plan = Plan { compares: self.store.guards(from, &source)?, ..Plan::default() };
            plan.write(self.store.delete(from)?);
            let replaced = target.and_then(|entry| entry.item);
            self.plan_entry(&mut plan, (from, to), source, replaced.as_ref()).await?;
            if from.is_folder {
                self.plan_contents(&mut plan, from, to).await?;
            } else {
                plan.compares.push(unchanged(to.key()?, revision_of(replaced.as_ref())));
            }
            if let Some(revision) = self.store.commit(plan.compares, plan.steps).await? {
                self.inodes().rename((from, to), &plan.before, revision);
                self.keep_emptied(from).await;
                return Ok(());
            }
        }
        Err(Errno::EBUSY)
    }

    /// Writes an entry under its new name. Editors save by renaming, so a replaced key keeps its lifetime
    /// unless the moved key has a lifetime.
    async fn plan_entry(
        &self,
        plan: &mut Plan,
        (from, to): (&KeyPath, &KeyPath),
        entry: Entry,
        replaced: Option<&Item>,
    ) -> Result<()> {
        let is_stored_folder = from.is_folder && entry.attributes_revision != Revision(0);
        if (is_stored_folder || entry.attributes.is_link) && self.store.attributes_key(to).is_none()
        {
            return Err(Errno::EACCES);
        }
        plan.before.insert(from.clone(), entry.revision());
        let ending =
            entry.item.as_ref().filter(|it| it.lease_id.is_some() || it.expires_at_ms.is_some());
        let lifetime = self.store.read_lifetime(ending.or(replaced)).await?;
        let attributes = Attributes { changed_ns: now_ns(), ..entry.attributes };
        let value = entry.item.map(|item| item.value);
        plan.bytes += value.as_ref().map_or(0, |value| value.len()) + attributes.xattr_bytes();
        plan.write(self.store.set(to, value, &attributes, lifetime)?);
        let fits = plan.bytes <= MAX_RENAMED_BYTES && plan.steps.len() <= MAX_BATCH_OPERATIONS;
        if fits { Ok(()) } else { Err(Errno::EXDEV) }
    }

    /// Moves everything within a folder.
    async fn plan_contents(&self, plan: &mut Plan, from: &KeyPath, to: &KeyPath) -> Result<()> {
        self.check_removable(to).await?;
        plan.compare(to, Relation::Equal, RangeTarget::Count { count: 0 })?;
        let keys = self.plan_deletion(plan, from, MAX_RENAMED_KEYS).await?;
        let mut paths: Vec<_> = keys.iter().map(|it| KeyPath::file(it.key.as_bytes())).collect();
        if self.store.writes_attributes {
            let folder = from.attributes_folder();
            let stored = self.plan_deletion(plan, &folder, 2 * MAX_RENAMED_KEYS);
            let stored = stored.await?.into_iter().filter_map(|it| KeyPath::of_attributes(&it.key));
            paths.extend(stored.filter(|path| path.is_folder && path != from));
        }
        for paths in paths.chunks(PARALLEL_READS) {
            let reads: Vec<_> = paths.iter().map(|path| self.store.read(path)).collect();
            for (path, entry) in paths.iter().zip(try_join_all(reads).await?) {
                // If a key is gone by now, a comparison fails.
                if let (Some(entry), Some(new)) = (entry, path.moved(from, to)) {
                    self.plan_entry(plan, (path, &new), entry, None).await?;
                }
            }
        }
        self.keep_ancestors(to).await
    }

    /// Lists all keys of a folder, and deletes them if they stay as they are.
    async fn plan_deletion(
        &self,
        plan: &mut Plan,
        folder: &KeyPath,
        most: u32,
    ) -> Result<Vec<KeyValue>> {
        let range = folder.range()?;
        let limit = Some(most + 1);
        let scan = ScanKeys { is_keys_only: true, limit, ..ScanKeys::newest(range.clone()) };
        let page = self.store.send(scan).await?;
        let count = page.entries.len() as u64;
        let revision = Revision(page.revision.0 + 1);
        if page.is_truncated() || count > u64::from(most) {
            return Err(Errno::EXDEV);
        }
        plan.compare(folder, Relation::Equal, RangeTarget::Count { count })?;
        plan.compare(folder, Relation::Less, RangeTarget::ModRevision { revision })?;
        plan.steps.push(TransactionOperation::DeleteRange { range, should_return_previous: false });
        Ok(page.entries)
    }
}
