//! Encrypts short messages so that only one entity can read them.
//!
//! The sender creates an ephemeral key and agrees on a secret with the entity (X25519), like libsodium's sealed
//! boxes. The sender stays anonymous.

use curve25519_dalek::montgomery::MontgomeryPoint;
use net_types::EntityId;

use crate::aead::{TAG_BYTES, open_once, seal_once};
use crate::entity::{EntityIdError, EntityKeypair, x25519_public};
use crate::hash;

/// The cipher's own nonce for a key that encrypts one text.
const KEY_IS_USED_ONCE: [u8; 12] = [0; 12];

fn key(domain: &[u8], shared: MontgomeryPoint, sender: &[u8; 32], reader: &[u8; 32]) -> [u8; 32] {
    hash::prf(&shared.to_bytes(), domain, &[sender, reader])
}

/// Encrypts a text for an entity. `seed` is fresh randomness.
pub fn seal_for(
    reader: &EntityId,
    domain: &'static [u8],
    seed: [u8; 32],
    text: &[u8],
) -> Result<Vec<u8>, EntityIdError> {
    let reader = x25519_public(reader)?;
    let sender = MontgomeryPoint::mul_base_clamped(seed).to_bytes();
    let key = key(domain, MontgomeryPoint(reader).mul_clamped(seed), &sender, &reader);
    let mut sealed = [text, &[0; TAG_BYTES]].concat();
    seal_once(&key, &KEY_IS_USED_ONCE, domain, &mut sealed);
    Ok([&sender[..], &sealed].concat())
}

impl EntityKeypair {
    /// Decrypts what [`seal_for`] made for this entity; `None` if it was made for another one, or changed.
    pub fn open(&self, domain: &'static [u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (sender, sealed) = sealed.split_first_chunk::<32>()?;
        let reader = x25519_public(&self.entity_id()).ok()?;
        let shared = MontgomeryPoint(*sender).mul_clamped(*self.x25519_secret());
        let mut bytes = sealed.to_vec();
        let key = key(domain, shared, sender, &reader);
        open_once(&key, &KEY_IS_USED_ONCE, domain, &mut bytes).ok().map(|text| text.to_vec())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_text_opens_for_its_reader_alone() {
        let [reader, other] = [1, 2].map(|byte| EntityKeypair::from_seed([byte; 32]));
        let mut sealed = seal_for(&reader.entity_id(), b"test", [7; 32], b"text").unwrap();
        assert_eq!(reader.open(b"test", &sealed).as_deref(), Some(&b"text"[..]));
        assert_eq!((other.open(b"test", &sealed), reader.open(b"other", &sealed)), (None, None));
        for at in 0..sealed.len() {
            sealed[at] ^= 1;
            assert_eq!(reader.open(b"test", &sealed), None, "byte {at}");
            sealed[at] ^= 1;
        }
        assert_eq!((reader.open(b"test", &[]), reader.open(b"test", &sealed[..40])), (None, None));
        assert!(seal_for(&EntityId([0; 32]), b"test", [7; 32], b"").is_err());
    }
}
