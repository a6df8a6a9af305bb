//! Packs the ready chunks of a streaming call into as few frames as possible.
//!
//! Layout, in a frame and in memory: `length u32, bytes` for each.

use bytes::{Buf, Bytes};
use net_types::limits::MAX_UNARY_BODY_BYTES;
use net_wire::rpc::CHUNK_PREFIX_BYTES;

use crate::RpcError;
use crate::limits::CALL_BATCH_BYTES;

/// Chunks that wait to be sent.
#[derive(Clone, Debug, Default)]
pub struct Unsent {
    bytes: Vec<u8>,
    /// Where the first begins that was not sent.
    start: usize,
    /// Bytes of chunks that were sent and not taken note of.
    sent: usize,
    /// Whether others follow at once: what does not fill a packet waits for them.
    pub has_more: bool,
}

impl Unsent {
    /// Adds a chunk that `write` appends. Adds nothing if that fails or the chunk is too long.
    pub fn push(
        &mut self,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), RpcError>,
    ) -> Result<(), RpcError> {
        let at = self.bytes.len();
        self.bytes.extend_from_slice(&[0; CHUNK_PREFIX_BYTES]);
        let written = write(&mut self.bytes);
        let len = self.bytes.len() - at - CHUNK_PREFIX_BYTES;
        let checked = written.and_then(|()| {
            if len <= MAX_UNARY_BODY_BYTES {
                Ok(())
            } else {
                let text = format!("a part of {len} bytes; at most {MAX_UNARY_BODY_BYTES}");
                Err(RpcError::TooLarge(text))
            }
        });
        match checked {
            Ok(()) => {
                let prefix = (len as u32).to_le_bytes();
                self.bytes[at..at + CHUNK_PREFIX_BYTES].copy_from_slice(&prefix);
            }
            Err(_) => self.bytes.truncate(at),
        }
        checked
    }

    /// Whether all were sent.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether it holds as many bytes as pass between an application and its node at a time.
    pub fn is_full(&self) -> bool {
        self.len() >= CALL_BATCH_BYTES
    }

    /// Bytes that were not sent.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() - self.start
    }

    /// The first chunks, `most` at most, that fit in `bytes` bytes, or the first alone. Returns how many, and
    /// their bytes.
    pub(crate) fn front(&self, most: u64, bytes: usize) -> (u32, &[u8]) {
        let unsent = &self.bytes[self.start..];
        let mut count = 0;
        let mut end = 0;
        while u64::from(count) < most
            && let Some(next) = end_of_first(&unsent[end..]).map(|len| end + len)
            && (count == 0 || next <= bytes)
        {
            (count, end) = (count + 1, next);
        }
        (count, &unsent[..end])
    }

    /// The first `count` chunks, which take this many bytes, were sent.
    pub(crate) fn pop_front(&mut self, count: u32, bytes: usize) {
        self.start += bytes;
        self.sent += bytes - count as usize * CHUNK_PREFIX_BYTES;
    }

    /// Frees the memory of those that were sent once they are half of all: a long chunk is not moved for each
    /// short one before it.
    pub(crate) fn free_sent(&mut self) {
        if self.start >= self.len() {
            self.bytes.drain(..core::mem::take(&mut self.start));
            self.bytes.shrink_to(self.len().max(4 * CALL_BATCH_BYTES));
        }
    }

    /// Bytes of chunks that were sent since the last call, without their lengths.
    pub fn take_sent(&mut self) -> usize {
        core::mem::take(&mut self.sent)
    }
}

/// Where the first chunk ends.
fn end_of_first(bytes: &[u8]) -> Option<usize> {
    let (prefix, rest) = bytes.split_first_chunk::<CHUNK_PREFIX_BYTES>()?;
    let len = u32::from_le_bytes(*prefix) as usize;
    (len <= rest.len()).then_some(CHUNK_PREFIX_BYTES + len)
}

/// Chunks that came together, read one after the other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chunks {
    count: u32,
    /// Bytes of the first one, which begins what is left.
    first: usize,
    bytes: Bytes,
}

impl Chunks {
    /// One chunk.
    pub fn one(body: Bytes) -> Self {
        Self { count: 1, first: body.len(), bytes: body }
    }

    /// Those of a frame, which was checked.
    pub(crate) fn new(count: u32, bytes: Bytes) -> Self {
        let mut chunks = Self { count, first: 0, bytes };
        chunks.find_first();
        chunks
    }

    fn find_first(&mut self) {
        let Some(end) = end_of_first(&self.bytes).filter(|_| self.count > 0) else {
            return *self = Self::default();
        };
        self.bytes.advance(CHUNK_PREFIX_BYTES);
        self.first = end - CHUNK_PREFIX_BYTES;
    }

    /// How many are left.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// Bytes that are left.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The next one.
    pub fn first(&self) -> Option<&[u8]> {
        (self.count > 0).then(|| &self.bytes[..self.first])
    }

    /// Goes to the one behind it.
    pub fn advance(&mut self) {
        self.bytes.advance(self.first);
        self.count = self.count.saturating_sub(1);
        self.find_first();
    }
}

#[cfg(test)]
impl Unsent {
    /// One chunk.
    pub(crate) fn one(body: &[u8]) -> Self {
        let mut unsent = Self::default();
        let write = |out: &mut Vec<u8>| {
            out.extend_from_slice(body);
            Ok(())
        };
        unsent.push(write).unwrap();
        unsent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append(body: &[u8]) -> impl FnOnce(&mut Vec<u8>) -> Result<(), RpcError> {
        move |out| {
            out.extend_from_slice(body);
            Ok(())
        }
    }

    fn all(mut chunks: Chunks) -> Vec<Vec<u8>> {
        let next = || {
            let first = chunks.first()?.to_vec();
            chunks.advance();
            Some(first)
        };
        core::iter::from_fn(next).collect()
    }

    #[test]
    fn chunks_come_out_as_they_went_in_whatever_fits_in_a_frame() {
        let bodies: [&[u8]; 5] = [b"one", b"", b"three", b"a longer one", b""];
        for (most, remaining) in [(5, 100), (2, 100), (5, 16), (5, 1), (1, 1)] {
            let mut unsent = Unsent::default();
            let mut got = Vec::new();
            for body in bodies {
                unsent.push(append(body)).unwrap();
            }
            while !unsent.is_empty() {
                let (count, bytes) = unsent.front(most, remaining);
                assert!(
                    count > 0
                        && u64::from(count) <= most
                        && (count == 1 || bytes.len() <= remaining)
                );
                let len = bytes.len();
                let chunks = Chunks::new(count, Bytes::copy_from_slice(bytes));
                got.extend(all(chunks));
                unsent.pop_front(count, len);
                unsent.free_sent();
            }
            assert_eq!(got, bodies, "{most} in {remaining} bytes");
            assert_eq!(unsent.take_sent(), bodies.concat().len());
        }
        assert_eq!(all(Chunks::one(Bytes::new())), [b""]);
        assert_eq!(Unsent::default().front(5, 100), (0, &[][..]));
    }

    #[test]
    fn a_chunk_that_cannot_be_sent_leaves_nothing_behind() {
        let mut unsent = Unsent::one(b"one");
        let too_long = unsent.push(append(&vec![0; MAX_UNARY_BODY_BYTES + 1]));
        assert!(matches!(too_long, Err(RpcError::TooLarge(_))));
        let failed = unsent.push(|out| {
            out.push(1);
            Err(RpcError::Cancelled)
        });
        assert_eq!(failed, Err(RpcError::Cancelled));
        assert_eq!(unsent.front(9, 100), (1, &b"\x03\0\0\0one"[..]));
    }
}
