//! Lock files in the archive, which keep pruning from running at the same time as other work.
//!
//! A process writes its lock, and then lists all locks. So if two processes start together, at least one sees
//! the other. A stale lock is broken by deleting its file. Nothing writes that file again, so a slow process
//! notices before it relies on its lock.
//!
//! Invariant: clocks decide who waits, and never whether data is safe.

use std::path::Path;
use std::time::Duration;

use net_node::wall_clock;
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::key::random_id;
use crate::limits::LOCK_TIME;
use crate::{Archive, BackupError, Result};

const LOCKS: &str = "locks";
/// Time between two signs of life.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(60);
/// Time between two checks of the lock of a removal.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What the two files of a lock say.
#[derive(Clone, Serialize, Deserialize)]
struct Holder {
    is_exclusive: bool,
    /// The boot of its kernel, and its namespace of process ids; empty if they are unknown.
    system: String,
    process: u32,
    alive_ms: u64,
}

fn system() -> String {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok();
    let both = boot.zip(std::fs::read_link("/proc/self/ns/pid").ok());
    both.map(|(boot, ids)| format!("{} {}", boot.trim(), ids.display())).unwrap_or_default()
}

impl Holder {
    fn is_dead(&self) -> bool {
        let is_here = !self.system.is_empty() && self.system == system();
        is_here && !Path::new(&format!("/proc/{}", self.process)).exists()
            || Duration::from_millis(wall_clock().0.abs_diff(self.alive_ms)) > LOCK_TIME
    }

    async fn write(&self, archive: &Archive, name: &str) -> Result<()> {
        let now = crate::manifest::encode(&Self { alive_ms: wall_clock().0, ..self.clone() });
        // A process that began before the key was replaced must see this lock too.
        Ok(archive.objects.put(name, archive.key.earlier(0).seal(name, &now).into()).await?)
    }

    async fn read(archive: &Archive, name: &str) -> Result<Option<Self>> {
        let plain = archive.read(name).await?.and_then(|file| archive.key.open(name, &file));
        Ok(plain.and_then(|plain| crate::manifest::decode(&plain).ok()))
    }
}

/// A lock of this process.
pub(crate) struct Lock {
    archive: Archive,
    name: String,
    beat: JoinHandle<()>,
    is_released: bool,
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.beat.abort();
        if !self.is_released {
            self.files().iter().for_each(|name| self.archive.objects.discard(name));
        }
    }
}

impl Lock {
    async fn write(archive: &Archive, is_exclusive: bool) -> Result<Self> {
        let holder =
            Holder { is_exclusive, system: system(), process: std::process::id(), alive_ms: 0 };
        let name = format!("{LOCKS}/{}", random_id());
        holder.write(archive, &name).await?;
        let own = archive.clone();
        let beat = format!("{name}.beat");
        let beat = net_task::spawn(async move {
            loop {
                sleep(HEARTBEAT_INTERVAL).await;
                // If the lock is broken for that, its holder finds out.
                let _ = holder.write(&own, &beat).await;
            }
        });
        Ok(Self { archive: archive.clone(), name, beat, is_released: false })
    }

    fn files(&self) -> [String; 2] {
        [self.name.clone(), format!("{}.beat", self.name)]
    }

    /// Breaks the locks of dead processes. Returns the other holders.
    async fn others(&self) -> Result<Vec<Holder>> {
        let archive = &self.archive;
        let mut others = Vec::new();
        for name in archive.lock_names().await?.into_iter().filter(|name| *name != self.name) {
            let beat = format!("{name}.beat");
            let newest =
                Holder::read(archive, &beat).await?.or(Holder::read(archive, &name).await?);
            match newest.filter(|holder| !holder.is_dead()) {
                Some(holder) => others.push(holder),
                None => {
                    archive.complete_manifests().await?;
                    archive.objects.delete(&name).await?;
                    archive.objects.delete(&beat).await?;
                }
            }
        }
        Ok(others)
    }

    /// Fails if another process has broken the lock.
    pub(crate) async fn check(&self) -> Result<()> {
        let text = "another process took this one for dead, and broke its lock of the archive. Check the clocks, \
                    and run the command again";
        let file = self.archive.read(&self.name).await?;
        file.map(drop).ok_or_else(|| BackupError::Interrupted(text.to_owned()))
    }

    /// If this fails, the lock is broken later.
    pub(crate) async fn release(mut self) {
        self.beat.abort();
        for name in self.files() {
            let _ = self.archive.objects.delete(&name).await;
        }
        self.is_released = true;
    }
}

impl Archive {
    pub(crate) async fn lock_names(&self) -> Result<Vec<String>> {
        let names = self.objects.list(LOCKS).await?.into_iter().map(|file| file.name);
        Ok(names.filter(|name| !name.contains('.')).collect())
    }

    /// Waits until no chunks are being deleted, and keeps it so.
    pub(crate) async fn lock_shared(&self) -> Result<Lock> {
        let lock = Lock::write(self, false).await?;
        let mut is_told = false;
        while lock.others().await?.iter().any(|holder| holder.is_exclusive) {
            if !std::mem::replace(&mut is_told, true) {
                tracing::warn!(target: "net::backup", "waiting until old backups are removed from {self}");
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(lock)
    }

    /// The same for a reader, which may lack the right or the free space to write. Without a lock it can only
    /// fail.
    pub(crate) async fn lock_to_read(&self) -> Option<Lock> {
        self.lock_shared().await.ok()
    }

    /// Has the archive alone; `None` while another process uses it.
    pub(crate) async fn lock_exclusive(&self) -> Result<Option<Lock>> {
        let lock = Lock::write(self, true).await?;
        if lock.others().await?.is_empty() {
            return Ok(Some(lock));
        }
        lock.release().await;
        Ok(None)
    }
}
