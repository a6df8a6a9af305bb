//! The WebSocket messages of an editor's connection. They are binary.
//!
//! Invariant: a message is charged as it arrives, and its buffer ends with it.

use core::time::Duration;

use aspen_api::{ApiError, ErrorCode, invalid};
use aspen_documents::limits::MAX_IMPORT_BYTES;
use aspen_listener::websocket::{
    self, BINARY, CLOSE, CONTINUATION, CONTROL_BYTES, FINAL, PING, PONG,
};
use net_task::Permit;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufWriter};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use crate::limits::{MAX_SKIPPED_MESSAGE_BYTES, SOCKET_IDLE_TIMEOUT, SOCKET_MESSAGE_TIME};

/// Bytes that a client must read within [`SOCKET_IDLE_TIMEOUT`].
const WRITE_BYTES: usize = 64 << 10;
/// Bytes that are charged and read at once. A multiple of the length of a mask.
const READ_BYTES: usize = 8 << 10;
const CLOSED: &str = "the client closed the connection";

pub(super) enum Frame {
    Binary { bytes: Vec<u8>, _charge: Permit },
    Ping,
    Pong(Vec<u8>),
}

async fn within<T>(
    time: Duration,
    work: impl Future<Output = std::io::Result<T>>,
) -> Result<T, ApiError> {
    timeout(time, work).await.map_err(|_| too_slow())?.map_err(|_| invalid(CLOSED))
}

fn too_slow() -> ApiError {
    ApiError::new(ErrorCode::Timeout, "the client is too slow")
}

pub(super) fn oversized() -> ApiError {
    ApiError::new(
        ErrorCode::TooLarge,
        format!("a message has at most {} MiB", MAX_IMPORT_BYTES >> 20),
    )
}

pub(super) enum Message {
    Whole(Vec<u8>),
    /// The first and the last bytes of a message above the limit.
    Oversized(Vec<u8>),
}

pub(super) struct FrameReader<R> {
    pub(super) input: R,
    /// For answers to pings.
    pub(super) out: mpsc::Sender<Frame>,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Reads the next message, and grows `charge` to its size and a decoded copy.
    pub(super) async fn message(&mut self, charge: &mut Permit) -> Result<Message, ApiError> {
        let mut message = Vec::new();
        let mut begun = None::<Instant>;
        let mut total = 0;
        loop {
            let (first, len, mask) =
                within(SOCKET_IDLE_TIMEOUT, websocket::read_head(&mut self.input)).await?;
            let mask = mask.ok_or_else(|| invalid("a client must mask its frames"))?;
            let spent = begun.map_or(Duration::ZERO, |begun| begun.elapsed());
            let left = SOCKET_MESSAGE_TIME.checked_sub(spent).ok_or_else(too_slow)?;
            if matches!(first, PING | PONG | CLOSE) && len <= CONTROL_BYTES {
                let mut payload = Vec::new();
                within(left, websocket::read_payload(&mut self.input, len, mask, &mut payload))
                    .await?;
                match first {
                    PING => drop(self.out.try_send(Frame::Pong(payload))),
                    PONG => {}
                    _ => return Err(invalid(CLOSED)),
                }
                continue;
            } else if first & !FINAL != begun.map_or(BINARY, |_| CONTINUATION) {
                return Err(invalid("messages must be binary, without extensions"));
            } else if len > MAX_SKIPPED_MESSAGE_BYTES - total {
                return Err(oversized());
            }
            total += len;
            let begun = *begun.get_or_insert_with(Instant::now);
            let fits = total <= MAX_IMPORT_BYTES as u64;
            for start in (0..len).step_by(READ_BYTES) {
                if !fits && message.len() > 2 * READ_BYTES {
                    message =
                        [&message[..READ_BYTES], &message[message.len() - READ_BYTES..]].concat();
                }
                let piece = (len - start).min(READ_BYTES as u64);
                charge.resize(2 * (message.len() as u64 + piece))?;
                let left = SOCKET_MESSAGE_TIME.saturating_sub(begun.elapsed());
                within(
                    left.min(SOCKET_IDLE_TIMEOUT),
                    websocket::read_payload(&mut self.input, piece, mask, &mut message),
                )
                .await?;
            }
            if first & FINAL != 0 {
                return Ok(if fits {
                    Message::Whole(message)
                } else {
                    Message::Oversized(message)
                });
            }
        }
    }
}

pub(super) struct FrameWriter<W> {
    output: BufWriter<W>,
    /// Whether a frame is incomplete, so that no other can follow.
    is_writing: bool,
}

impl<W: AsyncWrite + Unpin> FrameWriter<W> {
    pub(super) fn new(output: W) -> Self {
        Self { output: BufWriter::new(output), is_writing: false }
    }

    pub(super) async fn write(&mut self, frame: Frame) -> Result<(), ApiError> {
        match &frame {
            Frame::Binary { bytes, .. } => self.frame(FINAL | BINARY, bytes).await,
            Frame::Ping => self.frame(PING, &[]).await,
            Frame::Pong(payload) => self.frame(PONG, payload).await,
        }
    }

    /// Tells the client why its connection ends.
    pub(super) async fn close(&mut self, why: &ApiError) -> Result<(), ApiError> {
        let status: u16 = match why.code {
            _ if why.message == CLOSED => 1000,
            ErrorCode::TooLarge => 1009,
            code if code.is_retryable() => 1013,
            _ => 1008,
        };
        let reason = &why.message[..why.message.floor_char_boundary(CONTROL_BYTES as usize - 2)];
        if !self.is_writing {
            self.frame(CLOSE, &[&status.to_be_bytes(), reason.as_bytes()].concat()).await?;
        }
        within(SOCKET_IDLE_TIMEOUT, self.output.shutdown()).await
    }

    async fn frame(&mut self, first: u8, payload: &[u8]) -> Result<(), ApiError> {
        let head = websocket::head(first, payload.len());
        self.is_writing = true;
        for piece in [&head[..]].into_iter().chain(payload.chunks(WRITE_BYTES)) {
            within(SOCKET_IDLE_TIMEOUT, self.output.write_all(piece)).await?;
        }
        self.is_writing = false;
        within(SOCKET_IDLE_TIMEOUT, self.output.flush()).await
    }
}
