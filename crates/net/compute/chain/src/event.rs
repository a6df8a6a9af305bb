//! The encoding of a chain event in a log.
//!
//! ```text
//! version u8 = 1 · link [56] · flag u8: 1 with a signature · entity [32] and signature [64] · payload
//! ```
//!
//! Invariant: a decoded signature is valid, and belongs to the entity that the link names.

use bytes::Bytes;
use net_crypto::{EntityKeypair, SIGNATURE_BYTES, digest, origin_hash, verify};
use net_types::EntityId;
use net_wire::{DecodeError, Reader};

use crate::{CausalLink, ChainFault, LINK_BYTES, LinkHash};

const VERSION: u8 = 1;
const DOMAIN: &[u8] = b"net-chain-v1";

/// A signature of a chain up to an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proof {
    /// The entity.
    pub entity: EntityId,
    /// Over the link and the hash of the payload.
    pub signature: [u8; SIGNATURE_BYTES],
}

/// An event of a chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainEvent {
    /// Its position.
    pub link: CausalLink,
    /// What was said.
    pub payload: Bytes,
    /// The signature, at the last event of a batch.
    pub proof: Option<Proof>,
}

fn statement(link: &CausalLink, payload: &[u8]) -> Vec<u8> {
    [&link.encode()[..], &digest(b"net-chain-payload-v1", &[payload])].concat()
}

impl ChainEvent {
    pub(crate) fn sign(&mut self, keys: &EntityKeypair) {
        let signature = keys.sign(DOMAIN, &statement(&self.link, &self.payload));
        self.proof = Some(Proof { entity: keys.entity_id(), signature });
    }

    /// The hash by which the next event names this one.
    pub fn hash(&self) -> LinkHash {
        self.link.hash(&self.payload)
    }

    /// The bytes for a log.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(2 + LINK_BYTES + 96 + self.payload.len());
        out.push(VERSION);
        out.extend_from_slice(&self.link.encode());
        out.push(self.proof.is_some().into());
        if let Some(Proof { entity, signature }) = &self.proof {
            out.extend_from_slice(entity.as_bytes());
            out.extend_from_slice(signature);
        }
        out.extend_from_slice(&self.payload);
        out.into()
    }

    /// Reads an event and checks its signature.
    pub fn decode(bytes: &Bytes) -> Result<Self, ChainFault> {
        let mut r = Reader::new(bytes);
        let (link, proof) = Self::read_head(&mut r)?;
        let payload = bytes.slice_ref(r.rest());
        if let Some(Proof { entity, signature }) = &proof {
            if origin_hash(entity) != link.origin {
                return Err(ChainFault::Signature);
            }
            verify(entity, DOMAIN, &statement(&link, &payload), signature)
                .map_err(|_| ChainFault::Signature)?;
        }
        Ok(Self { link, payload, proof })
    }

    fn read_head(r: &mut Reader<'_>) -> Result<(CausalLink, Option<Proof>), DecodeError> {
        let version = r.u8()?;
        if version != VERSION {
            return Err(DecodeError::UnknownTag { what: "version", value: version.into() });
        }
        let link = CausalLink::decode(r)?;
        let proof = match r.u8()? {
            0 => None,
            1 => Some(Proof { entity: EntityId(r.array()?), signature: r.array()? }),
            _ => return Err(DecodeError::BadValue("flag")),
        };
        Ok((link, proof))
    }
}
