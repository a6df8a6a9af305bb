//! Signatures and authentication codes.

use aspen_secrets::limits::MAX_PLAINTEXT_BYTES;
use data_encoding::{BASE64, BASE64URL_NOPAD};
use ring::hmac as codes;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::batch::each;
use super::digest::Hash;
use super::ecdsa::{self, Form};
use super::key::{Key, KeyType, load};
use crate::arguments::Arguments;
use crate::failure::{internal, invalid};
use crate::key_bytes::KeyBytes;
use crate::{Failure, Reply, Rows};

/// How a call wants its input hashed and its signatures written.
struct SignOptions {
    hash: Hash,
    /// The input is a hash.
    is_hashed: bool,
    form: Form,
}

impl SignOptions {
    /// Reads it from the path and the arguments.
    fn new(algorithm: Option<&str>, arguments: Arguments) -> Result<Self, Failure> {
        // Vault defines them for RSA keys only, and cosign sends them for each key.
        arguments.accept(&["signature_algorithm", "salt_length"]);
        let form = match arguments.text("marshaling_algorithm")? {
            None | Some("" | "asn1") => Form::Asn1,
            Some("jws") => Form::Jws,
            Some(_) => return Err(invalid("invalid marshaling_algorithm: use asn1 or jws")),
        };
        let is_hashed = arguments.flag("prehashed")?.unwrap_or_default();
        Ok(Self { hash: Hash::wanted(algorithm, arguments)?, is_hashed, form })
    }

    /// The hash of the input, which may be one already.
    fn hashed(&self, input: &[u8]) -> Result<Vec<u8>, Failure> {
        if !self.is_hashed {
            Ok(self.hash.of(input).as_ref().to_vec())
        } else if input.len() == self.hash.length() {
            Ok(input.to_vec())
        } else {
            Err(invalid("the input has not the length of such a hash"))
        }
    }
}

fn input(item: Arguments) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let input = item.bytes("input")?.ok_or_else(|| invalid("missing input"))?;
    if input.len() <= MAX_PLAINTEXT_BYTES {
        Ok(input)
    } else {
        Err(invalid(format!(
            "input has more than {MAX_PLAINTEXT_BYTES} bytes: sign its hash, with prehashed=true"
        )))
    }
}

pub(super) fn pair(seed: &KeyBytes) -> Result<Ed25519KeyPair, Failure> {
    let pair = Ed25519KeyPair::from_seed_unchecked(seed.expose());
    pair.map_err(|_| internal("a stored key is invalid"))
}

/// The public key of an Ed25519 key.
pub(super) fn ed25519_public(seed: &KeyBytes) -> Result<Vec<u8>, Failure> {
    Ok(pair(seed)?.public_key().as_ref().to_vec())
}

fn check(key: &Key, options: &SignOptions) -> Result<(), Failure> {
    match key.kind {
        KeyType::EcdsaP256 => Ok(()),
        KeyType::Ed25519 if options.is_hashed => {
            Err(invalid("keys of the type ed25519 do not sign hashes: pass the input itself"))
        }
        KeyType::Ed25519 => Ok(()),
        kind => Err(invalid(format!("message signing not supported for key type {}", kind.name()))),
    }
}

pub(super) async fn sign(
    rows: &Rows,
    name: &str,
    algorithm: Option<&str>,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    let options = SignOptions::new(algorithm, arguments)?;
    let key = load(rows, name).await?;
    check(&key, &options)?;
    each(arguments, |item| {
        let input = input(item)?;
        let (number, version) = key.writer(item)?;
        let secret = key.secret(version, item)?;
        let signature = match key.kind {
            KeyType::EcdsaP256 => ecdsa::sign(&secret, &options.hashed(&input)?, options.form)?,
            _ => pair(&secret)?.sign(&input).as_ref().to_vec(),
        };
        let signature = match options.form {
            Form::Asn1 => BASE64.encode(&signature),
            Form::Jws => BASE64URL_NOPAD.encode(&signature),
        };
        let signature = format!("vault:v{number}:{signature}");
        let mut answer = json!({ "signature": signature, "key_version": number });
        if key.is_derived {
            // No one else can tell the public key of a context.
            answer["public_key"] = json!(BASE64.encode(&ed25519_public(&secret)?));
        }
        Ok(answer)
    })
}

/// Verifies a signature or an authentication code.
pub(super) async fn verify(
    rows: &Rows,
    name: &str,
    algorithm: Option<&str>,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    let options = SignOptions::new(algorithm, arguments)?;
    let key = load(rows, name).await?;
    each(arguments, |item| {
        let is_valid = match (item.text("signature")?, item.text("hmac")?) {
            (Some(signature), None) => {
                check(&key, &options)?;
                is_signature(&key, &options, signature, item)?
            }
            (None, Some(code)) => {
                let (version, code) = key.reader(code, "hmac")?;
                let with = options.hash.hmac_key(version.hmac.expose());
                let input = input(item)?;
                let code = BASE64.decode(code.as_bytes());
                code.is_ok_and(|code| codes::verify(&with, &input, &code).is_ok())
            }
            _ => return Err(invalid("pass either a signature or an hmac")),
        };
        Ok(validity(is_valid))
    })
}

fn validity(is_valid: bool) -> Value {
    json!({ "valid": is_valid })
}

fn is_signature(
    key: &Key,
    options: &SignOptions,
    signature: &str,
    item: Arguments,
) -> Result<bool, Failure> {
    let (version, signature) = key.reader(signature, "signature")?;
    let signature = match options.form {
        Form::Asn1 => BASE64.decode(signature.as_bytes()),
        Form::Jws => BASE64URL_NOPAD.decode(signature.as_bytes()),
    };
    let input = input(item)?;
    let secret = key.secret(version, item)?;
    let Ok(signature) = signature else { return Ok(false) };
    match key.kind {
        KeyType::EcdsaP256 => {
            ecdsa::verify(&secret, &options.hashed(&input)?, &signature, options.form)
        }
        _ => {
            let public = UnparsedPublicKey::new(&ED25519, ed25519_public(&secret)?);
            Ok(public.verify(&input, &signature).is_ok())
        }
    }
}

/// Computes an authentication code. Keys of each type do.
pub(super) async fn hmac(
    rows: &Rows,
    name: &str,
    algorithm: Option<&str>,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    let hash = Hash::wanted(algorithm, arguments)?;
    let key = load(rows, name).await?;
    each(arguments, |item| {
        let (number, version) = key.writer(item)?;
        let code = codes::sign(&hash.hmac_key(version.hmac.expose()), &input(item)?);
        Ok(json!({ "hmac": format!("vault:v{number}:{}", BASE64.encode(code.as_ref())) }))
    })
}
