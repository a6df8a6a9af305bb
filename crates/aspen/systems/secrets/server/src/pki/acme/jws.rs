//! Signed requests (RFC 8555, 6.2), and the public keys of accounts.
//!
//! Invariant: the type of a key decides its algorithm. A request cannot choose another.

use data_encoding::BASE64URL_NOPAD;
use ring::digest::{SHA256, digest};
use ring::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::response::Problem;
use crate::Arguments;
use crate::key_bytes::KeyBytes;
use crate::pki::der::{SEQUENCE, der, integer};

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct PublicKey {
    algorithm: String,
    /// As a certificate has them.
    pub(super) bytes: KeyBytes,
    /// RFC 7638.
    pub(super) thumbprint: String,
}

/// Decodes a field in base64url.
pub(super) fn decode(text: Option<&str>, name: &str) -> Result<Vec<u8>, Problem> {
    let bytes = text.and_then(|text| BASE64URL_NOPAD.decode(text.as_bytes()).ok());
    bytes.ok_or_else(|| Problem::malformed(format!("{name} is missing, or is not base64url")))
}

/// The SHA-256 of a text in base64url.
pub(super) fn hash(text: &str) -> String {
    BASE64URL_NOPAD.encode(digest(&SHA256, text.as_bytes()).as_ref())
}

impl PublicKey {
    fn read(jwk: &Value) -> Result<Self, Problem> {
        let part = |name| decode(jwk[name].as_str(), name);
        let point = || Ok::<_, Problem>([vec![4], part("x")?, part("y")?].concat());
        let (algorithm, bytes, fields) = match (jwk["kty"].as_str(), jwk["crv"].as_str()) {
            (Some("RSA"), _) => {
                let numbers = [integer(&part("n")?), integer(&part("e")?)];
                ("RS256", der(SEQUENCE, &numbers.concat()), "e kty n")
            }
            (Some("EC"), Some("P-256")) => ("ES256", point()?, "crv kty x y"),
            (Some("EC"), Some("P-384")) => ("ES384", point()?, "crv kty x y"),
            (Some("OKP"), Some("Ed25519")) => ("EdDSA", part("x")?, "crv kty x"),
            _ => {
                return Err(Problem::new(
                    400,
                    "badPublicKey",
                    "use an RSA, P-256, P-384 or Ed25519 key",
                ));
            }
        };
        let fields: Vec<_> =
            fields.split(' ').map(|name| format!("\"{name}\":{}", jwk[name])).collect();
        let thumbprint = hash(&format!("{{{}}}", fields.join(",")));
        Ok(Self { algorithm: algorithm.to_owned(), bytes: KeyBytes::new(bytes), thumbprint })
    }
}

/// A request whose signature is not checked yet.
pub(super) struct Jws {
    header: Value,
    pub(super) nonce: String,
    /// An object, or `null` in a request that only reads.
    pub(super) payload: Value,
    signed: String,
    signature: Vec<u8>,
}

impl Jws {
    /// Reads a request that has arrived at `url`.
    pub(super) fn read(arguments: Arguments, url: &str) -> Result<Self, Problem> {
        let protected = arguments.text("protected")?.unwrap_or_default();
        let payload = arguments.text("payload")?.unwrap_or_default();
        let signature = decode(arguments.text("signature")?, "signature")?;
        // The code that signs certificates would obey further fields, such as `ttl`.
        arguments.check()?;
        let object = |text, name| {
            let fields = serde_json::from_slice(&decode(Some(text), name)?);
            fields
                .map(Value::Object)
                .map_err(|_| Problem::malformed(format!("{name} is no JSON object")))
        };
        let header = object(protected, "protected")?;
        if header["jwk"].is_null() == header["kid"].is_null() || !header["crit"].is_null() {
            return Err(Problem::malformed("the header must have either jwk or kid, and no crit"));
        }
        if header["url"] != url {
            return Err(Problem::unauthorized(format!("the request was not signed for {url}")));
        }
        Ok(Self {
            nonce: header["nonce"].as_str().unwrap_or_default().to_owned(),
            header,
            payload: if payload.is_empty() { Value::Null } else { object(payload, "payload")? },
            signed: format!("{protected}.{payload}"),
            signature,
        })
    }

    /// The key in the header, if there is one. Fails unless it has signed the request.
    pub(super) fn own_key(&self) -> Result<Option<PublicKey>, Problem> {
        if self.header["jwk"].is_null() {
            return Ok(None);
        }
        let key = PublicKey::read(&self.header["jwk"])?;
        self.verify(&key).map(|()| Some(key))
    }

    /// The id in the URL of the account. The rest is free, so that accounts outlive a new URL of the mount.
    pub(super) fn account_id(&self) -> Option<&str> {
        let (_, id) = self.header["kid"].as_str()?.rsplit_once("/account/")?;
        (id.len() == 32).then_some(id)
    }

    pub(super) fn verify(&self, key: &PublicKey) -> Result<(), Problem> {
        if self.header["alg"] != key.algorithm {
            return Err(Problem::new(
                400,
                "badSignatureAlgorithm",
                format!("sign with {}", key.algorithm),
            ));
        }
        let algorithm: &dyn VerificationAlgorithm = match key.algorithm.as_str() {
            "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
            "ES256" => &signature::ECDSA_P256_SHA256_FIXED,
            "ES384" => &signature::ECDSA_P384_SHA384_FIXED,
            _ => &signature::ED25519,
        };
        UnparsedPublicKey::new(algorithm, key.bytes.expose())
            .verify(self.signed.as_bytes(), &self.signature)
            .map_err(|_| Problem::malformed("the signature of the request is invalid"))
    }
}

/// Parses a text as a request of ACME, and as the key in such a request. For fuzzing: no input may panic.
pub(crate) fn decode_anything(text: &str) {
    let header = BASE64URL_NOPAD.encode(format!(r#"{{"url":"u","jwk":{text}}}"#).as_bytes());
    let with_key = format!(r#"{{"protected":"{header}","signature":"AA"}}"#);
    for body in [text, with_key.as_str()] {
        let Ok(given) = crate::CallArguments::parse("acme", body, usize::MAX) else { continue };
        if let Ok(request) = Jws::read(given.arguments(), "u") {
            let _ = (request.own_key(), request.account_id());
        }
    }
}
