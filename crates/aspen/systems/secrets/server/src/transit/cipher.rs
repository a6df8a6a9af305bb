//! Authenticated encryption. The output is a random nonce, the ciphertext and its tag.

use std::ops::Range;

use chacha20poly1305::{AeadInPlace, KeyInit, Tag, XChaCha20Poly1305, XNonce};
use ring::aead::{
    self, AES_256_GCM, Aad, Algorithm, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, UnboundKey,
};
use ring::{hkdf, hmac};
use zeroize::Zeroizing;

use super::key_type::KeyType;
use crate::Failure;
use crate::failure::{internal, invalid};
use crate::key_bytes::KeyBytes;

/// Bytes of a usual symmetric key, and of a seed.
pub(super) const KEY_BYTES: usize = 32;
/// Bytes of a nonce of XChaCha20.
const LONG_NONCE_BYTES: usize = 24;
/// Bytes of a tag of Poly1305.
const TAG_BYTES: usize = 16;

/// Derives a key from another one and a context: HKDF with SHA-256, without salt, and with the context as its
/// information.
pub(super) fn derive(
    key: &KeyBytes,
    context: &[u8],
    part: Range<usize>,
) -> Result<KeyBytes, Failure> {
    struct Length(usize);
    impl hkdf::KeyType for Length {
        fn len(&self) -> usize {
            self.0
        }
    }
    let source = hkdf::Salt::new(hkdf::HKDF_SHA256, &[]).extract(key.expose());
    let mut derived = Zeroizing::new(vec![0; part.end]);
    let filled = source
        .expand(&[context], Length(part.end))
        .and_then(|material| material.fill(&mut derived));
    filled.map_err(|_| internal("a key cannot be derived"))?;
    Ok(KeyBytes::new(derived[part].to_vec()))
}

/// The cipher of a type of symmetric keys, unless it is XChaCha20.
fn algorithm(kind: KeyType) -> Result<&'static Algorithm, Failure> {
    match kind {
        KeyType::Aes128Gcm => Ok(&aead::AES_128_GCM),
        KeyType::Aes256Gcm => Ok(&AES_256_GCM),
        KeyType::ChaCha20Poly1305 => Ok(&CHACHA20_POLY1305),
        _ => Err(internal("the type of a key has no cipher")),
    }
}

fn ring_key(kind: KeyType, key: &KeyBytes) -> Result<LessSafeKey, Failure> {
    let key = UnboundKey::new(algorithm(kind)?, key.expose());
    key.map(LessSafeKey::new).map_err(|_| internal("a stored key has a wrong size"))
}

fn long_key(key: &KeyBytes) -> Result<XChaCha20Poly1305, Failure> {
    let key = XChaCha20Poly1305::new_from_slice(key.expose());
    key.map_err(|_| internal("a stored key has a wrong size"))
}

/// Where the nonce of a ciphertext comes from.
#[derive(Clone, Copy)]
pub(super) enum Nonce<'k> {
    /// The system.
    Random,
    /// All that is encrypted, authenticated with one half of these bytes. Only equal inputs have equal nonces.
    Of(&'k KeyBytes),
}

impl Nonce<'_> {
    fn bytes(
        self,
        length: usize,
        plaintext: &[u8],
        associated: &[u8],
    ) -> Result<KeyBytes, Failure> {
        let Nonce::Of(with) = self else { return KeyBytes::random(length) };
        // Without associated data, this is Vault's nonce, so searches find its ciphertexts. Vault uses the same
        // nonce for all associated data, which allows forgeries. So that case has the second key.
        let (first, second) = with.expose().split_at(with.expose().len() / 2);
        let key = if associated.is_empty() { first } else { second };
        let mut code = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key));
        if !associated.is_empty() {
            // The length keeps the two texts apart.
            code.update(&(associated.len() as u64).to_be_bytes());
            code.update(associated);
        }
        code.update(plaintext);
        Ok(KeyBytes::new(code.sign().as_ref()[..length].to_vec()))
    }
}

/// Encrypts.
pub(super) fn seal(
    kind: KeyType,
    key: &KeyBytes,
    nonce: Nonce,
    plaintext: &[u8],
    associated: &[u8],
) -> Result<Vec<u8>, Failure> {
    let failed = || internal("encryption failed");
    if kind == KeyType::XChaCha20Poly1305 {
        let nonce = nonce.bytes(LONG_NONCE_BYTES, plaintext, associated)?;
        let mut sealed = plaintext.to_vec();
        let at = XNonce::from_slice(nonce.expose());
        let tag = long_key(key)?.encrypt_in_place_detached(at, associated, &mut sealed);
        return Ok([nonce.expose(), &sealed, &tag.map_err(|_| failed())?].concat());
    }
    let start = nonce.bytes(NONCE_LEN, plaintext, associated)?;
    let nonce = aead::Nonce::try_assume_unique_for_key(start.expose()).map_err(|_| failed())?;
    let mut sealed = plaintext.to_vec();
    let key = ring_key(kind, key)?;
    key.seal_in_place_append_tag(nonce, Aad::from(associated), &mut sealed)
        .map_err(|_| failed())?;
    Ok([start.expose(), &sealed].concat())
}

/// Decrypts what [`seal`] wrote.
pub(super) fn open(
    kind: KeyType,
    key: &KeyBytes,
    sealed: &[u8],
    associated: &[u8],
) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let failed = || invalid("invalid ciphertext: unable to decrypt");
    if kind == KeyType::XChaCha20Poly1305 {
        let (nonce, sealed) = sealed.split_at_checked(LONG_NONCE_BYTES).ok_or_else(failed)?;
        let length = sealed.len().checked_sub(TAG_BYTES).ok_or_else(failed)?;
        let (sealed, tag) = sealed.split_at(length);
        let mut bytes = Zeroizing::new(sealed.to_vec());
        let nonce = XNonce::from_slice(nonce);
        let cipher = long_key(key)?;
        cipher
            .decrypt_in_place_detached(nonce, associated, &mut bytes, Tag::from_slice(tag))
            .map_err(|_| failed())?;
        return Ok(bytes);
    }
    let (nonce, sealed) = sealed.split_at_checked(NONCE_LEN).ok_or_else(failed)?;
    let nonce = aead::Nonce::try_assume_unique_for_key(nonce).map_err(|_| failed())?;
    let mut bytes = Zeroizing::new(sealed.to_vec());
    let opened = ring_key(kind, key)?.open_in_place(nonce, Aad::from(associated), &mut bytes);
    let length = opened.map_err(|_| failed())?.len();
    bytes.truncate(length);
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use data_encoding::HEXLOWER;

    use super::*;

    fn key(hex: &str) -> KeyBytes {
        KeyBytes::new(HEXLOWER.decode(hex.as_bytes()).unwrap())
    }

    fn bytes(hex: &str) -> Vec<u8> {
        HEXLOWER.decode(hex.as_bytes()).unwrap()
    }

    /// RFC 5869, test case 3: no salt and no information; its first 32 bytes.
    #[test]
    fn keys_are_derived_with_hkdf() {
        let derived = derive(&key(&"0b".repeat(22)), &[], 0..32).unwrap();
        let expected = "8da4e775a563c18f715f802a063c5a31b8a11f5c5ee1879ec3454e5f3c738d2d";
        assert_eq!(HEXLOWER.encode(derived.expose()), expected);
    }

    /// Test case 15 of "The Galois/Counter Mode of Operation" by McGrew and Viega.
    #[test]
    fn aes_opens_the_known_ciphertext() {
        let key = key("feffe9928665731c6d6a8f9467308308feffe9928665731c6d6a8f9467308308");
        let plaintext = "d9313225f88406e5a55909c5aff5269a86a7a9531534f7da2e4c303d8a318a72\
                         1c3c0c95956809532fcf0e2449a6b525b16aedf5aa0de657ba637b391aafd255";
        let sealed = "cafebabefacedbaddecaf888\
                      522dc1f099567d07f47f37a32a84427d643a8cdcbfe5c0c97598a2bd2555d1aa\
                      8cb08e48590dbb3da7b08b1056828838c5f61e6393ba7a0abcc9f662898015ad\
                      b094dac5d93471bdec1a502270e3cc6c";
        let opened = open(KeyType::Aes256Gcm, &key, &bytes(sealed), &[]).unwrap();
        assert_eq!(*opened, bytes(plaintext));
    }

    #[test]
    fn only_the_same_bytes_open() {
        for kind in [KeyType::Aes256Gcm, KeyType::ChaCha20Poly1305, KeyType::XChaCha20Poly1305] {
            let key = KeyBytes::random(KEY_BYTES).unwrap();
            let sealed = seal(kind, &key, Nonce::Random, b"text", b"with").unwrap();
            assert_eq!(open(kind, &key, &sealed, b"with").unwrap().as_slice(), b"text");
            assert!(open(kind, &key, &sealed, b"without").is_err());
            for at in 0..sealed.len() {
                let mut damaged = sealed.clone();
                damaged[at] ^= 1;
                assert!(open(kind, &key, &damaged, b"with").is_err(), "{at}");
                assert!(open(kind, &key, &sealed[..at], b"with").is_err(), "{at}");
            }
            let same = |plaintext: &[u8], associated: &[u8]| {
                seal(kind, &key, Nonce::Of(&key), plaintext, associated).unwrap()
            };
            assert_eq!(same(b"text", b"with"), same(b"text", b"with"));
            assert_ne!(same(b"text", b"with")[..12], same(b"text", b"")[..12]);
            assert_ne!(same(b"text", b"with")[..12], same(b"htext", b"wit")[..12]);
            assert_ne!(seal(kind, &key, Nonce::Random, b"text", b"with").unwrap(), sealed);
        }
    }
}
