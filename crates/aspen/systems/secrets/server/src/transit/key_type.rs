//! The types of keys, and the forms in which their secrets are stored and exported.
//!
//! A stored secret is the symmetric key, the seed of an Ed25519 key, or PKCS #8 for RSA and ECDSA.

use aspen_secrets_keys::{Algorithm, KeyError, PrivateKey};
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::cipher::KEY_BYTES;
use super::sign::ed25519_public;
use crate::Failure;
use crate::failure::{internal, invalid};
use crate::key_bytes::{KeyBytes, pem};

/// Sizes of a key of the type `hmac`, as in Vault.
pub(super) const HMAC_BYTES: core::ops::RangeInclusive<usize> = 32..=512;

/// What a key does, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum KeyType {
    Aes128Gcm,
    Aes256Gcm,
    ChaCha20Poly1305,
    XChaCha20Poly1305,
    Ed25519,
    EcdsaP256,
    EcdsaP384,
    EcdsaP521,
    Rsa2048,
    Rsa3072,
    Rsa4096,
    Hmac,
}

impl KeyType {
    /// With Vault's names.
    const ALL: [(Self, &str); 12] = [
        (Self::Aes128Gcm, "aes128-gcm96"),
        (Self::Aes256Gcm, "aes256-gcm96"),
        (Self::ChaCha20Poly1305, "chacha20-poly1305"),
        (Self::XChaCha20Poly1305, "xchacha20-poly1305"),
        (Self::Ed25519, "ed25519"),
        (Self::EcdsaP256, "ecdsa-p256"),
        (Self::EcdsaP384, "ecdsa-p384"),
        (Self::EcdsaP521, "ecdsa-p521"),
        (Self::Rsa2048, "rsa-2048"),
        (Self::Rsa3072, "rsa-3072"),
        (Self::Rsa4096, "rsa-4096"),
        (Self::Hmac, "hmac"),
    ];

    pub(super) fn named(name: Option<&str>) -> Result<Self, Failure> {
        let Some(name) = name.filter(|name| !name.is_empty()) else { return Ok(Self::Aes256Gcm) };
        let found = Self::ALL.iter().find(|(_, known)| *known == name);
        let known = || Self::ALL.map(|(_, name)| name).join(", ");
        let unknown = || invalid(format!("unknown key type {name}: use one of {}", known()));
        found.map(|(kind, _)| *kind).ok_or_else(unknown)
    }

    pub(super) fn name(self) -> &'static str {
        Self::ALL.iter().find(|(kind, _)| *kind == self).map_or("", |(_, name)| name)
    }

    /// The algorithm of a key that is stored in PKCS #8.
    pub(super) fn algorithm(self) -> Option<Algorithm> {
        match self {
            Self::EcdsaP256 => Some(Algorithm::P256),
            Self::EcdsaP384 => Some(Algorithm::P384),
            Self::EcdsaP521 => Some(Algorithm::P521),
            Self::Rsa2048 => Some(Algorithm::Rsa2048),
            Self::Rsa3072 => Some(Algorithm::Rsa3072),
            Self::Rsa4096 => Some(Algorithm::Rsa4096),
            _ => None,
        }
    }

    pub(super) fn is_rsa(self) -> bool {
        matches!(self, Self::Rsa2048 | Self::Rsa3072 | Self::Rsa4096)
    }

    pub(super) fn can_sign(self) -> bool {
        self == Self::Ed25519 || self.algorithm().is_some()
    }

    pub(super) fn can_encrypt(self) -> bool {
        self.is_rsa() || !self.can_sign() && self != Self::Hmac
    }

    pub(super) fn can_derive(self) -> bool {
        self.algorithm().is_none() && self != Self::Hmac
    }

    /// The usual size of a symmetric key or a seed.
    pub(super) fn bytes(self) -> usize {
        if self == Self::Aes128Gcm { KEY_BYTES / 2 } else { KEY_BYTES }
    }

    /// The stored form of a symmetric key, or of a private key in DER.
    pub(super) fn read(self, bytes: &[u8]) -> Result<KeyBytes, Failure> {
        let secret = match (self, self.algorithm()) {
            (_, Some(algorithm)) => {
                let key =
                    PrivateKey::from_der(bytes).ok().filter(|key| key.algorithm() == algorithm);
                key.map(|key| key.pkcs8().to_vec())
            }
            // The seed, and then the public key.
            (Self::Ed25519, _) if bytes.len() == 2 * KEY_BYTES => Some(bytes[..KEY_BYTES].to_vec()),
            (Self::Ed25519, _) => PrivateKey::from_der(bytes)
                .and_then(|key| key.seed())
                .ok()
                .map(|seed| seed.to_vec()),
            (Self::Hmac, _) => HMAC_BYTES.contains(&bytes.len()).then(|| bytes.to_vec()),
            _ => (bytes.len() == self.bytes()).then(|| bytes.to_vec()),
        };
        let wrong = || invalid(format!("this is no key of the type {}", self.name()));
        secret.map(KeyBytes::new).ok_or_else(wrong)
    }

    /// Reads what [`Self::export`] wrote.
    pub(super) fn import(self, text: &str) -> Result<KeyBytes, Failure> {
        let in_pem = pem::parse(text).map(pem::Pem::into_contents);
        let bytes = in_pem.or_else(|_| BASE64.decode(text.as_bytes()));
        self.read(&Zeroizing::new(bytes.unwrap_or_default()))
    }

    /// A secret as Vault exports it.
    pub(super) fn export(self, secret: &KeyBytes) -> Result<String, Failure> {
        if self.algorithm().is_some() {
            let (label, der) = private_key(secret)?.traditional().map_err(damaged)?;
            return Ok(pem(label, &der));
        }
        Ok(BASE64.encode(self.whole(secret)?.expose()))
    }

    /// A secret as Vault has it, which appends the public key to a seed.
    pub(super) fn whole(self, secret: &KeyBytes) -> Result<KeyBytes, Failure> {
        let public = if self == Self::Ed25519 { ed25519_public(secret)? } else { Vec::new() };
        Ok(KeyBytes::new([secret.expose(), &public].concat()))
    }

    /// The public key of a key that signs: PEM, or base64 for Ed25519.
    pub(super) fn public(self, secret: &KeyBytes) -> Result<String, Failure> {
        if self == Self::Ed25519 {
            return Ok(BASE64.encode(&ed25519_public(secret)?));
        }
        Ok(pem("PUBLIC KEY", &private_key(secret)?.public_der().map_err(damaged)?))
    }
}

fn damaged(_: KeyError) -> Failure {
    internal("a stored key is invalid")
}

/// Reads the secret of an RSA or ECDSA key.
pub(super) fn private_key(secret: &KeyBytes) -> Result<PrivateKey, Failure> {
    PrivateKey::from_der(secret.expose()).map_err(damaged)
}
