//! A key with all its versions: one row.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::cipher::{KEY_BYTES, derive};
use super::key_type::KeyType;
use super::no_key;
use crate::arguments::Arguments;
use crate::failure::invalid;
use crate::key_bytes::{KeyBytes, generate};
use crate::limits::{MAX_KEY_VERSIONS, MAX_LARGE_KEY_VERSIONS, MAX_NAME_BYTES};
use crate::rows::{Name, SealedTable, sealed};
use crate::{Failure, Rows};

pub(super) const KEYS: SealedTable<Name, Key> =
    sealed("transit_keys", "__secrets:transit/key/{}/{}");

const NO_ROTATION: &str = "the key was imported without allow_rotation=true";

/// A key. `Debug` shows no secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Key {
    pub(super) kind: KeyType,
    /// Each context has a key of its own.
    pub(super) is_derived: bool,
    /// The same plaintext has the same ciphertext, so that a program can search for it.
    pub(super) is_convergent: bool,
    pub(super) is_exportable: bool,
    pub(super) is_backup_allowed: bool,
    pub(super) is_deletion_allowed: bool,
    /// All its secrets came through `import`.
    pub(super) is_imported: bool,
    pub(super) is_rotation_allowed: bool,
    /// The age at which a version gets a successor; 0 for never.
    pub(super) rotation_s: u64,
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
    /// Its form depends on the [`KeyType`].
    pub(super) secret: KeyBytes,
    /// The key of authentication codes.
    pub(super) hmac: KeyBytes,
    pub(super) created_ms: u64,
}

impl Version {
    pub(super) fn new(kind: KeyType, secret: KeyBytes, now_ms: u64) -> Result<Self, Failure> {
        let hmac =
            if kind == KeyType::Hmac { secret.clone() } else { KeyBytes::random(KEY_BYTES)? };
        Ok(Self { secret, hmac, created_ms: now_ms })
    }

    /// A version with a new secret. `bytes` is the size of a symmetric key or a seed.
    pub(super) async fn generate(
        kind: KeyType,
        bytes: usize,
        now_ms: u64,
    ) -> Result<Self, Failure> {
        let secret = match kind.algorithm() {
            Some(algorithm) => KeyBytes::new(generate(algorithm).await?.pkcs8().to_vec()),
            None => KeyBytes::random(bytes)?,
        };
        Self::new(kind, secret, now_ms)
    }
}

impl Key {
    /// A key without a version, which cannot leave the cluster.
    pub(super) fn empty(kind: KeyType) -> Self {
        Self {
            kind,
            is_derived: false,
            is_convergent: false,
            is_exportable: false,
            is_backup_allowed: false,
            is_deletion_allowed: false,
            is_imported: false,
            is_rotation_allowed: true,
            rotation_s: 0,
            min_decryption: 1,
            min_encryption: 0,
            min_available: 0,
            versions: BTreeMap::new(),
        }
    }

    /// The number of the newest version.
    pub(super) fn latest(&self) -> u64 {
        self.versions.keys().next_back().copied().unwrap_or_default()
    }

    /// The size of the newest secret.
    pub(super) fn bytes(&self) -> usize {
        let newest = self.versions.values().next_back();
        newest.map_or(self.kind.bytes(), |version| version.secret.expose().len())
    }

    pub(super) fn max_versions(&self) -> usize {
        let is_large = self.kind.is_rsa() || self.kind == KeyType::Hmac;
        if is_large { MAX_LARGE_KEY_VERSIONS } else { MAX_KEY_VERSIONS }
    }

    /// Rejects settings that contradict each other.
    pub(super) fn check(&self) -> Result<(), Failure> {
        if self.is_convergent && !(self.is_derived && self.kind.can_encrypt()) {
            return Err(invalid("convergent encryption requires derivation to be enabled"));
        }
        if self.is_derived && !self.kind.can_derive() {
            let kind = self.kind.name();
            return Err(invalid(format!(
                "key derivation is not supported for keys of the type {kind}"
            )));
        }
        if (1..3_600).contains(&self.rotation_s) {
            return Err(invalid("auto_rotate_period must be 0, or at least an hour"));
        }
        if self.rotation_s > 0 && !self.is_rotation_allowed {
            return Err(invalid(NO_ROTATION));
        }
        Ok(())
    }

    /// Makes a version the newest one.
    pub(super) fn add(&mut self, version: Version) -> Result<(), Failure> {
        if self.versions.len() >= self.max_versions() {
            return Err(invalid(format!(
                "the key has {} versions: raise min_decryption_version and \
                 min_encryption_version, and remove old versions with keys/NAME/trim",
                self.versions.len()
            )));
        }
        self.versions.insert(self.latest() + 1, version);
        Ok(())
    }

    /// Adds a version with a new secret.
    pub(super) async fn rotate(&mut self, now_ms: u64) -> Result<(), Failure> {
        if !self.is_rotation_allowed {
            return Err(invalid(NO_ROTATION));
        }
        self.is_imported = false;
        self.add(Version::generate(self.kind, self.bytes(), now_ms).await?)
    }

    /// Whether the newest version is too old for new data, and the key has room for another one.
    pub(super) fn is_due(&self, now_ms: u64) -> bool {
        let created_ms = self.versions.values().next_back().map_or(0, |it| it.created_ms);
        let age_s = now_ms.saturating_sub(created_ms) / 1_000;
        (1..=age_s).contains(&self.rotation_s) && self.versions.len() < self.max_versions()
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
        self.derive(version, arguments, 0..self.kind.bytes())
    }

    /// A part of the bytes that a version derives from the context in the arguments.
    pub(super) fn derive(
        &self,
        version: &Version,
        arguments: Arguments,
        part: Range<usize>,
    ) -> Result<KeyBytes, Failure> {
        match arguments.bytes("context")? {
            Some(context) if !context.is_empty() => {
                derive(&self.kind.whole(&version.secret)?, &context, part)
            }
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
