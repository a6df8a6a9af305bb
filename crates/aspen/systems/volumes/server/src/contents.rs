//! Writes and truncates files.
//!
//! Invariant: no extent reaches beyond the size of its file, so a file that grows shows zeros.

use std::collections::BTreeSet;

use aspen_api::ApiError;
use aspen_blobs::BlobsError;
use aspen_volumes::limits::{CHUNK_BYTES, MAX_FILE_BYTES, MAX_INLINE_BYTES, MAX_WRITE_BLOBS};
use aspen_volumes::*;

use crate::limits::{MAX_DELETED_CHUNKS, MAX_PRESERVED_CHUNKS};
use crate::rows::{CHUNKS, blobs_of};
use crate::transaction::Transaction;
use crate::{READS, Volumes};

/// Sequence numbers that are closer than this belong to one client, since each begins at a random number.
const SAME_CLIENT: u64 = 1 << 24;

impl Volumes {
    /// Bounds the work of a write. Its blobs must exist, or health would report them as lost.
    pub(crate) async fn check_extents(&self, extents: &[Extent]) -> Result<(), ApiError> {
        let fits = |extent: &Extent| match extent.source {
            Source::Inline { .. } => true,
            Source::Blob { blob, offset, length } => {
                blob.bytes <= CHUNK_BYTES && offset.saturating_add(length) <= blob.bytes
            }
        };
        let inline: usize = extents.iter().filter_map(Extent::bytes).map(|bytes| bytes.len()).sum();
        let blobs = blobs_of(extents);
        let is_small =
            blobs.len() <= MAX_WRITE_BLOBS && inline <= MAX_WRITE_BLOBS * MAX_INLINE_BYTES;
        Fault::Invalid.unless(is_small && extents.iter().all(fits))?;
        for blob in blobs {
            if !matches!(self.site.blobs.has_piece(blob.hash).await, Ok(true))
                && self.site.blobs.info(blob.hash).await.map_err(BlobsError::from)?.is_none()
            {
                return Err(Fault::MissingBlob.into());
            }
        }
        Ok(())
    }
}

impl Transaction<'_> {
    pub(crate) async fn edit(&self, inode: &mut Inode, edit: &Edit) -> Result<(), ApiError> {
        Fault::IsFolder.unless(!inode.is_folder())?;
        Fault::Invalid.unless(inode.kind == FileKind::File)?;
        Fault::Superseded
            .unless(inode.version.wrapping_sub(self.request.sequence) >= SAME_CLIENT)?;
        let size = match edit {
            Edit::Write { extents, is_append } => {
                let shift = if *is_append { inode.size } else { 0 };
                let shifted =
                    |it: &Extent| Extent { start: it.start.saturating_add(shift), ..it.clone() };
                self.write(inode, &extents.iter().map(shifted).collect()).await?
            }
            Edit::Truncate { size } if *size < inode.size => {
                self.shrink(inode.number, *size).await?
            }
            Edit::Truncate { size } => self.check_size(inode, *size).await?,
        };
        if size != inode.size && inode.links > 0 {
            self.count(inode.number, 0, size.cast_signed() - inode.size.cast_signed()).await?;
        }
        (inode.size, inode.version, inode.modified) =
            (size, self.request.sequence, self.request.time);
        Ok(())
    }

    /// Writes at the same moment do not see each other here, so together they may exceed the quota.
    async fn check_size(&self, inode: &Inode, size: u64) -> Result<u64, ApiError> {
        Fault::TooLarge.unless(size <= MAX_FILE_BYTES)?;
        if let Some(quota) = self.rows.volume.quota_bytes.filter(|_| size > inode.size) {
            let counted = if inode.links > 0 { inode.size } else { 0 };
            let used = self.volumes.usage(self.rows.id).await?.bytes;
            Fault::OverQuota.unless(used.saturating_add(size - counted) <= quota)?;
        }
        Ok(size)
    }

    /// Returns the new size.
    async fn write(&self, inode: &Inode, new: &Extents) -> Result<u64, ApiError> {
        let size = self.check_size(inode, new.end().max(inode.size)).await?;
        let indexes: BTreeSet<u64> =
            new.iter().flat_map(|extent| chunks_of(&extent.range())).collect();
        Fault::Invalid.unless(indexes.len() <= 2 * MAX_WRITE_BLOBS)?;
        for index in indexes {
            let mut extents =
                Extents::from_iter(self.rows.chunk(inode.number, index).await?.extents);
            extents.extend(new.within(&chunk_range(index)));
            self.set_chunk(inode.number, index, &self.compact(extents).await?).await?;
        }
        Ok(size)
    }

    /// Deletes chunks from the end. Returns the size that it has reached.
    async fn shrink(&self, inode: u64, size: u64) -> Result<u64, ApiError> {
        let last = size / CHUNK_BYTES;
        let has_snapshots = self.rows.volume.newest_snapshot.is_some();
        let step = if has_snapshots { MAX_PRESERVED_CHUNKS } else { MAX_DELETED_CHUNKS };
        let beyond = CHUNKS
            .live
            .scan()
            .under(&self.rows.key(inode))
            .after(&self.rows.chunk_key(inode, last));
        let keys =
            beyond.descending().consistency(READS).keys(&self.volumes.site.store, step).await?;
        for key in &keys {
            self.rows.delete(&CHUNKS, key).await?;
        }
        self.rows.txn.allow_on_full_disk();
        if let Some((.., lowest)) = keys.get(step - 1) {
            return Ok(chunk_range(lowest.0).start);
        }
        let mut extents = Extents::from_iter(self.rows.chunk(inode, last).await?.extents);
        extents.erase(&(size..u64::MAX));
        self.set_chunk(inode, last, &extents).await?;
        Ok(size)
    }

    async fn set_chunk(&self, inode: u64, index: u64, extents: &Extents) -> Result<(), ApiError> {
        let key = self.rows.chunk_key(inode, index);
        let chunk = Chunk { extents: extents.iter().cloned().collect() };
        if chunk.extents.is_empty() {
            self.rows.delete(&CHUNKS, &key).await
        } else {
            self.rows.set(&CHUNKS, &key, chunk).await
        }
    }
}
