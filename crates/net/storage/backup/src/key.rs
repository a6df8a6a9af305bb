//! The key of an archive, and the encryption of its files: AES-256-GCM with a derived key for each file.
//!
//! Invariants: no nonce is used twice under a key, since a pack has a random name and each other file a random
//! salt; a file opens only under its own name.

use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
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

/// The key that encrypts and authenticates an archive. Its file has 64 hexadecimal digits.
#[derive(Clone)]
pub struct BackupKey(Zeroizing<[u8; 32]>);

impl BackupKey {
    /// The key with these bytes.
    pub fn new(bytes: [u8; 32]) -> Self {
        Self(bytes.into())
    }

    /// Its bytes.
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// The file that was named, or else `backup.key` in a folder of the user's configuration.
    pub fn file(named: Option<&Path>, folder: &str) -> Result<PathBuf> {
        let location =
            |name| std::env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
        let config =
            location("XDG_CONFIG_HOME").or_else(|| Some(location("HOME")?.join(".config")));
        let file =
            named.map(Path::to_owned).or_else(|| Some(config?.join(folder).join("backup.key")));
        file.ok_or_else(|| {
            BackupError::Key("you have no home folder; pass --backup-key-file".into())
        })
    }

    /// Reads a key file.
    pub fn load(path: &Path) -> Result<Self> {
        let failed = |why: String| {
            BackupError::Key(format!("cannot read the backup key {}: {why}", path.display()))
        };
        let text = Zeroizing::new(std::fs::read(path).map_err(|error| match error.kind() {
            ErrorKind::NotFound => failed(
                "there is no such file. Pass the key that the first backup has named, with --backup-key-file".into(),
            ),
            _ => failed(error.to_string()),
        })?);
        let bytes = HEXLOWER_PERMISSIVE.decode(text.trim_ascii()).ok();
        let bytes = bytes.and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self::new).ok_or_else(|| failed("it must have 64 hexadecimal digits".into()))
    }

    /// The same, after creating the file if it is missing.
    pub fn load_or_create(path: &Path) -> Result<Self> {
        if !path.exists() {
            let failed = |why: String| {
                BackupError::Key(format!("cannot create the backup key {}: {why}", path.display()))
            };
            let folder =
                DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(path));
            folder.map_err(|error| failed(error.to_string()))?;
            net_crypto::load_or_create(path, random).map_err(|error| failed(error.to_string()))?;
        }
        Self::load(path)
    }

    /// Tells keys apart, and reveals nothing of them.
    pub fn id(&self) -> String {
        HEXLOWER.encode(&blake3::derive_key("net-backup 2026 key id", &*self.0)[..8])
    }

    /// The cipher of one file.
    pub(crate) fn cipher(&self, name: &str, salt: &[u8]) -> Cipher {
        let key = blake3::keyed_hash(&self.0, &[name.as_bytes(), &[0], salt].concat());
        Cipher(LessSafeKey::new(
            UnboundKey::new(&AES_256_GCM, key.as_bytes()).expect("the key has 32 bytes"),
        ))
    }

    /// Encrypts a whole file.
    pub(crate) fn seal(&self, name: &str, plain: &[u8]) -> Vec<u8> {
        let salt = random::<SALT_BYTES>();
        let mut file = salt.to_vec();
        self.cipher(name, &salt).append(&mut file, &[], plain);
        file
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
