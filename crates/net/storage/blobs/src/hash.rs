//! The content hashes that identify blobs and their pieces.

use core::fmt;
use core::str::FromStr;

use bytes::Bytes;
use net_wire::DecodeError;
use net_wire::schema::{Input, Wire};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use thiserror::Error;

/// The text is no hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("invalid blob hash: expected 64 hexadecimal digits")]
pub struct BadHash;

/// The name of a blob or of a piece: BLAKE3 of its bytes. A blob with a single piece has the name that `b3sum`
/// prints.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BlobHash(pub [u8; 32]);

/// Nodes of trees have hashes of their own kind, so that a file is never taken for a node.
const NODE_CONTEXT: &str = "net-blobs 2026 tree node";
/// Bits of the first two bytes that do not belong to the placement group.
const GROUP_SHIFT: u32 = 16 - crate::limits::PLACEMENT_GROUPS.ilog2();

impl BlobHash {
    /// The name of a piece.
    pub fn of(bytes: &[u8], is_node: bool) -> Self {
        if is_node {
            Self(blake3::derive_key(NODE_CONTEXT, bytes))
        } else {
            Self(*blake3::hash(bytes).as_bytes())
        }
    }

    /// The placement group of the blob with this name.
    pub(crate) fn group(&self) -> u32 {
        u32::from(u16::from_be_bytes([self.0[0], self.0[1]]) >> GROUP_SHIFT)
    }

    /// The first and the last name of a placement group.
    pub(crate) fn bounds_of(group: u32) -> (Self, Self) {
        let mut first = [0; 32];
        let mut last = [u8::MAX; 32];
        let start = (group as u16) << GROUP_SHIFT;
        first[..2].copy_from_slice(&start.to_be_bytes());
        last[..2].copy_from_slice(&(start | ((1 << GROUP_SHIFT) - 1)).to_be_bytes());
        (Self(first), Self(last))
    }

    /// Whether bytes have this name, and if so whether they are a node of a tree.
    pub(crate) fn kind_of(&self, bytes: &[u8]) -> Option<bool> {
        [false, true].into_iter().find(|is_node| Self::of(bytes, *is_node) == *self)
    }
}

impl fmt::Display for BlobHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&data_encoding::HEXLOWER.encode(&self.0))
    }
}

impl fmt::Debug for BlobHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BlobHash({self})")
    }
}

impl FromStr for BlobHash {
    type Err = BadHash;

    fn from_str(text: &str) -> Result<Self, BadHash> {
        let bytes =
            data_encoding::HEXLOWER_PERMISSIVE.decode(text.as_bytes()).map_err(|_| BadHash)?;
        bytes.try_into().map(Self).map_err(|_| BadHash)
    }
}

/// A text in JSON, and 32 bytes elsewhere.
impl Serialize for BlobHash {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            serializer.serialize_bytes(&self.0)
        }
    }
}

impl<'de> Deserialize<'de> for BlobHash {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
        } else {
            Bytes::deserialize(deserializer)?[..].try_into().map(Self).map_err(D::Error::custom)
        }
    }
}

impl Wire for BlobHash {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        input.array().map(Self)
    }

    fn size_hint(&self) -> usize {
        32
    }
}
