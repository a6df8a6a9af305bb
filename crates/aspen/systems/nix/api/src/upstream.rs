//! The public keys of upstream caches, such as cache.nixos.org. A cache holds no archive of a path that one of
//! these keys has signed.

use aspen_api::{ApiError, invalid};
use data_encoding::BASE64;
use ring::signature::{ED25519, ED25519_PUBLIC_KEY_LEN, UnparsedPublicKey};

use crate::NarInfo;

/// The name and the bytes of a key or a signature, as Nix writes them.
fn split(text: &str) -> Option<(&str, Vec<u8>)> {
    let (name, digits) = text.split_once(':')?;
    Some((name, BASE64.decode(digits.as_bytes()).ok()?))
}

/// Fails unless each word is a public key, as in Nix's `trusted-public-keys`.
pub fn check_public_keys(keys: &str) -> Result<(), ApiError> {
    let is_valid = |key: &str| {
        key.bytes().all(|byte| byte.is_ascii_graphic())
            && split(key).is_some_and(|(name, bytes)| {
                !name.is_empty() && bytes.len() == ED25519_PUBLIC_KEY_LEN
            })
    };
    // The message leaves the key out, because it may be a secret key.
    let advice =
        "invalid upstream key. Pass a public key as NAME:BASE64, as in Nix's trusted-public-keys";
    if keys.split_whitespace().all(is_valid) { Ok(()) } else { Err(invalid(advice)) }
}

impl NarInfo {
    /// Whether it has a valid signature of one of these public keys, which are separated by blanks.
    pub fn is_signed_by(&self, keys: &str) -> bool {
        keys.split_whitespace().filter_map(split).any(|(name, key)| {
            let key = UnparsedPublicKey::new(&ED25519, key);
            let mut signatures =
                self.signatures.iter().filter_map(|signature| split(&signature.text));
            signatures.any(|(signer, signature)| {
                signer == name && key.verify(self.fingerprint().as_bytes(), &signature).is_ok()
            })
        })
    }
}
