//! The `Disk` implementation on the real file system, and the lock that keeps a second process out of a data
//! folder.
//!
//! Invariant: only the owner may read what is created here.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use net_types::assert_may_wait;
use rustix::fs::{FallocateFlags, FlockOperation, fallocate, flock, statvfs};
use thiserror::Error;

use super::{Disk, DiskFile, DiskUsage};
use crate::encryption::{DataKeys, keys_for};

const LOCK_NAME: &str = "lock";

/// A folder of the file system. Files are created with mode 0600.
///
/// Below an [encrypted](crate::encryption) folder, its files are encrypted, and it opens only with the key.
#[derive(Clone, Debug)]
pub struct FsDisk {
    path: PathBuf,
    keys: Option<Arc<DataKeys>>,
}

impl FsDisk {
    /// The folder at `path`, created with its parents if missing.
    pub fn open(path: impl Into<PathBuf>) -> io::Result<Self> {
        let path = path.into();
        let keys = keys_for(&path)?;
        fs::create_dir_all(&path)?;
        Ok(Self { path, keys })
    }

    /// The folder at `path`, which must exist.
    pub fn existing(path: impl Into<PathBuf>) -> io::Result<Self> {
        let path = path.into();
        fs::metadata(&path)?;
        Ok(Self { keys: keys_for(&path)?, path })
    }

    /// The folder's path.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(0o600);
    options
}

/// Reserves space, so that writes within it change no metadata and cannot fail on a full disk. On file systems
/// without the call the zeros are written.
fn reserve(file: &File, len: u64) -> io::Result<()> {
    if len == 0 {
        return Ok(());
    }
    match fallocate(file, FallocateFlags::empty(), 0, len) {
        Ok(()) => Ok(()),
        Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => {
            io::copy(&mut io::repeat(0).take(len), &mut &*file).map(drop)
        }
        Err(errno) => Err(errno.into()),
    }
}

impl Disk for FsDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            if entry.file_type()?.is_file()
                && let Ok(name) = entry.file_name().into_string()
            {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = Arc::new(FsFile(options().open(self.path.join(name))?));
        match &self.keys {
            Some(keys) => keys.open(file),
            None => Ok(file),
        }
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        assert_may_wait();
        let file = options().create(true).truncate(true).open(self.path.join(name))?;
        let allocate = |len| -> io::Result<Arc<dyn DiskFile>> {
            reserve(&file, len)?;
            Ok(Arc::new(FsFile(file)))
        };
        let created = match &self.keys {
            Some(keys) => keys.create(len, allocate),
            None => allocate(len),
        };
        if created.is_err() {
            // What was reserved until then would be missing elsewhere.
            let _ = self.remove(name);
        }
        created
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        assert_may_wait();
        fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        assert_may_wait();
        fs::remove_file(self.path.join(name))
    }

    fn sync_dir(&self) -> io::Result<()> {
        sync_folder(&self.path)
    }

    fn folder(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        Ok(Arc::new(Self::open(self.path.join(name))?))
    }

    fn usage(&self) -> io::Result<DiskUsage> {
        DiskUsage::of(&self.path)
    }
}

impl DiskUsage {
    /// The space of the medium that holds a file or a folder.
    pub fn of(path: &Path) -> io::Result<Self> {
        let stat = statvfs(path)?;
        let blocks = |n: u64| n.saturating_mul(stat.f_frsize);
        // Blocks reserved for root are neither usable nor part of what can fill up.
        let reserved = stat.f_bfree.saturating_sub(stat.f_bavail);
        Ok(Self {
            total_bytes: blocks(stat.f_blocks.saturating_sub(reserved)),
            available_bytes: blocks(stat.f_bavail),
        })
    }
}

/// Creates a folder and its parents if they are missing, and closes the folder to all but its owner.
pub fn private_folder(folder: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    let mut permissions = fs::metadata(folder)?.permissions();
    if permissions.mode() & 0o077 != 0 {
        permissions.set_mode(0o700);
        fs::set_permissions(folder, permissions)?;
    }
    Ok(())
}

/// Makes a file durable, its length included.
pub fn sync_file(file: &File) -> io::Result<()> {
    assert_may_wait();
    file.sync_all()
}

/// Makes durable what was created, renamed and removed in a folder.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    assert_may_wait();
    File::open(folder)?.sync_all()
}

#[derive(Debug)]
struct FsFile(File);

impl DiskFile for FsFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(buf, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        assert_may_wait();
        self.0.sync_data()
    }

    #[cfg(target_os = "linux")]
    fn release(&self, offset: u64) -> io::Result<()> {
        const PAGE_BYTES: u64 = 4_096;
        let offset = offset.next_multiple_of(PAGE_BYTES);
        let Some(len) = self.len()?.checked_sub(offset).filter(|len| *len > 0) else {
            return Ok(());
        };
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        match fallocate(&self.0, flags, offset, len) {
            // Some file systems cannot.
            Ok(()) | Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }
}

/// Why a data folder could not be taken.
#[derive(Debug, Error)]
pub enum LockError {
    /// Another process uses the folder; nothing was changed.
    #[error("another process uses this data folder")]
    Held,
    /// The lock file could not be opened.
    #[error("cannot lock the data folder: {0}")]
    Io(#[from] io::Error),
}

/// Exclusive use of a data folder. The kernel releases it when the process ends in any way.
#[derive(Debug)]
pub struct FolderLock {
    _file: File,
}

impl FolderLock {
    /// Takes the lock of `folder`, which must exist.
    pub fn acquire(folder: &Path) -> Result<Self, LockError> {
        let file = options().create(true).truncate(false).open(folder.join(LOCK_NAME))?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self { _file: file }),
            Err(rustix::io::Errno::WOULDBLOCK) => Err(LockError::Held),
            Err(errno) => Err(LockError::Io(errno.into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_locked_once() {
        let dir = tempfile::tempdir().unwrap();
        let first = FolderLock::acquire(dir.path()).unwrap();
        assert!(matches!(FolderLock::acquire(dir.path()), Err(LockError::Held)));
        drop(first);
        FolderLock::acquire(dir.path()).unwrap();
    }

    #[test]
    fn files_are_reserved_written_renamed_and_listed() {
        let dir = tempfile::tempdir().unwrap();
        let disk = FsDisk::open(dir.path()).unwrap();
        let file = disk.create("a", 4_096).unwrap();
        assert_eq!(file.len().unwrap(), 4_096);
        file.write_at(b"hello", 10).unwrap();
        file.sync_data().unwrap();
        disk.rename("a", "b").unwrap();
        disk.sync_dir().unwrap();
        assert_eq!(disk.list().unwrap(), ["b"]);
        let mut buf = [0; 6];
        disk.open("b").unwrap().read_at(&mut buf, 9).unwrap();
        assert_eq!(&buf, b"\0hello");
        assert!(disk.usage().unwrap().total_bytes > 0);
    }
}
