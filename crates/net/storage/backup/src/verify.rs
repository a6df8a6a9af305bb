//! Reads every file of an archive, names the damaged ones, and says which backups can be restored.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::stream::iter;
use futures_util::{StreamExt, TryStreamExt};
use net_types::Progress;
use serde::Serialize;

use crate::archive::{CONFIG, MANIFESTS};
use crate::index::{Address, Index};
use crate::lock::Lock;
use crate::reachability::Reachability;
use crate::{Archive, BackupError, Result};

/// Packs that are in memory at once.
const PARALLEL_PACKS: usize = 4;

/// A file that is missing or changed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Damage {
    /// Its name in the archive.
    pub file: String,
    /// `missing` or `damaged`.
    pub problem: &'static str,
}

/// The result of [`Archive::verify`].
#[derive(Clone, Debug, Default)]
pub struct Verified {
    /// The id of each backup, oldest first, and whether it can be restored.
    pub backups: Vec<(String, bool)>,
    /// The backups that were made with gaps.
    pub incomplete: Vec<String>,
    /// The files that are not as they were written.
    pub damage: Vec<Damage>,
    /// Bytes that were read.
    pub bytes: u64,
}

fn damage(file: String, exists: bool) -> Damage {
    Damage { file, problem: if exists { "damaged" } else { "missing" } }
}

/// The damaged chunks of a pack, and whether its file is as it was written.
async fn check_pack(
    index: Arc<Index>,
    number: u32,
    progress: &Progress,
) -> Result<(Vec<Address>, bool)> {
    let pack = &index.packs[number as usize];
    let file = index.archive.objects.get(&pack.name(), 0..pack.expected_bytes() + 1).await?;
    progress.done.fetch_add(pack.bytes.unwrap_or(0), Ordering::Relaxed);
    let check = move || {
        let pack = &index.packs[number as usize];
        let key = &index.archive.key;
        let file = file.unwrap_or_default();
        let cipher = key.cipher(&pack.name(), &[]);
        let is_damaged = |address: &Address| {
            let slot = index.slot(*address);
            let sealed = file.get(slot.offset as usize..(slot.offset + slot.len) as usize);
            sealed
                .and_then(|it| cipher.open(slot.offset.into(), &slot.hash.0, it.to_vec()))
                .is_none()
        };
        let damaged: Vec<_> =
            (0..pack.slots.len() as u32).map(|at| (number, at)).filter(is_damaged).collect();
        let has_list =
            file.len() as u64 == pack.expected_bytes() && pack.list_in(key, &file).is_some();
        let is_sound = has_list && damaged.is_empty();
        (damaged, is_sound)
    };
    Ok(net_task::spawn_blocking(check).await?)
}

/// What a check has found, for a repair.
struct Findings {
    index: Arc<Index>,
    damaged: HashSet<Address>,
    /// The numbers of the packs whose file or index file is bad.
    packs: Vec<u32>,
    verified: Verified,
}

impl Archive {
    async fn check(&self, progress: &Progress, is_alone: bool) -> Result<Findings> {
        // Before the index, which then has the chunks of all these backups.
        let backups = self.list().await?;
        let index = Arc::new(Index::load(self).await?);
        let bytes = index.packs.iter().filter_map(|pack| pack.bytes).sum();
        progress.total.store(bytes, Ordering::Relaxed);
        let checks = iter(0..index.packs.len() as u32)
            .map(|number| check_pack(index.clone(), number, progress));
        let checks: Vec<_> = checks.buffered(PARALLEL_PACKS).try_collect().await?;
        let damaged = checks.iter().flat_map(|(damaged, _)| damaged).copied().collect();
        let reach = Reachability::new(&index, &damaged);
        let mut verified = Verified { bytes, ..Verified::default() };
        for (id, manifest) in backups {
            let is_whole = matches!(&manifest, Some(manifest) if reach.is_whole(manifest).await?);
            let copies = self.check_copies(&id, is_alone).await?;
            // It may have been removed meanwhile.
            if let Some(copies) = copies {
                verified.damage.extend(copies);
                verified.incomplete.extend(manifest.filter(|it| it.gap_count > 0).map(|it| it.id));
                verified.backups.push((id, is_whole));
            }
        }
        let needed = reach.needed();
        let mut packs = Vec::new();
        for ((number, pack), (_, is_sound)) in (0..).zip(&index.packs).zip(checks) {
            // A backup that was killed leaves a pack without an index file, which no backup relies on.
            let is_relied_on = |hash| needed.contains(hash) && index.reliable_kind(hash).is_none();
            let lacks_index = !pack.is_indexed
                && (pack.has_index || pack.slots.iter().any(|slot| is_relied_on(&slot.hash)));
            verified.damage.extend(lacks_index.then(|| damage(pack.index_name(), pack.has_index)));
            verified.damage.extend((!is_sound).then(|| damage(pack.name(), pack.bytes.is_some())));
            packs.extend((lacks_index || !is_sound).then_some(number));
        }
        let config = self.read(CONFIG).await?;
        if config != Some(self.config()) {
            verified.damage.push(damage(CONFIG.to_owned(), config.is_some()));
        }
        verified.damage.sort();
        Ok(Findings { index, damaged, packs, verified })
    }

    /// The bad copies of a manifest; `None` if it has no file.
    async fn check_copies(&self, id: &str, is_alone: bool) -> Result<Option<Vec<Damage>>> {
        let mut found = Vec::new();
        let mut files = 0;
        for name in MANIFESTS.map(|folder| format!("{folder}/{id}")) {
            let file = self.read(&name).await?;
            files += usize::from(file.is_some());
            match file.map(|file| self.key.open(&name, &file)) {
                Some(Some(_)) => {}
                // Another process may be between the two copies.
                None if !is_alone && self.lock_names().await?.len() > 1 => {}
                opened => found.push(damage(name, opened.is_some())),
            }
        }
        Ok((files > 0).then_some(found))
    }

    /// Reads all files. It changes no backup.
    #[net_task::boxed]
    pub async fn verify(&self, progress: &Progress) -> Result<Verified> {
        let lock = self.lock_to_read().await;
        let found = self.check(progress, false).await;
        if let Some(lock) = lock {
            lock.release().await;
        }
        Ok(found?.verified)
    }

    /// Verifies, and writes damaged files again from the sound parts of the archive. Damaged chunks are
    /// dropped, so that the next backup stores them again. Returns the findings from before the repair.
    #[net_task::boxed]
    pub async fn repair(&self, progress: &Progress) -> Result<Verified> {
        let busy =
            || BackupError::Interrupted(format!("another process uses {self}; try again later"));
        let lock = self.lock_exclusive().await?.ok_or_else(busy)?;
        let repaired = self.repair_with(&lock, progress).await;
        lock.release().await;
        repaired
    }

    async fn repair_with(&self, lock: &Lock, progress: &Progress) -> Result<Verified> {
        let Findings { index, damaged, packs, verified } = self.check(progress, true).await?;
        let slots = |pack: &u32| {
            (0..index.packs[*pack as usize].slots.len() as u32).zip(std::iter::repeat(*pack))
        };
        let sound = packs.iter().flat_map(slots).map(|(at, pack)| (pack, at));
        crate::prune::rewrite(&index, sound.filter(|it| !damaged.contains(it)).collect()).await?;
        // A pack without a list may have the chunks that a backup lacks. A copy of its index file opens it
        // again.
        let are_whole = verified.backups.iter().all(|(_, is_whole)| *is_whole);
        for pack in packs.into_iter().map(|number| &index.packs[number as usize]) {
            if are_whole || !pack.slots.is_empty() {
                self.delete_pack(lock, pack).await?;
            }
        }
        for Damage { file, .. } in &verified.damage {
            match file.split_once('/') {
                None => self.objects.put(CONFIG, self.config().into()).await?,
                Some((folder, id)) if MANIFESTS.contains(&folder) => {
                    if let Some(manifest) = self.manifest(id).await? {
                        self.write_manifest(&manifest).await?;
                    }
                }
                Some(_) => {}
            }
        }
        Ok(verified)
    }
}
