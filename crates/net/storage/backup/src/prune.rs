//! Frees the space of chunks that no backup needs.
//!
//! Invariants: a chunk that is needed has a durable new copy before its pack is deleted; nothing is deleted
//! while a backup is damaged, since its needs are unknown.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::StreamExt;
use futures_util::stream::iter;
use net_blobs::BlobHash;

use crate::index::{Address, Index, Pack};
use crate::limits::PARALLEL_PIECES;
use crate::lock::Lock;
use crate::reachability::Reachability;
use crate::writer::Writer;
use crate::{Archive, BackupError, Manifest, Result};

/// A pack is written again once more than one part in so many is unused.
const UNUSED_DIVISOR: u64 = 5;

/// The result of [`Archive::prune`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pruned {
    /// So many bytes were freed.
    Freed(u64),
    /// Another process uses the archive. The next removal frees the space.
    Busy,
}

/// The backups before the newest `count` complete ones, in a list that has the oldest first. `new` is the
/// newest, whatever the clocks said. None if it has gaps: older backups have the data that it lacks.
pub(crate) fn surplus(all: Vec<Manifest>, new: &Manifest, count: usize) -> Vec<String> {
    let alike = all.into_iter().rev().filter(|it| {
        it.id != new.id && (&it.origin, it.is_scheduled) == (&new.origin, new.is_scheduled)
    });
    let mut kept = 1;
    let is_kept = |it: &Manifest| {
        let is_kept = new.gap_count > 0 || kept < count;
        kept += usize::from(it.gap_count == 0);
        is_kept
    };
    alike.skip_while(is_kept).map(|it| it.id).collect()
}

/// The copies of chunks that stay: one of each needed chunk.
async fn chosen(index: &Index, needed: HashSet<BlobHash>) -> Result<HashSet<Address>> {
    let mut chosen = HashSet::new();
    for hash in needed {
        match index.addresses(&hash)[..] {
            [only] => chosen.extend([only]),
            // The copy that goes may be the only sound one.
            _ => chosen.extend(index.find(&hash).await?.map(|(address, _)| address)),
        }
    }
    Ok(chosen)
}

/// Copies chunks into new packs. Returns the bytes that were written.
pub(crate) async fn rewrite(index: &Arc<Index>, chunks: Vec<Address>) -> Result<u64> {
    let writer = Writer::new(index.clone());
    let read =
        |address| async move { (index.slot(address), address, index.read_at(address).await) };
    let mut chunks = iter(chunks).map(read).buffered(PARALLEL_PIECES);
    while let Some((slot, (pack, _), bytes)) = chunks.next().await {
        let damaged =
            || BackupError::Damaged(format!("{} is damaged", index.packs[pack as usize].name()));
        writer.add(slot.hash, slot.is_node, bytes?.ok_or_else(damaged)?).await?;
    }
    writer.flush().await?;
    Ok(writer.added_bytes.load(Ordering::Relaxed))
}

impl Archive {
    /// Deletes a pack. A backup that begins after the lock was broken relies on it only if it finds the index
    /// file, and then the second check fails.
    pub(crate) async fn delete_pack(&self, lock: &Lock, pack: &Pack) -> Result<()> {
        lock.check().await?;
        self.objects.delete(&pack.index_name()).await?;
        lock.check().await?;
        Ok(self.objects.delete(&pack.name()).await?)
    }

    /// Deletes the data that no backup needs. Backups that begin meanwhile wait.
    #[net_task::boxed]
    pub async fn prune(&self) -> Result<Pruned> {
        let Some(lock) = self.lock_exclusive().await? else { return Ok(Pruned::Busy) };
        let freed = self.prune_with(&lock).await;
        lock.release().await;
        freed.map(Pruned::Freed)
    }

    /// Removes the backups before the newest `count` complete ones that are like `new`: of its origin, and
    /// scheduled or not. Then prunes. Returns the ids of the removed backups.
    #[net_task::boxed]
    pub async fn keep(&self, new: &Manifest, count: usize) -> Result<(Vec<String>, Pruned)> {
        let all = self.list().await?.into_iter().filter_map(|(_, manifest)| manifest);
        let removed = surplus(all.collect(), new, count);
        self.remove(&removed).await?;
        Ok((removed, self.prune().await?))
    }

    async fn needed(&self, index: &Index) -> Result<HashSet<BlobHash>> {
        let none = HashSet::new();
        let reach = Reachability::new(index, &none);
        for (id, manifest) in self.list().await? {
            if !matches!(manifest, Some(manifest) if reach.is_whole(&manifest).await?) {
                return Err(BackupError::Damaged(format!(
                    "no space is freed while the backup {id} is damaged; repair or remove it"
                )));
            }
        }
        Ok(reach.needed())
    }

    async fn prune_with(&self, lock: &Lock) -> Result<u64> {
        let index = Arc::new(Index::load(self).await?);
        let chosen = chosen(&index, self.needed(&index).await?).await?;
        let mut freed = 0;
        let mut sparse = Vec::new();
        let mut moved = Vec::new();
        for file in &index.unfinished {
            self.objects.delete(&file.name).await?;
            freed += file.bytes;
        }
        for (number, pack) in (0..).zip(&index.packs) {
            let all = (0..pack.slots.len() as u32).map(|at| (number, at));
            let (used, unused): (Vec<Address>, Vec<Address>) =
                all.partition(|it| chosen.contains(it));
            let unused: u64 = unused.into_iter().map(|it| u64::from(index.slot(it).len)).sum();
            if used.is_empty() {
                // These come first: they free space for the copies below.
                self.delete_pack(lock, pack).await?;
                freed += pack.bytes.unwrap_or(0);
            } else if !pack.is_whole() || unused * UNUSED_DIVISOR > pack.expected_bytes() {
                sparse.push(pack);
                moved.extend(used);
            }
        }
        let written = rewrite(&index, moved).await?;
        for pack in sparse {
            self.delete_pack(lock, pack).await?;
            freed += pack.bytes.unwrap_or(0);
        }
        Ok(freed.saturating_sub(written))
    }
}
