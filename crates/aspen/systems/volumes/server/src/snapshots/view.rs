//! Reads the folder `.snapshots` and everything below it.
//!
//! Invariants: a reader looks at the live table before the old table, so it cannot miss a row that moves; it
//! checks afterwards that the snapshot still exists, so it never takes a swept row for a hole or a missing
//! name.

use std::collections::BTreeMap;

use aspen_api::{ApiError, Key};
use aspen_table::{AnyStore, Hex, Txn};
use aspen_volumes::limits::{LIVE_INODE_BITS, MAX_LISTED_ENTRIES};
use aspen_volumes::*;
use bytes::Bytes;

use super::tag_of;
use crate::history::{History, LiveKey};
use crate::rows::*;
use crate::{READS, Volumes};

type Result<T> = core::result::Result<T, ApiError>;

/// The number that a live inode has in a snapshot.
fn tagged(generation: u64, inode: u64) -> u64 {
    (tag_of(generation) << LIVE_INODE_BITS) | inode
}

fn untagged(inode: u64) -> Hex {
    Hex(inode % (1 << LIVE_INODE_BITS))
}

/// The rows of one snapshot.
struct View<'v> {
    store: &'v AnyStore,
    /// Caches live rows. It is never committed, and has no row from before the snapshot.
    txn: Txn,
    id: Hex,
    generation: u64,
}

async fn generation_of(store: &AnyStore, id: Hex, tag: u64) -> Result<u64> {
    let row = SNAPSHOT_GENERATIONS.get_with(store, &(id, Hex(tag)), READS).await?;
    Ok(row.ok_or(Fault::Gone)?.value)
}

impl View<'_> {
    /// Passes a result on if the snapshot still exists.
    async fn confirm<T>(&self, result: T) -> Result<T> {
        let now = generation_of(self.store, self.id, tag_of(self.generation)).await?;
        Fault::Gone.unless(now == self.generation).map(|()| result)
    }

    async fn get<K: LiveKey, V>(&self, history: &History<K, V>, key: &K) -> Result<Option<V>> {
        let live = self.txn.get(&history.live, key).await?;
        if let Some(unchanged) = live.filter(|row| row.generation <= self.generation) {
            return Ok(Some(unchanged.value));
        }
        let later = history.old.scan().from(&key.old(self.generation)).before(&key.old(u64::MAX));
        let first = later.limit(1).consistency(READS).page(self.store).await?.complete()?.pop();
        let seen = first.filter(|row| row.value.generation <= self.generation);
        Ok(seen.map(|row| row.value.value))
    }

    async fn inode(&self, number: u64) -> Result<Inode> {
        let inode = self.get(&INODES, &(self.id, untagged(number))).await?;
        // A file that was open without a name is no part of the snapshot.
        let inode = inode.filter(|inode| inode.links > 0).ok_or(Fault::Gone)?;
        Ok(Inode { number: tagged(self.generation, inode.number), ..inode })
    }

    /// The next entries of a folder. The first [`MAX_LISTED_ENTRIES`] are complete, and any further entry only
    /// shows that more follow.
    async fn entries(&self, folder: Hex, mut after: Option<Named>) -> Result<BTreeMap<Key, u64>> {
        let folder = &(self.id, folder);
        let mut found = BTreeMap::new();
        loop {
            let live = ENTRIES.live.scan().under(folder).continuing(after.as_ref());
            let page =
                live.limit(MAX_LISTED_ENTRIES + 1).consistency(READS).page(self.store).await?;
            let end = page.next.clone();
            // Both tables advance together, or each page could scan all of one table.
            let start = after.map(|after| after.old(u64::MAX));
            let mut old = ENTRIES.old.scan().under(folder).continuing(start.as_ref());
            if let Some(end) = &end {
                old = old.before(&end.old(u64::MAX));
            }
            old = old.limit(MAX_LISTED_ENTRIES + 1).consistency(READS);
            while found.len() <= MAX_LISTED_ENTRIES
                && let Some(versions) = old.next_page(self.store).await?
            {
                for row in versions.complete()? {
                    let (.., name, Hex(last)) = row.key;
                    if (row.value.generation..=last).contains(&self.generation) {
                        found.insert(name, row.value.value);
                    }
                }
            }
            let mut unchanged = page.complete()?;
            unchanged.retain(|row| row.value.generation <= self.generation);
            found.extend(unchanged.into_iter().map(|row| (row.key.2, row.value.value)));
            if found.len() > MAX_LISTED_ENTRIES || end.is_none() {
                return Ok(found);
            }
            after = end;
        }
    }

    async fn folder(&self, number: u64, after: Option<Named>) -> Result<FolderPage> {
        let folder = self.inode(number).await?;
        Fault::NotFolder.unless(folder.is_folder())?;
        let parent = self.get(&PARENTS, &(self.id, untagged(number))).await?;
        let parent = parent.map_or(SNAPSHOTS_FOLDER, |parent| tagged(self.generation, parent));
        let entries = self.entries(untagged(number), after).await?;
        let has_more = entries.len() > MAX_LISTED_ENTRIES;
        let entries: Vec<_> = entries.into_iter().take(MAX_LISTED_ENTRIES).collect();
        let keys = entries.iter().map(|(_, inode)| INODES.live.key(&(self.id, Hex(*inode))));
        let keys = keys.collect::<Result<_>>()?;
        self.txn.load(keys).await?;
        let mut children = Vec::new();
        for (name, inode) in entries {
            let name = Bytes::copy_from_slice(name.as_bytes());
            children.push(Child { name, inode: self.inode(inode).await? });
        }
        Ok(FolderPage { folder, parent, children, has_more })
    }
}

/// Reads the inodes and entries of one volume that are [`is_in_snapshots`].
pub(crate) struct SnapshotReader<'r> {
    pub(crate) volumes: &'r Volumes,
    pub(crate) rows: &'r Rows,
}

impl SnapshotReader<'_> {
    /// The snapshot that an inode belongs to.
    async fn view(&self, inode: u64) -> Result<View<'_>> {
        let store = &self.volumes.site.store;
        let id = self.rows.id;
        let generation = generation_of(store, id, inode >> LIVE_INODE_BITS).await?;
        Ok(View { store, txn: self.volumes.transactor().begin(), id, generation })
    }

    /// The folder `.snapshots`, which has no row.
    fn top_folder(&self) -> Inode {
        let created = Timestamp { seconds: self.rows.volume.created_at_ms / 1_000, nanos: 0 };
        let new = NewInode::plain(FileKind::Folder, 0o555, (0, 0));
        let inode = Inode::new(SNAPSHOTS_FOLDER, new, created);
        let size = self.rows.volume.snapshots;
        Inode { size, links: inode.links.saturating_add(size as u32), ..inode }
    }

    /// The number of the inode with a name.
    pub(crate) async fn find(&self, entry: &Entry) -> Result<Option<u64>> {
        let (id, _, name) = self.rows.entry_key(entry)?;
        if entry.folder == ROOT {
            return Ok(Some(SNAPSHOTS_FOLDER));
        }
        if entry.folder == SNAPSHOTS_FOLDER {
            let key = (id, String::from_utf8_lossy(&entry.name).into_owned());
            let snapshot = self.rows.txn.get(&SNAPSHOTS, &key).await?;
            return Ok(snapshot.map(|snapshot| tagged(snapshot.generation, ROOT)));
        }
        let view = self.view(entry.folder).await?;
        let inode = view.get(&ENTRIES, &(id, untagged(entry.folder), name)).await?;
        view.confirm(inode.map(|inode| tagged(view.generation, inode))).await
    }

    /// An inode, and its chunk with an index.
    pub(crate) async fn inode(&self, number: u64, index: Option<u64>) -> Result<(Inode, Chunk)> {
        if number == SNAPSHOTS_FOLDER {
            return Ok((self.top_folder(), Chunk::default()));
        }
        let view = self.view(number).await?;
        let inode = view.inode(number).await?;
        let chunk = match index {
            Some(index) => view.get(&CHUNKS, &(view.id, untagged(number), Hex(index))).await?,
            None => None,
        };
        view.confirm((inode, chunk.unwrap_or_default())).await
    }

    pub(crate) async fn xattrs(&self, number: u64) -> Result<Xattrs> {
        if number == SNAPSHOTS_FOLDER {
            return Ok(Xattrs::default());
        }
        let view = self.view(number).await?;
        let xattrs = view.get(&XATTRS, &(view.id, untagged(number))).await?;
        view.confirm(xattrs.unwrap_or_default()).await
    }

    pub(crate) async fn folder(&self, number: u64, after: Option<Bytes>) -> Result<FolderPage> {
        if number == SNAPSHOTS_FOLDER {
            return self.list_snapshots(after).await;
        }
        let folder = untagged(number).0;
        let after = after.map(|name| self.rows.entry_key(&Entry { folder, name })).transpose()?;
        let view = self.view(number).await?;
        let page = view.folder(number, after).await?;
        view.confirm(page).await
    }

    async fn list_snapshots(&self, after: Option<Bytes>) -> Result<FolderPage> {
        let id = self.rows.id;
        let after = after.map(|name| (id, String::from_utf8_lossy(&name).into_owned()));
        let scan = SNAPSHOTS.scan().under(&id).continuing(after.as_ref()).consistency(READS);
        let page = scan.limit(MAX_LISTED_ENTRIES).page(&self.volumes.site.store).await?;
        let has_more = page.next.is_some();
        let mut children = Vec::new();
        for row in page.complete()? {
            match self.inode(tagged(row.value.generation, ROOT), None).await {
                Ok((inode, _)) => children.push(Child { name: row.value.name.into(), inode }),
                // The snapshot was removed after the scan.
                Err(error) if Fault::of(&error) == Some(Fault::Gone) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(FolderPage { folder: self.top_folder(), parent: ROOT, children, has_more })
    }
}
