//! A key with all its versions: one row.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::cipher::{KEY_BYTES, derive};
use super::{ecdsa, no_key};
use crate::arguments::Arguments;
use crate::failure::invalid;
use crate::key_bytes::KeyBytes;
use crate::limits::{MAX_KEY_VERSIONS, MAX_NAME_BYTES};
use crate::rows::{Name, SealedTable, sealed};
use crate::{Failure, Rows};

pub(super) const KEYS: SealedTable<Name, Key> =
    sealed("transit_keys", "__secrets:transit/key/{}/{}");

/// What a key does, and how. The names match Vault's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum KeyType {
    #[serde(rename = "aes256-gcm96")]
    Aes256Gcm,
    #[serde(rename = "chacha20-poly1305")]
    ChaCha20Poly1305,
    #[serde(rename = "xchacha20-poly1305")]
    XChaCha20Poly1305,
    #[serde(rename = "ed25519")]
    Ed25519,
    #[serde(rename = "ecdsa-p256")]
    EcdsaP256,
}

impl KeyType {
    const ALL: [(Self, &str); 5] = [
        (Self::Aes256Gcm, "aes256-gcm96"),
        (Self::ChaCha20Poly1305, "chacha20-poly1305"),
        (Self::XChaCha20Poly1305, "xchacha20-poly1305"),
        (Self::Ed25519, "ed25519"),
        (Self::EcdsaP256, "ecdsa-p256"),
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

    /// Whether it signs. The others encrypt.
    pub(super) fn is_signing(self) -> bool {
        matches!(self, Self::Ed25519 | Self::EcdsaP256)
    }
}

/// A key. `Debug` shows no secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Key {
    pub(super) kind: KeyType,
    /// Each context has a key of its own.
    pub(super) is_derived: bool,
    /// The same plaintext has the same ciphertext, so that a program can search for it.
    #[serde(default)]
    pub(super) is_convergent: bool,
    pub(super) is_exportable: bool,
    pub(super) is_backup_allowed: bool,
    pub(super) is_deletion_allowed: bool,
    pub(super) min_decryption: u64,
    /// 0 for the newest.
    pub(super) min_encryption: u64,
    /// Older versions were removed; 0 if none was.
    pub(super) min_available: u64,
    pub(super) versions: BTreeMap<u64, Version>,
}

/// A version of a key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Version {
    /// The symmetric key, the seed of an Ed25519 key, or the number of an ECDSA key.
    pub(super) secret: KeyBytes,
    /// The key of authentication codes.
    pub(super) hmac: KeyBytes,
    pub(super) created_ms: u64,
}

impl Key {
    /// A key with one version, which cannot leave the cluster.
    pub(super) fn new(kind: KeyType, now_ms: u64) -> Result<Self, Failure> {
        let mut key = Self {
            kind,
            is_derived: false,
            is_convergent: false,
            is_exportable: false,
            is_backup_allowed: false,
            is_deletion_allowed: false,
            min_decryption: 1,
            min_encryption: 0,
            min_available: 0,
            versions: BTreeMap::new(),
        };
        key.rotate(now_ms)?;
        Ok(key)
    }

    /// The number of the newest version.
    pub(super) fn latest(&self) -> u64 {
        self.versions.keys().next_back().copied().unwrap_or_default()
    }

    /// Checks a key that was not created here.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let is_key = |bytes: &KeyBytes| bytes.expose().len() == KEY_BYTES;
        let is_version = |version: &Version| {
            let is_number =
                self.kind != KeyType::EcdsaP256 || ecdsa::public(&version.secret).is_ok();
            is_key(&version.secret) && is_key(&version.hmac) && is_number
        };
        let is_fine = (1..=MAX_KEY_VERSIONS).contains(&self.versions.len())
            && self.latest() < u64::MAX
            && self.min_decryption.max(self.min_encryption) <= self.latest()
            && self.versions.values().all(is_version);
        if is_fine { Ok(()) } else { Err(invalid("invalid backup")) }
    }

    /// Adds a new version.
    pub(super) fn rotate(&mut self, now_ms: u64) -> Result<(), Failure> {
        if self.versions.len() >= MAX_KEY_VERSIONS {
            return Err(invalid(format!(
                "the key has {MAX_KEY_VERSIONS} versions: raise min_decryption_version and \
                 min_encryption_version, and remove old versions with keys/NAME/trim"
            )));
        }
        let secret = match self.kind {
            KeyType::EcdsaP256 => ecdsa::generate()?,
            _ => KeyBytes::random(KEY_BYTES)?,
        };
        let version = Version { secret, hmac: KeyBytes::random(KEY_BYTES)?, created_ms: now_ms };
        self.versions.insert(self.latest() + 1, version);
        Ok(())
    }

    /// The version that encrypts or signs: the newest, unless the caller wants another one.
    pub(super) fn writer(&self, arguments: Arguments) -> Result<(u64, &Version), Failure> {
        let wanted = arguments.number("key_version")?.filter(|number| *number > 0);
        let number = wanted.unwrap_or_else(|| self.latest());
        if number > self.latest() {
            let text = "requested version for encryption is higher than the latest key version";
            return Err(invalid(text));
        }
        if number < self.min_encryption {
            let text =
                "requested version for encryption is less than the minimum encryption key version";
            return Err(invalid(text));
        }
        self.version(number)
    }

    /// Splits a text such as `vault:v1:…`, and finds the version that decrypts or verifies it.
    pub(super) fn reader<'t>(
        &self,
        text: &'t str,
        what: &str,
    ) -> Result<(&Version, &'t str), Failure> {
        let wrong = |why: &str| invalid(format!("invalid {what}: {why}"));
        let rest = text.strip_prefix("vault:v").ok_or_else(|| wrong("no prefix"))?;
        let (number, bytes) =
            rest.split_once(':').ok_or_else(|| wrong("wrong number of fields"))?;
        let number = number.parse::<u64>();
        let number = number.map_err(|_| wrong("version number could not be decoded"))?;
        if number > self.latest() {
            return Err(wrong("version is too new"));
        }
        if number < self.min_decryption {
            let text = "ciphertext or signature version is disallowed by policy (too old)";
            return Err(invalid(text));
        }
        Ok((self.version(number)?.1, bytes))
    }

    fn version(&self, number: u64) -> Result<(u64, &Version), Failure> {
        let version = self.versions.get(&number);
        version.map(|version| (number, version)).ok_or_else(|| invalid("no such key version"))
    }

    /// The secret of a version for the context in the arguments, if the key has contexts.
    pub(super) fn secret(
        &self,
        version: &Version,
        arguments: Arguments,
    ) -> Result<KeyBytes, Failure> {
        if !self.is_derived {
            arguments.reject("context", "the key was created without derived=true")?;
            return Ok(version.secret.clone());
        }
        match arguments.bytes("context")? {
            Some(context) if !context.is_empty() => derive(&version.secret, &context),
            _ => Err(invalid(
                "missing 'context' for key derivation; the key was created with derived=true",
            )),
        }
    }
}

/// Reads a key that a call needs.
pub(super) async fn load(rows: &Rows, name: &str) -> Result<Key, Failure> {
    rows.get(&KEYS, &rows.name(name)).await?.ok_or_else(no_key)
}

pub(super) fn check_name(name: &str) -> Result<(), Failure> {
    let is_inner = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && name.chars().all(is_inner) {
        Ok(())
    } else {
        Err(invalid(format!(
            "a key's name has 1 to {MAX_NAME_BYTES} letters, digits, '_', '-' and '.'"
        )))
    }
}
