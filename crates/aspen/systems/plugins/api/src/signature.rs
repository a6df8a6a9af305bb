//! Signatures of plugin authors.
//!
//! The signed message is the BLAKE3 hash of the module and that of the manifest as JSON, so that neither can be
//! changed later. `cargo aspen-plugin sign` writes the signature into a file beside the module: in the manifest
//! it would change what it signs.

use data_encoding::HEXLOWER;
use net_crypto::{EntityKeypair, SIGNATURE_BYTES, verify};
use net_types::EntityId;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::Manifest;

const DOMAIN: &[u8] = b"aspen-plugin-v1";

/// What follows the path of a module in that of its signature.
pub const SIGNATURE_SUFFIX: &str = ".sig";

/// An author's signature of a module and its manifest (Ed25519, RFC 8032).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature {
    /// The public key of the author, in hexadecimal digits.
    pub author_pubkey: String,
    /// The signature, in hexadecimal digits.
    pub signature: String,
    /// BLAKE3 of the module, in hexadecimal digits.
    pub wasm_hash: String,
    /// When it was signed, in Unix milliseconds.
    pub signed_at_ms: u64,
}

/// Why a signature is not right.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BadSignature {
    /// The module is not the signed one.
    #[error("HASH_MISMATCH: the module has changed since it was signed; sign it again")]
    OtherModule,
    /// The signature is not the author's, or the manifest has changed.
    #[error(
        "SIGNATURE_INVALID: the signature does not fit the manifest and the key of its author; sign \
         the plugin again"
    )]
    Invalid,
}

/// BLAKE3 of a module, in hexadecimal digits.
pub fn module_hash(module: &[u8]) -> String {
    blake3::hash(module).to_hex().to_string()
}

fn message(wasm_hash: &str, manifest: &Manifest) -> Vec<u8> {
    // A manifest has nothing that JSON lacks, and its fields have one order.
    let manifest = serde_json::to_vec(manifest).unwrap_or_default();
    [wasm_hash.as_bytes(), blake3::hash(&manifest).as_bytes()].concat()
}

impl Signature {
    /// Signs a module and its manifest.
    pub fn new(
        author: &EntityKeypair,
        module: &[u8],
        manifest: &Manifest,
        signed_at_ms: u64,
    ) -> Self {
        let wasm_hash = module_hash(module);
        let signature = author.sign(DOMAIN, &message(&wasm_hash, manifest));
        Self {
            author_pubkey: author.entity_id().to_string(),
            signature: HEXLOWER.encode(&signature),
            wasm_hash,
            signed_at_ms,
        }
    }

    /// Checks the signature of a manifest and of a module with a hash.
    pub fn check(&self, wasm_hash: &str, manifest: &Manifest) -> Result<(), BadSignature> {
        if self.wasm_hash != wasm_hash {
            return Err(BadSignature::OtherModule);
        }
        let author: Option<EntityId> = self.author_pubkey.parse().ok();
        let signature = HEXLOWER.decode(self.signature.as_bytes()).ok();
        let signature = signature.and_then(|bytes| <[u8; SIGNATURE_BYTES]>::try_from(bytes).ok());
        let (Some(author), Some(signature)) = (author, signature) else {
            return Err(BadSignature::Invalid);
        };
        let is_right = verify(&author, DOMAIN, &message(wasm_hash, manifest), &signature);
        is_right.map_err(|_| BadSignature::Invalid)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn any_change_is_found() {
        let (manifest, _) = Manifest::parse(r#"{"name":"a","handles":["Ping"]}"#).unwrap();
        let author = EntityKeypair::from_seed([7; 32]);
        let signature = Signature::new(&author, b"module", &manifest, 1);
        let hash = module_hash(b"module");
        assert_eq!(signature.check(&hash, &manifest), Ok(()));
        let other = module_hash(b"modulf");
        assert_eq!(signature.check(&other, &manifest), Err(BadSignature::OtherModule));
        let mut more = manifest.clone();
        more.permissions.kv_write = true;
        assert_eq!(signature.check(&hash, &more), Err(BadSignature::Invalid));
        let outsider = EntityKeypair::from_seed([8; 32]).entity_id().to_string();
        let forged = Signature { author_pubkey: outsider, ..signature.clone() };
        assert_eq!(forged.check(&hash, &manifest), Err(BadSignature::Invalid));
        let text = Signature { signature: "zz".into(), ..signature };
        assert_eq!(text.check(&hash, &manifest), Err(BadSignature::Invalid));
    }
}
