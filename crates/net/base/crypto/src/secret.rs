//! The mesh secret: 32 bytes that only the members of a mesh know.
//!
//! It is the pre-shared key of the handshake and the key of mac1, so packets from outsiders are dropped before
//! any curve arithmetic.
//!
//! Invariants: it admits to the mesh and never proves who someone is; it compares in constant time,
//! is wiped on drop and never printed.

use core::fmt;

use subtle::ConstantTimeEq;
use zeroize::{Zeroize, ZeroizeOnDrop};

use crate::aead::{TAG_BYTES, open_once, seal_once};
use crate::hash;

/// The cipher's own nonce for a key that encrypts one text.
const KEY_IS_USED_ONCE: [u8; 12] = [0; 12];
const COOKIE_DOMAIN: &[u8] = b"net-mesh-secret-v1";

/// The shared secret of one mesh. Compares in constant time, is wiped on drop and never printed.
#[derive(Clone, Zeroize, ZeroizeOnDrop)]
pub struct MeshSecret([u8; 32]);

impl MeshSecret {
    /// A secret from its bytes; all zero is the open mesh.
    pub fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The secret of a cluster's cookie text: BLAKE2s-256 of a domain and the text.
    ///
    /// The text is not stretched: a cookie is to be random, not a password.
    pub fn from_cookie(cookie: &str) -> Self {
        Self(hash::digest(COOKIE_DOMAIN, &[cookie.as_bytes()]))
    }

    /// Whether this is the all-zero secret, which is public.
    pub fn is_open(&self) -> bool {
        self.0.ct_eq(&[0; 32]).into()
    }

    /// Authenticates bytes among those who know the secret; see [`crate::EntityKeypair::sign`] for domains.
    pub fn tag(&self, domain: &'static [u8], bytes: &[u8]) -> [u8; 16] {
        let mut tag = [0; 16];
        tag.copy_from_slice(&hash::prf(&self.0, domain, &[bytes])[..16]);
        tag
    }

    /// A key that all who know the secret derive from the same bytes.
    pub fn derive(&self, domain: &'static [u8], bytes: &[u8]) -> [u8; 32] {
        hash::prf(&self.0, domain, &[bytes])
    }

    /// Encrypts a short text for those who know the secret. `nonce` is fresh randomness.
    pub fn seal(&self, domain: &'static [u8], nonce: [u8; 32], text: &[u8]) -> Vec<u8> {
        let mut sealed = [text, &[0; TAG_BYTES]].concat();
        seal_once(&self.derive(domain, &nonce), &KEY_IS_USED_ONCE, domain, &mut sealed);
        [&nonce[..], &sealed].concat()
    }

    /// Decrypts what [`MeshSecret::seal`] made; `None` if another secret did, or if it was changed.
    pub fn open(&self, domain: &'static [u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, sealed) = sealed.split_first_chunk::<32>()?;
        let key = self.derive(domain, nonce);
        let mut bytes = sealed.to_vec();
        let opened = open_once(&key, &KEY_IS_USED_ONCE, domain, &mut bytes).ok()?;
        Some(opened.to_vec())
    }

    /// Whether a tag is that of the bytes, in a time that does not depend on where they differ.
    pub fn verify_tag(&self, domain: &'static [u8], bytes: &[u8], tag: &[u8; 16]) -> bool {
        self.tag(domain, bytes).ct_eq(tag).into()
    }

    /// The 32 bytes.
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl PartialEq for MeshSecret {
    fn eq(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl Eq for MeshSecret {}

impl fmt::Debug for MeshSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_open() { "MeshSecret(open)" } else { "MeshSecret(redacted)" })
    }
}

#[cfg(test)]
mod tests {
    use data_encoding::HEXLOWER;

    use super::*;

    #[test]
    fn a_cookie_always_gives_the_same_secret() {
        let secret = MeshSecret::from_cookie("grove");
        assert_eq!(
            HEXLOWER.encode(secret.as_bytes()),
            "2c193a21a7a53ade70f9a84aa23f39e295bc0bdebfedf149566cfecae522d418"
        );
        assert_ne!(secret, MeshSecret::from_cookie("grove "));
        assert!(!MeshSecret::from_cookie("").is_open());
    }

    #[test]
    fn a_sealed_text_opens_with_its_secret_alone() {
        let secret = MeshSecret::from_cookie("grove");
        let mut sealed = secret.seal(b"test", [7; 32], b"text");
        assert_eq!(secret.open(b"test", &sealed).as_deref(), Some(&b"text"[..]));
        assert_eq!(secret.open(b"other", &sealed), None);
        assert_eq!(MeshSecret::from_cookie("other").open(b"test", &sealed), None);
        sealed[0] ^= 1;
        assert_eq!((secret.open(b"test", &sealed), secret.open(b"test", b"")), (None, None));
    }

    #[test]
    fn only_the_zero_secret_is_open_and_none_is_printed() {
        assert!(MeshSecret::new([0; 32]).is_open());
        let mut almost = [0; 32];
        almost[31] = 1;
        assert!(!MeshSecret::new(almost).is_open());
        assert_eq!(format!("{:?}", MeshSecret::new([0x41; 32])), "MeshSecret(redacted)");
        assert_eq!(format!("{:?}", MeshSecret::new([0; 32])), "MeshSecret(open)");
    }
}
