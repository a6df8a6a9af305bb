//! Traits for the folders and files that storage uses, so that a simulation can replace the file system.
//!
//! Invariants of every implementation: a write is durable once a later `sync_data` returns; before
//! that a crash may keep any of its sectors of 512 bytes, each of them whole; `rename` replaces
//! atomically and is durable once `sync_dir` returns. After a failed `sync_data` nothing is known
//! about the file, so callers stop using it. Bytes that were never written have no defined value: they are
//! zeros in a plain file, and noise in an [encrypted](encryption) one.

pub mod crash;
pub mod encryption;
mod file_system;
pub mod limits;
mod memory;
mod quotas;
mod reserve;

use std::fmt;
use std::io;
use std::sync::Arc;

use crate::limits::{DISK_LOW_BYTES, DISK_LOW_DIVISOR, DISK_RESERVE_BYTES, DISK_RESERVE_DIVISOR};

pub use file_system::{FolderLock, FsDisk, LockError, private_folder, sync_file, sync_folder};
pub use memory::MemoryDisk;
pub use quotas::{
    Account, DiskQuotas, Growth, OverQuota, Pending, RowLimit, TeamFiles, TeamId, Teams,
};
pub use reserve::{Claim, Reserve, is_full};

/// Space of the medium that holds a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskUsage {
    /// Bytes of the medium.
    pub total_bytes: u64,
    /// Bytes this process may still use.
    pub available_bytes: u64,
}

impl DiskUsage {
    /// Bytes that are kept back for a full disk.
    pub fn reserve_bytes(&self) -> u64 {
        DISK_RESERVE_BYTES.min(self.total_bytes / DISK_RESERVE_DIVISOR)
    }

    /// Available bytes below which the medium counts as almost full.
    pub fn low_bytes(&self) -> u64 {
        DISK_LOW_BYTES.min(self.total_bytes / DISK_LOW_DIVISOR)
    }

    /// Bytes that blobs and caches may use. Logs and databases on the same medium refuse writes below
    /// [`Self::low_bytes`] and accept them again above twice as much, so three times as much stays free.
    pub fn spare_bytes(&self) -> u64 {
        self.available_bytes.saturating_sub(3 * self.low_bytes())
    }

    /// `StorageFull` if the medium would be almost full with so many bytes more.
    pub fn check_disk_space(&self, bytes: u64) -> io::Result<()> {
        if self.available_bytes >= bytes.saturating_add(self.low_bytes()) {
            Ok(())
        } else {
            Err(io::ErrorKind::StorageFull.into())
        }
    }
}

/// A folder of files with flat names.
pub trait Disk: Send + Sync + 'static {
    /// Names of the files, in no order.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Opens an existing file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;
    /// Creates or replaces a file of `len` unwritten bytes whose space is reserved.
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>>;
    /// Renames a file, replacing `to`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes creations, renames and removals durable.
    fn sync_dir(&self) -> io::Result<()>;
    /// The folder `name` below this one, created if missing.
    fn folder(&self, name: &str) -> io::Result<Arc<dyn Disk>>;
    /// Space of the medium.
    fn usage(&self) -> io::Result<DiskUsage>;
}

/// An open file. Positions are bytes; reads past the end are `UnexpectedEof`.
pub trait DiskFile: Send + Sync + fmt::Debug + 'static {
    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Fills `buf` from `offset`.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `buf` at `offset`, growing the file if needed.
    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()>;
    /// Cuts the file, or grows it by unwritten bytes.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Returns once everything written before is durable.
    fn sync_data(&self) -> io::Result<()>;
    /// Gives back the space of the bytes from `offset` on, which nothing has written or will write. The length
    /// stays. A disk may ignore it.
    fn release(&self, _offset: u64) -> io::Result<()> {
        Ok(())
    }
    /// Has the file system allocate a range of unwritten bytes, so that later writes there change no metadata.
    fn prepare(&self, offset: u64, len: usize) -> io::Result<()> {
        self.write_at(&vec![0; len], offset)
    }
    /// Prepares the file for new contents. All its bytes count as unwritten afterwards. Call it before you
    /// overwrite old contents: an encrypted file needs a new key for that.
    fn recycle(&self) -> io::Result<()> {
        Ok(())
    }
}
