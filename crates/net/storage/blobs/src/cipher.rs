//! Encrypts the files of the cache.
//!
//! ```text
//! ciphertext · tag (16 bytes) · salt (24 bytes)
//! ```
//!
//! Each message gets its own AES-256-GCM key: the keyed BLAKE3 hash of a random salt. So no counter must
//! survive a crash or a cloned disk, and the number of messages has no practical limit. The salt comes last, so
//! that a message is decrypted in place.

use std::io;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use zeroize::Zeroizing;

const SALT_BYTES: usize = 24;
const TAG_BYTES: usize = 16;
/// Bytes that encryption adds to a text.
const OVERHEAD_BYTES: usize = TAG_BYTES + SALT_BYTES;
/// Each key encrypts one text, so all texts can have the same nonce.
const NONCE: [u8; 12] = [0; 12];

/// A key. It is wiped on drop.
pub(crate) struct Cipher(Zeroizing<[u8; 32]>);

/// Random bytes from the system.
fn random<const N: usize>() -> io::Result<Zeroizing<[u8; N]>> {
    let mut bytes = Zeroizing::new([0; N]);
    let filled = SystemRandom::new().fill(&mut *bytes);
    filled.map(|()| bytes).map_err(|_| io::Error::other("the system gives no random numbers"))
}

impl Cipher {
    /// A key that only memory has.
    pub(crate) fn random() -> io::Result<Self> {
        random().map(Self)
    }

    fn key_of(&self, salt: &[u8; SALT_BYTES]) -> Option<LessSafeKey> {
        let key = Zeroizing::new(*blake3::keyed_hash(&self.0, salt).as_bytes());
        UnboundKey::new(&AES_256_GCM, &*key).ok().map(LessSafeKey::new)
    }

    /// Encrypts a text. It opens only with the same `context`, which is not stored.
    pub(crate) fn seal(&self, context: &[u8], plain: &[u8]) -> io::Result<Vec<u8>> {
        let sealed = self.seal_with(&*random()?, context, plain);
        sealed.ok_or_else(|| io::Error::other("the text is too long to be encrypted"))
    }

    fn seal_with(&self, salt: &[u8; SALT_BYTES], context: &[u8], plain: &[u8]) -> Option<Vec<u8>> {
        let mut sealed = Vec::with_capacity(plain.len() + OVERHEAD_BYTES);
        sealed.extend_from_slice(plain);
        let nonce = Nonce::assume_unique_for_key(NONCE);
        self.key_of(salt)?.seal_in_place_append_tag(nonce, Aad::from(context), &mut sealed).ok()?;
        sealed.extend_from_slice(salt);
        Some(sealed)
    }

    /// Decrypts a text. `None` if it was changed, or has another key or context.
    pub(crate) fn open(&self, context: &[u8], mut sealed: Vec<u8>) -> Option<Vec<u8>> {
        let (rest, salt) = sealed.split_last_chunk_mut()?;
        let nonce = Nonce::assume_unique_for_key(NONCE);
        let len = self.key_of(salt)?.open_in_place(nonce, Aad::from(context), rest).ok()?.len();
        sealed.truncate(len);
        Some(sealed)
    }
}

#[cfg(test)]
mod tests {
    use data_encoding::HEXLOWER;

    use super::*;

    #[test]
    fn an_encrypted_text_is_pinned() {
        let cipher = Cipher([1; 32].into());
        let sealed = cipher.seal_with(&[2; SALT_BYTES], b"key", b"text").unwrap();
        let expected = ["a74985b082646f74fb1213e24adc6d8ba1e36e03", &"02".repeat(SALT_BYTES)];
        assert_eq!(HEXLOWER.encode(&sealed), expected.concat());
    }

    #[test]
    fn a_text_opens_only_unchanged_and_with_its_key_and_context() {
        let cipher = Cipher::random().unwrap();
        let sealed = cipher.seal(b"key", b"text").unwrap();
        assert_ne!(sealed[..4 + TAG_BYTES], cipher.seal(b"key", b"text").unwrap()[..4 + TAG_BYTES]);
        assert_eq!(cipher.open(b"key", sealed.clone()).unwrap(), b"text");
        assert_eq!(cipher.open(b"other", sealed.clone()), None);
        assert_eq!(Cipher::random().unwrap().open(b"key", sealed.clone()), None);
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert_eq!(cipher.open(b"key", changed), None);
            assert_eq!(cipher.open(b"key", sealed[..at].to_vec()), None);
        }
    }
}
