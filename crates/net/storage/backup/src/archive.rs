//! Opens a backup archive, and reads and writes its configuration and manifests.
//!
//! Invariant: a backup exists while one of the two copies of its manifest does.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use futures_util::stream::iter;
use futures_util::{StreamExt, TryStreamExt};
use net_objects::{Objects, ObjectsError};
use serde::{Deserialize, Serialize};

use crate::key::generation_of;
use crate::limits::{MAX_SMALL_FILE_BYTES, PARALLEL_FILES};
use crate::manifest::{decode, encode, is_id};
use crate::{BackupError, BackupKey, Manifest, RecoveryKey, Result};

pub(crate) const CONFIG: &str = "config";
/// The folders of the two copies of each manifest.
pub(crate) const MANIFESTS: [&str; 2] = ["backups", "spares"];
const FORMAT: u32 = 2;

#[derive(Serialize, Deserialize)]
struct Config {
    format: u32,
    key_id: String,
}

/// An archive whose key is known. Cheap to clone.
#[derive(Clone)]
pub struct Archive {
    pub(crate) objects: Objects,
    pub(crate) key: BackupKey,
}

impl fmt::Display for Archive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.objects.fmt(f)
    }
}

/// The ids of the backups in a location, oldest first.
async fn ids(objects: &Objects) -> Result<Vec<String>> {
    let mut ids = BTreeSet::new();
    for folder in MANIFESTS {
        let files = objects.list(folder).await?.into_iter();
        ids.extend(
            files.map(|file| file.name[folder.len() + 1..].to_owned()).filter(|id| is_id(id)),
        );
    }
    Ok(ids.into_iter().collect())
}

/// Whether a location has no archive. Fails if it has other files, which a removal might take for its own.
async fn is_new(objects: &Objects) -> Result<bool> {
    match objects.is_empty().await {
        Ok(true) | Err(ObjectsError::Missing(_)) => return Ok(true),
        found => found?,
    };
    if objects.get(CONFIG, 0..1).await?.is_some() || !ids(objects).await?.is_empty() {
        return Ok(false);
    }
    // A process was killed while it wrote the first file.
    if objects.list("").await?.iter().all(|file| file.name.starts_with("config.")) {
        return Ok(true);
    }
    Err(BackupError::Invalid(format!(
        "{objects} has other files and no backups. Choose an empty folder or prefix"
    )))
}

impl Archive {
    /// Opens an archive. Writes nothing.
    #[net_task::boxed]
    pub async fn open(objects: Objects, key: BackupKey) -> Result<Self> {
        let archive = Self { objects, key };
        let config = archive.read(CONFIG).await?;
        if config == Some(archive.config()) {
            return Ok(archive);
        }
        // The file may be damaged.
        let ids = archive.ids().await?;
        for id in ids.iter().rev() {
            if archive.copies(id).await?.iter().any(Option::is_some) {
                return Ok(archive);
            }
        }
        let own = archive.key.id();
        Err(match config.as_ref().map(|config| serde_json::from_slice(config)) {
            Some(Ok(Config { format: FORMAT, key_id })) => BackupError::Key(format!(
                "{archive} needs the key with the id {key_id:.16}, but this key has the id {own}. Its backups \
                 belong to another cluster, or to another recovery key"
            )),
            Some(Ok(_)) => BackupError::Invalid(format!("another version has written {archive}")),
            _ if ids.is_empty() => BackupError::NotFound(format!("{archive} has no backups")),
            _ => {
                BackupError::Key(format!("the key with the id {own} opens no backup in {archive}"))
            }
        })
    }

    /// Opens an archive, or begins one in an empty location. Returns whether it is new.
    #[net_task::boxed]
    pub async fn open_or_create(objects: Objects, key: BackupKey) -> Result<(Self, bool)> {
        let is_new = is_new(&objects).await?;
        if is_new {
            objects.create().await?;
            let new = Self { objects: objects.clone(), key: key.clone() };
            objects.put(CONFIG, new.config().into()).await?;
        }
        Ok((Self::open(objects, key).await?, is_new))
    }

    /// Opens an archive with the recovery key, in the latest generation that the archive has.
    #[net_task::boxed]
    pub async fn unlock(objects: Objects, recovery: &RecoveryKey) -> Result<Self> {
        let archive = Self::open(objects, recovery.backup_key(u8::MAX)).await?;
        let mut latest = 0;
        // A file counts only if it is authentic. The newest backup may have added no pack.
        let ids = archive.ids().await?;
        let newest = ids.last().map(|id| MANIFESTS.map(|folder| format!("{folder}/{id}")));
        let mut names = newest.map(Vec::from).unwrap_or_default();
        names.extend(archive.objects.list("index").await?.into_iter().map(|file| file.name));
        for name in names {
            if (!name.starts_with("index") || generation_of(&name) > latest)
                && let Some(file) = archive.read(&name).await?
            {
                latest = latest.max(archive.key.generation_in(&name, &file).unwrap_or(0));
            }
        }
        Ok(Self { key: recovery.backup_key(latest), ..archive })
    }

    /// Whether a location has no archive yet. Fails if it has other files.
    #[net_task::boxed]
    pub async fn is_new(objects: &Objects) -> Result<bool> {
        is_new(objects).await
    }

    pub(crate) fn config(&self) -> Vec<u8> {
        let config = serde_json::json!(Config { format: FORMAT, key_id: self.key.id() });
        format!("{config}\n").into_bytes()
    }

    /// Reads a small file.
    pub(crate) async fn read(&self, name: &str) -> Result<Option<Vec<u8>>> {
        Ok(self.objects.get(name, 0..MAX_SMALL_FILE_BYTES).await?)
    }

    /// The ids of all backups, oldest first.
    #[net_task::boxed]
    pub async fn ids(&self) -> Result<Vec<String>> {
        ids(&self.objects).await
    }

    /// Both copies of a manifest, as far as they are sound.
    pub(crate) async fn copies(&self, id: &str) -> Result<[Option<Vec<u8>>; 2]> {
        let mut copies = [None, None];
        for (copy, folder) in copies.iter_mut().zip(MANIFESTS) {
            let name = format!("{folder}/{id}");
            *copy = self.read(&name).await?.and_then(|file| self.key.open(&name, &file));
        }
        Ok(copies)
    }

    /// The manifest of a backup; `None` if both copies are damaged or gone.
    pub(crate) async fn manifest(&self, id: &str) -> Result<Option<Manifest>> {
        let [first, second] = self.copies(id).await?;
        first.or(second).map(|bytes| decode(&bytes)).transpose()
    }

    /// All backups, oldest first. A backup whose manifest is damaged has only its id.
    #[net_task::boxed]
    pub async fn list(&self) -> Result<Vec<(String, Option<Manifest>)>> {
        let read = |id: String| async move { self.manifest(&id).await.map(|found| (id, found)) };
        let mut all: Vec<_> =
            iter(self.ids().await?).map(read).buffered(PARALLEL_FILES).try_collect().await?;
        let still = self.ids().await?;
        all.retain(|(id, _)| still.binary_search(id).is_ok());
        // Several backups may begin in one second.
        all.sort_by_cached_key(|(id, it)| {
            (id[..15].to_owned(), it.as_ref().map(|it| it.created_ms))
        });
        Ok(all)
    }

    /// A backup by its id, or the newest one. A damaged backup is an error: an older one is not taken silently.
    /// So are backups of several origins without an id: the newest may be that of a test.
    #[net_task::boxed]
    pub async fn find(&self, id: Option<&str>) -> Result<Manifest> {
        let all = self.list().await?;
        let newest: BTreeMap<_, _> =
            all.iter().filter_map(|(id, it)| Some((&it.as_ref()?.origin, id))).collect();
        if id.is_none() && newest.len() > 1 {
            let lines =
                newest.iter().map(|(origin, id)| format!("\n  --backup {id} (origin {origin})"));
            return Err(BackupError::Invalid(format!(
                "{self} has backups of several clusters or meshes; a restored one counts as new. Choose a \
                 backup. The newest of each:{}",
                lines.collect::<String>()
            )));
        }
        let mut all = all.into_iter().rev();
        match (all.find(|(known, _)| id.is_none_or(|id| id == known)), id) {
            (Some((_, Some(manifest))), _) => Ok(manifest),
            (Some((id, None)), _) => {
                Err(BackupError::Damaged(format!("the manifest of the backup {id} is damaged")))
            }
            (None, Some(id)) => Err(self.absent(id)),
            (None, None) => Err(BackupError::NotFound(format!("{self} has no backups"))),
        }
    }

    fn absent(&self, id: &str) -> BackupError {
        BackupError::NotFound(format!("{self} has no backup {id:?}; `aspen backup ls` lists them"))
    }

    pub(crate) async fn write_manifest(&self, manifest: &Manifest) -> Result<()> {
        for name in MANIFESTS.map(|folder| format!("{folder}/{}", manifest.id)) {
            self.objects.put(&name, self.key.seal(&name, &encode(manifest)).into()).await?;
        }
        Ok(())
    }

    pub(crate) async fn delete_manifest(&self, id: &str) -> Result<()> {
        for folder in MANIFESTS {
            self.objects.delete(&format!("{folder}/{id}")).await?;
        }
        Ok(())
    }

    /// Removes backups, all or none if an id is unknown. [`Archive::prune`] frees their space.
    #[net_task::boxed]
    pub async fn remove(&self, ids: &[String]) -> Result<()> {
        let known = self.ids().await?;
        if let Some(id) = ids.iter().find(|id| !known.contains(id)) {
            return Err(self.absent(id));
        }
        // It tells a check that a single copy is no damage.
        let lock = self.lock_shared().await?;
        for id in ids {
            self.delete_manifest(id).await?;
        }
        lock.release().await;
        Ok(())
    }

    /// Writes the second copy of each manifest that has only one file, as after a crash between the two.
    pub(crate) async fn complete_manifests(&self) -> Result<()> {
        let mut files = BTreeSet::new();
        for folder in MANIFESTS {
            files.extend(self.objects.list(folder).await?.into_iter().map(|file| file.name));
        }
        for id in self.ids().await? {
            let is_single =
                MANIFESTS.iter().any(|folder| !files.contains(&format!("{folder}/{id}")));
            if is_single && let Some(manifest) = self.manifest(&id).await? {
                self.write_manifest(&manifest).await?;
            }
        }
        Ok(())
    }
}
