//! The blobs of runs: the files of the commit, logs, artifacts and caches.

use std::io::{self, Read};
use std::pin::pin;

use aspen_api::{ApiError, ErrorCode};
use aspen_blobs::{BlobsError, Hold, RowBlobs};
use aspen_ci::{Archive, RunSummary};
use aspen_forge::RepoName;
use aspen_forge_server::ApiResult;
use aspen_jobs::shell::PackedBlob;
use bytes::{Buf, Bytes};
use futures_util::TryStreamExt;
use net_blobs::limits::MAX_PIECE_BYTES;
use net_blobs::{BlobError, KeepOptions, Part};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::limits::{ARCHIVE_ATTEMPT_TIME, MAX_CHECKOUT_BYTES};
use crate::rows::BLOB_NAME;
use crate::{Pipelines, not_found, unavailable};

fn blob_error(error: impl Into<BlobsError>) -> ApiError {
    match error.into() {
        BlobsError::Blob(BlobError::NotFound(_)) => {
            not_found("no member that answers has the blob")
        }
        error @ BlobsError::Blob(BlobError::QuotaExceeded(_)) => error.into(),
        error => unavailable(error.to_string()),
    }
}

/// The team that the rows, jobs and blobs of runs count for. One token may create many repositories of a group.
pub(crate) fn team_of(repo: &RepoName) -> String {
    format!("pipelines of {}", repo.as_str().split('/').next().unwrap_or_default())
}

/// Hands pieces to the thread that cuts a blob. An empty piece is the end; a closed channel is an error.
struct Pipe {
    pieces: mpsc::Receiver<Bytes>,
    piece: Bytes,
    has_ended: bool,
}

impl Read for Pipe {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.piece.is_empty() && !self.has_ended {
            self.piece = self.pieces.blocking_recv().ok_or(io::ErrorKind::UnexpectedEof)?;
            self.has_ended = self.piece.is_empty();
        }
        (&mut self.piece).reader().read(buffer)
    }
}

impl Pipelines {
    fn row_blobs(&self, run: &RunSummary) -> RowBlobs {
        RowBlobs::in_node(self.site.store.clone(), &self.site.blobs)
            .for_team(Some(&team_of(&run.repo)))
    }

    pub(crate) async fn store(
        &self,
        run: &RunSummary,
        input: impl Read + Send + 'static,
    ) -> ApiResult<(Archive, Hold)> {
        let blobs = self.row_blobs(run);
        let options = KeepOptions::named(BLOB_NAME);
        let (stored, hold) = blobs.put(input, &options).await.map_err(blob_error)?;
        Ok((Archive { blob: stored.hash, bytes: stored.data.bytes }, hold))
    }

    /// Stores the files of a run's commit as a tar archive.
    pub(crate) async fn store_source(&self, run: &RunSummary) -> ApiResult<(Archive, Hold)> {
        let git = self.forge.open(&run.repo).await?.git;
        let _permit = self.archiving.acquire().await;
        let (sender, pieces) = mpsc::channel(4);
        let commit = run.commit.to_string();
        let send = async move {
            let archive = git.call(["-c", "tar.umask=0022", "archive", "--format=tar", &commit]);
            let mut output = pin!(archive.stream("all pipelines").await?);
            let mut bytes = 0;
            let failed = |error| unavailable(format!("git archive failed: {error}"));
            while let Some(piece) = output.try_next().await.map_err(failed)? {
                bytes += piece.len() as u64;
                if bytes > MAX_CHECKOUT_BYTES {
                    return Err(ApiError::new(ErrorCode::TooLarge, "they have more than 4 GiB"));
                }
                // If the reader is gone, its error says why.
                let _ = sender.send(piece).await;
            }
            let _ = sender.send(Bytes::new()).await;
            Ok(())
        };
        let store = self.store(run, Pipe { pieces, piece: Bytes::new(), has_ended: false });
        let both = timeout(ARCHIVE_ATTEMPT_TIME, async { tokio::try_join!(biased; send, store) });
        let late = |_| ApiError::new(ErrorCode::TooLarge, "that takes more than ten minutes");
        Ok(both.await.map_err(late)??.1)
    }

    /// Keeps an archive that a worker has stored.
    pub(crate) async fn adopt(
        &self,
        run: &RunSummary,
        packed: &PackedBlob,
    ) -> ApiResult<(Archive, Hold)> {
        let blob = packed.blob.parse().map_err(|_| not_found("the worker named no blob"))?;
        let blobs = self.row_blobs(run);
        let options = KeepOptions::named(BLOB_NAME);
        let hold = blobs.take_over(blob, packed.hold, &options).await.map_err(blob_error)?;
        Ok((Archive { blob, bytes: packed.bytes }, hold))
    }

    /// Up to `limit` bytes of a blob from an offset.
    pub(crate) async fn read_blob(
        &self,
        archive: Archive,
        from: u64,
        limit: usize,
    ) -> ApiResult<Bytes> {
        let Archive { blob, bytes } = archive;
        let range = from.min(bytes)..from.saturating_add(limit as u64).min(bytes);
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        // Only the size says whether the root is a node of a tree, and only for a blob that is larger than a
        // piece.
        if bytes > MAX_PIECE_BYTES as u64 {
            let pieces =
                self.site.blobs.read_range(Part { hash: blob, bytes, is_node: true }, range);
            return Ok(pieces.try_collect::<Vec<_>>().await.map_err(blob_error)?.concat().into());
        }
        let all = self.site.blobs.get_bytes(blob, bytes).await.map_err(blob_error)?;
        let part = all.get(range.start as usize..range.end as usize);
        part.map(Bytes::copy_from_slice)
            .ok_or_else(|| not_found("the blob is shorter than its worker said"))
    }
}
