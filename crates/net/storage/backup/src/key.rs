//! The key of an archive, and the encryption of its files: AES-256-GCM with a derived key for each file.
//!
//! The key has generations. Each is the hash of the next one (key regression: Fu, Kamara and Kohno, 2006). So a
//! member reads all older files, and a stolen member reads no newer ones. A file names its generation in the
//! last byte of its salt, and a pack in the last byte of its id.
//!
//! Invariants: no nonce is used twice under a key, since a pack has a random name and each other file a random
//! salt; a file opens only under its own name.

use std::str::FromStr;
use std::sync::Arc;

use data_encoding::HEXLOWER;
use rand_core::{OsRng, RngCore};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use zeroize::Zeroizing;

use crate::{BackupError, Result};

/// Bytes that encryption adds to a chunk.
pub(crate) const TAG_BYTES: usize = 16;
const SALT_BYTES: usize = 16;

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    OsRng.fill_bytes(&mut bytes);
    bytes
}

/// A name that no other file has.
pub(crate) fn random_id() -> String {
    HEXLOWER.encode(&random::<16>())
}

/// The generation of a pack or its index file, by the name.
pub(crate) fn generation_of(name: &str) -> u8 {
    let digits = name.get(name.len().saturating_sub(2)..).unwrap_or_default();
    u8::from_str_radix(digits, 16).unwrap_or(0)
}

/// The key that encrypts and authenticates an archive, with all its earlier generations. Its text is the
/// generation and the key in 66 hexadecimal digits.
#[derive(Clone)]
pub struct BackupKey(Arc<[Zeroizing<[u8; 32]>]>);

impl FromStr for BackupKey {
    type Err = BackupError;

    fn from_str(text: &str) -> Result<Self> {
        let bytes = Zeroizing::new(HEXLOWER.decode(text.as_bytes()).unwrap_or_default());
        let key =
            bytes.split_first().and_then(|(at, key)| Some(Self::new(*at, key.try_into().ok()?)));
        key.ok_or_else(|| BackupError::Key("the key of the backups is damaged".to_owned()))
    }
}

impl BackupKey {
    pub(crate) fn new(generation: u8, bytes: [u8; 32]) -> Self {
        let earlier = |key: &[u8; 32]| Some(blake3::derive_key("net-backup 2027 generation", key));
        let all = std::iter::successors(Some(bytes), earlier).take(usize::from(generation) + 1);
        Self(Vec::from_iter(all.map(Zeroizing::new)).into_iter().rev().collect())
    }

    /// The generation that new files get.
    pub fn generation(&self) -> u8 {
        (self.0.len() - 1) as u8
    }

    /// The key without the generations after this one.
    pub(crate) fn earlier(&self, generation: u8) -> Self {
        Self(self.0.iter().take(usize::from(generation) + 1).cloned().collect())
    }

    /// Its text.
    pub fn to_text(&self) -> String {
        format!("{:02x}{}", self.generation(), HEXLOWER.encode(&*self.0[self.0.len() - 1]))
    }

    /// Tells keys apart, and reveals nothing of them. All generations have one id.
    pub fn id(&self) -> String {
        HEXLOWER.encode(&blake3::derive_key("net-backup 2026 key id", &*self.0[0])[..8])
    }

    /// The id of a new pack.
    pub(crate) fn pack_id(&self) -> String {
        format!("{:.30}{:02x}", random_id(), self.generation())
    }

    /// The cipher of one file. It opens nothing in a file of a later generation.
    pub(crate) fn cipher(&self, name: &str, salt: &[u8]) -> Cipher {
        let generation = salt.last().copied().unwrap_or_else(|| generation_of(name));
        let own = &self.0[usize::from(generation.min(self.generation()))];
        let key = blake3::keyed_hash(own, &[name.as_bytes(), &[0], salt].concat());
        Cipher(LessSafeKey::new(
            UnboundKey::new(&AES_256_GCM, key.as_bytes()).expect("the key has 32 bytes"),
        ))
    }

    /// Encrypts a whole file.
    pub(crate) fn seal(&self, name: &str, plain: &[u8]) -> Vec<u8> {
        let mut salt = random::<SALT_BYTES>();
        salt[SALT_BYTES - 1] = self.generation();
        let mut file = salt.to_vec();
        self.cipher(name, &salt).append(&mut file, &[], plain);
        file
    }

    /// The generation of a sealed file, if this key opens it.
    pub(crate) fn generation_in(&self, name: &str, file: &[u8]) -> Option<u8> {
        self.open(name, file).map(|_| file[SALT_BYTES - 1])
    }

    /// Decrypts the result of [`Self::seal`]; `None` if a byte, the name or the key differs.
    pub(crate) fn open(&self, name: &str, file: &[u8]) -> Option<Vec<u8>> {
        let (salt, sealed) = file.split_at_checked(SALT_BYTES)?;
        self.cipher(name, salt).open(SALT_BYTES as u64, &[], sealed.to_vec())
    }
}

/// Encrypts the parts of a file. The offset of a part is its nonce.
pub(crate) struct Cipher(LessSafeKey);

fn nonce(offset: u64) -> Nonce {
    let mut nonce = [0; 12];
    nonce[..8].copy_from_slice(&offset.to_le_bytes());
    Nonce::assume_unique_for_key(nonce)
}

impl Cipher {
    /// Adds a part to a file. `label` is authenticated with it.
    pub(crate) fn append(&self, file: &mut Vec<u8>, label: &[u8], plain: &[u8]) {
        let offset = file.len();
        file.extend_from_slice(plain);
        let tag = self.0.seal_in_place_separate_tag(
            nonce(offset as u64),
            Aad::from(label),
            &mut file[offset..],
        );
        file.extend_from_slice(tag.expect("a part is smaller than 64 GiB").as_ref());
    }

    pub(crate) fn open(&self, offset: u64, label: &[u8], mut sealed: Vec<u8>) -> Option<Vec<u8>> {
        let len = self.0.open_in_place(nonce(offset), Aad::from(label), &mut sealed).ok()?.len();
        sealed.truncate(len);
        Some(sealed)
    }
}
