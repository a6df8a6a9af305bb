//! Compacts the extents of a chunk to keep its row small. The write that exceeds a limit does the work, so none
//! piles up.

use std::io::Cursor;
use std::pin::pin;

use aspen_api::{ApiError, ErrorCode};
use aspen_blobs::{BlobsError, Hold, RowBlobs};
use aspen_part::Site;
use aspen_volumes::limits::{MAX_CHUNK_EXTENTS, MAX_INLINE_BYTES};
use aspen_volumes::{BLOB_NAME, Extent, Extents, Source};
use futures_util::{StreamExt, TryStreamExt, stream};
use net_blobs::{BlobError, Blobs, KeepOptions, Part};
use net_types::lock;

use crate::limits::MAX_CHUNK_BLOB_BYTES;
use crate::rows::blobs_of;
use crate::stopped;
use crate::transaction::Transaction;

impl Transaction<'_> {
    /// The same bytes within the limits of a chunk.
    pub(crate) async fn compact(&self, mut extents: Extents) -> Result<Extents, ApiError> {
        let runs = extents.inline_runs();
        let bytes = extents.pack(&runs);
        let is_small = bytes.len() <= MAX_INLINE_BYTES;
        extents.extend(Source::Inline { bytes }.unpack(&runs));
        let kept: u64 = blobs_of(extents.iter()).iter().map(|blob| blob.bytes).sum();
        let is_fragmented =
            extents.iter().count() > MAX_CHUNK_EXTENTS || kept > MAX_CHUNK_BLOB_BYTES;
        if is_small && !is_fragmented {
            return Ok(extents);
        }
        // Each volume waits for one slot at a time, so that it cannot take all. No inode has the number 0.
        let _guard = self.volumes.inode_locks.lock((self.request.volume.name.clone(), 0)).await;
        let _permit = self.volumes.compactions.acquire().await;
        let site = self.volumes.site.clone();
        let team = self.caller.team.clone();
        let rewritten = self.volumes.site.pool.spawn(async move {
            let extents = if is_fragmented { merge(&site.blobs, &extents).await? } else { extents };
            store(&site, team.as_deref(), extents).await
        });
        let (extents, hold) = rewritten.await.map_err(stopped)??;
        lock(self.hold).add(hold);
        Ok(extents)
    }
}

/// Moves the inline bytes into one blob.
async fn store(
    site: &Site,
    team: Option<&str>,
    mut extents: Extents,
) -> Result<(Extents, Hold), ApiError> {
    let runs = extents.inline_runs();
    let blobs = RowBlobs::in_node(site.store.clone(), &site.blobs).for_team(team);
    let (stored, hold) =
        blobs.put(Cursor::new(extents.pack(&runs)), &KeepOptions::named(BLOB_NAME)).await?;
    extents.extend(Source::whole(stored.data).unpack(&runs));
    Ok((extents, hold))
}

async fn read(blobs: Blobs, blob: Part) -> Result<(Part, Vec<u8>), ApiError> {
    match blobs.get_bytes(blob.hash, blob.bytes).await {
        Ok(bytes) if bytes.len() as u64 == blob.bytes => Ok((blob, bytes)),
        Ok(_) | Err(BlobError::NotFound(_)) => {
            let text = format!("the contents of the file are lost or damaged (blob {})", blob.hash);
            Err(ApiError::new(ErrorCode::InternalError, text))
        }
        Err(error) => Err(BlobsError::from(error).into()),
    }
}

/// One inline extent with all bytes of a chunk.
async fn merge(blobs: &Blobs, extents: &Extents) -> Result<Extents, ApiError> {
    let start = extents.iter().next().map_or(0, |first| first.start);
    let mut merged = vec![0; (extents.end() - start) as usize];
    let mut fill = |at: u64, bytes: &[u8]| {
        merged[(at - start) as usize..][..bytes.len()].copy_from_slice(bytes);
    };
    extents.iter().for_each(|extent| fill(extent.start, extent.bytes().map_or(&[], |bytes| bytes)));
    let reads = stream::iter(blobs_of(extents.iter())).map(|blob| read(blobs.clone(), blob));
    let mut reads = pin!(reads.buffer_unordered(2));
    while let Some((read, bytes)) = reads.try_next().await? {
        for extent in extents.iter() {
            if let Source::Blob { blob, offset, length } = extent.source
                && blob == read
            {
                fill(extent.start, &bytes[offset as usize..][..length as usize]);
            }
        }
    }
    Ok(Extents::from_iter([Extent::inline(start, merged.into())]))
}
