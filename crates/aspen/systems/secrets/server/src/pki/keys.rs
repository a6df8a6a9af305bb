//! Private keys: new keys for certificates, and the stored keys of authorities.

use aspen_secrets_keys::{Algorithm, PrivateKey};
use rcgen::{KeyPair, PKCS_RSA_SHA384, PKCS_RSA_SHA512, PublicKeyData};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::authority::{AUTHORITIES, Authorities, DEFAULT, load};
use super::certificate::fingerprint;
use super::format::Format;
use super::issuers::{listed, not_found, read_name};
use super::request::kind_of;
use crate::failure::{internal, invalid};
use crate::key_bytes::KeyBytes;
use crate::limits::MAX_ISSUERS;
use crate::random::uuid;
use crate::{Arguments, Failure, Reply, Rows};

/// A private key that can sign. `Debug` shows no secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Key {
    pub(super) id: String,
    pub(super) name: String,
    /// `rsa`, `ec` or `ed25519`.
    pub(super) kind: String,
    /// The fingerprint of its public key.
    pub(super) public: String,
    pub(super) pkcs8: KeyBytes,
}

/// Reads the arguments `key_type` and `key_bits`.
pub(super) fn read_algorithm(arguments: Arguments) -> Result<Algorithm, Failure> {
    let bits = arguments.number("key_bits")?.unwrap_or_default();
    algorithm(arguments.text("key_type")?.unwrap_or_default(), bits)
}

/// A size without a type means RSA, which is Vault's default.
pub(super) fn algorithm(kind: &str, bits: u64) -> Result<Algorithm, Failure> {
    match (kind, bits) {
        ("" | "any", 0) | ("ec", 0 | 256) => Ok(Algorithm::P256),
        ("ec", 384) => Ok(Algorithm::P384),
        ("ed25519", _) => Ok(Algorithm::Ed25519),
        ("rsa", 0) | ("" | "rsa", 2_048) => Ok(Algorithm::Rsa2048),
        ("" | "rsa", 3_072) => Ok(Algorithm::Rsa3072),
        ("" | "rsa", 4_096) => Ok(Algorithm::Rsa4096),
        _ => Err(invalid(
            "unsupported key_type or key_bits: use rsa with 2048, 3072 or 4096, ec with 256 or 384, or ed25519",
        )),
    }
}

/// Reads the size of the hash with which an RSA key signs. Other keys have one hash each, as in Vault.
pub(super) fn read_signature_bits(arguments: Arguments) -> Result<Option<u64>, Failure> {
    arguments.only("signature_bits", &["256", "384", "512"])?;
    arguments.number("signature_bits")
}

impl Key {
    pub(super) fn new(key: &PrivateKey) -> Result<Self, Failure> {
        let pair = KeyPair::try_from(key.pkcs8()).map_err(|_| {
            invalid("unsupported private key: use RSA of 2048, 3072 or 4096 bits, P-256, P-384 or Ed25519")
        })?;
        Ok(Self {
            id: uuid(),
            name: String::new(),
            kind: kind_of(pair.algorithm()).to_owned(),
            public: fingerprint(pair.der_bytes()),
            pkcs8: KeyBytes::new(key.pkcs8().to_vec()),
        })
    }

    pub(super) async fn generate(algorithm: Algorithm) -> Result<Self, Failure> {
        Self::new(&crate::key_bytes::generate(algorithm).await?)
    }

    /// The key of a new authority. `source` is the last part of the path.
    pub(super) async fn for_authority(
        rows: &Rows,
        source: &str,
        arguments: Arguments<'_>,
    ) -> Result<Self, Failure> {
        match source {
            "internal" | "exported" => {
                arguments.only("key_ref", &[DEFAULT])?;
                let name = read_name(arguments, "key_name")?.unwrap_or_default().to_owned();
                Ok(Self { name, ..Self::generate(read_algorithm(arguments)?).await? })
            }
            "existing" => {
                let reference = arguments.text("key_ref")?.unwrap_or_default();
                load(rows).await?.find_key(reference).cloned()
            }
            _ => Err(invalid("the path must end with internal, exported or existing")),
        }
    }

    pub(super) fn pair(&self, signature_bits: u64) -> Result<KeyPair, Failure> {
        let bytes = self.pkcs8.expose();
        let pair = match (self.kind.as_str(), signature_bits) {
            ("rsa", 384) => KeyPair::from_pkcs8_der_and_sign_algo(&bytes.into(), &PKCS_RSA_SHA384),
            ("rsa", 512) => KeyPair::from_pkcs8_der_and_sign_algo(&bytes.into(), &PKCS_RSA_SHA512),
            _ => KeyPair::try_from(bytes),
        };
        pair.map_err(|_| internal("a stored private key is invalid"))
    }

    pub(super) fn shown(&self) -> Value {
        json!({ "key_id": self.id, "key_name": self.name, "key_type": self.kind })
    }
}

impl Authorities {
    /// Finds a key by its id or its name. The default is the key of the default authority, or the first key.
    pub(super) fn find_key(&self, reference: &str) -> Result<&Key, Failure> {
        let key = match reference {
            "" | DEFAULT => {
                self.signing_default().and_then(|it| self.key_of(it)).or(self.keys.first())
            }
            _ => self.keys.iter().find(|key| key.id == reference || key.name == reference),
        };
        key.ok_or_else(|| invalid(format!("unable to find PKI key for reference: {reference}")))
    }

    /// Adds a key. Returns its id, and whether it is new.
    pub(super) fn add_key(&mut self, key: &Key) -> Result<(String, bool), Failure> {
        if let Some(old) = self.keys.iter().find(|old| old.public == key.public) {
            return Ok((old.id.clone(), false));
        }
        if !key.name.is_empty() && self.find_key(&key.name).is_ok() {
            return Err(invalid("key name already in use: choose another key_name"));
        }
        if self.keys.len() >= MAX_ISSUERS {
            return Err(invalid(format!(
                "a mount has at most {MAX_ISSUERS} keys: delete an unused key"
            )));
        }
        self.keys.push(key.clone());
        Ok((key.id.clone(), true))
    }
}

pub(super) async fn generate(
    rows: &Rows,
    source: &str,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    let format = Format::read(arguments)?;
    let key = Key::for_authority(rows, source, arguments).await?;
    rows.edit(&AUTHORITIES, &rows.mount, |authorities| authorities.add_key(&key)).await?;
    format.answer(key.shown(), (source == "exported").then_some(&key))
}

pub(super) async fn list(rows: &Rows) -> Result<Reply, Failure> {
    let authorities = load(rows).await?;
    let default = authorities.find_key(DEFAULT).ok().map(|key| &key.id);
    let info = |key: &Key| json!({ "key_name": key.name, "is_default": Some(&key.id) == default });
    listed(authorities.keys.iter().map(|key| (key.id.clone(), info(key))).collect())
}

pub(super) async fn show(rows: &Rows, reference: &str) -> Result<Reply, Failure> {
    Ok(Reply::Data(load(rows).await?.find_key(reference).map_err(not_found)?.shown()))
}

pub(super) async fn delete(rows: &Rows, reference: &str) -> Result<Reply, Failure> {
    rows.edit(&AUTHORITIES, &rows.mount, |authorities| {
        let Ok(key) = authorities.find_key(reference) else { return Ok(Reply::Done) };
        let public = key.public.clone();
        if let Some(user) = authorities.all.iter().find(|it| it.public == public) {
            return Err(invalid(format!(
                "the issuer {} uses the key: delete it first",
                user.label()
            )));
        }
        authorities.keys.retain(|key| key.public != public);
        Ok(Reply::Done)
    })
    .await
}
