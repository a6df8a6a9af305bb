//! Moves the bytes of files between a client and the blobs. They do not pass through consensus.

use std::io::Cursor;
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use aspen_api::service::BoxFuture;
use aspen_api::{ApiError, ErrorCode};
use aspen_blobs::{BlobsError, Hold, Rights};
use bytes::Bytes;
use futures_util::future::try_join_all;
use net_blobs::{BlobError, BlobHash, Blobs, KeepOptions, Part, children_of};
use net_types::lock;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::limits::*;
use crate::{BLOB_NAME, Extent, Extents, OpenedBlobs, Source, Transport, VolumeClient};

#[derive(Clone)]
struct ByLength;

impl Weighter<BlobHash, Bytes> for ByLength {
    fn weight(&self, _: &BlobHash, piece: &Bytes) -> u64 {
        piece.len() as u64 + 256
    }
}

pub(crate) struct Transfers {
    rights: Rights,
    access: Mutex<Option<OpenedBlobs>>,
    pieces: Cache<BlobHash, Bytes, ByLength>,
    fetches: Semaphore,
    uploads: Semaphore,
}

impl Transfers {
    pub(crate) fn new(may_write: bool, cache_bytes: u64) -> Self {
        Self {
            rights: if may_write { Rights::Write } else { Rights::Read },
            access: Mutex::default(),
            // So few expected items give one shard, in which pieces of any size fit.
            pieces: Cache::with_weighter(32, cache_bytes, ByLength),
            fetches: Semaphore::new(MAX_PIECE_FETCHES),
            uploads: Semaphore::new(MAX_CHUNK_UPLOADS),
        }
    }
}

/// Bytes that are stored, and that no file has yet.
#[derive(Default)]
pub struct Upload {
    /// The extents for each [`Edit::Write`](crate::Edit::Write).
    pub writes: Vec<Vec<Extent>>,
    /// End it after the writes.
    pub hold: Hold,
}

/// The bytes of a range, from inline extents and zeros.
pub fn assemble(extents: &[Extent], range: &Range<u64>) -> Bytes {
    let mut all = Vec::new();
    let length = range.end.saturating_sub(range.start) as usize;
    for part in extents.iter().filter_map(|extent| extent.within(range)) {
        let Source::Inline { bytes } = part.source else { continue };
        if bytes.len() == length {
            return bytes;
        }
        all.resize(length, 0);
        all[(part.start - range.start) as usize..][..bytes.len()].copy_from_slice(&bytes);
    }
    all.resize(length, 0);
    all.into()
}

fn damaged(blob: Part) -> ApiError {
    let text = format!(
        "the contents of the file are lost or damaged (blob {}); see \"aspen cluster lost\"",
        blob.hash
    );
    ApiError::new(ErrorCode::InternalError, text)
}

impl<C: Transport> VolumeClient<C> {
    async fn access(&self, time: Duration) -> Result<OpenedBlobs, ApiError> {
        if let Some(access) = lock(&self.transfers.access).clone() {
            return Ok(access);
        }
        let opened = timeout(time, self.client.open_blobs(self.transfers.rights)).await;
        let opened =
            opened.map_err(|_| ApiError::new(ErrorCode::Timeout, "no member answers"))??;
        Ok(lock(&self.transfers.access).get_or_insert(opened).clone())
    }

    /// Repeats a transfer with other members until the deadline. A transfer that makes progress may last
    /// longer.
    async fn transfer<T, F>(&self, work: impl Fn(Blobs) -> F) -> Result<T, ApiError>
    where
        F: Future<Output = Result<T, BlobsError>>,
    {
        let work = &work;
        let attempt = |time| async move {
            let access = self.access(time).await?;
            let result = work(Blobs::clone(&access)).await.map_err(ApiError::from);
            if result.as_ref().is_err_and(|error| error.code.is_unavailable()) {
                *lock(&self.transfers.access) = None;
            }
            result
        };
        self.retries().run(attempt, |_| true).await
    }

    /// Stores the inline extents of a map: for each chunk in one blob, unless they fit into its row.
    pub fn upload<'a>(&'a self, data: &'a Extents) -> BoxFuture<'a, Result<Upload, ApiError>> {
        Box::pin(async move {
            let runs = data.inline_runs();
            let mut packs = Vec::new();
            for chunk in runs.chunk_by(|a, b| a.start / CHUNK_BYTES == b.start / CHUNK_BYTES) {
                for runs in chunk.chunks(MAX_WRITE_EXTENTS / MAX_WRITE_BLOBS) {
                    packs.push(self.upload_pack(data, runs));
                }
            }
            let (packs, holds): (Vec<_>, Vec<_>) = try_join_all(packs).await?.into_iter().unzip();
            let mut hold = Hold::default();
            holds.into_iter().for_each(|other| hold.add(other));
            Ok(Upload { writes: packs.chunks(MAX_WRITE_BLOBS).map(<[_]>::concat).collect(), hold })
        })
    }

    async fn upload_pack(
        &self,
        data: &Extents,
        runs: &[Range<u64>],
    ) -> Result<(Vec<Extent>, Hold), ApiError> {
        if runs.iter().map(|run| run.end - run.start).sum::<u64>() <= MAX_INLINE_BYTES as u64 {
            return Ok((Source::Inline { bytes: data.pack(runs) }.unpack(runs), Hold::default()));
        }
        let _permit = self.transfers.uploads.acquire().await;
        let bytes = &data.pack(runs);
        let options = &KeepOptions::named(BLOB_NAME);
        let put = |blobs| async move {
            self.client.row_blobs(&blobs).put(Cursor::new(bytes.clone()), options).await
        };
        let (stored, hold) = Box::pin(self.transfer(put)).await?;
        Ok((Source::whole(stored.data).unpack(runs), hold))
    }

    /// The same bytes as inline extents. `INTERNAL_ERROR` if a blob is lost.
    pub fn download(&self, extents: Vec<Extent>) -> BoxFuture<'_, Result<Vec<Extent>, ApiError>> {
        let parts = try_join_all(extents.into_iter().map(|extent| self.download_extent(extent)));
        Box::pin(async move { Ok(parts.await?.concat()) })
    }

    async fn download_extent(&self, extent: Extent) -> Result<Vec<Extent>, ApiError> {
        let Source::Blob { blob, offset, length } = extent.source else { return Ok(vec![extent]) };
        // The blob of a chunk is so small that its tree has at most one node.
        let pieces = if blob.is_node {
            children_of(self.piece(blob, blob).await?).ok_or_else(|| damaged(blob))?
        } else {
            vec![blob]
        };
        let wanted = &(offset..offset.saturating_add(length));
        let mut end = 0;
        let mut parts = Vec::new();
        for piece in pieces {
            let start = end;
            end += piece.bytes;
            if start < wanted.end && wanted.start < end {
                parts.push(async move {
                    let bytes = self.piece(blob, piece).await?;
                    let is_right = !piece.is_node && bytes.len() as u64 == piece.bytes;
                    let part = Extent::inline(start, bytes).within(wanted).filter(|_| is_right);
                    let part = part.ok_or_else(|| damaged(blob))?;
                    Ok(Extent { start: extent.start + (part.start - offset), ..part })
                });
            }
        }
        if end < wanted.end { Err(damaged(blob)) } else { try_join_all(parts).await }
    }

    async fn piece(&self, blob: Part, piece: Part) -> Result<Bytes, ApiError> {
        let vacancy = match self.transfers.pieces.get_value_or_guard_async(&piece.hash).await {
            Ok(bytes) => return Ok(bytes),
            Err(vacancy) => vacancy,
        };
        let _permit = self.transfers.fetches.acquire().await;
        let fetch = |blobs: Blobs| async move {
            match blobs.piece(blob.hash, piece.hash).await {
                Err(BlobError::NotFound(_) | BlobError::Malformed(_)) => Err(damaged(blob).into()),
                other => Ok(other?.0),
            }
        };
        let bytes = Box::pin(self.transfer(fetch)).await?;
        // This fails only if the entry was removed meanwhile.
        let _ = vacancy.insert(bytes.clone());
        Ok(bytes)
    }
}
