//! Collects new chunks into packs, and stores a few packs at once.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use net_blobs::BlobHash;
use net_types::lock;
use tokio::task::JoinSet;

use crate::index::{Index, Pack};
use crate::limits::{MAX_PACK_CHUNKS, PACK_BYTES};
use crate::{Archive, Result};

/// Packs that are on their way at once.
const UPLOADS: usize = 3;

type Chunks = Vec<(BlobHash, bool, Bytes)>;

#[derive(Default)]
struct Open {
    chunks: Chunks,
    bytes: usize,
    /// Whether each chunk of this writer is a node.
    written: HashMap<BlobHash, bool>,
}

/// Adds chunks to an archive. They are durable after [`Writer::flush`].
pub(crate) struct Writer {
    pub(crate) index: Arc<Index>,
    open: Mutex<Open>,
    uploads: tokio::sync::Mutex<JoinSet<Result<u64>>>,
    /// Bytes of the files that it has written.
    pub(crate) added_bytes: AtomicU64,
}

async fn upload(archive: Archive, chunks: Chunks) -> Result<u64> {
    let key = archive.key.clone();
    let (pack, file, index) = net_task::spawn_blocking(move || Pack::build(&key, &chunks)).await?;
    let bytes = (file.len() + index.len()) as u64;
    archive.objects.put(&pack.name(), file).await?;
    archive.objects.put(&pack.index_name(), index).await?;
    Ok(bytes)
}

impl Writer {
    pub(crate) fn new(index: Arc<Index>) -> Self {
        let (open, uploads, added_bytes) = Default::default();
        Self { index, open, uploads, added_bytes }
    }

    /// Whether a chunk is a node; `None` if it has yet to be added.
    pub(crate) fn kind(&self, hash: &BlobHash) -> Option<bool> {
        self.index.reliable_kind(hash).or_else(|| lock(&self.open).written.get(hash).copied())
    }

    /// Adds a chunk of data, unless the archive has it. Returns its hash.
    pub(crate) async fn add_data(&self, bytes: Vec<u8>) -> Result<BlobHash> {
        let hash = BlobHash::of(&bytes, false);
        if self.kind(&hash).is_none() {
            self.add(hash, false, bytes.into()).await?;
        }
        Ok(hash)
    }

    /// Adds a chunk, unless this writer has done so.
    pub(crate) async fn add(&self, hash: BlobHash, is_node: bool, bytes: Bytes) -> Result<()> {
        // A caller waits here while the archive is slow, and can be dropped without a loss.
        let mut uploads = self.uploads.lock().await;
        self.wait(&mut uploads, UPLOADS - 1).await?;
        let mut open = lock(&self.open);
        if open.written.insert(hash, is_node).is_none() {
            open.bytes += bytes.len();
            open.chunks.push((hash, is_node, bytes));
        }
        if open.bytes >= PACK_BYTES || open.chunks.len() >= MAX_PACK_CHUNKS {
            self.begin_upload(&mut uploads, &mut open);
        }
        Ok(())
    }

    fn begin_upload(&self, uploads: &mut JoinSet<Result<u64>>, open: &mut Open) {
        if !open.chunks.is_empty() {
            open.bytes = 0;
            uploads.spawn(upload(self.index.archive.clone(), std::mem::take(&mut open.chunks)));
        }
    }

    async fn wait(&self, uploads: &mut JoinSet<Result<u64>>, left: usize) -> Result<()> {
        while uploads.len() > left
            && let Some(done) = uploads.join_next().await
        {
            match done? {
                Ok(bytes) => drop(self.added_bytes.fetch_add(bytes, Ordering::Relaxed)),
                Err(error) => {
                    // The flush must fail too, whatever this caller does with the error.
                    uploads.spawn(std::future::ready(Err(error.clone())));
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    pub(crate) async fn flush(&self) -> Result<()> {
        let mut uploads = self.uploads.lock().await;
        self.begin_upload(&mut uploads, &mut lock(&self.open));
        self.wait(&mut uploads, 0).await
    }
}
