//! Data on event streams that arrives before the publisher's answer to the subscription.
//!
//! Invariant: nothing that arrives on a reliable stream is lost, including the end of the stream.

use std::collections::BTreeMap;

use bytes::Bytes;
use net_types::limits::MAX_PEER_STREAMS;
use net_types::{SessionId, StreamId};
use net_wire::limits::MAX_PAYLOAD_BYTES;

use crate::Reason;
use crate::limits::MAX_EARLY_FRAMES;
use crate::links::StreamKey;

/// What came on one of them.
pub(crate) struct EarlyStream {
    is_reliable: bool,
    pub(crate) frames: Vec<(Bytes, u32)>,
    /// How it ended, if it did: the publisher closed it if there is no reason.
    pub(crate) end: Option<Option<Reason>>,
}

/// All of them.
#[derive(Default)]
pub(crate) struct EarlyStreams(BTreeMap<StreamKey, EarlyStream>);

impl EarlyStreams {
    /// A peer opened a stream.
    pub(crate) fn open(&mut self, stream_key: StreamKey, is_reliable: bool) {
        if is_reliable || self.0.len() < MAX_EARLY_FRAMES {
            self.0.insert(stream_key, EarlyStream { is_reliable, frames: Vec::new(), end: None });
        }
    }

    /// Keeps a frame. Those of reliable streams are bounded by their windows.
    pub(crate) fn push(&mut self, stream_key: StreamKey, bytes: Bytes, credit: u32) {
        // A stream that was open before is about to end.
        let Some(stream) = self.0.get_mut(&stream_key) else { return };
        let has_space = stream.frames.len() < MAX_EARLY_FRAMES && bytes.len() <= MAX_PAYLOAD_BYTES;
        if stream.is_reliable || has_space {
            stream.frames.push((bytes, credit));
        }
    }

    /// Keeps the end of a stream; false if that is none of them. This side is to leave it open until the answer
    /// comes, so that it counts among those that a peer may have.
    pub(crate) fn end(&mut self, stream_key: StreamKey, reason: Option<Reason>) -> bool {
        let of_session = (stream_key.0, StreamId(0))..=(stream_key.0, StreamId(u64::MAX));
        if !self.0.contains_key(&stream_key) || self.0.range(of_session).count() > MAX_PEER_STREAMS
        {
            return false;
        }
        let Some(stream) = self.0.get_mut(&stream_key) else { return false };
        if reason.is_some() {
            stream.frames = Vec::new();
        }
        stream.end = Some(reason);
        true
    }

    pub(crate) fn remove(&mut self, stream_key: StreamKey) -> Option<EarlyStream> {
        self.0.remove(&stream_key)
    }

    /// A session is over.
    pub(crate) fn forget(&mut self, session: SessionId) {
        self.0.retain(|stream_key, _| stream_key.0 != session);
    }
}
