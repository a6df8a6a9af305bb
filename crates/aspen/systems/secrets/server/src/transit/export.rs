//! Exports, backs up and restores Transit keys that allow it.

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use serde_json::{Map, json};
use zeroize::Zeroizing;

use super::key::{KEYS, Key, KeyType, Version, check_name, load};
use super::manage::load_exportable;
use super::{ecdsa, sign};
use crate::arguments::Arguments;
use crate::failure::{internal, invalid, missing};
use crate::{Failure, Reply, Rows};

/// Shows the keys of all versions, or of one.
pub(super) async fn export(
    rows: &Rows,
    name: &str,
    word: &str,
    version: Option<&str>,
) -> Result<Reply, Failure> {
    let key = match word {
        "public-key" => load(rows, name).await?,
        _ => load_exportable(rows, name).await?,
    };
    let wanted = match version {
        None => None,
        Some("latest") => Some(key.latest()),
        Some(number) => Some(number.parse().map_err(|_| invalid("invalid key version"))?),
    };
    let mut keys = Map::new();
    for (number, version) in key.versions.range(key.min_decryption..) {
        if wanted.is_none_or(|wanted| wanted == *number) {
            keys.insert(number.to_string(), json!(exported(&key, version, word)?));
        }
    }
    if keys.is_empty() {
        Err(missing())
    } else {
        Ok(Reply::Data(json!({ "name": name, "type": key.kind.name(), "keys": keys })))
    }
}

fn exported(key: &Key, version: &Version, word: &str) -> Result<String, Failure> {
    let secret = &version.secret;
    match (word, key.kind) {
        ("hmac-key", _) => Ok(BASE64.encode(version.hmac.expose())),
        ("signing-key", KeyType::EcdsaP256) => ecdsa::private(secret),
        ("signing-key", KeyType::Ed25519) => {
            let pair = [secret.expose(), &sign::ed25519_public(secret)?].concat();
            Ok(BASE64.encode(&Zeroizing::new(pair)))
        }
        ("public-key", KeyType::EcdsaP256) => ecdsa::public(secret),
        ("public-key", KeyType::Ed25519) if !key.is_derived => {
            Ok(BASE64.encode(&sign::ed25519_public(secret)?))
        }
        ("encryption-key", kind) if !kind.is_signing() => Ok(BASE64.encode(secret.expose())),
        (_, kind) => Err(invalid(format!("a key of the type {} has no {word}", kind.name()))),
    }
}

/// A key with its name, as text that a user keeps.
#[derive(Serialize, Deserialize)]
struct Backup {
    name: String,
    key: Key,
}

/// The whole key as text, for `restore`.
pub(super) async fn backup(rows: &Rows, name: &str) -> Result<Reply, Failure> {
    let key = load_exportable(rows, name).await?;
    if !key.is_backup_allowed {
        return Err(invalid("plaintext backup is disallowed for this key"));
    }
    let backup = Backup { name: name.to_owned(), key };
    let bytes = serde_json::to_vec(&backup).map(Zeroizing::new);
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
    let Backup { name: old_name, key } =
        serde_json::from_slice(&bytes).map_err(|_| invalid("invalid backup"))?;
    let name = match name {
        "" => arguments.text("name")?.filter(|name| !name.is_empty()).unwrap_or(&old_name),
        name => name,
    };
    check_name(name)?;
    key.check()?;
    let is_forced = arguments.flag("force")?.unwrap_or_default();
    let row = &rows.name(name);
    let key = &key;
    rows.update(|txn| async move {
        if txn.get(&KEYS, row).await?.is_some() && !is_forced {
            return Err(invalid(format!("key {name:?} already exists")));
        }
        txn.set(&KEYS, row, key).map(|()| Reply::Done)
    })
    .await
}
