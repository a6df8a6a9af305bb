//! The metadata of a file in a mount of keys: times, mode and extended attributes.

#![allow(unreachable_pub, reason = "records are always public")]

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aspen_api::codec::Wire;
use aspen_api::kv::Item;
use aspen_api::{Revision, record};
use aspen_blobs::large::Reference;
use bytes::Bytes;
use fuser::{Errno, FileAttr, FileType, INodeNo, XattrFlags};

use crate::limits::{MAX_NAME_BYTES, MAX_XATTR_BYTES, MAX_XATTRS};

/// Permissions without setuid, setgid and sticky. Each writer of a key could otherwise become the mount's user.
pub(super) const MODE_BITS: u32 = 0o777;

record! {
    /// An extended attribute.
    pub struct Xattr {
        /// Its name, with `user.`.
        pub name: Bytes [MAX_NAME_BYTES],
        /// Its value.
        pub value: Bytes [MAX_XATTR_BYTES],
    }

    /// The value of a key below `_files/`.
    pub struct Attributes {
        /// The permissions.
        pub mode: u32,
        /// Whether the value is the target of a symbolic link.
        pub is_link: bool,
        /// mtime, in Unix nanoseconds.
        pub modified_ns: u64,
        /// ctime, in Unix nanoseconds.
        pub changed_ns: u64,
        /// The extended attributes.
        pub xattrs: Vec<Xattr> [MAX_XATTRS],
    }
}

pub(super) fn now_ns() -> u64 {
    net_clock::since_epoch().as_nanos().try_into().unwrap_or(u64::MAX)
}

/// Limits a time to the years 1970 to 2554, as Linux does for the range of each file system.
pub(super) fn to_ns(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos().try_into().unwrap_or(u64::MAX)
}

impl Attributes {
    /// Those of a key or a folder that has none stored.
    pub(super) fn plain(is_folder: bool) -> Self {
        let mode = if is_folder { 0o755 } else { 0o644 };
        Self { mode, is_link: false, modified_ns: 0, changed_ns: 0, xattrs: Vec::new() }
    }

    /// Those of a new file or folder.
    pub(super) fn new(mode: u32) -> Self {
        let mut new = Self { mode: mode & MODE_BITS, ..Self::plain(false) };
        new.touch(now_ns());
        new
    }

    /// Decodes them, unless they are damaged or belong to a key that was deleted before `created`.
    pub(super) fn of(stored: &Item, created: Revision) -> Option<Self> {
        // A slice would keep the whole answer in the cache.
        let decoded = Self::from_newer(Bytes::copy_from_slice(&stored.value));
        decoded.ok().filter(|_| stored.mod_revision >= created)
    }

    pub(super) fn touch(&mut self, time_ns: u64) {
        (self.modified_ns, self.changed_ns) = (time_ns, time_ns);
    }

    pub(super) fn xattr_bytes(&self) -> usize {
        self.xattrs.iter().map(|it| it.name.len() + it.value.len()).sum()
    }

    pub(super) fn remove_xattr(&mut self, name: &[u8]) -> Result<(), Errno> {
        let at = self.xattrs.iter().position(|it| it.name == name).ok_or(Errno::NO_XATTR)?;
        self.xattrs.remove(at);
        Ok(())
    }

    /// After an error, the attributes are to be dropped.
    pub(super) fn set_xattr(
        &mut self,
        name: &[u8],
        value: &[u8],
        flags: XattrFlags,
    ) -> Result<(), Errno> {
        match self.remove_xattr(name) {
            Ok(()) if flags.contains(XattrFlags::XATTR_CREATE) => return Err(Errno::EEXIST),
            Err(absent) if flags.contains(XattrFlags::XATTR_REPLACE) => return Err(absent),
            _ => {}
        }
        self.xattrs.push(Xattr { name: name.to_vec().into(), value: value.to_vec().into() });
        let fits = self.xattrs.len() <= MAX_XATTRS && self.xattr_bytes() <= MAX_XATTR_BYTES;
        if fits { Ok(()) } else { Err(Errno::ENOSPC) }
    }

    /// The answer to `stat`. All files belong to the user of the mount.
    pub(super) fn stat(&self, ino: INodeNo, kind: FileType, size: u64) -> FileAttr {
        let [mtime, ctime] =
            [self.modified_ns, self.changed_ns].map(|ns| UNIX_EPOCH + Duration::from_nanos(ns));
        FileAttr {
            ino,
            size,
            blocks: size.div_ceil(512),
            atime: mtime,
            mtime,
            ctime,
            crtime: UNIX_EPOCH,
            kind,
            perm: (self.mode & MODE_BITS) as u16,
            // For a folder, 1 tells `find` that the number of subfolders is unknown.
            nlink: 1,
            uid: rustix::process::getuid().as_raw(),
            gid: rustix::process::getgid().as_raw(),
            rdev: 0,
            blksize: 128 << 10,
            flags: 0,
        }
    }
}

/// A file or a folder as the cluster has it.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// The key's item; a folder has none.
    pub(super) item: Option<Item>,
    pub(super) attributes: Attributes,
    /// The revision of the key with the attributes; 0 without such a key.
    pub(super) attributes_revision: Revision,
}

impl Entry {
    pub(super) fn plain_folder() -> Self {
        Self { item: None, attributes: Attributes::plain(true), attributes_revision: Revision(0) }
    }

    pub(super) fn kind(&self) -> FileType {
        match self.item {
            None => FileType::Directory,
            Some(_) if self.attributes.is_link => FileType::Symlink,
            Some(_) => FileType::RegularFile,
        }
    }

    pub(super) fn size(&self) -> u64 {
        let value = self.item.as_ref().map_or(&[][..], |item| &item.value);
        // The kernel rejects a file whose size is negative as a signed number.
        Reference::of(value).map_or(value.len() as u64, |it| it.bytes.min(i64::MAX as u64))
    }

    pub(super) fn revision(&self) -> Revision {
        revision_of(self.item.as_ref())
    }

    pub(super) fn stat(&self, ino: INodeNo) -> FileAttr {
        self.attributes.stat(ino, self.kind(), self.size())
    }
}

/// The revision that wrote a key; 0 if the key is absent.
pub(super) fn revision_of(item: Option<&Item>) -> Revision {
    item.map_or(Revision(0), |item| item.mod_revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_fixed_and_damage_is_an_error() {
        let mut attributes =
            Attributes { modified_ns: 1, changed_ns: 2, ..Attributes::plain(false) };
        attributes.set_xattr(b"n", b"v", XattrFlags::empty()).unwrap();
        let bytes = attributes.to_bytes();
        assert_eq!(bytes[..], *b"\xa4\x03\x00\x01\x02\x01\x01n\x01v");
        assert!((0..bytes.len()).all(|end| Attributes::from_newer(bytes.slice(..end)).is_err()));
    }
}
