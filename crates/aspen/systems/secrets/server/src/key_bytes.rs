//! A wrapper for the bytes of secret keys, and the creation of key pairs.

use core::fmt;

use aspen_secrets_keys::{Algorithm, PrivateKey};
use data_encoding::BASE64;
use pem::{EncodeConfig, LineEnding, Pem};
use ring::rand::{SecureRandom, SystemRandom};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use crate::Failure;
use crate::failure::internal;
use crate::limits::MAX_RSA_GENERATIONS;

/// Bytes of a key. A row has them as base64; `Debug` does not show them, and they are overwritten when dropped.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct KeyBytes(Zeroizing<Vec<u8>>);

impl KeyBytes {
    pub(crate) fn new(bytes: Vec<u8>) -> Self {
        Self(Zeroizing::new(bytes))
    }

    /// Random bytes from the system.
    pub(crate) fn random(length: usize) -> Result<Self, Failure> {
        let mut bytes = Zeroizing::new(vec![0; length]);
        let filled = SystemRandom::new().fill(&mut bytes);
        filled.map_err(|_| internal("the system has no random bytes"))?;
        Ok(Self(bytes))
    }

    pub(crate) fn expose(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for KeyBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<{} secret bytes>", self.0.len())
    }
}

impl Serialize for KeyBytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&Zeroizing::new(BASE64.encode(&self.0)))
    }
}

impl<'de> Deserialize<'de> for KeyBytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Zeroizing::new(String::deserialize(deserializer)?);
        let bytes = BASE64.decode(text.as_bytes()).map_err(|_| D::Error::custom("no base64"))?;
        Ok(Self::new(bytes))
    }
}

/// Creates a key pair. RSA keys take long, so they wait for a thread of their own.
pub(crate) async fn generate(algorithm: Algorithm) -> Result<PrivateKey, Failure> {
    static THREADS: Semaphore = Semaphore::const_new(MAX_RSA_GENERATIONS);
    let key = if matches!(algorithm, Algorithm::Rsa2048 | Algorithm::Rsa3072 | Algorithm::Rsa4096) {
        let permit = THREADS.acquire().await;
        let work = net_task::spawn_blocking(move || {
            let _permit = permit;
            PrivateKey::generate(algorithm).ok()
        });
        work.await.ok().flatten()
    } else {
        PrivateKey::generate(algorithm).ok()
    };
    key.ok_or_else(|| internal("a key cannot be created"))
}

/// Bytes as PEM (RFC 7468). The last line has its end.
pub(crate) fn pem(label: &str, bytes: &[u8]) -> String {
    let part = Pem::new(label, bytes);
    let text = pem::encode_config(&part, EncodeConfig::new().set_line_ending(LineEnding::LF));
    drop(Zeroizing::new(part.into_contents()));
    text
}
