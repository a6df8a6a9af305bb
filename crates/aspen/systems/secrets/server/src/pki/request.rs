//! Parses certificate signing requests (CSRs).

use rcgen::{
    CertificateParams, CertificateSigningRequestParams, PKCS_ECDSA_P256_SHA256,
    PKCS_ECDSA_P384_SHA384, PKCS_ED25519, PublicKeyData, SignatureAlgorithm,
};
use x509_parser::asn1_rs::FromDer;
use x509_parser::public_key::RSAPublicKey;

use crate::Failure;
use crate::arguments::Arguments;
use crate::failure::invalid;
use crate::limits::MAX_PEM_BYTES;

/// A signing request whose signature is valid.
pub(super) struct Request {
    pub(super) params: CertificateParams,
    pub(super) key: PublicKey,
}

/// The public key of a request.
pub(super) struct PublicKey {
    algorithm: &'static SignatureAlgorithm,
    bytes: Vec<u8>,
}

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl Request {
    /// Reads and verifies the argument `csr`.
    pub(super) fn new(arguments: Arguments) -> Result<Self, Failure> {
        let text = arguments.text("csr")?.ok_or_else(|| invalid("csr is missing"))?;
        if text.len() > MAX_PEM_BYTES {
            return Err(invalid(format!("csr has more than {MAX_PEM_BYTES} bytes")));
        }
        Self::from_der(&super::certificate::decode(text)?)
    }

    /// Reads and verifies a request in DER.
    pub(super) fn from_der(bytes: &[u8]) -> Result<Self, Failure> {
        let request =
            CertificateSigningRequestParams::from_der(&bytes.into()).map_err(|error| {
                invalid(format!("certificate request could not be parsed: {error}"))
            })?;
        let key = PublicKey::new(&request.public_key)?;
        Ok(Self { params: request.params, key })
    }
}

impl PublicKey {
    /// The library takes the type of a key from the signature. That of an elliptic curve may have any hash, so
    /// the length of the key tells the curve.
    fn new(key: &impl PublicKeyData) -> Result<Self, Failure> {
        let signed_with = key.algorithm();
        let bytes = key.der_bytes().to_vec();
        let is_curve = [&PKCS_ECDSA_P256_SHA256, &PKCS_ECDSA_P384_SHA384].contains(&signed_with);
        let algorithm = match (is_curve, bytes.len()) {
            (false, _) => signed_with,
            (true, 65) => &PKCS_ECDSA_P256_SHA256,
            (true, 97) => &PKCS_ECDSA_P384_SHA384,
            (true, _) => return Err(invalid("unsupported curve: use P-256 or P-384")),
        };
        Ok(Self { algorithm, bytes })
    }

    /// The size of the key as roles count it; `None` for a type that has one size.
    pub(super) fn bits(&self) -> Option<u64> {
        let bits = match self.kind() {
            // A byte for the form, and two coordinates.
            "ec" => self.bytes.len() / 2 * 8,
            "rsa" => RSAPublicKey::from_der(&self.bytes).map_or(0, |(_, key)| {
                let zeros = key.modulus.iter().take_while(|byte| **byte == 0).count();
                let first = key.modulus.get(zeros).map_or(0, |byte| byte.leading_zeros() as usize);
                (key.modulus.len() - zeros) * 8 - first
            }),
            _ => return None,
        };
        Some(bits as u64)
    }

    /// The type of the key as roles call it.
    pub(super) fn kind(&self) -> &'static str {
        kind_of(self.algorithm)
    }
}

/// The type of the keys of an algorithm, as roles call it.
pub(super) fn kind_of(algorithm: &SignatureAlgorithm) -> &'static str {
    match algorithm {
        one if one == &PKCS_ED25519 => "ed25519",
        one if one == &PKCS_ECDSA_P256_SHA256 || one == &PKCS_ECDSA_P384_SHA384 => "ec",
        _ => "rsa",
    }
}
