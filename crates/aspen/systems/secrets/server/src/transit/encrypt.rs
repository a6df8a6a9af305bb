//! Encrypts and decrypts.

use aspen_secrets::limits::MAX_PLAINTEXT_BYTES;
use aspen_secrets_keys::Hash;
use data_encoding::BASE64;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::batch::{each, each_new};
use super::cipher::{KEY_BYTES, Nonce, open, seal};
use super::key::{KEYS, Key, load};
use super::key_type::private_key;
use super::manage::new;
use crate::arguments::Arguments;
use crate::failure::invalid;
use crate::key_bytes::KeyBytes;
use crate::{Call, Failure, Reply, Rows};

/// Encrypts. A key that is missing is created, with contexts if the caller gives one.
pub(super) async fn encrypt(rows: &Rows, name: &str, call: Call<'_>) -> Result<Reply, Failure> {
    let arguments = call.arguments;
    let row = &rows.name(name);
    if let Some(key) = rows.get(&KEYS, row).await? {
        check_wanted(&key, arguments)?;
        return each_new(rows, (name, &key), call, &encrypt_item).await;
    }
    super::config::check_new(rows, name, true).await?;
    let first = arguments.value("batch_input").and_then(|items| items.get(0)?.as_object());
    let is_derived = first.map_or(arguments, |first| arguments.item(first)).is_set("context");
    let mut new = new(arguments, is_derived)?;
    new.rotate(call.now_ms).await?;
    let new = &new;
    rows.update(|txn| async move {
        let found = txn.get(&KEYS, row).await?;
        if found.is_none() {
            txn.set(&KEYS, row, new)?;
        }
        let key = found.as_ref().unwrap_or(new);
        check_wanted(key, arguments)?;
        each(arguments, &|item| encrypt_item(key, item)).await
    })
    .await
}

fn check_wanted(key: &Key, arguments: Arguments) -> Result<(), Failure> {
    // It is the type for the case that the key is missing.
    arguments.accept(&["type"]);
    if arguments.flag("convergent_encryption")?.unwrap_or_default() && !key.is_convergent {
        return Err(invalid("the key was created without convergent_encryption"));
    }
    check(key, "encryption")
}

fn encrypt_item(key: &Key, item: Arguments) -> Result<Value, Failure> {
    let plaintext = item.bytes("plaintext")?;
    let plaintext = plaintext.ok_or_else(|| invalid("missing plaintext to encrypt"))?;
    if plaintext.len() > MAX_PLAINTEXT_BYTES {
        return Err(invalid(format!("plaintext has more than {MAX_PLAINTEXT_BYTES} bytes")));
    }
    written(key, &plaintext, item)
}

/// The answer with a ciphertext.
fn written(key: &Key, plaintext: &[u8], item: Arguments) -> Result<Value, Failure> {
    if item.text("nonce")?.is_some_and(|nonce| !nonce.is_empty()) {
        return Err(invalid("provided nonce not allowed for this key"));
    }
    let (number, version) = key.writer(item)?;
    let secret = key.secret(version, item)?;
    let sealed = if key.kind.is_rsa() {
        item.only("padding_scheme", &["oaep"])?;
        let sealed = private_key(&secret)?.encrypt(plaintext);
        sealed.map_err(|_| invalid("the plaintext is too long for an RSA key: use datakey"))?
    } else {
        let associated = item.bytes("associated_data")?.unwrap_or_default();
        let after_key = key.kind.bytes()..key.kind.bytes() + 2 * KEY_BYTES;
        let keys = key.is_convergent.then(|| key.derive(version, item, after_key)).transpose()?;
        seal(
            key.kind,
            &secret,
            keys.as_ref().map_or(Nonce::Random, Nonce::Of),
            plaintext,
            &associated,
        )?
    };
    let ciphertext = format!("vault:v{number}:{}", BASE64.encode(&sealed));
    Ok(json!({ "ciphertext": ciphertext, "key_version": number }))
}

fn opened(key: &Key, item: Arguments) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let text = item.text("ciphertext")?.filter(|text| !text.is_empty());
    let text = text.ok_or_else(|| invalid("missing ciphertext to decrypt"))?;
    let (version, sealed) = key.reader(text, "ciphertext")?;
    let sealed = BASE64.decode(sealed.as_bytes());
    let sealed = sealed.map_err(|_| invalid("invalid ciphertext: could not decode base64"))?;
    if key.kind.is_rsa() {
        item.only("padding_scheme", &["oaep"])?;
        let opened = private_key(&version.secret)?.decrypt(&sealed, Hash::Sha256);
        return opened.map_err(|_| invalid("invalid ciphertext: unable to decrypt"));
    }
    let associated = item.bytes("associated_data")?.unwrap_or_default();
    open(key.kind, &key.secret(version, item)?, &sealed, &associated)
}

pub(super) async fn decrypt(
    rows: &Rows,
    name: &str,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    let key = load(rows, name).await?;
    check(&key, "decryption")?;
    each(arguments, &|item| Ok(json!({ "plaintext": BASE64.encode(&opened(&key, item)?) }))).await
}

/// Encrypts with the newest version what an older one has encrypted.
pub(super) async fn rewrap(rows: &Rows, name: &str, call: Call<'_>) -> Result<Reply, Failure> {
    let key = load(rows, name).await?;
    check(&key, "encryption")?;
    each_new(rows, (name, &key), call, &|key, item| written(key, &opened(key, item)?, item)).await
}

/// Creates a key for the caller, encrypted by this one. The word `plaintext` asks for the key itself too.
pub(super) async fn data_key(
    rows: &Rows,
    name: &str,
    word: &str,
    call: Call<'_>,
) -> Result<Reply, Failure> {
    if !["plaintext", "wrapped"].contains(&word) {
        return Err(invalid(format!(
            "invalid path, must be 'plaintext' or 'wrapped', not {word:?}"
        )));
    }
    let length = match call.arguments.number("bits")? {
        None | Some(256) => 32,
        Some(128) => 16,
        Some(512) => 64,
        Some(_) => return Err(invalid("invalid bit length: use 128, 256 or 512")),
    };
    let key = load(rows, name).await?;
    check(&key, "encryption")?;
    each_new(rows, (name, &key), call, &|key, item| {
        let new = KeyBytes::random(length)?;
        let mut answer = written(key, new.expose(), item)?;
        if word == "plaintext" {
            answer["plaintext"] = json!(BASE64.encode(new.expose()));
        }
        Ok(answer)
    })
    .await
}

fn check(key: &Key, purpose: &str) -> Result<(), Failure> {
    if key.kind.can_encrypt() {
        Ok(())
    } else {
        Err(invalid(format!("message {purpose} not supported for key type {}", key.kind.name())))
    }
}
