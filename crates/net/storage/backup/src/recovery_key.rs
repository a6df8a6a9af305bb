//! The recovery key: the one secret that an operator keeps. The keys of backups derive from it, and so does the
//! root key of a cluster.
//!
//! Its text is `aspen-recovery-`, and then 32 random bytes and 3 bytes of their hash in lower-case base32.

use std::fs::DirBuilder;
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::str::FromStr;

use data_encoding::BASE32_NOPAD;
use net_crypto::EntityKeypair;
use zeroize::Zeroizing;

use crate::key::random;
use crate::{BackupError, BackupKey, Result};

const PREFIX: &str = "aspen-recovery-";

/// The secret that restores a cluster or a mesh from any of its backups.
#[derive(Clone)]
pub struct RecoveryKey(Zeroizing<[u8; 32]>);

impl RecoveryKey {
    /// A new key.
    pub fn random() -> Self {
        Self(random().into())
    }

    /// The text that the operator keeps.
    pub fn to_text(&self) -> Zeroizing<String> {
        let check = blake3::derive_key("net-backup 2027 recovery checksum", &*self.0);
        let body = BASE32_NOPAD.encode(&[&self.0[..], &check[..3]].concat());
        format!("{PREFIX}{}", body.to_ascii_lowercase()).into()
    }

    /// The root of a cluster's identity.
    pub fn root(&self) -> EntityKeypair {
        EntityKeypair::from_seed(blake3::derive_key("net-backup 2027 root key", &*self.0))
    }

    /// The key of archives in one generation. It opens no file of a later one.
    pub fn backup_key(&self, generation: u8) -> BackupKey {
        let last = blake3::derive_key("net-backup 2027 last generation", &*self.0);
        BackupKey::new(u8::MAX, last).earlier(generation)
    }

    /// Decrypts what a member has encrypted for the root key, such as [`Rows::seal_keys`](crate::Rows).
    pub fn open(&self, sealed: &[u8]) -> Option<Zeroizing<String>> {
        String::from_utf8(self.root().open(b"net-recovery-v1", sealed)?).ok().map(Zeroizing::new)
    }

    /// Reads a file with the key's text.
    pub fn load(path: &Path) -> Result<Self> {
        let failed = |why: String| {
            BackupError::Key(format!("cannot read the recovery key from {}: {why}", path.display()))
        };
        let text = std::fs::read_to_string(path).map_err(|error| failed(error.to_string()))?;
        Zeroizing::new(text).parse().map_err(|error: BackupError| failed(error.to_string()))
    }

    /// The same, after creating the file if it is missing.
    pub fn load_or_create(path: &Path) -> Result<Self> {
        let create = || {
            let folder = std::path::absolute(path)?.with_file_name("");
            DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
            let mut file = tempfile::NamedTempFile::new_in(&folder)?;
            writeln!(file, "{}", *Self::random().to_text())?;
            file.as_file().sync_all()?;
            file.persist_noclobber(path)?;
            net_disk::sync_folder(&folder)
        };
        // Another process may create it at the same time.
        if !path.exists()
            && let Err(error) = create()
            && !path.exists()
        {
            let path = path.display();
            return Err(BackupError::Key(format!(
                "cannot create the recovery key {path}: {error}"
            )));
        }
        Self::load(path)
    }
}

impl FromStr for RecoveryKey {
    type Err = BackupError;

    fn from_str(text: &str) -> Result<Self> {
        let text = Zeroizing::new(text.trim().to_ascii_lowercase());
        let foreign = || BackupError::Key(format!("a recovery key starts with {PREFIX}"));
        let body = text.strip_prefix(PREFIX).ok_or_else(foreign)?.to_ascii_uppercase();
        let bytes = BASE32_NOPAD.decode(body.as_bytes()).unwrap_or_default();
        let key = bytes.first_chunk().map(|bytes| Self((*bytes).into()));
        key.filter(|key| key.to_text() == text).ok_or_else(|| {
            BackupError::Key("the recovery key has a typing error, or is not whole".to_owned())
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn each_wrong_letter_is_found() {
        let text = RecoveryKey([7; 32].into()).to_text();
        assert_eq!(
            *format!(" {}\n", text.to_uppercase()).parse::<RecoveryKey>().unwrap().0,
            [7; 32]
        );
        for at in 0..text.len() {
            let letter = if &text[at..=at] == "b" { "c" } else { "b" };
            assert!(
                [&text[..at], letter, &text[at + 1..]].concat().parse::<RecoveryKey>().is_err()
            );
            assert!(text[..at].parse::<RecoveryKey>().is_err());
        }
    }

    #[test]
    fn a_generation_opens_earlier_files_and_no_later_ones() {
        let recovery = RecoveryKey([7; 32].into());
        let keys =
            [0, 1, 255].map(|it| recovery.backup_key(it).to_text().parse::<BackupKey>().unwrap());
        for (writer, reader) in keys.iter().flat_map(|one| keys.iter().map(move |it| (one, it))) {
            let opened = reader.open("name", &writer.seal("name", b"text"));
            assert_eq!(opened.is_some(), writer.generation() <= reader.generation());
            assert_eq!(writer.id(), reader.id());
        }
    }
}
