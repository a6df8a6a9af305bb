//! Restores a whole mesh or cluster from a backup, into the data folder of its first node.
//!
//! The folder has the file `restoring` until all data is there, and `restored` afterwards. Both name the
//! backup.
//!
//! Invariants: nothing is written before the key has opened the backup; a node never runs on half a restore.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use net_blobs::Blobs;
use net_disk::{DiskUsage, private_folder, sync_folder};
use net_node::{MeshSecret, wall_clock};
use net_objects::{Objects, is_s3, real_path};
use net_redex::Logs;

use crate::{Archive, BackupError, RecoveryKey, Restore, Result};

const RESTORING: &str = "restoring";
const RESTORED: &str = "restored";
/// Time between two reports of the progress.
const REPORT: Duration = Duration::from_secs(5);
/// Time by which the clock may be behind that of the backup.
const CLOCK_SLACK_MS: u64 = 60_000;

/// A restore into a data folder.
pub struct Rebuild {
    /// The backup.
    pub restore: Restore,
    /// Whether an earlier attempt has begun.
    pub is_resumed: bool,
    /// The key that has opened the backup.
    pub recovery_key: RecoveryKey,
    /// The latest generation of the key in the archive.
    pub generation: u8,
    folder: PathBuf,
    location: String,
}

fn failed(folder: &Path, error: &std::io::Error) -> BackupError {
    BackupError::Interrupted(format!("data folder {}: {error}", folder.display()))
}

/// The id and the location of the backup that a file names.
fn read_mark(folder: &Path, name: &str) -> Result<Option<(String, String)>> {
    match std::fs::read_to_string(folder.join(name)) {
        Ok(text) => {
            let (id, location) = text.trim_end().split_once(' ').unwrap_or_default();
            Ok(Some((id.to_owned(), location.to_owned())))
        }
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        Err(error) => Err(failed(folder, &error)),
    }
}

impl Rebuild {
    /// Fails if a restore into a folder was interrupted.
    pub fn ensure_none(folder: &Path) -> Result<()> {
        let Ok(Some((_, location))) = read_mark(folder, RESTORING) else { return Ok(()) };
        Err(BackupError::Invalid(format!(
            "a restore into {} was interrupted. Continue it with --restore {location}",
            folder.display()
        )))
    }

    /// Opens and checks a backup for a folder, and writes nothing there. `None` if the folder was restored from
    /// it already, so that the setting may stay. `is_used` says whether a node has run on the folder.
    pub async fn open(
        (folder, is_used): (&Path, bool),
        (location, id): (&str, Option<&str>),
        read_key: impl FnOnce() -> Result<RecoveryKey>,
    ) -> Result<Option<Self>> {
        let is_meant = |known: &str| id.is_none_or(|id| id == known);
        let source = if is_s3(location) {
            location.trim_end_matches('/').to_owned()
        } else {
            real_path(location.as_ref()).display().to_string()
        };
        if read_mark(folder, RESTORED)?
            .is_some_and(|(known, from)| is_meant(&known) && from == source)
        {
            return Ok(None);
        }
        let begun = read_mark(folder, RESTORING)?.map(|(id, _)| id);
        if begun.as_deref().map_or(is_used, |begun| !is_meant(begun)) {
            let text =
                format!("the data folder {} is in use; restore into a new one", folder.display());
            return Err(BackupError::Exists(text));
        }
        let recovery_key = read_key()?;
        let archive = Archive::unlock(Objects::from_environment(location)?, &recovery_key).await?;
        let restore = Restore::open(&archive, begun.as_deref().or(id)).await?;
        let rebuild = Self {
            restore,
            recovery_key,
            generation: archive.key.generation(),
            is_resumed: begun.is_some(),
            folder: folder.to_owned(),
            location: source,
        };
        rebuild.check().await.map(|()| Some(rebuild))
    }

    async fn check(&self) -> Result<()> {
        // The numbers of a restored cluster derive from the clock.
        if wall_clock().0 + CLOCK_SLACK_MS < self.restore.manifest.created_ms {
            let text = "the clock of this machine is before the time of the backup; set it first";
            return Err(BackupError::Invalid(text.to_owned()));
        }
        let needed = self.restore.check().await?;
        let path = std::path::absolute(&self.folder).unwrap_or_default();
        let free =
            path.ancestors().find_map(|it| DiskUsage::of(it).ok()).map(|disk| disk.spare_bytes());
        match free.filter(|free| *free < needed && !self.is_resumed) {
            Some(free) => Err(BackupError::Invalid(format!(
                "the first node must hold all data: the backup has {} MiB, and the disk of {} has space for {} MiB",
                needed >> 20,
                self.folder.display(),
                free >> 20
            ))),
            None => Ok(()),
        }
    }

    /// The first secret of the old mesh. The new mesh needs it for its daemons, and gets a new secret for its
    /// sessions: the old mesh may still run.
    pub fn first_secret(&self) -> Result<MeshSecret> {
        let bytes = self.restore.manifest.secret[..].try_into();
        bytes
            .map(MeshSecret::new)
            .map_err(|_| BackupError::Invalid("another version has written this backup".into()))
    }

    /// Marks the folder. Call it before anything else is written there.
    pub fn begin(&self) -> Result<()> {
        let text = format!("{} {}\n", self.restore.manifest.id, self.location);
        let write = private_folder(&self.folder)
            .and_then(|()| net_crypto::write_private(&self.folder.join(RESTORING), &text));
        write.map_err(|error| failed(&self.folder, &error))
    }

    /// Restores logs and blobs. `report` gets the bytes that are done, and all bytes, every few seconds.
    pub async fn fill(&self, logs: &Logs, blobs: &Blobs, report: impl Fn(u64, u64)) -> Result<()> {
        let mut all = std::pin::pin!(self.restore.all(logs, blobs));
        let progress = &self.restore.progress;
        loop {
            tokio::select! {
                done = &mut all => return done,
                () = tokio::time::sleep(REPORT) => report(progress.done.load(Ordering::Relaxed), self.restore.manifest.bytes),
            }
        }
    }

    /// Notes that all data is there. Returns lines for the operator.
    #[net_task::boxed]
    pub async fn finish(self) -> Result<Vec<String>> {
        let renamed = std::fs::rename(self.folder.join(RESTORING), self.folder.join(RESTORED));
        renamed
            .and_then(|()| sync_folder(&self.folder))
            .map_err(|error| failed(&self.folder, &error))?;
        let manifest = &self.restore.manifest;
        let gaps = manifest.gaps.iter().map(|gap| format!("the backup lacks {gap}"));
        let lines =
            [format!("the backup {} is restored", manifest.id)].into_iter().chain(gaps).collect();
        self.restore.close().await;
        Ok(lines)
    }
}
