//! Imports keys that were created elsewhere. They arrive encrypted for the wrapping key of the mount, as
//! `vault transit import` and hardware security modules send them.

use aspen_secrets_keys::{Algorithm, Hash};
use serde_json::json;
use zeroize::Zeroizing;

use super::backup::insert;
use super::key::Version;
use super::key_type::{KeyType, private_key};
use super::manage::{edit, wanted};
use crate::failure::invalid;
use crate::key_bytes::{KeyBytes, generate};
use crate::rows::{SealedTable, sealed};
use crate::{Arguments, Call, Failure, Reply, Rows};

/// An RSA key in PKCS #8 for each mount.
pub(super) const WRAPPING_KEYS: SealedTable<String, KeyBytes> =
    sealed("transit_wrapping_keys", "__secrets:transit/wrapping/{}");

/// The public wrapping key. The first call creates it.
pub(super) async fn wrapping_key(rows: &Rows) -> Result<Reply, Failure> {
    let key = rows.update(|txn| async move {
        if let Some(key) = txn.get(&WRAPPING_KEYS, &rows.mount).await? {
            return Ok(key);
        }
        let key = KeyBytes::new(generate(Algorithm::Rsa4096).await?.pkcs8().to_vec());
        txn.set(&WRAPPING_KEYS, &rows.mount, &key).map(|()| key)
    });
    let public = KeyType::Rsa4096.public(&key.await?)?;
    Ok(Reply::Data(json!({ "public_key": public })))
}

async fn unwrap(rows: &Rows, arguments: Arguments<'_>) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let wrapped = arguments.bytes("ciphertext")?;
    let wrapped =
        wrapped.ok_or_else(|| invalid("missing ciphertext: use `vault transit import`"))?;
    let hash = match arguments
        .text("hash_function")?
        .unwrap_or_default()
        .to_ascii_uppercase()
        .as_str()
    {
        "SHA1" => Hash::Sha1,
        "" | "SHA256" => Hash::Sha256,
        "SHA384" => Hash::Sha384,
        "SHA512" => Hash::Sha512,
        _ => return Err(invalid("unsupported hash_function: use SHA1, SHA256, SHA384 or SHA512")),
    };
    let wrong = || invalid("the ciphertext was not made for the wrapping_key of this mount");
    let key = rows.get(&WRAPPING_KEYS, &rows.mount).await?.ok_or_else(wrong)?;
    private_key(&key)?.unwrap_key(&wrapped, hash).map_err(|_| wrong())
}

/// Creates a key with the secret of the caller.
pub(super) async fn key(rows: &Rows, name: &str, call: Call<'_>) -> Result<Reply, Failure> {
    let mut key = wanted(call.arguments)?;
    key.is_imported = true;
    key.is_rotation_allowed = call.arguments.flag("allow_rotation")?.unwrap_or_default();
    key.check()?;
    let secret = key.kind.read(&unwrap(rows, call.arguments).await?)?;
    key.add(Version::new(key.kind, secret, call.now_ms)?)?;
    insert(rows, name, &key, false).await
}

/// Adds a version to an imported key.
pub(super) async fn version(rows: &Rows, name: &str, call: Call<'_>) -> Result<Reply, Failure> {
    let bytes = unwrap(rows, call.arguments).await?;
    let added = edit(rows, name, |key| {
        // Otherwise the caller would know the secret of a key that cannot be exported.
        if !key.is_imported {
            return Err(invalid("import_version needs a key whose versions were all imported"));
        }
        call.arguments.accept_text("type", key.kind.name());
        key.add(Version::new(key.kind, key.kind.read(&bytes)?, call.now_ms)?)
    });
    added.await.map(|_| Reply::Done)
}
