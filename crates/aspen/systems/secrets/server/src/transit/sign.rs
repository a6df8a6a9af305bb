//! Signatures and authentication codes.

use aspen_secrets::limits::MAX_PLAINTEXT_BYTES;
use aspen_secrets_keys::{KeyError, Padding, Salt, Scheme};
use data_encoding::{BASE64, BASE64URL_NOPAD, Encoding};
use ring::hmac as codes;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::batch::{each, each_new};
use super::digest::Hash;
use super::key::{Key, load};
use super::key_type::{KeyType, private_key};
use crate::arguments::Arguments;
use crate::failure::{internal, invalid};
use crate::key_bytes::KeyBytes;
use crate::{Call, Failure, Reply, Rows};

/// How a call wants its input hashed and its signatures written.
struct SignOptions {
    hash: Hash,
    /// The input is a hash.
    is_hashed: bool,
    scheme: Scheme,
}

impl SignOptions {
    /// Reads it from the path and the arguments.
    fn new(algorithm: Option<&str>, arguments: Arguments) -> Result<Self, Failure> {
        // Only RSA keys have a padding, but cosign sends one for each key.
        let salt = match arguments.value("salt_length").map(Value::as_str) {
            None | Some(Some("" | "auto")) => Salt::Auto,
            Some(Some("hash" | "-1")) => Salt::Hash,
            Some(_) => match u16::try_from(arguments.number("salt_length")?.unwrap_or_default()) {
                Ok(0) => Salt::Auto,
                bytes => Salt::Bytes(bytes.map_err(|_| invalid("salt_length is too large"))?),
            },
        };
        let padding = match arguments.text("signature_algorithm")? {
            None | Some("" | "pss") => Padding::Pss(salt),
            Some("pkcs1v15") => Padding::Pkcs1,
            Some(_) => return Err(invalid("invalid signature_algorithm: use pss or pkcs1v15")),
        };
        let is_jws = match arguments.text("marshaling_algorithm")? {
            None | Some("" | "asn1") => false,
            Some("jws") => true,
            Some(_) => return Err(invalid("invalid marshaling_algorithm: use asn1 or jws")),
        };
        let scheme = Scheme { padding, is_jws };
        let is_hashed = arguments.flag("prehashed")?.unwrap_or_default();
        Ok(Self { hash: Hash::wanted(algorithm, arguments)?, is_hashed, scheme })
    }

    fn encoding(&self) -> Encoding {
        if self.scheme.is_jws { BASE64URL_NOPAD } else { BASE64 }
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
        KeyType::Ed25519 if options.is_hashed => {
            Err(invalid("keys of the type ed25519 do not sign hashes: pass the input itself"))
        }
        kind if kind.can_sign() => Ok(()),
        kind => Err(invalid(format!("message signing not supported for key type {}", kind.name()))),
    }
}

pub(super) async fn sign(
    rows: &Rows,
    name: &str,
    algorithm: Option<&str>,
    call: Call<'_>,
) -> Result<Reply, Failure> {
    let options = SignOptions::new(algorithm, call.arguments)?;
    let key = load(rows, name).await?;
    check(&key, &options)?;
    each_new(rows, (name, &key), call, &|key, item| {
        let input = input(item)?;
        let (number, version) = key.writer(item)?;
        let secret = key.secret(version, item)?;
        let signature = if key.kind == KeyType::Ed25519 {
            pair(&secret)?.sign(&input).as_ref().to_vec()
        } else {
            private_key(&secret)?.sign(&options.hashed(&input)?, options.scheme).map_err(unfit)?
        };
        let signature = options.encoding().encode(&signature);
        let signature = format!("vault:v{number}:{signature}");
        let mut answer = json!({ "signature": signature, "key_version": number });
        if key.is_derived {
            // No one else can tell the public key of a context.
            answer["public_key"] = json!(BASE64.encode(&ed25519_public(&secret)?));
        }
        Ok(answer)
    })
    .await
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
    each(arguments, &|item| {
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
    .await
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
    let signature = options.encoding().decode(signature.as_bytes());
    let input = input(item)?;
    let secret = key.secret(version, item)?;
    let Ok(signature) = signature else { return Ok(false) };
    if key.kind == KeyType::Ed25519 {
        let public = UnparsedPublicKey::new(&ED25519, ed25519_public(&secret)?);
        return Ok(public.verify(&input, &signature).is_ok());
    }
    private_key(&secret)?
        .verify(&options.hashed(&input)?, &signature, options.scheme)
        .map_err(unfit)
}

fn unfit(error: KeyError) -> Failure {
    invalid(error.to_string())
}

/// Computes an authentication code. Keys of each type do.
pub(super) async fn hmac(
    rows: &Rows,
    name: &str,
    algorithm: Option<&str>,
    call: Call<'_>,
) -> Result<Reply, Failure> {
    let hash = Hash::wanted(algorithm, call.arguments)?;
    let key = load(rows, name).await?;
    each_new(rows, (name, &key), call, &|key, item| {
        let (number, version) = key.writer(item)?;
        let code = codes::sign(&hash.hmac_key(version.hmac.expose()), &input(item)?);
        Ok(json!({ "hmac": format!("vault:v{number}:{}", BASE64.encode(code.as_ref())) }))
    })
    .await
}
