//! Background maintenance: optimizes caches, combines small packs, and deletes the data of removed
//! repositories.

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use aspen_api::kv::Consistency;
use aspen_api::{ErrorCode, KeyValueStore};
use aspen_blobs::Hold;
use aspen_forge::RepoName;
use aspen_forge::limits::MAX_REPOS;
use aspen_table::Hex;
use net_types::lock;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::cache::{self, Position};
use crate::edit::{Edit, too_many_conflicts};
use crate::limits::{
    GIT_PACK_TIME, MAX_CACHED_PACKS, MAX_COMBINED_BYTES, MAX_EDIT_ATTEMPTS,
    MAX_REFS_PER_TRANSACTION, PUSHES_PER_COMBINATION,
};
use crate::quarantine::Quarantine;
use crate::rows::{self, PACKS, PackRow, REMOVED, RepoRow};
use crate::{ApiResult, Forge, file_error, on_disk, random, unavailable};

/// Time between two looks for the caches of removed repositories.
const EVICTION_INTERVAL: Duration = Duration::from_secs(600);
/// New bytes from which on the index of a cache's commits is brought up to date at once.
const LARGE_CHANGE_BYTES: u64 = 256 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MaintenanceTask {
    /// Merge the packs of the cache, and index its commits.
    Repack,
    /// Replace many packs of the cluster with one.
    Combine,
}

/// The chores that wait; each at most once for a repository.
#[derive(Default)]
pub(crate) struct MaintenanceQueue {
    queue: Mutex<VecDeque<(MaintenanceTask, RepoName)>>,
    added: Notify,
}

impl MaintenanceQueue {
    fn add(&self, chore: MaintenanceTask, name: &RepoName) {
        let mut queue = lock(&self.queue);
        let chore = (chore, name.clone());
        if queue.len() < MAX_REPOS && !queue.contains(&chore) {
            queue.push_back(chore);
            self.added.notify_one();
        }
    }

    /// A cache has got so many bytes, and has so many packs now.
    pub(crate) fn after_change(&self, name: &RepoName, packs: usize, bytes: u64) {
        if packs > MAX_CACHED_PACKS || bytes >= LARGE_CHANGE_BYTES {
            self.add(MaintenanceTask::Repack, name);
        }
    }

    /// This node has added the newest pack of a repository.
    pub(crate) fn after_pack(&self, row: &RepoRow) {
        if row.last_pack.is_multiple_of(PUSHES_PER_COMBINATION) {
            self.add(MaintenanceTask::Combine, &row.repo.name);
        }
    }
}

/// All work of the forge in the background.
pub(crate) async fn run(forge: Arc<Forge>) {
    let chores = async {
        loop {
            let next = lock(&forge.chores.queue).pop_front();
            let done = match &next {
                Some((MaintenanceTask::Repack, name)) => repack(&forge, name).await,
                Some((MaintenanceTask::Combine, name)) => combine(&forge, name).await,
                None => {
                    forge.chores.added.notified().await;
                    continue;
                }
            };
            if let Err(error) = done.or_else(ignore_removal) {
                tracing::warn!(%error, chore = ?next, "the upkeep of a repository failed");
            }
        }
    };
    let evictions = async {
        let mut removed = REMOVED.watch(&forge.site.store).consistency(Consistency::Stale);
        loop {
            if let Err(error) = evict(&forge).await {
                tracing::debug!(%error, "cannot look for the caches of removed repositories");
            }
            // Many removals cause one search.
            sleep(Duration::from_secs(1)).await;
            let _ = tokio::time::timeout(EVICTION_INTERVAL, removed.changed()).await;
        }
    };
    let removals = forge.site.while_leading(|_| async {
        let mut watch = REMOVED.watch(&forge.site.store);
        loop {
            watch.changed().await;
            while let Err(error) = delete_removed(&forge).await {
                tracing::debug!(%error, "cannot delete the rows of removed repositories");
                sleep(Duration::from_secs(1)).await;
            }
        }
    });
    tokio::join!(chores, evictions, removals, crate::scrub::run(&forge));
}

fn ignore_removal(error: aspen_api::ApiError) -> ApiResult<()> {
    if error.code == ErrorCode::NotFound { Ok(()) } else { Err(error) }
}

/// Neither command drops an object, and readers go on meanwhile.
async fn repack(forge: &Arc<Forge>, name: &RepoName) -> ApiResult<()> {
    let open = forge.open(name).await?;
    // A git that was killed leaves its lock, and no other one writes this index.
    let _ =
        fs::remove_file(open.git.folder.join("objects/info/commit-graphs/commit-graph-chain.lock"));
    let graph =
        ["commit-graph", "write", "--reachable", "--split", "--changed-paths", "--no-progress"];
    let indexed = open.git.call(graph).within(GIT_PACK_TIME).bytes().await;
    crate::quarantine::check_disk_space(&open.git.folder, open.repo.bytes).map_err(file_error)?;
    let repack = open.git.call(["repack", "-d", "-q", "--geometric=2"]);
    repack.for_packs().bytes().await.and(indexed).map(drop)
}

/// The newest packs that are worth combining. A pack that is larger than all later ones together stays, so each
/// byte is rewritten only a few times.
fn to_combine(packs: &[(u64, PackRow)]) -> &[(u64, PackRow)] {
    let mut start = packs.len();
    let mut later = 0;
    for (index, (_, pack)) in packs.iter().enumerate().rev().take(MAX_REFS_PER_TRANSACTION) {
        if later + pack.bytes > MAX_COMBINED_BYTES {
            break;
        }
        if pack.bytes <= later {
            start = index;
        }
        later += pack.bytes;
    }
    &packs[start..]
}

/// The ids in pack indexes of version 2 (`gitformat-pack`).
fn object_ids(indexes: &[PathBuf]) -> io::Result<BTreeSet<Vec<u8>>> {
    const IDS: usize = 8 + 256 * 4;
    let mut ids = BTreeSet::new();
    for index in indexes {
        let bytes = fs::read(index)?;
        let count = bytes.get(IDS - 4..IDS).filter(|_| bytes.starts_with(b"\xfftOc\0\0\0\x02"));
        let count = count.and_then(|count| count.try_into().ok()).map(u32::from_be_bytes);
        let all = count.and_then(|count| bytes.get(IDS..IDS + 20 * count as usize));
        ids.extend(all.ok_or(io::ErrorKind::InvalidData)?.chunks(20).map(<[u8]>::to_vec));
    }
    Ok(ids)
}

/// Combines the newest packs into a single pack, which gets the sequence number of the last. A cache with all
/// the old packs needs nothing, and any other cache fetches the combined pack.
pub(crate) async fn combine(forge: &Arc<Forge>, name: &RepoName) -> ApiResult<()> {
    let edit = Edit::begin(forge, name, random()).await?;
    let git = edit.sync().await?;
    let id = edit.row.repo.content_id;
    let store = &forge.site.store;
    let all = rows::packs_after(store, (id, 0), Some(edit.revision())).await?;
    drop(edit);
    let old = to_combine(&all);
    let [(first, _), .., (last, _)] = *old else { return Ok(()) };
    let (new, hold) = join(forge, name, &Quarantine::new(forge, &git).await?, old).await?;
    for _ in 0..MAX_EDIT_ATTEMPTS {
        let mut edit = Edit::begin(forge, name, random()).await?;
        let now = rows::packs_after(store, (id, first - 1), Some(edit.revision())).await?;
        if edit.row.repo.content_id != id || !now.starts_with(old) {
            hold.end().await;
            return Ok(());
        }
        for (sequence, pack) in old {
            edit.delete(&PACKS, &(id, Hex(*sequence)));
            edit.row.repo.bytes = edit.row.repo.bytes.saturating_sub(pack.bytes);
        }
        edit.set(&PACKS, &(id, Hex(last)), &new);
        edit.row.repo.bytes += new.bytes;
        if edit.commit(&mut None).await? {
            hold.end().await;
            return Ok(());
        }
    }
    Err(too_many_conflicts())
}

/// Stores one pack with exactly the objects of several.
async fn join(
    forge: &Forge,
    repo: &RepoName,
    scratch: &Quarantine,
    packs: &[(u64, PackRow)],
) -> ApiResult<(PackRow, Hold)> {
    for (_, pack) in packs {
        scratch.fetch(forge, *pack).await?;
    }
    let indexes = scratch.indexes().map_err(file_error)?;
    let names = indexes.iter().filter_map(|index| index.file_stem()?.to_str());
    let names: String = names.map(|name| format!("{name}.pack\n")).collect();
    let start = scratch.file("joined");
    let arguments =
        ["pack-objects", "--stdin-packs", "--delta-base-offset", "--quiet"].map(Path::new);
    let call = scratch.git.call(arguments.into_iter().chain([&*start])).input(names);
    let hash = call.for_packs().run().await?.oid()?;
    let index = scratch.file(&format!("joined-{hash}.idx"));
    let pack = index.with_extension("pack");
    if on_disk(move || Ok(object_ids(&indexes)? == object_ids(&[index])?)).await? {
        forge.store_pack(&pack, Some(&crate::quotas::team_of(repo))).await
    } else {
        Err(unavailable("git has built a pack with other objects than it was given"))
    }
}

/// Removes the caches of repositories that no longer exist.
pub(crate) async fn evict(forge: &Forge) -> ApiResult<()> {
    forge.temporary().await?;
    let folder = forge.folder.clone();
    let caches = on_disk(move || {
        let folders =
            fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
        Ok(folders
            .filter_map(|cache| Some((Position::read(&cache)?.name, cache)))
            .collect::<Vec<_>>())
    });
    for (name, cache) in caches.await? {
        let _lock = forge.lock(&name).await;
        match forge.row(&name, Instant::now()).await {
            Ok((row, _)) if cache.with_extension("").ends_with(row.repo.content_id.to_string()) => {
                forge.caches.count(&cache, &crate::pijul::with_database(&cache, &row.repo));
            }
            Err(error) if error.code != ErrorCode::NotFound => return Err(error),
            Ok(_) | Err(_) => on_disk(move || cache::remove(&cache)).await?,
        }
    }
    forge.caches.forget_missing();
    Ok(())
}

/// Deletes the rows of removed repositories.
async fn delete_removed(forge: &Forge) -> ApiResult<()> {
    let store = &forge.site.store;
    let mut removed = REMOVED.scan();
    while let Some(ids) = removed.next_keys(store).await? {
        for id in ids {
            rows::clear(store, id).await?;
            store.delete(REMOVED.key(&id)?).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use net_blobs::BlobHash;

    use super::*;

    fn combined(sizes: &[u64]) -> Vec<u64> {
        let pack = |bytes: &u64| (0, PackRow { blob: BlobHash([0; 32]), bytes: *bytes });
        let packs: Vec<_> = sizes.iter().map(pack).collect();
        to_combine(&packs).iter().map(|(_, pack)| pack.bytes).collect()
    }

    #[test]
    fn large_old_packs_are_not_rewritten() {
        assert_eq!(combined(&[1_000, 100, 5, 5, 5]), [5, 5, 5]);
        assert_eq!(combined(&[1_000, 100, 60, 50]), [100, 60, 50]);
        assert_eq!(combined(&[1_000, 100, 10]), [0; 0]);
        assert_eq!(combined(&[5, MAX_COMBINED_BYTES, 5, 5]), [5, 5]);
        assert_eq!(combined(&[1; 2_000]).len(), MAX_REFS_PER_TRANSACTION);
    }
}
