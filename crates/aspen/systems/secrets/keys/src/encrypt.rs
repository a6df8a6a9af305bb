//! Encryption with RSA-OAEP (RFC 8017), and keys that arrive wrapped with it.

use aws_lc_rs::key_wrap::{AES_256, AesKek, KeyWrapPadded};
use aws_lc_rs::rsa::{
    self, OaepPrivateDecryptingKey, OaepPublicEncryptingKey, PrivateDecryptingKey,
    PublicEncryptingKey,
};
use zeroize::Zeroizing;

use crate::{KeyError, Pair, PrivateKey};

/// The hash function of OAEP and of its mask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are those of the standards")]
pub enum Hash {
    Sha1,
    Sha256,
    Sha384,
    Sha512,
}

impl PrivateKey {
    /// Encrypts with SHA-256. The plaintext has at most the key's size, less 66 bytes.
    pub fn encrypt(&self, plaintext: &[u8]) -> Result<Vec<u8>, KeyError> {
        let key =
            OaepPublicEncryptingKey::new(PublicEncryptingKey::from_der(&self.public_der()?)?)?;
        let mut buffer = vec![0; key.ciphertext_size()];
        Ok(key.encrypt(&rsa::OAEP_SHA256_MGF1SHA256, plaintext, &mut buffer, None)?.to_vec())
    }

    /// Decrypts.
    pub fn decrypt(&self, ciphertext: &[u8], hash: Hash) -> Result<Zeroizing<Vec<u8>>, KeyError> {
        let algorithm = match hash {
            Hash::Sha1 => &rsa::OAEP_SHA1_MGF1SHA1,
            Hash::Sha256 => &rsa::OAEP_SHA256_MGF1SHA256,
            Hash::Sha384 => &rsa::OAEP_SHA384_MGF1SHA384,
            Hash::Sha512 => &rsa::OAEP_SHA512_MGF1SHA512,
        };
        let key = OaepPrivateDecryptingKey::new(PrivateDecryptingKey::from_pkcs8(&self.pkcs8)?)?;
        let mut buffer = Zeroizing::new(vec![0; key.min_output_size()]);
        Ok(Zeroizing::new(key.decrypt(algorithm, ciphertext, &mut buffer, None)?.to_vec()))
    }

    /// Opens `CKM_RSA_AES_KEY_WRAP` of PKCS #11: an AES-256 key that is encrypted for this key, and then the
    /// bytes, wrapped with that key (RFC 5649).
    pub fn unwrap_key(&self, wrapped: &[u8], hash: Hash) -> Result<Zeroizing<Vec<u8>>, KeyError> {
        let Pair::Rsa(pair) = &self.pair else { return Err(KeyError::InvalidKey) };
        let parts = wrapped.split_at_checked(pair.public_modulus_len());
        let (outer, inner) = parts.ok_or(KeyError::InvalidInput)?;
        let key = AesKek::new(&AES_256, &self.decrypt(outer, hash)?)?;
        let mut buffer = Zeroizing::new(vec![0; inner.len()]);
        Ok(Zeroizing::new(key.unwrap_with_padding(inner, &mut buffer)?.to_vec()))
    }
}
