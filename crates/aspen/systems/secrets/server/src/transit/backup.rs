//! Backups of keys in Vault's format, so that symmetric keys and Ed25519 keys move in both directions.
//!
//! Vault writes RSA and ECDSA keys as long numbers. Here they are PEM, and their type is a name, so Vault
//! rejects such a backup as a whole.

use std::collections::BTreeMap;

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::key::{KEYS, Key, Version, check_name};
use super::key_type::{HMAC_BYTES, KeyType};
use super::manage::load_exportable;
use crate::arguments::{Arguments, moment};
use crate::failure::{internal, invalid};
use crate::key_bytes::KeyBytes;
use crate::{Failure, Reply, Rows};

/// Vault's numbers for types.
const NUMBERS: [(KeyType, u64); 4] = [
    (KeyType::Aes256Gcm, 0),
    (KeyType::Ed25519, 2),
    (KeyType::ChaCha20Poly1305, 5),
    (KeyType::Aes128Gcm, 8),
];
/// Vault's number for HKDF with SHA-256.
const HKDF: u64 = 1;
/// Vault's number for its current kind of convergent encryption.
const CONVERGENCE: i64 = 3;
const NANOS: u64 = 1_000_000_000;

#[derive(Serialize, Deserialize)]
struct Backup {
    policy: Policy,
    archived_keys: Option<Archive>,
}

/// All versions from `min_available_version` on, also those below `min_decryption_version`.
#[derive(Serialize, Deserialize)]
struct Archive {
    keys: Vec<Entry>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Policy {
    name: String,
    r#type: Value,
    keys: BTreeMap<u64, Entry>,
    derived: bool,
    kdf: u64,
    convergent_encryption: bool,
    convergent_version: i64,
    exportable: bool,
    allow_plaintext_backup: bool,
    deletion_allowed: bool,
    /// In nanoseconds.
    auto_rotate_period: u64,
    min_decryption_version: u64,
    min_encryption_version: u64,
    min_available_version: u64,
    latest_version: u64,
    archive_version: u64,
    archive_min_version: u64,
    #[serde(rename = "Imported")]
    is_imported: bool,
    #[serde(rename = "AllowImportedKeyRotation")]
    is_rotation_allowed: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Entry {
    key: Option<String>,
    hmac_key: Option<KeyBytes>,
    public_key: Option<String>,
    time: Option<String>,
    /// In Unix seconds.
    creation_time: u64,
    convergent_version: i64,
}

impl Backup {
    fn of(name: &str, key: &Key) -> Result<Self, Failure> {
        let mut keys = BTreeMap::new();
        for (number, version) in &key.versions {
            let entry = Entry {
                key: Some(key.kind.export(&version.secret)?),
                hmac_key: Some(version.hmac.clone()),
                public_key: key
                    .kind
                    .can_sign()
                    .then(|| key.kind.public(&version.secret))
                    .transpose()?,
                time: Some(moment(version.created_ms)),
                creation_time: version.created_ms / 1_000,
                convergent_version: if key.is_convergent { CONVERGENCE } else { 0 },
            };
            keys.insert(*number, entry);
        }
        let unused = (key.min_available == 0).then(Entry::default);
        let archive = Archive { keys: unused.into_iter().chain(keys.values().cloned()).collect() };
        let number = NUMBERS.iter().find(|(kind, _)| *kind == key.kind);
        let policy = Policy {
            name: name.to_owned(),
            r#type: number.map_or_else(|| json!(key.kind.name()), |(_, number)| json!(number)),
            keys: keys.split_off(&key.min_decryption),
            derived: key.is_derived,
            kdf: HKDF,
            convergent_encryption: key.is_convergent,
            // Each version names its own.
            convergent_version: -1,
            exportable: key.is_exportable,
            allow_plaintext_backup: key.is_backup_allowed,
            deletion_allowed: key.is_deletion_allowed,
            auto_rotate_period: key.rotation_s.saturating_mul(NANOS),
            min_decryption_version: key.min_decryption,
            min_encryption_version: key.min_encryption,
            min_available_version: key.min_available,
            latest_version: key.latest(),
            archive_version: key.latest(),
            archive_min_version: key.min_available,
            is_imported: key.is_imported,
            is_rotation_allowed: key.is_rotation_allowed,
        };
        Ok(Self { policy, archived_keys: Some(archive) })
    }

    /// The key without its versions.
    fn settings(&self) -> Result<Key, Failure> {
        let policy = &self.policy;
        let numbered = NUMBERS.iter().find(|(_, number)| policy.r#type == *number);
        let kind = match (numbered, policy.r#type.as_str()) {
            (Some((kind, _)), _) => *kind,
            (None, Some(name)) => KeyType::named(Some(name))?,
            (None, None) => {
                return Err(invalid(
                    "Vault's backups of such keys cannot be read: use `aspen import vault`",
                ));
            }
        };
        if policy.derived && policy.kdf != HKDF
            || (1..CONVERGENCE).contains(&policy.convergent_version)
        {
            return Err(invalid(
                "the key has an old kind of derivation: encrypt its data with a new key",
            ));
        }
        Ok(Key {
            is_derived: policy.derived,
            is_convergent: policy.convergent_encryption,
            is_exportable: policy.exportable,
            is_backup_allowed: policy.allow_plaintext_backup,
            is_deletion_allowed: policy.deletion_allowed,
            is_imported: policy.is_imported,
            is_rotation_allowed: !policy.is_imported || policy.is_rotation_allowed,
            rotation_s: policy.auto_rotate_period / NANOS,
            min_decryption: policy.min_decryption_version.max(1),
            min_encryption: policy.min_encryption_version,
            min_available: policy.min_available_version,
            ..Key::empty(kind)
        })
    }

    fn key(&self) -> Result<Key, Failure> {
        let mut key = self.settings()?;
        let archived = self.archived_keys.iter().flat_map(|archive| &archive.keys);
        let mut entries: BTreeMap<_, _> = (key.min_available..u64::MAX).zip(archived).collect();
        entries.extend(self.policy.keys.iter().map(|(number, entry)| (*number, entry)));
        entries.remove(&0);
        if entries.len() > key.max_versions() {
            return Err(invalid(format!(
                "the key has more than {} versions: trim it",
                key.max_versions()
            )));
        }
        for (number, entry) in entries {
            let secret = key.kind.import(entry.key.as_deref().unwrap_or_default())?;
            let hmac = entry.hmac_key.clone().filter(|it| HMAC_BYTES.contains(&it.expose().len()));
            let created_ms = entry.creation_time.saturating_mul(1_000);
            key.versions
                .insert(number, Version { secret, hmac: hmac.ok_or_else(damaged)?, created_ms });
        }
        let least = key.min_decryption.max(key.min_encryption);
        let has_no_gap = key.versions.keys().copied().eq(key.min_available.max(1)..=key.latest());
        if !has_no_gap || !(least..u32::MAX.into()).contains(&key.latest()) {
            return Err(damaged());
        }
        key.check().map(|()| key)
    }
}

fn damaged() -> Failure {
    invalid("invalid backup")
}

/// The whole key as text, for `restore`.
pub(super) async fn backup(rows: &Rows, name: &str) -> Result<Reply, Failure> {
    let key = load_exportable(rows, name).await?;
    if !key.is_backup_allowed {
        return Err(invalid("plaintext backup is disallowed for this key"));
    }
    let bytes = serde_json::to_vec(&Backup::of(name, &key)?).map(Zeroizing::new);
    let bytes = bytes.map_err(|_| internal("a key cannot be encoded"))?;
    Ok(Reply::Data(json!({ "backup": BASE64.encode(&bytes) })))
}

/// Stores a key that [`backup`] showed, under its old name unless the path has another one.
pub(super) async fn restore(
    rows: &Rows,
    name: &str,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    let bytes = arguments.bytes("backup")?.ok_or_else(|| invalid("'backup' must be supplied"))?;
    let backup: Backup = serde_json::from_slice(&bytes).map_err(|_| damaged())?;
    let name = match name {
        "" => {
            arguments.text("name")?.filter(|name| !name.is_empty()).unwrap_or(&backup.policy.name)
        }
        name => name,
    };
    let is_forced = arguments.flag("force")?.unwrap_or_default();
    let mut key = backup.key()?;
    // Vault exports no disabled versions. A repeated import must not erase those that it has copied before.
    if arguments.flag("keep_older_versions")?.unwrap_or_default()
        && let Some(old) = rows.get(&KEYS, &rows.name(name)).await?
    {
        let is_shared = |(number, own): (&u64, &Version)| {
            key.versions.get(number).is_some_and(|it| it.secret == own.secret)
        };
        if old.kind != key.kind || !old.versions.iter().next_back().is_some_and(is_shared) {
            return Err(invalid("the backup lacks the newest version of the key"));
        }
        key.min_available = key.min_available.min(old.min_available);
        key.versions = old.versions.into_iter().chain(key.versions).collect();
    }
    insert(rows, name, &key, is_forced).await
}

/// Stores a key from outside.
pub(super) async fn insert(
    rows: &Rows,
    name: &str,
    key: &Key,
    is_forced: bool,
) -> Result<Reply, Failure> {
    check_name(name)?;
    let row = &rows.name(name);
    rows.update(|txn| async move {
        if txn.get(&KEYS, row).await?.is_some() && !is_forced {
            return Err(invalid(format!("key {name:?} already exists")));
        }
        txn.set(&KEYS, row, key).map(|()| Reply::Done)
    })
    .await
}
