//! Public keys and signatures. `jsonwebtoken` reads tokens and keys, and `ring` does its cryptography.
//!
//! Invariant: a key verifies only algorithms of its own family, and never an HMAC.

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::signature::{Error, Verifier};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind, Header, Validation};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde::Deserialize;
use serde_json::Value;
use x509_parser::oid_registry::{OID_EC_P256, OID_NIST_EC_P384, OID_SIG_ED25519};
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};
use x509_parser::public_key::PublicKey;

use super::refused;
use crate::Failure;
use crate::limits::MAX_JWT_KEYS;

static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::InvalidAlgorithm.into()),
    verifier_factory: |algorithm, key| {
        if algorithm.family() == key.family() {
            Ok(Box::new(RingVerifier(*algorithm, key.clone())))
        } else {
            Err(ErrorKind::InvalidAlgorithm.into())
        }
    },
    // Only the export of keys needs them.
    key_utils: KeyUtils::new_unimplemented(),
};

struct RingVerifier(Algorithm, DecodingKey);

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signed: &Vec<u8>) -> Result<(), Error> {
        let verified = match self.1.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                let padding = match self.0 {
                    Algorithm::RS256 => &signature::RSA_PKCS1_2048_8192_SHA256,
                    Algorithm::RS384 => &signature::RSA_PKCS1_2048_8192_SHA384,
                    Algorithm::RS512 => &signature::RSA_PKCS1_2048_8192_SHA512,
                    Algorithm::PS256 => &signature::RSA_PSS_2048_8192_SHA256,
                    Algorithm::PS384 => &signature::RSA_PSS_2048_8192_SHA384,
                    Algorithm::PS512 => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return Err(Error::new()),
                };
                RsaPublicKeyComponents { n: unsigned(n), e: unsigned(e) }
                    .verify(padding, message, signed)
            }
            DecodingKeyKind::SecretOrDer(point) => {
                let curve: &dyn VerificationAlgorithm = match self.0 {
                    Algorithm::ES256 => &signature::ECDSA_P256_SHA256_FIXED,
                    Algorithm::ES384 => &signature::ECDSA_P384_SHA384_FIXED,
                    Algorithm::EdDSA => &signature::ED25519,
                    _ => return Err(Error::new()),
                };
                UnparsedPublicKey::new(curve, point).verify(message, signed)
            }
        };
        verified.map_err(|_| Error::new())
    }
}

/// A number without the zero that DER and some issuers put before it.
fn unsigned(number: &[u8]) -> &[u8] {
    number.strip_prefix(&[0]).unwrap_or(number)
}

/// A public key that can verify tokens.
pub(crate) struct Key {
    key: DecodingKey,
    id: Option<String>,
    /// The only algorithm that its issuer uses with it.
    algorithm: Option<Algorithm>,
}

impl Key {
    fn new(key: DecodingKey) -> Option<Self> {
        let is_usable = match key.kind() {
            DecodingKeyKind::RsaModulusExponent { n, .. } => {
                (256..=1_024).contains(&unsigned(n).len())
            }
            DecodingKeyKind::SecretOrDer(_) => key.family() != AlgorithmFamily::Hmac,
        };
        is_usable.then_some(Self { key, id: None, algorithm: None })
    }

    pub(crate) fn from_pems(texts: &[String]) -> Result<Vec<Self>, String> {
        if texts.len() > MAX_JWT_KEYS {
            return Err(format!("it has more than {MAX_JWT_KEYS}"));
        }
        let keys: Option<_> = texts.iter().map(|text| Self::from_pem(text)).collect();
        Ok(keys.ok_or(
            "each must be one PUBLIC KEY in PEM: RSA of 2048 to 8192 bits, P-256, P-384 or Ed25519",
        )?)
    }

    fn from_pem(text: &str) -> Option<Self> {
        let [block] = &pem::parse_many(text).ok()?[..] else { return None };
        let (_, info) = SubjectPublicKeyInfo::from_der(block.contents()).ok()?;
        let curve = info.algorithm.parameters.as_ref().and_then(|it| it.as_oid().ok());
        let point = &info.subject_public_key.data;
        Self::new(match info.parsed().ok()? {
            PublicKey::RSA(key) => DecodingKey::from_rsa_raw_components(key.modulus, key.exponent),
            _ if info.algorithm.algorithm == OID_SIG_ED25519 => DecodingKey::from_ed_der(point),
            _ if curve == Some(OID_EC_P256) || curve == Some(OID_NIST_EC_P384) => {
                DecodingKey::from_ec_der(point)
            }
            _ => return None,
        })
    }

    /// Reads a key of RFC 7517. `None` for other kinds and uses, which a set may have too.
    pub(super) fn from_jwk(value: &Value) -> Option<Self> {
        let is_among =
            |field, all: &[&str]| value[field].as_str().is_none_or(|it| all.contains(&it));
        let verifies = value["key_ops"].as_array().is_none_or(|all| all.contains(&"verify".into()));
        if !(verifies
            && is_among("use", &["sig"])
            && is_among("crv", &["P-256", "P-384", "Ed25519"]))
        {
            return None;
        }
        let jwk = Jwk::deserialize(value).ok()?;
        let algorithm = Option::deserialize(&value["alg"]).ok()?;
        let key = Self::new(DecodingKey::from_jwk(&jwk).ok()?)?;
        Some(Self { id: jwk.common.key_id, algorithm, ..key })
    }
}

/// A token whose signature is not checked yet.
pub(crate) struct Jwt<'t> {
    text: &'t str,
    header: Header,
}

impl<'t> Jwt<'t> {
    pub(crate) fn parse(text: &'t str) -> Result<Self, Failure> {
        match jsonwebtoken::decode_header(text) {
            Ok(header) if header.crit.is_some() => {
                Err(refused("extensions (crit) are not supported"))
            }
            Ok(header) if header.alg.family() != AlgorithmFamily::Hmac => Ok(Self { text, header }),
            _ => Err(refused("it is no JWT with the algorithm RS*, PS*, ES256, ES384 or EdDSA")),
        }
    }

    pub(super) fn has_algorithm(&self, name: &str) -> bool {
        name.parse::<Algorithm>().is_ok_and(|named| named == self.header.alg)
    }

    /// Its claims, for a caller that has the issuer check the token.
    pub(crate) fn unverified_claims(&self) -> Option<Value> {
        let part = self.text.split('.').nth(1)?;
        serde_json::from_slice(&data_encoding::BASE64URL_NOPAD.decode(part.as_bytes()).ok()?).ok()
    }

    /// Its claims, if one of the keys has signed it.
    pub(crate) fn claims(&self, keys: &[Key]) -> Option<Value> {
        // It fails only because an earlier call has installed it.
        let _ = RING.install_default();
        let Header { alg, kid, .. } = &self.header;
        // The role checks the claims. The library would use the clock of the machine.
        let mut rules = Validation::new(*alg);
        (rules.validate_exp, rules.validate_aud) = (false, false);
        rules.required_spec_claims.clear();
        keys.iter()
            .filter(|key| kid.is_none() || key.id.is_none() || key.id == *kid)
            .filter(|key| key.algorithm.is_none_or(|only| only == *alg))
            .find_map(|key| jsonwebtoken::decode(self.text, &key.key, &rules).ok())
            .map(|token| token.claims)
    }
}
