//! Signatures of RSA and ECDSA keys over hashes. The length of a hash tells its function: SHA-256, SHA-384 or
//! SHA-512.

use aws_lc_rs::digest::{self, Digest};
use aws_lc_rs::rsa::{KeySize, RsaParameters, RsaPssSaltLength, RsaSignaturePadding};
use aws_lc_rs::signature::{
    EcdsaKeyPair, EcdsaSignatureFormat, EcdsaSigningAlgorithm, KeyPair, RsaSignatureEncoding,
    VerificationAlgorithm,
};

use crate::{KeyError, Pair, PrivateKey};

/// The length of the salt of PSS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Salt {
    /// The longest that fits. A check also accepts the length of the hash.
    Auto,
    /// That of the hash.
    Hash,
    /// So many bytes.
    Bytes(u16),
}

/// The padding of an RSA signature (RFC 8017).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Padding {
    /// RSASSA-PSS.
    Pss(Salt),
    /// RSASSA-PKCS1-v1_5.
    Pkcs1,
}

/// How a signature is made.
#[derive(Clone, Copy, Debug)]
pub struct Scheme {
    /// For RSA.
    pub padding: Padding,
    /// For ECDSA: two numbers of a fixed size, as in JSON Web Signatures, in place of ASN.1.
    pub is_jws: bool,
}

impl Scheme {
    /// The first salt signs.
    fn rsa(self) -> (RsaSignaturePadding, Vec<RsaPssSaltLength>) {
        use RsaPssSaltLength::{Custom, Digest, Max};
        use RsaSignaturePadding::{PKCS1, PSS};
        match self.padding {
            Padding::Pkcs1 => (PKCS1, vec![Digest]),
            Padding::Pss(Salt::Auto) => (PSS, vec![Max, Digest]),
            Padding::Pss(Salt::Hash) => (PSS, vec![Digest]),
            Padding::Pss(Salt::Bytes(bytes)) => (PSS, vec![Custom(bytes)]),
        }
    }

    fn ecdsa(
        self,
        pair: &EcdsaKeyPair,
        hash: &Digest,
    ) -> Result<&'static EcdsaSigningAlgorithm, KeyError> {
        let format =
            if self.is_jws { EcdsaSignatureFormat::Fixed } else { EcdsaSignatureFormat::ASN1 };
        EcdsaSigningAlgorithm::get(pair.algorithm().curve(), hash.algorithm(), format)
            .ok_or(KeyError::InvalidInput)
    }
}

fn digest_of(hash: &[u8]) -> Result<Digest, KeyError> {
    let function = match hash.len() {
        digest::SHA256_OUTPUT_LEN => &digest::SHA256,
        digest::SHA384_OUTPUT_LEN => &digest::SHA384,
        _ => &digest::SHA512,
    };
    Ok(Digest::import_less_safe(hash, function)?)
}

impl PrivateKey {
    /// Signs a hash. Fails for Ed25519, which signs whole messages.
    pub fn sign(&self, hash: &[u8], scheme: Scheme) -> Result<Vec<u8>, KeyError> {
        let hash = digest_of(hash)?;
        match &self.pair {
            Pair::Rsa(pair) => {
                let (padding, salts) = scheme.rsa();
                let encoding = RsaSignatureEncoding::get(padding, hash.algorithm());
                let encoding =
                    encoding.ok_or(KeyError::InvalidInput)?.copy_with_pss_salt_length(salts[0]);
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign_digest(&encoding, &hash, &mut signature)?;
                Ok(signature)
            }
            Pair::Ecdsa(pair) => {
                let pair = pair.with_algorithm(scheme.ecdsa(pair, &hash)?)?;
                Ok(pair.sign_digest(&hash)?.as_ref().to_vec())
            }
            Pair::Ed25519(_) => Err(KeyError::InvalidInput),
        }
    }

    /// Whether this key has signed a hash.
    pub fn verify(&self, hash: &[u8], signature: &[u8], scheme: Scheme) -> Result<bool, KeyError> {
        let hash = digest_of(hash)?;
        match &self.pair {
            Pair::Rsa(pair) => {
                let (padding, salts) = scheme.rsa();
                let usual = RsaParameters::get(padding, hash.algorithm(), KeySize::Rsa2048);
                let usual = usual.ok_or(KeyError::InvalidInput)?;
                let mut checks =
                    salts.into_iter().map(|salt| usual.copy_with_pss_salt_length(salt));
                let public = pair.public_key().as_ref();
                Ok(checks.any(|check| check.verify_digest_sig(public, &hash, signature).is_ok()))
            }
            Pair::Ecdsa(pair) => {
                let check = scheme.ecdsa(pair, &hash)?.verification_algorithm();
                Ok(check.verify_digest_sig(pair.public_key().as_ref(), &hash, signature).is_ok())
            }
            Pair::Ed25519(_) => Err(KeyError::InvalidInput),
        }
    }
}
