//! The encoding of an announcement: a node's signed statement about one topic.
//!
//! `signature 64, topic u16, entity id 32, generation u64, lifetime u16 (seconds), body`. The signature covers
//! what follows it, under the domain `net-announcement-v1`.
//!
//! An empty body withdraws the node's statement about the topic. An empty presence means that the node is
//! leaving.
//!
//! Invariants: the newest generation of a topic counts; a generation is the time of signing, in Unix
//! microseconds by the signer's clock, and never repeats; [`Signed`] has the layout but proves nothing before
//! [`Signed::verify`].

use core::time::Duration;

use bytes::Bytes;
use net_crypto::{EntityKeypair, SIGNATURE_BYTES, verify};
use net_types::EntityId;
use net_types::limits::MAX_ANNOUNCEMENT_BYTES;
use net_wire::{DecodeError, Reader, Topic};

const DOMAIN: &[u8] = b"net-announcement-v1";
/// Bytes before the body.
const HEAD_BYTES: usize = SIGNATURE_BYTES + 2 + 32 + 8 + 2;

/// An announcement as it travels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signed {
    /// What it is about.
    pub topic: Topic,
    /// Who speaks of itself.
    pub entity: EntityId,
    /// Which of the topic's announcements it is; the highest counts.
    pub generation: u64,
    /// How long it counts without a newer one, to the second.
    pub lifetime: Duration,
    bytes: Bytes,
}

impl Signed {
    /// Signs an announcement.
    pub fn new(
        keys: &EntityKeypair,
        topic: Topic,
        generation: u64,
        lifetime: Duration,
        body: &[u8],
    ) -> Self {
        let entity = keys.entity_id();
        let seconds = lifetime.as_secs().min(u16::MAX.into()) as u16;
        let mut bytes = vec![0; SIGNATURE_BYTES];
        bytes.extend_from_slice(&topic.0.to_le_bytes());
        bytes.extend_from_slice(entity.as_bytes());
        bytes.extend_from_slice(&generation.to_le_bytes());
        bytes.extend_from_slice(&seconds.to_le_bytes());
        bytes.extend_from_slice(body);
        let signature = keys.sign(DOMAIN, &bytes[SIGNATURE_BYTES..]);
        bytes[..SIGNATURE_BYTES].copy_from_slice(&signature);
        let lifetime = Duration::from_secs(seconds.into());
        Self { topic, entity, generation, lifetime, bytes: bytes.into() }
    }

    /// Reads an announcement; its bytes are copied out of the packet.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes);
        r.take(SIGNATURE_BYTES)?;
        let topic = Topic(r.u16()?);
        let entity = EntityId(r.array()?);
        let generation = r.u64()?;
        let lifetime = Duration::from_secs(r.u16()?.into());
        r.bounded("announcement", r.remaining(), MAX_ANNOUNCEMENT_BYTES)?;
        Ok(Self { topic, entity, generation, lifetime, bytes: Bytes::copy_from_slice(bytes) })
    }

    /// Whether the node that it names signed it.
    pub fn verify(&self) -> bool {
        let Some((signature, signed)) = self.bytes.split_first_chunk::<SIGNATURE_BYTES>() else {
            return false;
        };
        verify(&self.entity, DOMAIN, signed, signature).is_ok()
    }

    /// What it says.
    pub fn body(&self) -> Bytes {
        self.bytes.slice(HEAD_BYTES..)
    }

    /// Whether the node takes back that it is there.
    pub(crate) fn is_goodbye(&self) -> bool {
        self.topic == Topic::PRESENCE && self.bytes.len() == HEAD_BYTES
    }

    /// What decides which of a topic's announcements counts.
    pub(crate) fn order(&self) -> (u64, &[u8]) {
        (self.generation, &self.bytes)
    }

    /// All of it, signature included.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_changed_on_the_way_does_not_verify() {
        let keys = EntityKeypair::from_seed([1; 32]);
        let signed = Signed::new(&keys, Topic(7), 9, Duration::from_secs(15), b"body");
        assert_eq!(signed.as_bytes().len(), HEAD_BYTES + 4);
        let entity = keys.entity_id();
        let head = [&7u16.to_le_bytes()[..], entity.as_bytes(), &9u64.to_le_bytes()];
        let expected = [&head.concat()[..], &15u16.to_le_bytes(), b"body"].concat();
        assert_eq!(signed.as_bytes()[SIGNATURE_BYTES..], expected);
        assert_eq!(Signed::decode(signed.as_bytes()), Ok(signed.clone()));
        assert!(signed.verify());
        for at in 0..signed.as_bytes().len() {
            let mut bytes = signed.as_bytes().to_vec();
            bytes[at] ^= 1;
            assert!(!Signed::decode(&bytes).unwrap().verify(), "byte {at}");
        }
    }

    #[test]
    fn one_that_is_too_long_or_too_short_is_refused() {
        let keys = EntityKeypair::from_seed([1; 32]);
        let of = |len| Signed::new(&keys, Topic(7), 9, Duration::ZERO, &vec![0; len]);
        assert!(Signed::decode(of(MAX_ANNOUNCEMENT_BYTES).as_bytes()).is_ok());
        assert!(Signed::decode(of(MAX_ANNOUNCEMENT_BYTES + 1).as_bytes()).is_err());
        assert!(Signed::decode(&of(0).as_bytes()[..HEAD_BYTES - 1]).is_err());
    }
}
