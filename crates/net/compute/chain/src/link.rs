//! The link that connects an event to the previous event of its chain.
//!
//! ```text
//! origin u64 · horizon u64 · sequence u64 · parent [32]     little-endian
//! ```

use net_crypto::digest;
use net_types::OriginHash;
use net_wire::{DecodeError, Reader};

/// Bytes of a link.
pub const LINK_BYTES: usize = 56;

/// BLAKE2s-256 over a link and its payload. It is a whole hash: a signature covers only the last event of a
/// batch, and all before it by their hashes. Half the bits of 8 bytes are found in minutes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LinkHash(pub [u8; 32]);

/// Where an event stands in the chain of its entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CausalLink {
    /// The entity.
    pub origin: OriginHash,
    /// A digest of what the entity had seen of others; see [`Horizon`](crate::Horizon). 0 for nothing.
    pub horizon: u64,
    /// Position in the chain; 0 for its beginning, which has no payload.
    pub sequence: u64,
    /// Hash of the event before; zeros at the beginning.
    pub parent: LinkHash,
}

impl CausalLink {
    /// The beginning of an entity's chain.
    pub fn genesis(origin: OriginHash) -> Self {
        Self { origin, horizon: 0, sequence: 0, parent: LinkHash([0; 32]) }
    }

    /// Whether the link can only stand at the beginning, or is the beginning.
    pub fn is_genesis(&self) -> bool {
        *self == Self::genesis(self.origin)
    }

    /// The hash by which the next event names this one.
    pub fn hash(&self, payload: &[u8]) -> LinkHash {
        LinkHash(digest(b"net-link-v1", &[&self.encode(), payload]))
    }

    /// The link of the event after one with this link and a payload.
    pub fn next(&self, payload: &[u8], horizon: u64) -> Self {
        let sequence = self.sequence.saturating_add(1);
        let parent = self.hash(payload);
        Self { origin: self.origin, horizon, sequence, parent }
    }

    /// The bytes.
    pub fn encode(&self) -> [u8; LINK_BYTES] {
        let mut out = [0; LINK_BYTES];
        let numbers = [self.origin.0, self.horizon, self.sequence];
        for (slot, number) in out.chunks_exact_mut(8).zip(numbers) {
            slot.copy_from_slice(&number.to_le_bytes());
        }
        out[24..].copy_from_slice(&self.parent.0);
        out
    }

    /// Reads a link.
    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let origin = OriginHash(r.u64()?);
        let horizon = r.u64()?;
        let sequence = r.u64()?;
        let parent = LinkHash(r.array()?);
        if sequence == u64::MAX {
            return Err(DecodeError::BadValue("sequence"));
        }
        Ok(Self { origin, horizon, sequence, parent })
    }
}
