//! Maps file names to keys, and keys to file names.
//!
//! A segment of a key that is no valid name, such as `..` or the empty segment of `a//b`, gets the suffix
//! `%key` or `%dir`. So does a segment that ends with such a suffix. `NAME%key` is always the key, also beside
//! a folder `NAME`.

use std::fmt;

use aspen_api::{Key, KeyRange, Prefix};
use bytes::Bytes;
use fuser::Errno;
use fuser::asynchronous::Result;

use crate::limits::MAX_NAME_BYTES;

/// The attributes of the key `a/b` are in the key `_files/a/b`. Those of the folder `a/b/` are in
/// `_files/a/b\0`, beside those of its siblings.
pub(super) const ATTRIBUTES: &str = "_files/";
const FILE_SUFFIX: &[u8] = b"%key";
const FOLDER_SUFFIX: &[u8] = b"%dir";

/// A whole key, or the prefix of a folder's keys. Only the root's prefix may end without a slash.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct KeyPath {
    pub(super) bytes: Bytes,
    pub(super) is_folder: bool,
}

impl fmt::Display for KeyPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.bytes))
    }
}

fn needs_suffix(part: &[u8]) -> bool {
    matches!(part, b"" | b"." | b"..")
        || part.ends_with(FILE_SUFFIX)
        || part.ends_with(FOLDER_SUFFIX)
}

impl KeyPath {
    pub(super) fn file(key: &[u8]) -> Self {
        Self { bytes: Bytes::copy_from_slice(key), is_folder: false }
    }

    pub(super) fn folder(prefix: &[u8]) -> Self {
        Self { is_folder: true, ..Self::file(prefix) }
    }

    pub(super) fn key(&self) -> Result<Key> {
        Key::new(self.bytes.clone()).map_err(|_| Errno::ENAMETOOLONG)
    }

    /// The keys of a folder.
    pub(super) fn range(&self) -> Result<KeyRange> {
        Prefix::new(self.bytes.clone()).map(Into::into).map_err(|_| Errno::ENAMETOOLONG)
    }

    /// The file or the folder with a name in this folder.
    pub(super) fn child(&self, name: &[u8], is_folder: bool) -> Result<Self> {
        if name.len() > MAX_NAME_BYTES {
            return Err(Errno::ENAMETOOLONG);
        }
        let part = match (name.strip_suffix(FILE_SUFFIX), name.strip_suffix(FOLDER_SUFFIX)) {
            (None, None) => name,
            (Some(part), _) if !is_folder => part,
            // The kernel allows only one name for a folder.
            (_, Some(part)) if is_folder && needs_suffix(part) => part,
            _ => return Err(Errno::EINVAL),
        };
        let end: &[u8] = if is_folder { b"/" } else { b"" };
        let child = Self { bytes: [&self.bytes, part, end].concat().into(), is_folder };
        child.key()?;
        if child.is_internal() { Err(Errno::EINVAL) } else { Ok(child) }
    }

    /// Whether it holds attributes. A mount of all keys hides them.
    pub(super) fn is_internal(&self) -> bool {
        self.bytes.starts_with(ATTRIBUTES.as_bytes())
    }

    /// The entry of this folder that is the key, or contains it.
    pub(super) fn towards(&self, key: &[u8]) -> Option<Self> {
        Some(match key.strip_prefix(&self.bytes[..])?.iter().position(|byte| *byte == b'/') {
            Some(slash) => Self::folder(&key[..=self.bytes.len() + slash]),
            None => Self::file(key),
        })
    }

    /// The name of an entry of this folder; `None` if Linux cannot show it.
    pub(super) fn name_of(&self, child: &Self, is_shadowed: bool) -> Option<Vec<u8>> {
        let part = child.bytes.strip_prefix(&self.bytes[..])?;
        let (part, suffix) = if child.is_folder {
            (part.strip_suffix(b"/")?, FOLDER_SUFFIX)
        } else {
            (part, FILE_SUFFIX)
        };
        let name = [part, if is_shadowed || needs_suffix(part) { suffix } else { b"" }].concat();
        (name.len() <= MAX_NAME_BYTES && !name.contains(&0)).then_some(name)
    }

    /// Whether `other` is this path, or lies in this folder.
    pub(super) fn covers(&self, other: &Self) -> bool {
        self == other || self.is_folder && other.bytes.starts_with(&self.bytes)
    }

    /// The path after `from` is renamed; `None` if that does not change it.
    pub(super) fn moved(&self, from: &Self, to: &Self) -> Option<Self> {
        let rest = self.bytes.get(from.bytes.len()..).filter(|_| from.covers(self))?;
        Some(Self { bytes: [&to.bytes, rest].concat().into(), is_folder: self.is_folder })
    }

    /// The folders between the root and this path, the innermost first.
    pub(super) fn ancestors(&self, root: &Self) -> Vec<Self> {
        let end = self.bytes.len().saturating_sub(self.is_folder.into());
        let slashes = (root.bytes.len()..end).rev().filter(|at| self.bytes[*at] == b'/');
        slashes.map(|at| Self::folder(&self.bytes[..=at])).collect()
    }

    /// The folder with the attributes of this folder's entries.
    pub(super) fn attributes_folder(&self) -> Self {
        Self::folder(&[ATTRIBUTES.as_bytes(), &self.bytes].concat())
    }

    /// The key with its attributes; `None` if it can have none. The root's key lies within the root, where
    /// the token's rights are.
    pub(super) fn attributes_key(&self, root: &Self) -> Option<Key> {
        if self.bytes.contains(&0) {
            return None;
        }
        let (name, end): (&[u8], &[u8]) = if !self.is_folder {
            (&self.bytes, b"")
        } else if self == root {
            (&self.bytes, b"\0\0")
        } else {
            (self.bytes.strip_suffix(b"/")?, b"\0")
        };
        Key::new([ATTRIBUTES.as_bytes(), name, end].concat()).ok()
    }

    /// The path whose attributes a key has.
    pub(super) fn of_attributes(key: &Key) -> Option<Self> {
        Some(match key.as_bytes().strip_prefix(ATTRIBUTES.as_bytes())? {
            [root @ .., 0, 0] => Self::folder(root),
            [name @ .., 0] => Self::folder(&[name, b"/"].concat()),
            name => Self::file(name),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_leads_back_to_its_key() {
        let root = KeyPath::folder(b"app/");
        for (key, name) in [
            ("app/a", "a"),
            ("app/a/b", "a"),
            ("app/", "%key"),
            ("app//b", "%dir"),
            ("app/../b", "..%dir"),
            ("app/a%key", "a%key%key"),
            ("app/a%key/b", "a%key%dir"),
        ] {
            let child = root.towards(key.as_bytes()).unwrap();
            assert_eq!(root.name_of(&child, false).unwrap(), name.as_bytes());
            assert_eq!(root.child(name.as_bytes(), child.is_folder).unwrap(), child);
            assert_eq!(KeyPath::of_attributes(&child.attributes_key(&root).unwrap()), Some(child));
        }
        assert_eq!(root.name_of(&KeyPath::file(b"app/a\0"), false), None);
        assert!(root.child(b"a%dir", true).is_err() && root.child(b"a%key", true).is_err());
        assert!(KeyPath::folder(b"").child(b"_files", true).is_err());
    }

    #[test]
    fn a_rename_moves_no_key_that_only_starts_alike() {
        let from = KeyPath::folder(b"a/");
        let to = KeyPath::folder(b"z/");
        assert_eq!(KeyPath::file(b"a/b").moved(&from, &to), Some(KeyPath::file(b"z/b")));
        assert_eq!(KeyPath::file(b"ab").moved(&from, &to), None);
        assert_eq!(KeyPath::file(b"a/b").moved(&KeyPath::file(b"a"), &to), None);
    }
}
