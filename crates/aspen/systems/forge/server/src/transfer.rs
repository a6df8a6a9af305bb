//! Streams LFS objects and Pijul changes between HTTP and blobs. They are never fully in memory.

use std::io::{self, Read};

use aspen_blobs::Hold;
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::{Buf, Bytes};
use data_encoding::HEXLOWER;
use futures_util::{StreamExt, stream};
use net_blobs::Part;
use ring::digest::{Context, SHA256};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::limits::GIT_PACK_TIME;
use crate::{ApiResult, Forge, Person, invalid, too_large, unavailable};

/// Returns a number of bytes, unless they are too many.
type SizeCheck = fn(u64) -> ApiResult<u64>;

/// Reads checked pieces. An empty piece is the end; without it, reading fails, and no blob is kept.
struct Pieces {
    coming: mpsc::Receiver<Bytes>,
    next: Bytes,
    is_whole: bool,
}

impl Read for Pieces {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.next.is_empty() && !self.is_whole {
            self.next = self.coming.blocking_recv().ok_or(io::ErrorKind::InvalidData)?;
            self.is_whole = self.next.is_empty();
        }
        let length = buffer.len().min(self.next.len());
        self.next.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

/// Passes a body on, and ends it only if it passes its checks.
async fn pass(
    body: Body,
    checked_size: SizeCheck,
    oid: Option<&str>,
    pieces: mpsc::Sender<Bytes>,
) -> ApiResult<()> {
    let mut body = body.into_data_stream();
    let mut hash = Context::new(&SHA256);
    let mut bytes = 0;
    while let Some(piece) = body.next().await {
        let piece = piece.map_err(|_| invalid("the connection broke during the upload"))?;
        bytes = checked_size(bytes + piece.len() as u64)?;
        hash.update(&piece);
        if !piece.is_empty() && pieces.send(piece).await.is_err() {
            // The result of the blob says why it takes no more.
            return Ok(());
        }
    }
    if oid.is_some_and(|oid| HEXLOWER.encode(hash.finish().as_ref()) != oid) {
        return Err(invalid(
            "the SHA-256 of the bytes is not the id of the object; run \"git lfs fsck\"",
        ));
    }
    let _ = pieces.send(Bytes::new()).await;
    Ok(())
}

impl Forge {
    /// Stores a body as a blob. An LFS object must have the SHA-256 `oid`. The caller has the permit of a push.
    pub(crate) async fn receive_blob(
        &self,
        body: Body,
        person: &Person,
        checked_size: SizeCheck,
        oid: Option<&str>,
    ) -> ApiResult<(Part, Hold)> {
        let (pieces, coming) = mpsc::channel(4);
        let input = Pieces { coming, next: Bytes::new(), is_whole: false };
        let stored = self.store_blob(input, person.team());
        let both = timeout(GIT_PACK_TIME, async {
            tokio::join!(pass(body, checked_size, oid, pieces), stored)
        });
        let (passed, stored) =
            both.await.map_err(|_| too_large("the upload took more than an hour"))?;
        passed.and(stored)
    }

    /// Sends a blob, with the permit of a fetch.
    pub(crate) async fn send_blob(&self, data: Part, person: &Person) -> ApiResult<Response> {
        let permit = self.program.fetch_permit(person.quota_name()).await?;
        let mut rest = self.site.blobs.read_range(data, 0..data.bytes).boxed();
        // Until the first piece is sent, the client can still hear why there is none.
        let first = rest.next().await.transpose().map_err(|error| {
            unavailable(format!("cannot read the object: {error}. Start the members that are down"))
        })?;
        let pieces = stream::iter(first.map(Ok)).chain(rest).take_until(async move {
            let _permit = permit;
            sleep(GIT_PACK_TIME).await;
        });
        let head = [
            (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff".to_owned()),
            (header::CONTENT_LENGTH, data.bytes.to_string()),
        ];
        Ok((head, Body::from_stream(pieces)).into_response())
    }
}
