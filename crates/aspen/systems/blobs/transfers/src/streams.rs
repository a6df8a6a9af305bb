//! Adapters that turn request bodies into readers, and blobs into response bodies.

use std::io::{self, Read};
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt};
use net_blobs::{BlobError, Blobs, Part};
use thiserror::Error;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::limits::{FIRST_BYTES_TIMEOUT, MAX_SMALL_TRANSFER_BYTES};
use crate::{Reservation, TransferError};

/// Reads what a task sends.
pub struct Incoming {
    pieces: mpsc::Receiver<io::Result<Bytes>>,
    next: Bytes,
}

impl Incoming {
    /// A reader for a thread that may block. It ends when the sender is dropped.
    pub fn channel() -> (mpsc::Sender<io::Result<Bytes>>, Self) {
        let (sender, pieces) = mpsc::channel(4);
        (sender, Self { pieces, next: Bytes::new() })
    }
}

impl Read for Incoming {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.next.is_empty() {
            match self.pieces.blocking_recv() {
                Some(piece) => self.next = piece?,
                None => return Ok(0),
            }
        }
        let len = buffer.len().min(self.next.len());
        self.next.copy_to_slice(&mut buffer[..len]);
        Ok(len)
    }
}

/// Waits for the client, under the rules of a reservation if there is one.
pub async fn wait<T>(
    reservation: Option<&mut Reservation>,
    client: impl Future<Output = T>,
) -> Result<T, TransferError> {
    match reservation {
        Some(reservation) => reservation.wait(client).await,
        None => Ok(client.await),
    }
}

/// Hands `left` bytes to the answer in short parts, so that the client's progress shows.
async fn deliver(
    read: impl Stream<Item = Result<Bytes, BlobError>>,
    mut left: u64,
    tell: mpsc::Sender<Result<Bytes, BlobError>>,
    mut reservation: Option<Reservation>,
) -> Option<()> {
    let mut read = std::pin::pin!(read);
    while let Some(piece) = read.next().await {
        let mut piece = match piece {
            Ok(piece) => piece,
            Err(error) => return tell.send(Err(error)).await.ok(),
        };
        while !piece.is_empty() {
            let part = piece.split_to(piece.len().min(MAX_SMALL_TRANSFER_BYTES));
            let len = part.len();
            left = left.saturating_sub(len as u64);
            // The last parts outlive the reservation, and must not keep their whole piece in memory.
            let is_tail = left < 2 * MAX_SMALL_TRANSFER_BYTES as u64;
            let part = if is_tail { Bytes::copy_from_slice(&part) } else { part };
            wait(reservation.as_mut(), tell.send(Ok(part))).await.ok()?.ok()?;
            reservation.iter_mut().for_each(|reservation| reservation.moved(len));
        }
    }
    // Once the channel has space again, the answer has taken the last part.
    wait(reservation.as_mut(), tell.reserve()).await.ok()?.ok().map(drop)
}

/// Why a blob cannot be sent.
#[derive(Debug, Error)]
pub enum SendError {
    /// All members have answered, so waiting does not help.
    #[error("the object's contents are lost: {0}")]
    Lost(BlobError),
    /// A later attempt may succeed.
    #[error("cannot read the object's contents now: {0}")]
    Unavailable(BlobError),
    /// No bytes came in time.
    #[error("no node sends the object's contents")]
    Late,
}

/// The bytes of a blob on their way to a client.
pub struct Outgoing {
    first: Option<Bytes>,
    pieces: mpsc::Receiver<Result<Bytes, BlobError>>,
}

impl Outgoing {
    /// Waits for the first bytes, so that the client can still hear why a blob cannot be read.
    pub async fn start(
        blobs: &Blobs,
        data: Part,
        range: Range<u64>,
        reservation: Option<Reservation>,
    ) -> Result<Self, SendError> {
        let len = range.end - range.start;
        Self::of(blobs.read_range(data, range).boxed(), len, reservation).await
    }

    /// The same for bytes that derive from a blob. `len` is their number, or 0 if that is unknown.
    pub async fn of(
        read: BoxStream<'static, Result<Bytes, BlobError>>,
        len: u64,
        reservation: Option<Reservation>,
    ) -> Result<Self, SendError> {
        let (tell, mut pieces) = mpsc::channel(1);
        net_task::spawn(deliver(read, len, tell, reservation));
        let first =
            timeout(FIRST_BYTES_TIMEOUT, pieces.recv()).await.map_err(|_| SendError::Late)?;
        let first = first.transpose().map_err(|error| match error {
            BlobError::NotFound(_) | BlobError::Incomplete(_) | BlobError::Malformed(_) => {
                SendError::Lost(error)
            }
            error => SendError::Unavailable(error),
        })?;
        Ok(Self { first, pieces })
    }
}

impl Stream for Outgoing {
    type Item = Result<Bytes, BlobError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        match self.first.take() {
            Some(first) => Poll::Ready(Some(Ok(first))),
            None => self.pieces.poll_recv(cx),
        }
    }
}
