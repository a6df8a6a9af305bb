//! The file with the cluster's seal keys, which only its owner reads: a line of 64 hexadecimal digits for each
//! key that the cluster has had, oldest first. Older keys open older backups.
//!
//! A new key is first written to `FILE.new`, and becomes `FILE` once the cluster uses it. So a crash in between
//! loses no key, and no key is ever removed from a file. The file of another cluster stays unchanged.

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use aspen_part::write_private;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::cipher::SecretKey;

/// Why a key file cannot be used.
#[derive(Debug, Error)]
pub(crate) enum KeyFileError {
    /// A file cannot be read or written.
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// Others can read the key.
    #[error("{} can be read by other users: run chmod 600 on it", .0.display())]
    Exposed(PathBuf),
    /// It has something else.
    #[error("{} has no seal key, which is 64 hexadecimal digits", .0.display())]
    Damaged(PathBuf),
}

/// The path of the seal key.
#[derive(Clone, Debug)]
pub(crate) struct KeyFile(PathBuf);

impl KeyFile {
    /// A file outside of the data folder, whose backups would else have the key beside what it seals.
    pub(crate) fn new(path: &Path, data: &Path) -> Result<Self, String> {
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        if net_objects::real_path(&path).starts_with(net_objects::real_path(data)) {
            return Err(format!(
                "{} is inside the data folder. Name a file outside of it, so that no copy of the data \
                 has the key",
                path.display()
            ));
        }
        Ok(Self(path))
    }

    fn unfinished(&self) -> PathBuf {
        let mut name = OsString::from(&self.0);
        name.push(".new");
        name.into()
    }

    /// The keys that the file, or an interrupted start, has left.
    pub(crate) fn keys(&self) -> Result<Vec<SecretKey>, KeyFileError> {
        Ok([read(&self.0)?, read(&self.unfinished())?].concat())
    }

    /// The key for a cluster that has none yet.
    pub(crate) fn candidate(&self) -> Result<SecretKey, KeyFileError> {
        if let Some(key) = self.keys()?.into_iter().next_back() {
            return Ok(key);
        }
        let key = SecretKey::random();
        write(&self.unfinished(), std::slice::from_ref(&key))?;
        Ok(key)
    }

    /// Adds the keys of a cluster. `false` if the file has only the keys of another one.
    pub(crate) fn keep(&self, keys: &[SecretKey]) -> Result<bool, KeyFileError> {
        // Two writers would lose each other's keys.
        static WRITING: Mutex<()> = Mutex::new(());
        let _writing = net_types::lock(&WRITING);
        let mut all = read(&self.0)?;
        let before = all.len();
        let is_kept = all.is_empty() || all.iter().any(|old| keys.contains(old));
        for key in keys {
            if is_kept && !all.contains(key) {
                all.push(key.clone());
            }
        }
        if all.len() > before {
            write(&self.0, &all)?;
        }
        // A read-only disk refuses also the removal of a file that it does not have.
        let path = self.unfinished();
        if path.exists() {
            std::fs::remove_file(&path).map_err(|source| KeyFileError::Io { path, source })?;
        }
        Ok(is_kept)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

fn read(path: &Path) -> Result<Vec<SecretKey>, KeyFileError> {
    let io = |source| KeyFileError::Io { path: path.to_owned(), source };
    let found = match path.metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        found => found.map_err(io)?,
    };
    if found.is_file() && found.permissions().mode() & 0o077 != 0 {
        return Err(KeyFileError::Exposed(path.to_owned()));
    }
    let text = Zeroizing::new(std::fs::read_to_string(path).map_err(io)?);
    let keys: Option<Vec<SecretKey>> =
        text.split_whitespace().map(|line| line.parse().ok()).collect();
    keys.filter(|keys| !keys.is_empty()).ok_or_else(|| KeyFileError::Damaged(path.to_owned()))
}

fn write(path: &Path, keys: &[SecretKey]) -> Result<(), KeyFileError> {
    let io = |source| KeyFileError::Io { path: path.to_owned(), source };
    if let Some(folder) = path.parent() {
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(io)?;
    }
    let mut text = Zeroizing::new(String::with_capacity(keys.len() * 65));
    keys.iter().for_each(|key| text.extend([&key.to_text(), "\n"]));
    write_private(path, &text).map_err(io)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_file_inside_the_data_folder_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        std::fs::create_dir(&data).unwrap();
        std::os::unix::fs::symlink(&data, folder.path().join("link")).unwrap();
        for inside in ["data/key", "data/a/key", "link/key", "data/../data/key"] {
            let refused = KeyFile::new(&folder.path().join(inside), &data).unwrap_err();
            assert!(refused.contains("inside the data folder"), "{inside}");
        }
        assert!(KeyFile::new(&folder.path().join("keys/key"), &data).is_ok());
    }

    #[test]
    fn a_key_that_was_begun_is_used_and_a_foreign_one_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let file = KeyFile::new(&folder.path().join("keys/key"), Path::new("/data")).unwrap();
        let key = file.candidate().unwrap();
        assert_eq!(file.candidate().unwrap(), key, "an interrupted start continues with its key");
        assert!(!file.path().exists());
        let keys = [key, SecretKey::random()];
        assert!(file.keep(&keys[..1]).unwrap() && file.keep(&keys[..1]).unwrap());
        assert!(!file.keep(&keys[1..]).unwrap());
        assert_eq!(file.keys().unwrap(), keys[..1]);
        assert!(file.keep(&keys).unwrap() && file.keep(&keys[..1]).unwrap());
        assert_eq!(file.keys().unwrap(), keys);
        std::fs::set_permissions(file.path(), PermissionsExt::from_mode(0o640)).unwrap();
        assert!(matches!(file.keys(), Err(KeyFileError::Exposed(_))));
    }
}
