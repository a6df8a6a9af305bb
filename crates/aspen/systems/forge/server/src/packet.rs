//! The framing of git's protocols (`gitprotocol-common`, pkt-line): four hexadecimal digits with the length,
//! which includes them, and the data.

use bytes::{Buf, Bytes, BytesMut};
use futures_util::{Stream, StreamExt};

use crate::limits::MAX_GIT_REQUEST_BYTES;
use crate::{ApiResult, invalid, too_large};

/// Ends a list of packets.
pub(crate) const FLUSH: &[u8] = b"0000";
/// Bytes of data in a packet, less one for the number of a side band.
const DATA_BYTES: usize = 65_515;

/// Appends a line as one packet. A line that is too long is cut.
pub(crate) fn put(out: &mut Vec<u8>, line: &str) {
    let line = &line[..line.floor_char_boundary(DATA_BYTES)];
    out.extend(format!("{:04x}{line}\n", line.len() + 5).as_bytes());
}

/// Appends data for a side band: 1 has the report, and 2 has text for people.
pub(crate) fn put_band(out: &mut Vec<u8>, band: u8, data: &[u8]) {
    for data in data.chunks(DATA_BYTES) {
        out.extend(format!("{:04x}", data.len() + 5).as_bytes());
        out.push(band);
        out.extend(data);
    }
}

/// Reads packets from the start of a body, and then the rest as it is.
pub(crate) struct Reader<B> {
    body: B,
    buffer: BytesMut,
    /// Bytes of the packets so far.
    bytes: usize,
}

impl<B: Stream<Item = ApiResult<Bytes>> + Unpin> Reader<B> {
    pub(crate) fn new(body: B) -> Self {
        Self { body, buffer: BytesMut::new(), bytes: 0 }
    }

    async fn fill(&mut self, bytes: usize) -> ApiResult<()> {
        while self.buffer.len() < bytes {
            let more =
                self.body.next().await.ok_or_else(|| invalid("the request ends too early"))?;
            self.buffer.extend_from_slice(&more?);
        }
        Ok(())
    }

    /// The data of the next packet without its line end; `None` at a flush.
    pub(crate) async fn line(&mut self) -> ApiResult<Option<Bytes>> {
        self.fill(4).await?;
        let digits = str::from_utf8(&self.buffer[..4]).ok();
        let length = match digits.and_then(|digits| usize::from_str_radix(digits, 16).ok()) {
            Some(0) => {
                self.buffer.advance(4);
                return Ok(None);
            }
            Some(length) if length >= 4 => length,
            _ => return Err(invalid("the request does not follow git's protocol")),
        };
        self.bytes += length;
        if self.bytes > MAX_GIT_REQUEST_BYTES {
            return Err(too_large("the push names too many refs; push them in several steps"));
        }
        self.fill(length).await?;
        let mut line = self.buffer.split_to(length).split_off(4).freeze();
        line.truncate(line.len() - usize::from(line.ends_with(b"\n")));
        Ok(Some(line))
    }

    /// The next bytes after the packets; `None` at the end.
    pub(crate) async fn rest(&mut self) -> ApiResult<Option<Bytes>> {
        if self.buffer.is_empty() {
            self.body.next().await.transpose()
        } else {
            Ok(Some(self.buffer.split().freeze()))
        }
    }
}
