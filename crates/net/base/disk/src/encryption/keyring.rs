//! The disk key, and the keyring: the file in a data folder that has the data keys.
//!
//! ```text
//! "NETKEYS1"  id (16)  nonce (12)  length (u32)  data keys, by AES-256-GCM  path of the key file  BLAKE3 (32)
//! ```
//!
//! The file holds these bytes twice, 4 KiB or more apart, since its loss would lose the whole folder. The hash
//! tells damage from a wrong key.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use zeroize::Zeroizing;

use super::file::KEY_BYTES;
use super::{DataKeys, KEYRING, about, random, replace};
use crate::limits::{MAX_KEY_FILE_BYTES, MIN_KEY_FILE_BYTES};

const MAGIC: &[u8; 8] = b"NETKEYS1";
const BLOCK_BYTES: usize = 4 << 10;

/// The key that encrypts the data keys. It derives from the contents of the key file.
pub(super) struct DiskKey(LessSafeKey);

impl DiskKey {
    pub(super) fn read(path: &Path) -> io::Result<Self> {
        let mut bytes = Zeroizing::new(Vec::with_capacity(MAX_KEY_FILE_BYTES + 1));
        let most = MAX_KEY_FILE_BYTES as u64 + 1;
        let read = File::open(path).and_then(|file| file.take(most).read_to_end(&mut bytes));
        read.map_err(|error| about("read", path, &error))?;
        if !(MIN_KEY_FILE_BYTES..=MAX_KEY_FILE_BYTES).contains(&bytes.len()) {
            return Err(io::Error::other(format!(
                "{} is no disk key: it must have {MIN_KEY_FILE_BYTES} to {MAX_KEY_FILE_BYTES} random bytes, \
                 such as the output of \"openssl rand -hex 32\"",
                path.display()
            )));
        }
        Self::derive(&bytes)
    }

    /// Editors and password managers add or drop the newline, so space at the ends does not count.
    fn derive(contents: &[u8]) -> io::Result<Self> {
        let key = Zeroizing::new(blake3::derive_key("net disk key 1", contents.trim_ascii()));
        let key = UnboundKey::new(&AES_256_GCM, &*key).map_err(|_| io::Error::other("bad key"))?;
        Ok(Self(LessSafeKey::new(key)))
    }

    /// Writes a random key, as 64 hexadecimal digits, to a file with the owner of `like`.
    fn create(path: &Path, like: Option<&Path>) -> io::Result<Self> {
        let text = Zeroizing::new(format!("{}\n", blake3::Hash::from(random()?)));
        replace(path, text.as_bytes(), like).map_err(|error| about("write", path, &error))?;
        Self::derive(text.as_bytes())
    }

    pub(super) fn read_or_create(path: &Path, like: Option<&Path>) -> io::Result<Self> {
        match Self::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Self::create(path, like),
            read => read,
        }
    }
}

/// The contents of the file.
pub(super) struct Keyring {
    /// Random. It stays when the key is replaced.
    pub(super) id: [u8; 16],
    nonce: [u8; 12],
    sealed: Vec<u8>,
    /// Where the disk key was last found.
    pub(super) key_file: PathBuf,
}

impl Keyring {
    pub(super) fn seal(
        id: [u8; 16],
        key_file: PathBuf,
        key: &DiskKey,
        keys: &DataKeys,
    ) -> io::Result<Self> {
        let nonce = random()?;
        let mut sealed = keys.to_bytes();
        let once = Nonce::assume_unique_for_key(nonce);
        let done = key.0.seal_in_place_append_tag(once, Aad::from(id), &mut sealed);
        done.map_err(|_| io::Error::other("cannot encrypt the data keys"))?;
        Ok(Self { id, nonce, sealed, key_file })
    }

    /// The data keys; `None` for another disk key.
    pub(super) fn open(&self, key: &DiskKey) -> Option<DataKeys> {
        let mut bytes = Zeroizing::new(self.sealed.clone());
        let nonce = Nonce::assume_unique_for_key(self.nonce);
        DataKeys::from_bytes(key.0.open_in_place(nonce, Aad::from(self.id), &mut bytes).ok()?)
    }

    pub(super) fn key_count(&self) -> usize {
        self.sealed.len() / KEY_BYTES
    }

    /// The keyring of a folder; `None` if the folder has none, or is no folder.
    pub(super) fn read(folder: &Path) -> io::Result<Option<Self>> {
        let path = folder.join(KEYRING);
        if !path.is_file() {
            return Ok(None);
        }
        let bytes = fs::read(&path).map_err(|error| about("read", &path, &error))?;
        let (first, second) = bytes.split_at(bytes.len() / 2);
        let keyring = Self::decode(first).or_else(|| Self::decode(second));
        keyring.map(Some).ok_or_else(|| {
            io::Error::other(format!(
                "{} is damaged, so the folder cannot be decrypted. Put a copy of the file back, or replace \
                 the node",
                path.display()
            ))
        })
    }

    pub(super) fn required(folder: &Path) -> io::Result<Self> {
        let plain = || io::Error::other(format!("{} is not encrypted", folder.display()));
        Self::read(folder)?.ok_or_else(plain)
    }

    pub(super) fn write(&self, folder: &Path) -> io::Result<()> {
        let path = folder.join(KEYRING);
        let written = replace(&path, &self.encode().repeat(2), Some(folder));
        written.map_err(|error| about("write", &path, &error))
    }

    /// One copy. Zeros after the path fill whole blocks.
    fn encode(&self) -> Vec<u8> {
        let length = (self.sealed.len() as u32).to_le_bytes();
        let path = self.key_file.as_os_str().as_bytes();
        let mut bytes = [MAGIC, &self.id[..], &self.nonce, &length, &self.sealed, path].concat();
        let padded = (bytes.len() + blake3::OUT_LEN).next_multiple_of(BLOCK_BYTES);
        bytes.resize(padded - blake3::OUT_LEN, 0);
        bytes.extend(blake3::hash(&bytes).as_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (bytes, hash) = bytes.split_last_chunk()?;
        let rest = bytes.strip_prefix(MAGIC).filter(|_| blake3::hash(bytes) == *hash)?;
        let (id, rest) = rest.split_first_chunk()?;
        let (nonce, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (sealed, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        let key_file = OsStr::from_bytes(rest.split(|byte| *byte == 0).next()?).into();
        Some(Self { id: *id, nonce: *nonce, sealed: sealed.to_vec(), key_file })
    }
}
