//! Named keys that encrypt (XChaCha20-Poly1305) and sign (Ed25519).
//!
//! A ciphertext or signature is `v`, the key's version, `:` and base64. The nonces have 192 random bits, so a
//! key does not wear out.

use aspen_wasm_guest_sdk::{Data, HostError, Value, host, json};
use chacha20poly1305::aead::{Aead, Payload};
use chacha20poly1305::{KeyInit, XChaCha20Poly1305};
use data_encoding::BASE64;
use ed25519_dalek::{Signature, Signer, SigningKey};
use serde::{Deserialize, Serialize};

use crate::rows::{Named, Row};
use crate::{Result, invalid};

const MAX_KEY_VERSIONS: usize = 1_000;
/// Its ciphertext must fit into a request for `decrypt`.
const MAX_PLAINTEXT_BYTES: usize = 256 << 10;
const NONCE_BYTES: usize = 24;

#[derive(Serialize, Deserialize)]
struct Key {
    /// Older versions are retired.
    min_version: usize,
    /// Version 1 comes first.
    versions: Vec<Material>,
}

impl Row for Key {
    const KIND: &str = "key";
}

/// Each algorithm has its own secret.
#[derive(Serialize, Deserialize)]
struct Material {
    cipher: [u8; 32],
    signer: [u8; 32],
}

fn random<const LEN: usize>() -> Result<[u8; LEN]> {
    let bytes = host::get_random_bytes(LEN as u32)?.try_into();
    bytes.map_err(|_| HostError::new("ABI_MISMATCH", "the host gave too few random bytes"))
}

impl Material {
    fn new() -> Result<Self> {
        Ok(Self { cipher: random()?, signer: random()? })
    }

    fn cipher(&self) -> XChaCha20Poly1305 {
        XChaCha20Poly1305::new(&self.cipher.into())
    }

    fn signer(&self) -> SigningKey {
        SigningKey::from_bytes(&self.signer)
    }
}

impl Key {
    fn version(&self, number: usize) -> Result<&Material> {
        let first = self.min_version;
        let last = self.versions.len();
        let at = number.checked_sub(1).filter(|_| number >= first);
        at.and_then(|at| self.versions.get(at)).ok_or_else(|| {
            invalid(format!(
                "version {number} is retired or unknown; the key has {first} to {last}"
            ))
        })
    }

    fn newest(&self) -> Result<&Material> {
        self.version(self.versions.len())
    }

    fn encode(&self, bytes: &[u8]) -> Value {
        json!(format!("v{}:{}", self.versions.len(), BASE64.encode(bytes)))
    }

    fn decode(&self, text: &str) -> Result<(&Material, Vec<u8>)> {
        let parts = || {
            let (version, bytes) = text.strip_prefix('v')?.split_once(':')?;
            // `v01` and `v+1` would be further spellings of one signature.
            let number = version.parse::<usize>().ok().filter(|it| it.to_string() == version)?;
            Some((number, BASE64.decode(bytes.as_bytes()).ok()?))
        };
        let (number, bytes) = parts().ok_or_else(|| invalid("expected text such as v1:BASE64"))?;
        Ok((self.version(number)?, bytes))
    }
}

/// A counter of the cluster counts the encryptions, so that they do not compete for the key's row.
fn count_encryption(name: &str) -> Result<Value> {
    host::execute_service("counter", "add", &json!({ "name": Key::key(name)?, "amount": 1 }))
}

pub fn create(Named { name }: Named) -> Result<Value> {
    let key = Key::upsert(&name, |old| match old {
        Some(_) => Err(HostError::new("CONFLICT", "the key exists; rotate gives it a new version")),
        None => Ok(Key { min_version: 1, versions: vec![Material::new()?] }),
    })?;
    Ok(json!(key.versions.len()))
}

pub fn show(Named { name }: Named) -> Result<Value> {
    let key = Key::load(&name)?;
    let count = host::execute_service("counter", "get", &json!({ "name": Key::key(&name)? }))?;
    Ok(json!({
        "version": key.versions.len(),
        "min_version": key.min_version,
        "public_key": BASE64.encode(key.newest()?.signer().verifying_key().as_bytes()),
        "encryptions": count["value"],
    }))
}

pub fn rotate(Named { name }: Named) -> Result<Value> {
    let key = Key::update(&name, |key| {
        if key.versions.len() >= MAX_KEY_VERSIONS {
            return Err(invalid(format!(
                "the key has {MAX_KEY_VERSIONS} versions; create a new key"
            )));
        }
        key.versions.push(Material::new()?);
        Ok(())
    })?;
    Ok(json!(key.versions.len()))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Retire {
    name: String,
    min_version: usize,
}

pub fn retire(Retire { name, min_version }: Retire) -> Result<Value> {
    Key::update(&name, |key| {
        if !(1..=key.versions.len()).contains(&min_version) {
            return Err(invalid(format!("use a min_version from 1 to {}", key.versions.len())));
        }
        key.min_version = min_version;
        Ok(())
    })?;
    Ok(json!(min_version))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Encrypt {
    name: String,
    plaintext: Data,
    /// Decryption needs the same context.
    #[serde(default)]
    context: Data,
}

pub fn encrypt(Encrypt { name, plaintext, context }: Encrypt) -> Result<Value> {
    let too_large = || invalid(format!("use datakey for more than {MAX_PLAINTEXT_BYTES} bytes"));
    if plaintext.len() > MAX_PLAINTEXT_BYTES {
        return Err(too_large());
    }
    let key = Key::load(&name)?;
    let nonce = random::<NONCE_BYTES>()?;
    let payload = Payload { msg: &plaintext, aad: &context };
    let sealed = key.newest()?.cipher().encrypt(&nonce.into(), payload).map_err(|_| too_large())?;
    count_encryption(&name)?;
    Ok(key.encode(&[&nonce[..], &sealed].concat()))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Decrypt {
    name: String,
    ciphertext: String,
    #[serde(default)]
    context: Data,
}

fn open(Decrypt { name, ciphertext, context }: &Decrypt) -> Result<Data> {
    let key = Key::load(name)?;
    let (material, bytes) = key.decode(ciphertext)?;
    let opened = bytes.split_first_chunk::<NONCE_BYTES>().and_then(|(nonce, msg)| {
        material.cipher().decrypt(nonce.into(), Payload { msg, aad: context }).ok()
    });
    let text = "cannot decrypt: the ciphertext was changed, or has another key or context";
    opened.map(Data).ok_or_else(|| invalid(text))
}

pub fn decrypt(request: Decrypt) -> Result<Value> {
    Ok(json!(open(&request)?))
}

/// Moves a ciphertext to the newest version, without showing its plaintext.
pub fn rewrap(request: Decrypt) -> Result<Value> {
    encrypt(Encrypt { plaintext: open(&request)?, name: request.name, context: request.context })
}

/// A new key for data that the caller encrypts itself.
pub fn datakey(Named { name }: Named) -> Result<Value> {
    let plaintext = Data(random::<32>()?.into());
    let request = Encrypt { name, plaintext: plaintext.clone(), context: Data::default() };
    Ok(json!({ "plaintext": plaintext, "ciphertext": encrypt(request)? }))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sign {
    name: String,
    input: Data,
}

pub fn sign(Sign { name, input }: Sign) -> Result<Value> {
    let key = Key::load(&name)?;
    Ok(key.encode(&key.newest()?.signer().sign(&input).to_bytes()))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Verify {
    name: String,
    input: Data,
    signature: String,
}

pub fn verify(Verify { name, input, signature }: Verify) -> Result<Value> {
    let key = Key::load(&name)?;
    let (material, bytes) = key.decode(&signature)?;
    let signature = Signature::from_slice(&bytes);
    Ok(json!(signature.and_then(|it| material.signer().verify_strict(&input, &it)).is_ok()))
}
