//! Inodes and their names.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aspen_api::{ApiError, numbers, record};
use bytes::Bytes;

use crate::Fault;
use crate::limits::{MAX_FILE_NAME_BYTES, MAX_LINK_TARGET_BYTES, MAX_XATTR_BYTES, MAX_XATTRS};

/// The number of a volume's top folder.
pub const ROOT: u64 = 1;
const NANOS: i128 = 1_000_000_000;

numbers! {
    /// The type of an inode.
    pub enum FileKind {
        /// A regular file.
        File = 1 as "file",
        /// A directory.
        Folder = 2 as "folder",
        /// A symbolic link.
        Symlink = 3 as "symlink",
        /// A named pipe. It connects the processes of one machine.
        Pipe = 4 as "pipe",
        /// A Unix socket. It connects the processes of one machine.
        Socket = 5 as "socket",
        /// A character device.
        CharDevice = 6 as "char-device",
        /// A block device.
        BlockDevice = 7 as "block-device",
    }
}

record! {
    /// A time of a file, by the clock of the machine that has changed the file.
    #[derive(Copy, Default)]
    pub struct Timestamp {
        /// Seconds since 1970, in two's complement.
        pub seconds: u64,
        /// Nanoseconds after that second.
        pub nanos: u32,
    }

    /// A file, a folder or a link, without its names.
    pub struct Inode {
        /// Its number, which is never used again.
        pub number: u64,
        /// Its type.
        pub kind: FileKind,
        /// The twelve permission bits.
        pub mode: u32,
        /// Its owner.
        pub uid: u32,
        /// Its group.
        pub gid: u32,
        /// The number of a device.
        pub device: u32,
        /// `st_nlink`. 0 after its last name was removed.
        pub links: u32,
        /// Bytes of a file or of a link's target; entries of a folder.
        pub size: u64,
        /// `atime`. Reads do not change it.
        pub accessed: Timestamp,
        /// `mtime`.
        pub modified: Timestamp,
        /// `ctime`.
        pub changed: Timestamp,
        /// Counts all its changes, so that a client can order two answers.
        pub changes: u64,
        /// Names the contents of a file: the sequence number of the last write.
        pub version: u64,
        /// Whether it has extended attributes.
        pub has_xattrs: bool,
        /// The target of a symbolic link.
        pub target: Bytes [MAX_LINK_TARGET_BYTES],
    }

    /// What the creator of an inode chooses.
    pub struct NewInode {
        /// Its type.
        pub kind: FileKind,
        /// The twelve permission bits.
        pub mode: u32,
        /// Its owner.
        pub uid: u32,
        /// Its group, unless the folder has the set-group-ID bit.
        pub gid: u32,
        /// The number of a device.
        pub device: u32,
        /// The target of a symbolic link.
        pub target: Bytes [MAX_LINK_TARGET_BYTES],
    }

    /// New values for some fields of an [`Inode`].
    #[derive(Copy, Default)]
    pub struct Attributes {
        /// The twelve permission bits.
        pub mode: Option<u32>,
        /// The owner.
        pub uid: Option<u32>,
        /// The group.
        pub gid: Option<u32>,
        /// `atime`.
        pub accessed: Option<Timestamp>,
        /// `mtime`.
        pub modified: Option<Timestamp>,
    }

    /// A name in a folder.
    pub struct Entry {
        /// The folder's inode.
        pub folder: u64,
        /// Any bytes but `/` and zero.
        pub name: Bytes [MAX_FILE_NAME_BYTES],
    }

    /// A name with its inode.
    pub struct Link {
        /// The name.
        pub entry: Entry,
        /// The inode's number.
        pub inode: u64,
    }

    /// An extended attribute.
    pub struct Xattr {
        /// Its name, such as `user.origin`.
        pub name: Bytes [MAX_FILE_NAME_BYTES],
        /// Its value.
        pub value: Bytes [MAX_XATTR_BYTES],
    }

    /// The extended attributes of an inode.
    #[derive(Default)]
    pub struct Xattrs {
        /// In the order in which they were set.
        pub all: Vec<Xattr> [MAX_XATTRS],
    }
}

impl Timestamp {
    /// Reads this machine's clock.
    pub fn now() -> Self {
        (UNIX_EPOCH + net_clock::since_epoch()).into()
    }

    /// Unix milliseconds; 0 before 1970.
    pub fn unix_ms(self) -> u64 {
        let since = SystemTime::from(self).duration_since(UNIX_EPOCH).unwrap_or_default();
        since.as_millis().try_into().unwrap_or(u64::MAX)
    }
}

impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Self {
        let nanos = match time.duration_since(UNIX_EPOCH) {
            Ok(after) => after.as_nanos() as i128,
            Err(before) => -(before.duration().as_nanos() as i128),
        };
        Self { seconds: nanos.div_euclid(NANOS) as u64, nanos: nanos.rem_euclid(NANOS) as u32 }
    }
}

impl From<Timestamp> for SystemTime {
    fn from(time: Timestamp) -> Self {
        let seconds = time.seconds.cast_signed();
        let distance = Duration::from_secs(seconds.unsigned_abs());
        let second = if seconds < 0 {
            UNIX_EPOCH.checked_sub(distance)
        } else {
            UNIX_EPOCH.checked_add(distance)
        };
        second
            .and_then(|it| it.checked_add(Duration::from_nanos(time.nanos.into())))
            .unwrap_or(UNIX_EPOCH)
    }
}

impl NewInode {
    /// An inode that is neither a device nor a link.
    pub fn plain(kind: FileKind, mode: u32, (uid, gid): (u32, u32)) -> Self {
        Self { kind, mode, uid, gid, device: 0, target: Bytes::new() }
    }
}

impl Inode {
    /// An inode with one name.
    pub fn new(number: u64, new: NewInode, now: Timestamp) -> Self {
        let NewInode { kind, mode, uid, gid, device, target } = new;
        let links = 1 + u32::from(kind == FileKind::Folder);
        let size = target.len() as u64;
        Self {
            number,
            kind,
            mode: mode & 0o7777,
            uid,
            gid,
            device,
            links,
            size,
            accessed: now,
            modified: now,
            changed: now,
            changes: 0,
            version: 0,
            has_xattrs: false,
            target,
        }
    }

    /// Whether it is a directory.
    pub fn is_folder(&self) -> bool {
        self.kind == FileKind::Folder
    }
}

impl Attributes {
    /// Sets the fields of an inode.
    pub fn apply(&self, inode: &mut Inode) {
        inode.mode = self.mode.unwrap_or(inode.mode) & 0o7777;
        inode.uid = self.uid.unwrap_or(inode.uid);
        inode.gid = self.gid.unwrap_or(inode.gid);
        inode.accessed = self.accessed.unwrap_or(inode.accessed);
        inode.modified = self.modified.unwrap_or(inode.modified);
    }

    /// These values, and those of `older` for the other fields.
    #[must_use]
    pub fn over(self, older: Self) -> Self {
        Self {
            mode: self.mode.or(older.mode),
            uid: self.uid.or(older.uid),
            gid: self.gid.or(older.gid),
            accessed: self.accessed.or(older.accessed),
            modified: self.modified.or(older.modified),
        }
    }
}

impl Entry {
    /// A valid name in a folder.
    pub fn new(folder: u64, name: &[u8]) -> Result<Self, ApiError> {
        let entry = Self { folder, name: Bytes::copy_from_slice(name) };
        entry.validate().map(|()| entry)
    }

    /// Rejects names that a kernel would take for another path.
    pub fn validate(&self) -> Result<(), ApiError> {
        Fault::NameTooLong.unless(self.name.len() <= MAX_FILE_NAME_BYTES)?;
        let is_special = matches!(&*self.name, b"" | b"." | b"..");
        Fault::Invalid.unless(!is_special && !self.name.contains(&b'/') && !self.name.contains(&0))
    }
}

#[cfg(test)]
mod tests {
    use aspen_api::codec::Wire;

    use super::*;

    #[test]
    fn times_before_1970_keep_their_nanoseconds() {
        let distance = Duration::new(5, 7);
        for time in [UNIX_EPOCH - distance, UNIX_EPOCH, UNIX_EPOCH + distance] {
            assert_eq!(SystemTime::from(Timestamp::from(time)), time);
        }
    }

    #[test]
    fn the_layout_of_an_inode_is_pinned() {
        let new = NewInode::plain(FileKind::Folder, 0o7, (3, 4));
        let inode = Inode::new(9, new, Timestamp { seconds: 5, nanos: 6 });
        assert_eq!(*inode.to_bytes(), [9, 2, 7, 3, 4, 0, 2, 0, 5, 6, 5, 6, 5, 6, 0, 0, 0, 0]);
    }
}
