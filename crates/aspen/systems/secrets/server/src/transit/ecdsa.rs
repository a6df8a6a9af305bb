//! ECDSA with the curve P-256, over hashes.

use p256::ecdsa::signature::hazmat::{PrehashSigner, PrehashVerifier};
use p256::ecdsa::{Signature, SigningKey};
use zeroize::Zeroizing;

use super::cipher::KEY_BYTES;
use crate::Failure;
use crate::failure::internal;
use crate::key_bytes::KeyBytes;
use crate::key_bytes::pem;

/// What stands before the point in a public key (RFC 5480).
const PUBLIC: &[u8] =
    b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\
                        \x03\x42\x00";
/// What stands before the number, and between it and the point, in a private key (RFC 5915).
const PRIVATE: [&[u8]; 2] = [
    b"\x30\x77\x02\x01\x01\x04\x20",
    b"\xa0\x0a\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\xa1\x44\x03\x42\x00",
];

/// How a signature is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// ASN.1, as TLS and OpenSSL use.
    Asn1,
    /// Two numbers of 32 bytes, as JSON Web Signatures use.
    Jws,
}

/// Creates a private key.
pub(super) fn generate() -> Result<KeyBytes, Failure> {
    // One of four billion numbers is too large.
    loop {
        let bytes = KeyBytes::random(KEY_BYTES)?;
        if SigningKey::from_slice(bytes.expose()).is_ok() {
            return Ok(bytes);
        }
    }
}

fn signer(key: &KeyBytes) -> Result<SigningKey, Failure> {
    SigningKey::from_slice(key.expose()).map_err(|_| internal("a stored key is invalid"))
}

pub(super) fn sign(key: &KeyBytes, hash: &[u8], form: Form) -> Result<Vec<u8>, Failure> {
    let signed = signer(key)?.sign_prehash(hash);
    let signature: Signature = signed.map_err(|_| internal("signing failed"))?;
    Ok(match form {
        Form::Asn1 => signature.to_der().as_bytes().to_vec(),
        Form::Jws => signature.to_bytes().to_vec(),
    })
}

pub(super) fn verify(
    key: &KeyBytes,
    hash: &[u8],
    signature: &[u8],
    form: Form,
) -> Result<bool, Failure> {
    let signature = match form {
        Form::Asn1 => Signature::from_der(signature),
        Form::Jws => Signature::from_slice(signature),
    };
    let Ok(signature) = signature else { return Ok(false) };
    Ok(signer(key)?.verifying_key().verify_prehash(hash, &signature).is_ok())
}

/// The public key in PEM.
pub(super) fn public(key: &KeyBytes) -> Result<String, Failure> {
    let point = signer(key)?.verifying_key().to_encoded_point(false);
    Ok(pem("PUBLIC KEY", &[PUBLIC, point.as_bytes()].concat()))
}

/// The private key in PEM.
pub(super) fn private(key: &KeyBytes) -> Result<String, Failure> {
    let point = signer(key)?.verifying_key().to_encoded_point(false);
    let bytes = [PRIVATE[0], key.expose(), PRIVATE[1], point.as_bytes()].concat();
    Ok(pem("EC PRIVATE KEY", &Zeroizing::new(bytes)))
}

#[cfg(test)]
mod tests {
    use data_encoding::HEXUPPER;

    use super::*;
    use crate::transit::digest::Hash;

    /// RFC 6979, A.2.5: the message "sample" with SHA-256.
    #[test]
    fn signatures_are_those_of_the_standard() {
        let key = "C9AFA9D845BA75166B5C215767B1D6934E50C3DB36E89B127B8A622B120F6721";
        let key = KeyBytes::new(HEXUPPER.decode(key.as_bytes()).unwrap());
        let hash = Hash::Sha256.of(b"sample");
        let signature = sign(&key, hash.as_ref(), Form::Jws).unwrap();
        let expected = "EFD48B2AACB6A8FD1140DD9CD45E81D69D2C877B56AAF991C34D0EA84EAF3716\
                        F7CB1C942D657C41D436C7A1B6E29F65F3E900DBB9AFF4064DC4AB2F843ACDA8";
        assert_eq!(HEXUPPER.encode(&signature), expected);
        assert_eq!(verify(&key, hash.as_ref(), &signature, Form::Jws), Ok(true));
        assert_eq!(verify(&key, hash.as_ref(), &signature, Form::Asn1), Ok(false));
        assert_eq!(verify(&key, &[0; 32], &signature, Form::Jws), Ok(false));
    }
}
