//! Private keys for RSA, ECDSA and Ed25519. AWS-LC does the arithmetic, in constant time.
//!
//! Invariant: a [`PrivateKey`] is valid, and its bytes are overwritten when it is dropped. No other crate names
//! AWS-LC, so clients do not compile it.

mod encrypt;
mod sign;

use aws_lc_rs::encoding::{AsBigEndian, AsDer};
use aws_lc_rs::error::{KeyRejected, Unspecified};
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaKeyPair};
use thiserror::Error;
use x509_parser::der_parser::parse_der;
use zeroize::Zeroizing;

pub use crate::encrypt::Hash;
pub use crate::sign::{Padding, Salt, Scheme};

/// The kind and size of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are those of the standards")]
pub enum Algorithm {
    Rsa2048,
    Rsa3072,
    Rsa4096,
    P256,
    P384,
    P521,
    Ed25519,
}

/// Why a key cannot be read or used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum KeyError {
    /// The bytes are no key of an [`Algorithm`].
    #[error(
        "the private key must be RSA with 2048, 3072 or 4096 bits, P-256, P-384, P-521 or Ed25519"
    )]
    InvalidKey,
    /// The key cannot do this with the input. A reason would help an attacker.
    #[error("the input does not fit the key")]
    InvalidInput,
}

impl From<KeyRejected> for KeyError {
    fn from(_: KeyRejected) -> Self {
        Self::InvalidKey
    }
}

impl From<Unspecified> for KeyError {
    fn from(_: Unspecified) -> Self {
        Self::InvalidInput
    }
}

enum Pair {
    Rsa(RsaKeyPair),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

/// A private key with its public key.
pub struct PrivateKey {
    algorithm: Algorithm,
    pair: Pair,
    pkcs8: Zeroizing<Vec<u8>>,
}

impl std::fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "<secret {:?} key>", self.algorithm)
    }
}

const P256: &signature::EcdsaSigningAlgorithm = &signature::ECDSA_P256_SHA256_ASN1_SIGNING;
const P384: &signature::EcdsaSigningAlgorithm = &signature::ECDSA_P384_SHA384_ASN1_SIGNING;
const P521: &signature::EcdsaSigningAlgorithm = &signature::ECDSA_P521_SHA512_ASN1_SIGNING;

impl PrivateKey {
    fn new(algorithm: Algorithm, pair: Pair) -> Result<Self, KeyError> {
        let pkcs8 = match &pair {
            Pair::Rsa(pair) => pair.as_der()?.as_ref().to_vec(),
            Pair::Ecdsa(pair) => pair.to_pkcs8v1()?.as_ref().to_vec(),
            Pair::Ed25519(pair) => pair.to_pkcs8v1()?.as_ref().to_vec(),
        };
        Ok(Self { algorithm, pair, pkcs8: Zeroizing::new(pkcs8) })
    }

    /// Creates a key. For RSA, this takes up to seconds.
    pub fn generate(algorithm: Algorithm) -> Result<Self, KeyError> {
        let pair = match algorithm {
            Algorithm::Rsa2048 => Pair::Rsa(RsaKeyPair::generate(KeySize::Rsa2048)?),
            Algorithm::Rsa3072 => Pair::Rsa(RsaKeyPair::generate(KeySize::Rsa3072)?),
            Algorithm::Rsa4096 => Pair::Rsa(RsaKeyPair::generate(KeySize::Rsa4096)?),
            Algorithm::P256 => Pair::Ecdsa(EcdsaKeyPair::generate(P256)?),
            Algorithm::P384 => Pair::Ecdsa(EcdsaKeyPair::generate(P384)?),
            Algorithm::P521 => Pair::Ecdsa(EcdsaKeyPair::generate(P521)?),
            Algorithm::Ed25519 => Pair::Ed25519(Ed25519KeyPair::generate()?),
        };
        Self::new(algorithm, pair)
    }

    /// Reads PKCS #8 (RFC 5208), PKCS #1 (RFC 8017) or SEC 1 (RFC 5915).
    pub fn from_der(der: &[u8]) -> Result<Self, KeyError> {
        if let Ok(pair) = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der)) {
            let algorithm = match pair.public_modulus_len() * 8 {
                2048 => Algorithm::Rsa2048,
                3072 => Algorithm::Rsa3072,
                4096 => Algorithm::Rsa4096,
                _ => return Err(KeyError::InvalidKey),
            };
            return Self::new(algorithm, Pair::Rsa(pair));
        }
        for (algorithm, curve) in
            [(Algorithm::P256, P256), (Algorithm::P384, P384), (Algorithm::P521, P521)]
        {
            if let Ok(pair) = EcdsaKeyPair::from_private_key_der(curve, der) {
                // A file may lack the public key, which other libraries need in PKCS #8.
                let number = pair.private_key().as_be_bytes()?;
                let point = pair.public_key().as_ref();
                let pair =
                    EcdsaKeyPair::from_private_key_and_public_key(curve, number.as_ref(), point)?;
                return Self::new(algorithm, Pair::Ecdsa(pair));
            }
        }
        Self::new(Algorithm::Ed25519, Pair::Ed25519(Ed25519KeyPair::from_pkcs8(der)?))
    }

    /// Its kind and size.
    pub fn algorithm(&self) -> Algorithm {
        self.algorithm
    }

    /// The key in PKCS #8, version 1.
    pub fn pkcs8(&self) -> &[u8] {
        &self.pkcs8
    }

    /// The key as Vault exports it, with its label in PEM: PKCS #1, SEC 1, or PKCS #8 for Ed25519.
    pub fn traditional(&self) -> Result<(&'static str, Zeroizing<Vec<u8>>), KeyError> {
        let (label, der) = match &self.pair {
            Pair::Rsa(_) => {
                let (_, outer) = parse_der(&self.pkcs8).map_err(|_| KeyError::InvalidKey)?;
                let inner = outer.as_sequence().ok().and_then(|all| all.get(2)?.as_slice().ok());
                ("RSA PRIVATE KEY", inner.ok_or(KeyError::InvalidKey)?.to_vec())
            }
            Pair::Ecdsa(pair) => ("EC PRIVATE KEY", pair.private_key().as_der()?.as_ref().to_vec()),
            Pair::Ed25519(_) => ("PRIVATE KEY", self.pkcs8.to_vec()),
        };
        Ok((label, Zeroizing::new(der)))
    }

    /// The 32 bytes of an Ed25519 key.
    pub fn seed(&self) -> Result<Zeroizing<Vec<u8>>, KeyError> {
        let Pair::Ed25519(pair) = &self.pair else { return Err(KeyError::InvalidKey) };
        Ok(Zeroizing::new(pair.seed()?.as_be_bytes()?.as_ref().to_vec()))
    }

    /// The public key as a `SubjectPublicKeyInfo` (RFC 5280).
    pub fn public_der(&self) -> Result<Vec<u8>, KeyError> {
        let der = match &self.pair {
            Pair::Rsa(pair) => pair.public_key().as_der()?,
            Pair::Ecdsa(pair) => pair.public_key().as_der()?,
            Pair::Ed25519(pair) => pair.public_key().as_der()?,
        };
        Ok(der.as_ref().to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_a_key_are_read_and_cut_ones_are_rejected() {
        use Algorithm::{Ed25519, P256, P384, P521, Rsa2048};
        for algorithm in [Rsa2048, P256, P384, P521, Ed25519] {
            let key = PrivateKey::generate(algorithm).unwrap();
            for der in [key.pkcs8(), &key.traditional().unwrap().1] {
                let read = PrivateKey::from_der(der).unwrap();
                assert_eq!((read.algorithm(), read.pkcs8()), (algorithm, key.pkcs8()));
                assert!((0..der.len()).all(|end| PrivateKey::from_der(&der[..end]).is_err()));
            }
        }
    }
}
