//! Encrypts and decrypts.

use aspen_secrets::limits::MAX_PLAINTEXT_BYTES;
use data_encoding::BASE64;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::batch::each;
use super::cipher::{Nonce, open, seal};
use super::key::{KEYS, Key, load};
use super::manage::new;
use crate::arguments::Arguments;
use crate::failure::invalid;
use crate::key_bytes::KeyBytes;
use crate::{Failure, Reply, Rows};

/// Encrypts. A key that is missing is created, with contexts if the caller gives one.
pub(super) async fn encrypt(
    rows: &Rows,
    name: &str,
    arguments: Arguments<'_>,
    now_ms: u64,
) -> Result<Reply, Failure> {
    let first = arguments.value("batch_input").and_then(|items| items.get(0)?.as_object());
    let is_derived = first.map_or(arguments, |first| arguments.item(first)).is_set("context");
    let wants_convergence = arguments.flag("convergent_encryption")?.unwrap_or_default();
    let row = &rows.name(name);
    rows.update(|txn| async move {
        if let Some(key) = txn.get(&KEYS, row).await? {
            // It is the type for the case that the key is missing.
            arguments.accept(&["type"]);
            if wants_convergence && !key.is_convergent {
                return Err(invalid("the key was created without convergent_encryption"));
            }
            return encrypt_with(&key, arguments);
        }
        let key = new(arguments, is_derived, now_ms)?;
        txn.set(&KEYS, row, &key)?;
        encrypt_with(&key, arguments)
    })
    .await
}

fn encrypt_with(key: &Key, arguments: Arguments) -> Result<Reply, Failure> {
    check(key, "encryption")?;
    each(arguments, |item| {
        let plaintext = item.bytes("plaintext")?;
        let plaintext = plaintext.ok_or_else(|| invalid("missing plaintext to encrypt"))?;
        if plaintext.len() > MAX_PLAINTEXT_BYTES {
            return Err(invalid(format!("plaintext has more than {MAX_PLAINTEXT_BYTES} bytes")));
        }
        written(key, &plaintext, item)
    })
}

/// The answer with a ciphertext.
fn written(key: &Key, plaintext: &[u8], item: Arguments) -> Result<Value, Failure> {
    if item.text("nonce")?.is_some_and(|nonce| !nonce.is_empty()) {
        return Err(invalid("provided nonce not allowed for this key"));
    }
    let (number, version) = key.writer(item)?;
    let associated = item.bytes("associated_data")?.unwrap_or_default();
    let secret = key.secret(version, item)?;
    let nonce = if key.is_convergent { Nonce::Of(&version.hmac) } else { Nonce::Random };
    let sealed = seal(key.kind, &secret, nonce, plaintext, &associated)?;
    let ciphertext = format!("vault:v{number}:{}", BASE64.encode(&sealed));
    Ok(json!({ "ciphertext": ciphertext, "key_version": number }))
}

fn opened(key: &Key, item: Arguments) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let text = item.text("ciphertext")?.filter(|text| !text.is_empty());
    let text = text.ok_or_else(|| invalid("missing ciphertext to decrypt"))?;
    let (version, sealed) = key.reader(text, "ciphertext")?;
    let sealed = BASE64.decode(sealed.as_bytes());
    let sealed = sealed.map_err(|_| invalid("invalid ciphertext: could not decode base64"))?;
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
    each(arguments, |item| Ok(json!({ "plaintext": BASE64.encode(&opened(&key, item)?) })))
}

/// Encrypts with the newest version what an older one has encrypted.
pub(super) async fn rewrap(
    rows: &Rows,
    name: &str,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    let key = load(rows, name).await?;
    check(&key, "encryption")?;
    each(arguments, |item| written(&key, &opened(&key, item)?, item))
}

/// Creates a key for the caller, encrypted by this one. The word `plaintext` asks for the key itself too.
pub(super) async fn data_key(
    rows: &Rows,
    name: &str,
    word: &str,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    if !["plaintext", "wrapped"].contains(&word) {
        return Err(invalid(format!(
            "invalid path, must be 'plaintext' or 'wrapped', not {word:?}"
        )));
    }
    let length = match arguments.number("bits")? {
        None | Some(256) => 32,
        Some(128) => 16,
        Some(512) => 64,
        Some(_) => return Err(invalid("invalid bit length: use 128, 256 or 512")),
    };
    let key = load(rows, name).await?;
    check(&key, "encryption")?;
    let new = KeyBytes::random(length)?;
    let mut answer = written(&key, new.expose(), arguments)?;
    if word == "plaintext" {
        answer["plaintext"] = json!(BASE64.encode(new.expose()));
    }
    Ok(Reply::Data(answer))
}

fn check(key: &Key, purpose: &str) -> Result<(), Failure> {
    if key.kind.is_signing() {
        let kind = key.kind.name();
        Err(invalid(format!("message {purpose} not supported for key type {kind}")))
    } else {
        Ok(())
    }
}
