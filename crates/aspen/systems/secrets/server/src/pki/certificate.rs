//! Keys, serial numbers and times of certificates.

use rcgen::{
    KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519, SerialNumber,
    SignatureAlgorithm,
};
use serde_json::{Value, json};
use time::OffsetDateTime;

use crate::Failure;
use crate::arguments::Arguments;
use crate::failure::{internal, invalid};
use crate::key_bytes::KeyBytes;

/// Bytes of a serial number, which RFC 5280 allows.
const SERIAL_BYTES: usize = 20;

/// A type of keys that can be created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyKind {
    P256,
    P384,
    Ed25519,
}

impl KeyKind {
    /// Reads the arguments `key_type` and `key_bits`.
    pub(super) fn named(arguments: Arguments) -> Result<Self, Failure> {
        let bits = arguments.number("key_bits")?.unwrap_or_default();
        Self::from(arguments.text("key_type")?.unwrap_or_default(), bits)
    }

    pub(super) fn from(kind: &str, bits: u64) -> Result<Self, Failure> {
        match (kind, bits) {
            ("" | "any", 0) | ("ec", 0 | 256) => Ok(Self::P256),
            ("" | "any", _) => Err(invalid("key_bits needs a key_type: use ec")),
            ("ec", 384) => Ok(Self::P384),
            ("ec", _) => Err(invalid("unsupported key_bits: use 256 or 384")),
            ("ed25519", _) => Ok(Self::Ed25519),
            ("rsa", _) => Err(invalid(
                "RSA keys are not created here: use key_type ec or ed25519, or have a signing request signed",
            )),
            _ => Err(invalid(format!("unknown key type {kind:?}: use ec or ed25519"))),
        }
    }

    fn algorithm(self) -> &'static SignatureAlgorithm {
        match self {
            Self::P256 => &PKCS_ECDSA_P256_SHA256,
            Self::P384 => &PKCS_ECDSA_P384_SHA384,
            Self::Ed25519 => &PKCS_ED25519,
        }
    }

    pub(super) fn generate(self) -> Result<KeyPair, Failure> {
        let pair = KeyPair::generate_for(self.algorithm());
        pair.map_err(|_| internal("a key cannot be created"))
    }
}

/// Adds a private key to an answer.
pub(super) fn with_key(mut answer: Value, key: &KeyPair) -> Value {
    let kind = if key.algorithm() == &PKCS_ED25519 { "ed25519" } else { "ec" };
    answer["private_key"] = json!(key.serialize_pem().trim_end());
    answer["private_key_type"] = json!(kind);
    answer
}

/// A random serial number. It is positive and has always the same length.
pub(super) fn new_serial() -> Result<SerialNumber, Failure> {
    let mut bytes = KeyBytes::random(SERIAL_BYTES)?.expose().to_vec();
    bytes[0] = bytes[0] & 0x3f | 0x40;
    Ok(SerialNumber::from(bytes))
}

/// A moment as the library for certificates has it.
pub(super) fn moment_of(unix_s: u64) -> Result<OffsetDateTime, Failure> {
    let seconds = i64::try_from(unix_s).ok();
    let moment = seconds.and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok());
    moment.ok_or_else(|| internal("a time is beyond the calendar"))
}
