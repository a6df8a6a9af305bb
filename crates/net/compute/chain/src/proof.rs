//! A short proof that lets two nodes check that they have the same range of a chain.
//!
//! ```text
//! origin u64 · first u64 · last u64 · hash of first [32] · hash of last [32]     little-endian
//! ```

use net_types::OriginHash;
use net_wire::{DecodeError, Reader};

use crate::{Chain, LinkHash};

/// Bytes of a proof.
const PROOF_BYTES: usize = 88;

/// Two events of a chain, which fix all between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ContinuityProof {
    /// The entity.
    pub origin: OriginHash,
    /// Position of the first event.
    pub first: u64,
    /// Position of the last event.
    pub last: u64,
    /// Hash of the first event.
    pub first_hash: LinkHash,
    /// Hash of the last event.
    pub last_hash: LinkHash,
}

/// What a chain says of a proof.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuity {
    /// Both have the same events.
    Continuous,
    /// They have different ones.
    Forked,
    /// The chain does not have these events, or no longer.
    Unverifiable,
}

impl ContinuityProof {
    /// A proof of the events from `first` to the last one of a chain.
    pub fn of(chain: &Chain, first: u64) -> Option<Self> {
        let last = chain.len() - 1;
        let first_hash = chain.hash(first)?;
        let last_hash = chain.hash(last)?;
        Some(Self { origin: chain.head().link.origin, first, last, first_hash, last_hash })
    }

    /// Compares the proof with a chain.
    pub fn check(&self, chain: &Chain) -> Continuity {
        let positions = chain.hash(self.first).zip(chain.hash(self.last));
        match positions
            .filter(|_| chain.head().link.origin == self.origin && self.first <= self.last)
        {
            None => Continuity::Unverifiable,
            Some(found) if found == (self.first_hash, self.last_hash) => Continuity::Continuous,
            Some(_) => Continuity::Forked,
        }
    }

    /// The bytes.
    pub fn encode(&self) -> [u8; PROOF_BYTES] {
        let mut out = [0; PROOF_BYTES];
        let numbers = [self.origin.0, self.first, self.last];
        for (slot, number) in out.chunks_exact_mut(8).zip(numbers) {
            slot.copy_from_slice(&number.to_le_bytes());
        }
        out[24..56].copy_from_slice(&self.first_hash.0);
        out[56..].copy_from_slice(&self.last_hash.0);
        out
    }

    /// Reads a proof that fills `bytes`.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes);
        let proof = Self {
            origin: OriginHash(r.u64()?),
            first: r.u64()?,
            last: r.u64()?,
            first_hash: LinkHash(r.array()?),
            last_hash: LinkHash(r.array()?),
        };
        r.finish()?;
        Ok(proof)
    }
}
