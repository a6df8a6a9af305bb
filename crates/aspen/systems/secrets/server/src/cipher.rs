//! The cipher that seals rows: XChaCha20-Poly1305 with a random nonce.
//!
//! Layout: a byte with the number of the key, 24 bytes of nonce, the ciphertext and its tag of 16 bytes.
//! The name of the row is authenticated too, so that a row cannot take the place of another one.

use core::cmp::Ordering;
use core::fmt;
use core::str::FromStr;

use chacha20poly1305::{AeadInPlace, KeyInit, Tag, XChaCha20Poly1305, XNonce};
use data_encoding::HEXLOWER_PERMISSIVE;
use rand_core::{OsRng, RngCore};
use zeroize::Zeroizing;

const NONCE_BYTES: usize = 24;
const TAG_BYTES: usize = 16;
pub(crate) const KEY_BYTES: usize = 32;

/// A key of the cipher. Its text is 64 hexadecimal digits.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct SecretKey(Zeroizing<[u8; KEY_BYTES]>);

impl SecretKey {
    /// A new key.
    pub(crate) fn random() -> Self {
        let mut key = Zeroizing::new([0; KEY_BYTES]);
        OsRng.fill_bytes(&mut *key);
        Self(key)
    }

    /// A key from its bytes; `None` if there are not 32.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(|key| Self(Zeroizing::new(key)))
    }

    pub(crate) fn as_bytes(&self) -> &[u8; KEY_BYTES] {
        &self.0
    }

    /// The text for a key file.
    pub(crate) fn to_text(&self) -> Zeroizing<String> {
        Zeroizing::new(HEXLOWER_PERMISSIVE.encode(&*self.0))
    }
}

/// The text is no key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoKey;

impl FromStr for SecretKey {
    type Err = NoKey;

    fn from_str(text: &str) -> Result<Self, NoKey> {
        let bytes = HEXLOWER_PERMISSIVE.decode(text.trim().as_bytes()).map(Zeroizing::new);
        bytes.ok().and_then(|bytes| Self::from_bytes(&bytes)).ok_or(NoKey)
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret key>")
    }
}

/// Seals rows with the newest of its keys, and opens them with any.
pub(crate) struct Cipher(Vec<XChaCha20Poly1305>);

impl Cipher {
    pub(crate) fn new(key: &SecretKey) -> Self {
        Self::of([key])
    }

    /// The keys come oldest first.
    pub(crate) fn of<'k>(keys: impl IntoIterator<Item = &'k SecretKey>) -> Self {
        Self(keys.into_iter().map(|key| XChaCha20Poly1305::new((&*key.0).into())).collect())
    }

    /// How the key of a sealed value compares with the newest key.
    pub(crate) fn age_of(&self, sealed: &[u8]) -> Ordering {
        sealed.first().map_or(0, |number| usize::from(*number)).cmp(&self.0.len())
    }

    /// Seals the value of a row. `None` if it is too long for the cipher: 256 GB.
    pub(crate) fn seal(&self, row: &[u8], value: &[u8]) -> Option<Vec<u8>> {
        let mut nonce = [0; NONCE_BYTES];
        OsRng.fill_bytes(&mut nonce);
        // It has its whole size from the start, so that no copy of the value stays in memory.
        let mut sealed = Vec::with_capacity(1 + NONCE_BYTES + value.len() + TAG_BYTES);
        sealed.push(self.0.len().try_into().ok()?);
        sealed.extend(nonce);
        sealed.extend(value);
        let (_, text) = sealed.split_at_mut(1 + NONCE_BYTES);
        let tag =
            self.0.last()?.encrypt_in_place_detached(XNonce::from_slice(&nonce), row, text).ok()?;
        sealed.extend(tag);
        Some(sealed)
    }

    /// Opens the value of a row. `None` if it was sealed with another key or for another row, or is damaged.
    pub(crate) fn open(&self, row: &[u8], sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        let (&number, rest) = sealed.split_first()?;
        let (nonce, rest) = rest.split_at_checked(NONCE_BYTES)?;
        let (text, tag) = rest.split_at_checked(rest.len().checked_sub(TAG_BYTES)?)?;
        let key = self.0.get(usize::from(number).checked_sub(1)?)?;
        let mut value = Zeroizing::new(text.to_vec());
        let nonce = XNonce::from_slice(nonce);
        let tag = Tag::from_slice(tag);
        key.decrypt_in_place_detached(nonce, row, &mut value, tag).ok()?;
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_opens_only_with_its_key_and_at_its_row() {
        let cipher = Cipher::new(&SecretKey::random());
        let sealed = cipher.seal(b"a", b"value").unwrap();
        assert_eq!(*cipher.open(b"a", &sealed).unwrap(), b"value");
        assert_ne!(cipher.seal(b"a", b"value").unwrap(), sealed, "each nonce is new");
        assert!(cipher.open(b"b", &sealed).is_none());
        assert!(Cipher::new(&SecretKey::random()).open(b"a", &sealed).is_none());
        for at in 0..sealed.len() {
            let mut damaged = sealed.clone();
            damaged[at] ^= 1;
            assert!(cipher.open(b"a", &damaged).is_none(), "byte {at}");
            assert!(cipher.open(b"a", &sealed[..at]).is_none(), "{at} bytes");
        }
    }

    #[test]
    fn a_key_is_64_digits_and_has_no_debug_text() {
        let key = SecretKey::random();
        assert_eq!(key.to_text().len(), 64);
        assert_eq!(format!(" {}\n", &*key.to_text()).parse(), Ok(key.clone()));
        assert_eq!("00".parse::<SecretKey>(), Err(NoKey));
        assert_eq!(format!("{key:?}"), "<secret key>");
    }
}
