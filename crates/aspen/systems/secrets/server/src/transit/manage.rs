//! Creates, shows and changes keys.

use serde_json::{Value, json};

use super::key::{KEYS, Key, Version, load};
use super::key_type::{HMAC_BYTES, KeyType};
use super::no_key;
use crate::arguments::{Arguments, moment};
use crate::failure::{invalid, missing};
use crate::{Failure, Reply, Rows};

/// Creates a key. A key that exists stays as it is, if it is what the caller asks for.
pub(super) async fn create(
    rows: &Rows,
    name: &str,
    arguments: Arguments<'_>,
    now_ms: u64,
) -> Result<Reply, Failure> {
    super::config::check_new(rows, name, false).await?;
    let mut wanted = wanted(arguments)?;
    let mut bytes = wanted.bytes();
    if wanted.kind == KeyType::Hmac && arguments.is_set("key_size") {
        let size = arguments.number("key_size")?.and_then(|size| usize::try_from(size).ok());
        let size = size.filter(|size| HMAC_BYTES.contains(size));
        bytes = size.ok_or_else(|| invalid("key_size must be from 32 to 512 bytes"))?;
    }
    wanted.add(Version::generate(wanted.kind, bytes, now_ms).await?)?;
    let row = &rows.name(name);
    let wanted = &wanted;
    rows.update(|txn| async move {
        let old = txn.get(&KEYS, row).await?;
        match &old {
            Some(old) => ensure_same(old, wanted, arguments)?,
            None => txn.set(&KEYS, row, wanted)?,
        }
        describe(name, old.as_ref().unwrap_or(wanted)).map(Reply::Data)
    })
    .await
}

fn ensure_same(key: &Key, wanted: &Key, arguments: Arguments) -> Result<(), Failure> {
    let settings = [
        ("type", key.kind == wanted.kind),
        ("derived", key.is_derived == wanted.is_derived),
        ("convergent_encryption", key.is_convergent == wanted.is_convergent),
        ("auto_rotate_period", key.rotation_s == wanted.rotation_s),
        ("exportable", key.is_exportable == wanted.is_exportable),
        ("allow_plaintext_backup", key.is_backup_allowed == wanted.is_backup_allowed),
    ];
    let is_given = |name| arguments.value(name).is_some_and(|value| name != "type" || value != "");
    match settings.into_iter().find(|(name, is_same)| !is_same && is_given(name)) {
        Some((name, _)) => Err(invalid(format!(
            "the key exists already with another value of {name}: choose another name"
        ))),
        None => Ok(()),
    }
}

/// A key without a version, which cannot leave the cluster.
pub(super) fn new(arguments: Arguments, is_derived: bool) -> Result<Key, Failure> {
    let kind = KeyType::named(arguments.text("type")?)?;
    let is_convergent = arguments.flag("convergent_encryption")?.unwrap_or_default();
    let key = Key { is_derived, is_convergent, ..Key::empty(kind) };
    key.check().map(|()| key)
}

/// A key without a version, with all settings of the arguments.
pub(super) fn wanted(arguments: Arguments) -> Result<Key, Failure> {
    let key = Key {
        is_exportable: arguments.flag("exportable")?.unwrap_or_default(),
        is_backup_allowed: arguments.flag("allow_plaintext_backup")?.unwrap_or_default(),
        rotation_s: arguments.seconds("auto_rotate_period")?.unwrap_or_default(),
        ..new(arguments, arguments.flag("derived")?.unwrap_or_default())?
    };
    key.check().map(|()| key)
}

pub(super) async fn show(rows: &Rows, name: &str) -> Result<Reply, Failure> {
    let key = rows.get(&KEYS, &rows.name(name)).await?.ok_or_else(missing)?;
    describe(name, &key).map(Reply::Data)
}

/// A key as its readers see it: without secrets.
fn describe(name: &str, key: &Key) -> Result<Value, Failure> {
    let mut versions = serde_json::Map::new();
    for (number, version) in key.versions.range(key.min_decryption..) {
        if !key.kind.can_sign() {
            versions.insert(number.to_string(), json!(version.created_ms / 1_000));
            continue;
        }
        // With contexts, there is no one public key.
        let public =
            if key.is_derived { String::new() } else { key.kind.public(&version.secret)? };
        let name = key.kind.name().replace("ecdsa-p", "P-");
        let created = moment(version.created_ms);
        let shown = json!({ "name": name, "public_key": public, "creation_time": created });
        versions.insert(number.to_string(), shown);
    }
    let mut shown = json!({
        "allow_plaintext_backup": key.is_backup_allowed,
        "auto_rotate_period": key.rotation_s,
        "deletion_allowed": key.is_deletion_allowed,
        "derived": key.is_derived,
        "exportable": key.is_exportable,
        "imported_key": key.is_imported,
        "keys": versions,
        "latest_version": key.latest(),
        "min_available_version": key.min_available,
        "min_decryption_version": key.min_decryption,
        "min_encryption_version": key.min_encryption,
        "name": name,
        "supports_decryption": key.kind.can_encrypt(),
        "supports_derivation": key.kind.can_derive(),
        "supports_encryption": key.kind.can_encrypt(),
        "supports_signing": key.kind.can_sign(),
        "type": key.kind.name(),
    });
    if key.is_derived {
        shown["kdf"] = json!("hkdf_sha256");
        shown["convergent_encryption"] = json!(key.is_convergent);
    }
    if key.is_imported {
        shown["imported_key_allow_rotation"] = json!(key.is_rotation_allowed);
    }
    if key.kind == KeyType::Hmac {
        shown["key_size"] = json!(key.bytes());
    }
    Ok(shown)
}

/// Changes a key, and answers with what it is then.
pub(super) async fn edit(
    rows: &Rows,
    name: &str,
    change: impl Fn(&mut Key) -> Result<(), Failure> + Send + Sync,
) -> Result<Reply, Failure> {
    let row = &rows.name(name);
    let change = &change;
    rows.update(|txn| async move {
        let mut key = txn.get(&KEYS, row).await?.ok_or_else(no_key)?;
        change(&mut key)?;
        txn.set(&KEYS, row, &key)?;
        describe(name, &key).map(Reply::Data)
    })
    .await
}

pub(super) async fn rotate(rows: &Rows, name: &str, now_ms: u64) -> Result<Reply, Failure> {
    let row = &rows.name(name);
    rows.update(|txn| async move {
        let mut key = txn.get(&KEYS, row).await?.ok_or_else(no_key)?;
        key.rotate(now_ms).await?;
        txn.set(&KEYS, row, &key)?;
        describe(name, &key).map(Reply::Data)
    })
    .await
}

pub(super) async fn configure(
    rows: &Rows,
    name: &str,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    edit(rows, name, |key| {
        let latest = key.latest();
        if let Some(least) = arguments.number("min_decryption_version")? {
            if least > latest {
                return Err(invalid(format!(
                    "cannot set min decryption version of {least}, latest key version is {latest}"
                )));
            }
            key.min_decryption = least.max(1);
        }
        if let Some(least) = arguments.number("min_encryption_version")? {
            if least > latest {
                return Err(invalid(format!(
                    "cannot set min encryption version of {least}, latest key version is {latest}"
                )));
            }
            key.min_encryption = least;
        }
        if key.min_encryption > 0 && key.min_encryption < key.min_decryption {
            return Err(invalid(format!(
                "cannot set min encryption/decryption values; min encryption version of {} must be \
                 greater than or equal to min decryption version of {}",
                key.min_encryption, key.min_decryption
            )));
        }
        if key.min_decryption < key.min_available {
            return Err(invalid(
                "min decryption version must not be less than min available version",
            ));
        }
        if let Some(is_allowed) = arguments.flag("deletion_allowed")? {
            key.is_deletion_allowed = is_allowed;
        }
        // A key that could leave the cluster once may have done so: this stays visible.
        for (name, flag) in [
            ("exportable", &mut key.is_exportable),
            ("allow_plaintext_backup", &mut key.is_backup_allowed),
        ] {
            match arguments.flag(name)? {
                Some(false) if *flag => {
                    return Err(invalid(format!("{name} cannot be turned off")));
                }
                wanted => *flag = wanted.unwrap_or(*flag),
            }
        }
        key.rotation_s = arguments.seconds("auto_rotate_period")?.unwrap_or(key.rotation_s);
        key.check()
    })
    .await
}

/// Erases old versions.
pub(super) async fn trim(
    rows: &Rows,
    name: &str,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    let least = arguments.number("min_available_version")?;
    let least = least.ok_or_else(|| invalid("missing min_available_version"))?;
    edit(rows, name, |key| {
        if key.min_encryption == 0 {
            let text = "minimum available version cannot be set when minimum encryption version is not set";
            return Err(invalid(text));
        }
        if least < key.min_available || least > key.min_decryption.min(key.min_encryption) {
            return Err(invalid(format!(
                "min_available_version must be from {} to {}, the lower one of min_decryption_version and \
                 min_encryption_version",
                key.min_available,
                key.min_decryption.min(key.min_encryption)
            )));
        }
        key.min_available = least;
        key.versions = key.versions.split_off(&least);
        Ok(())
    })
    .await
}

pub(super) async fn delete(rows: &Rows, name: &str) -> Result<Reply, Failure> {
    let row = &rows.name(name);
    let refuse = |reason| Err(invalid(format!("error deleting policy {name}: {reason}")));
    rows.update(|txn| async move {
        match txn.get(&KEYS, row).await? {
            None => return refuse("could not delete key; not found"),
            Some(key) if key.is_deletion_allowed => txn.delete(&KEYS, row),
            Some(_) => return refuse("deletion is not allowed for this key"),
        }
        Ok(Reply::Done)
    })
    .await
}

/// Reads a key that may leave the cluster.
pub(super) async fn load_exportable(rows: &Rows, name: &str) -> Result<Key, Failure> {
    let key = load(rows, name).await?;
    if key.is_exportable { Ok(key) } else { Err(invalid("key is not exportable")) }
}
