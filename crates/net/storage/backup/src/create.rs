//! Makes a backup while the mesh works.
//!
//! The order is: rows, histories of daemons, other logs, blobs, the manifest. So no cursor is ahead of its log,
//! and no row is older than its blobs.
//!
//! Invariant: data that cannot be read is named in the manifest; it never ends the backup of the rest, and is
//! never left out silently.

mod blobs;
mod logs;

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use net_blobs::{BlobHash, Blobs};
use net_node::{MeshSecret, wall_clock};
use net_redex::Logs;
use net_types::{Progress, lock};
use tokio::sync::Semaphore;

use crate::archive::CONFIG;
use crate::index::Index;
use crate::limits::{MAX_NAMED_GAPS, PARALLEL_PIECES};
use crate::lock::Lock;
use crate::manifest::new_id;
use crate::writer::Writer;
use crate::{Archive, Manifest, RecordWriter, Result, Rows};

/// The data of a mesh or a cluster.
pub struct Source {
    /// Its logs, with the right to read all.
    pub logs: Logs,
    /// Its blobs, with the right to list them.
    pub blobs: Blobs,
    /// Its first secret.
    pub secret: MeshSecret,
    /// Changes with each restore of it.
    pub era: u64,
    /// Its rows, if it has some. The backup then has only the blobs in `needed`, and those of daemons.
    pub rows: Option<Rows>,
    /// The blobs that the rows need, each with the name that keeps it.
    pub needed: BTreeSet<(BlobHash, String)>,
    /// See [`Manifest::left_out`].
    pub left_out: Vec<String>,
    /// See [`Manifest::is_scheduled`].
    pub is_scheduled: bool,
}

/// A backup under way. If it is dropped, the next one uses the chunks that it has stored.
pub struct Backup {
    archive: Archive,
    lock: Lock,
    writer: Arc<Writer>,
    progress: Arc<Progress>,
    created_ms: u64,
}

/// One attempt to read a source.
struct Reading<'b> {
    writer: &'b Arc<Writer>,
    source: &'b Source,
    progress: &'b Progress,
    pieces: Semaphore,
    manifest: Mutex<Manifest>,
}

impl Reading<'_> {
    fn note_gap(&self, text: String) {
        let mut manifest = lock(&self.manifest);
        manifest.gap_count += 1;
        if manifest.gaps.len() < MAX_NAMED_GAPS {
            manifest.gaps.push(text);
        }
    }

    fn advance(&self, bytes: u64) {
        self.progress.done.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Backup {
    /// Begins a backup. Waits while old backups are being removed.
    #[net_task::boxed]
    pub async fn begin(archive: &Archive, progress: Arc<Progress>) -> Result<Self> {
        let lock = archive.lock_shared().await?;
        if archive.read(CONFIG).await? != Some(archive.config()) {
            archive.objects.put(CONFIG, archive.config().into()).await?;
        }
        let writer = Arc::new(Writer::new(Arc::new(Index::load(archive).await?)));
        Ok(Self { archive: archive.clone(), lock, writer, progress, created_ms: wall_clock().0 })
    }

    /// A list for the rows.
    pub fn records(&self) -> RecordWriter {
        RecordWriter::new(self.writer.clone())
    }

    /// Copies logs, daemons and blobs. After an error it can be called again, and continues.
    #[net_task::boxed]
    pub async fn copy(&self, source: &Source) -> Result<Manifest> {
        let origin = source.secret.derive(b"net-backup-origin-v1", &source.era.to_le_bytes());
        let manifest = Manifest {
            id: new_id(self.created_ms),
            created_ms: self.created_ms,
            origin: data_encoding::HEXLOWER.encode(&origin[..4]),
            is_scheduled: source.is_scheduled,
            bytes: source.rows.as_ref().map_or(0, |rows| rows.records.bytes),
            rows: source.rows.clone(),
            left_out: source.left_out.clone(),
            secret: Bytes::copy_from_slice(source.secret.as_bytes()),
            ..Manifest::default()
        };
        self.progress.done.store(manifest.bytes, Ordering::Relaxed);
        let reading = Reading {
            writer: &self.writer,
            source,
            progress: &self.progress,
            pieces: Semaphore::new(PARALLEL_PIECES),
            manifest: Mutex::new(manifest),
        };
        let of_daemons = reading.save_logs().await?;
        reading.save_blobs(of_daemons).await?;
        Ok(lock(&reading.manifest).clone())
    }

    /// Stores the result of [`Backup::copy`]. The backup exists from then on.
    #[net_task::boxed]
    pub async fn commit(self, mut manifest: Manifest) -> Result<Manifest> {
        self.writer.flush().await?;
        manifest.added_bytes = self.writer.added_bytes.load(Ordering::Relaxed);
        self.lock.check().await?;
        self.archive.write_manifest(&manifest).await?;
        // A removal that breaks the lock from now on sees the manifest.
        if let Err(error) = self.lock.check().await {
            self.archive.delete_manifest(&manifest.id).await?;
            return Err(error);
        }
        self.lock.release().await;
        Ok(manifest)
    }
}
