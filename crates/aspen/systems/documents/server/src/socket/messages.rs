//! The messages of automerge-repo: CBOR maps, some of which carry a sync message of Automerge.

use core::fmt;

use aspen_api::{ApiError, invalid};
use automerge::sync;
use bytes::Bytes;
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::limits::{MAX_BLOOM_FILTERS, MAX_BLOOM_PROBES, MAX_PEER_ID_BYTES};
use crate::measure::{Chunk, Reader, malformed, measure};

pub(super) const VERSION: &str = "1";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Incoming {
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) sender_id: String,
    pub(crate) document_id: String,
    pub(crate) data: Bytes,
    pub(crate) session_id: String,
    pub(crate) count: u64,
    pub(crate) supported_protocol_versions: Option<Versions>,
    #[serde(skip)]
    pub(crate) is_oversized: bool,
}

/// A list of versions. It is not kept, since each byte of it could become a string.
pub(crate) struct Versions {
    pub(super) has_ours: bool,
}

impl<'de> Deserialize<'de> for Versions {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_seq(Self { has_ours: false })
    }
}

impl<'de> Visitor<'de> for Versions {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of versions")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while let Some(version) = list.next_element::<&str>()? {
            self.has_ours |= version == VERSION;
        }
        Ok(self)
    }
}

impl Incoming {
    /// Finds the document in the two ends of an oversized message. A false match harms only the sender.
    pub(super) fn oversized(ends: &[u8]) -> Option<Self> {
        const KEY: &[u8] = b"\x6adocumentId";
        let mut values = (0..ends.len()).rev().filter_map(|at| ends[at..].strip_prefix(KEY));
        let document_id = values.find_map(|value| cbor4ii::serde::from_slice(value).ok())?;
        Some(Self { kind: "sync".into(), document_id, is_oversized: true, ..Self::default() })
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, ApiError> {
        let has_short_ids = |it: &Self| {
            [&it.sender_id, &it.session_id, &it.document_id]
                .iter()
                .all(|id| id.len() <= MAX_PEER_ID_BYTES)
        };
        let message = cbor4ii::serde::from_slice(bytes).ok().filter(has_short_ids);
        message.ok_or_else(|| invalid("invalid message of automerge-repo"))
    }
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Outgoing<'m> {
    #[serde(rename = "type")]
    pub(crate) kind: &'m str,
    pub(crate) sender_id: &'m str,
    pub(crate) target_id: &'m str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) document_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) data: Option<Bytes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) session_id: Option<&'m str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) count: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) message: Option<&'m str>,
    /// The cause of a refusal. Stock adapters ignore it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) code: Option<&'m str>,
    /// The URL of the document that has replaced a refused one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) url: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) peer_metadata: Option<PeerMetadata<'m>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) selected_protocol_version: Option<&'m str>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PeerMetadata<'m> {
    pub(super) storage_id: &'m str,
    pub(super) is_ephemeral: bool,
}

impl Outgoing<'_> {
    pub(crate) fn encode(self) -> Vec<u8> {
        cbor4ii::serde::to_vec(Vec::new(), &self).expect("CBOR has texts, bytes and numbers")
    }
}

/// A sync message, with its changes taken out.
pub(crate) struct SyncMessage {
    pub(crate) rest: sync::Message,
    pub(crate) rest_bytes: usize,
    pub(crate) chunks: Vec<Chunk>,
}

impl SyncMessage {
    /// Checks all counts before Automerge allocates memory for them. `limit` is a document's memory.
    pub(crate) fn decode(bytes: &[u8], limit: u64) -> Result<Self, ApiError> {
        let mut input = Reader(bytes);
        let _version = input.take(1)?;
        let _heads = input.hashes()?;
        let _need = input.hashes()?;
        for _ in 0..input.count(MAX_BLOOM_FILTERS, "Bloom filters")? {
            let _since = input.hashes()?;
            let mut filter = Reader(input.bytes()?);
            if !filter.0.is_empty() {
                let _entries = filter.number()?;
                let bits = filter.number()?;
                let probes = filter.number()?;
                if bits == 0 || probes > MAX_BLOOM_PROBES {
                    return Err(malformed("a Bloom filter has no bits or too many probes"));
                }
            }
        }
        let before = &bytes[..bytes.len() - input.0.len()];
        let mut changes = Vec::new();
        for _ in 0..input.number()? {
            changes.extend_from_slice(input.bytes()?);
        }
        let without_changes = [before, &[0], input.0].concat();
        let mut rest = sync::Message::decode(&without_changes).map_err(malformed)?;
        // Automerge expects sorted hashes, and would send a change as often as it is named.
        for hashes in [&mut rest.heads, &mut rest.need] {
            hashes.sort_unstable();
            hashes.dedup();
        }
        // A waiting chunk must not keep the whole message in memory.
        let apart = |chunk: Chunk| Chunk { bytes: Bytes::copy_from_slice(&chunk.bytes), ..chunk };
        let chunks = measure(&changes.into(), limit)?.0.into_iter().map(apart).collect();
        Ok(Self { rest, rest_bytes: without_changes.len(), chunks })
    }
}
