//! Encodes and decodes etcd messages, as gRPC frames or as JSON.
//!
//! ```text
//! gRPC   compressed u8 = 0 · length u32 big-endian · protobuf
//! JSON   one value after the other
//! ```
//!
//! Invariants: no message is larger than [`MAX_ETCD_MESSAGE_BYTES`], and no message of an unauthenticated
//! client larger than [`MAX_ETCD_UNAUTHENTICATED_BYTES`]; each byte is looked at once before a message is
//! complete; an incomplete message ends after [`ETCD_MESSAGE_TIMEOUT`]. Incomplete messages of known clients
//! share one limit of memory, of which unauthenticated clients take nothing.

use core::marker::PhantomData;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use crate::limits::{
    ETCD_MESSAGE_TIMEOUT, MAX_ETCD_MESSAGE_BYTES, MAX_ETCD_PARTS, MAX_ETCD_UNAUTHENTICATED_BYTES,
};
use crate::proto::{RangeRequest, TxnRequest, WatchRequest};
use crate::session::Session;
use crate::status::{Code, Status};
use crate::upload::Upload;

/// Bytes before the message in a frame of gRPC.
const HEAD: usize = 5;

/// A message of the API.
pub(crate) trait Message:
    prost::Message + Default + Serialize + DeserializeOwned + Send + 'static
{
}

impl<T: prost::Message + Default + Serialize + DeserializeOwned + Send + 'static> Message for T {}

/// How a client writes messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Grpc,
    Json,
}

/// Checks a gRPC message before it is decoded, which may take far more memory than its bytes.
pub(crate) type Check = fn(&[u8]) -> Result<(), Status>;

pub(crate) fn malformed(error: impl core::fmt::Display) -> Status {
    Status::new(Code::InvalidArgument, error.to_string())
}

/// The length of the next gRPC message in the received bytes. `None` if the message is incomplete.
fn frame_len(received: &[u8], max: usize) -> Result<Option<usize>, Status> {
    let [compressed, a, b, c, d, ref rest @ ..] = *received else { return Ok(None) };
    if compressed != 0 {
        return Err(Status::new(Code::Unimplemented, "compressed messages are not supported"));
    }
    let len = u32::from_be_bytes([a, b, c, d]) as usize;
    if len > max {
        return Err(Status::TOO_LARGE);
    }
    Ok((rest.len() >= len).then_some(len))
}

/// Finds the end of a JSON value whose bytes arrive in parts.
#[derive(Default)]
struct Scan {
    /// Bytes that were looked at.
    at: usize,
    /// Objects and lists that are open.
    depth: usize,
    /// Objects and lists so far.
    parts: usize,
    is_text: bool,
    is_escaped: bool,
}

impl Scan {
    /// The length of the first object or list in the received bytes. `None` if it is incomplete.
    fn end(&mut self, received: &[u8]) -> Result<Option<usize>, Status> {
        for byte in &received[self.at..] {
            self.at += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_text => self.is_escaped = true,
                b'"' => self.is_text = !self.is_text,
                _ if self.is_text => {}
                b'{' | b'[' => {
                    (self.depth, self.parts) = (self.depth + 1, self.parts + 1);
                    if self.parts > MAX_ETCD_PARTS {
                        return Err(Status::TOO_MANY_OPERATIONS);
                    }
                }
                b'}' | b']' if self.depth <= 1 => return Ok(Some(self.at)),
                b'}' | b']' => self.depth -= 1,
                _ => {}
            }
        }
        Ok(None)
    }
}

/// The bytes before a gRPC message of this length.
pub(crate) fn frame_head(len: usize) -> Result<Vec<u8>, Status> {
    let len = u32::try_from(len).map_err(|_| Status::ANSWER_TOO_LARGE)?;
    Ok([&[0][..], &len.to_be_bytes()].concat())
}

impl Format {
    /// Encodes a message, with gRPC's frame around it.
    pub(crate) fn write(self, message: &impl Message) -> Result<Bytes, Status> {
        match self {
            Self::Json => match serde_json::to_vec(message) {
                Ok(text) => Ok(text.into()),
                Err(error) => Err(Status::new(Code::Internal, error.to_string())),
            },
            Self::Grpc => {
                let len = message.encoded_len();
                let mut out = frame_head(len)?;
                out.reserve_exact(len);
                message.encode_raw(&mut out);
                Ok(out.into())
            }
        }
    }
}

/// The messages of a request's body.
pub(crate) struct Messages<M> {
    body: Upload,
    format: Format,
    check: Check,
    received: BytesMut,
    is_end: bool,
    /// How far the next JSON value was looked at.
    scan: Scan,
    /// Largest message, in bytes.
    max: usize,
    /// Permits for each KiB of incomplete messages. Unauthenticated clients have none.
    memory: Option<Arc<Semaphore>>,
    /// Memory permits for an incomplete message.
    memory_permit: Option<OwnedSemaphorePermit>,
    /// When the next message must be complete. Between two messages a client may be silent for long.
    due: Option<Instant>,
    of: PhantomData<fn() -> M>,
}

impl<M: Message> Messages<M> {
    /// The messages that a client sends in `body`.
    pub(crate) fn new(session: &Session, body: Upload, format: Format, check: Check) -> Self {
        let (max, memory) = if session.is_unauthenticated() {
            (MAX_ETCD_UNAUTHENTICATED_BYTES, None)
        } else {
            (MAX_ETCD_MESSAGE_BYTES, Some(session.node.memory.clone()))
        };
        let received = BytesMut::new();
        let is_end = false;
        let scan = Scan::default();
        let memory_permit = None;
        let due = None;
        let of = PhantomData;
        Self { body, format, check, received, is_end, scan, max, memory, memory_permit, due, of }
    }

    /// Reserves memory for an incomplete message. Most messages arrive in one piece and need no permits.
    fn hold(&mut self) -> Result<(), Status> {
        let Some(memory) = &self.memory else { return Ok(()) };
        let wanted = self.received.len().div_ceil(1 << 10);
        let held = self.memory_permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let Some(more) = wanted.checked_sub(held).filter(|more| *more > 0) else { return Ok(()) };
        let more = memory.clone().try_acquire_many_owned(more as u32);
        let more = more.map_err(|_| Status::TOO_MANY_REQUESTS)?;
        match &mut self.memory_permit {
            Some(memory_permit) => memory_permit.merge(more),
            None => self.memory_permit = Some(more),
        }
        Ok(())
    }

    /// Takes a message from the received bytes. `None` if it is incomplete.
    fn split(&mut self) -> Result<Option<M>, Status> {
        match self.format {
            Format::Json => self.split_value(),
            Format::Grpc => {
                let Some(len) = frame_len(&self.received, self.max)? else { return Ok(None) };
                let bytes = &self.received[HEAD..HEAD + len];
                (self.check)(bytes)?;
                // Decoded from a slice, a short key does not keep all bytes of its message in memory.
                let message = M::decode(bytes).map_err(malformed)?;
                self.received.advance(HEAD + len);
                Ok(Some(message))
            }
        }
    }

    /// Takes a JSON value. At the end of the body, an incomplete value is an error.
    fn split_value(&mut self) -> Result<Option<M>, Status> {
        let end = match self.scan.end(&self.received)? {
            Some(end) => end,
            None if self.is_end => self.received.len(),
            None => return Ok(None),
        };
        self.scan = Scan::default();
        let value = self.received.split_to(end);
        match value.trim_ascii() {
            [] => Ok(None),
            value => serde_json::from_slice(value).map(Some).map_err(malformed),
        }
    }

    /// Reads the next message. `None` after the last one. It is safe to cancel.
    pub(crate) async fn next(&mut self) -> Result<Option<M>, Status> {
        loop {
            if let Some(message) = self.split()? {
                (self.memory_permit, self.due) = (None, None);
                if self.received.is_empty() {
                    self.received = BytesMut::new();
                }
                return Ok(Some(message));
            }
            if self.is_end {
                return Ok(None);
            }
            if !self.received.is_empty() {
                self.hold()?;
                self.due.get_or_insert_with(|| Instant::now() + ETCD_MESSAGE_TIMEOUT);
            }
            let data = match self.due {
                None => self.body.next().await,
                Some(due) => timeout_at(due, self.body.next()).await.map_err(|_| {
                    Status::new(Code::Unavailable, "the rest of the message did not arrive in time")
                })?,
            };
            match data {
                None => self.is_end = true,
                Some(Err(error)) => return Err(Status::new(Code::Unavailable, error.to_string())),
                Some(Ok(data)) => self.receive(data)?,
            }
        }
    }

    fn receive(&mut self, data: Bytes) -> Result<(), Status> {
        let len = self.received.len() + data.len();
        // Bytes beyond one message may belong to further messages.
        if len > 2 * (HEAD + self.max) {
            return Err(Status::TOO_LARGE);
        }
        // A message that comes in one piece is not copied.
        match data.try_into_mut() {
            Ok(data) if self.received.is_empty() => self.received = data,
            Ok(data) => self.received.extend_from_slice(&data),
            Err(data) => self.received.extend_from_slice(&data),
        }
        Ok(())
    }

    /// The only message of a unary call. An empty body is the default in JSON.
    pub(crate) async fn only(mut self) -> Result<M, Status> {
        self.due = Some(Instant::now() + ETCD_MESSAGE_TIMEOUT);
        match self.next().await? {
            Some(message) => Ok(message),
            None if self.format == Format::Json => Ok(M::default()),
            None => Err(Status::new(Code::Internal, "the request has no message")),
        }
    }
}

/// Parses what a client may send, for fuzzing: no input may panic.
pub fn decode_anything(bytes: &[u8]) {
    fn decode<M: Message>(bytes: &[u8]) -> Option<M> {
        M::decode(bytes).ok().or_else(|| serde_json::from_slice(bytes).ok())
    }
    let _ = frame_len(bytes, MAX_ETCD_MESSAGE_BYTES);
    // The end of a JSON value must not depend on how the value is cut.
    let mut scan = Scan::default();
    let in_halves = match scan.end(&bytes[..bytes.len() / 2]) {
        Ok(None) => scan.end(bytes),
        early => early,
    };
    assert_eq!(in_halves.ok(), Scan::default().end(bytes).ok());
    let _ = crate::kv::count(bytes);
    let _ = (decode::<RangeRequest>(bytes), decode::<WatchRequest>(bytes));
    if let Some(transaction) = decode::<TxnRequest>(bytes) {
        let _ = crate::kv::check_transaction(&transaction);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_value_is_found_in_whatever_parts_it_comes() {
        let value = br#" {"a}\"":["}",{"b":"\\"},[]]}"#;
        let text = [&value[..], b" {}"].concat();
        for step in 1..text.len() {
            let mut scan = Scan::default();
            let mut ends = (0..=text.len()).step_by(step).chain([text.len()]);
            let end = ends.find_map(|len| scan.end(&text[..len]).unwrap_or(Some(0)));
            assert_eq!(end, Some(value.len()), "parts of {step} bytes");
            assert_eq!(scan.at, value.len(), "no byte is looked at twice");
        }
        assert_eq!(Scan::default().end(b"}"), Ok(Some(1)), "the parser says what is wrong");
        let many = b"[".repeat(MAX_ETCD_PARTS + 1);
        assert_eq!(Scan::default().end(&many), Err(Status::TOO_MANY_OPERATIONS));
    }
}
