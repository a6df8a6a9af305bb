//! A disk for tests, which can block or fail its reads.

use std::io;
use std::sync::{Arc, Condvar, Mutex};

use net_disk::{Disk, DiskFile, DiskUsage, MemoryDisk};
use net_types::{lock, lock_for_disk};

/// What happens to reads.
#[derive(Debug, Default)]
struct Reads {
    are_held: bool,
    do_fail: bool,
    failed: usize,
}

/// Files whose reads wait while they are held.
#[derive(Clone, Debug, Default)]
pub(crate) struct HeldFiles(Arc<(Mutex<Reads>, Condvar)>);

/// A disk in memory with such files.
#[derive(Clone)]
pub(crate) struct HeldDisk(Arc<dyn Disk>, HeldFiles);

#[derive(Debug)]
struct HeldFile(Arc<dyn DiskFile>, HeldFiles);

impl HeldFiles {
    /// Holds them, or lets them pass.
    pub(crate) fn hold(&self, is_held: bool) {
        lock(&self.0.0).are_held = is_held;
        self.0.1.notify_all();
    }

    /// Has reads fail, or succeed again.
    pub(crate) fn fail(&self, do_fail: bool) {
        lock(&self.0.0).do_fail = do_fail;
    }

    /// Reads that have failed.
    pub(crate) fn failed(&self) -> usize {
        lock(&self.0.0).failed
    }

    fn pass(&self) -> io::Result<()> {
        let mut reads =
            self.0.1.wait_while(lock_for_disk(&self.0.0), |reads| reads.are_held).unwrap();
        if reads.do_fail {
            reads.failed += 1;
            return Err(io::Error::other("the read fails"));
        }
        Ok(())
    }
}

impl HeldDisk {
    pub(crate) fn new(files: HeldFiles) -> Self {
        Self(Arc::new(MemoryDisk::new()), files)
    }
}

impl Disk for HeldDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(HeldFile(self.0.open(name)?, self.1.clone())))
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(HeldFile(self.0.create(name, len)?, self.1.clone())))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.0.sync_dir()
    }

    fn folder(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        Ok(Arc::new(Self(self.0.folder(name)?, self.1.clone())))
    }

    fn usage(&self) -> io::Result<DiskUsage> {
        self.0.usage()
    }
}

impl DiskFile for HeldFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.1.pass()?;
        self.0.read_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(buf, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}
