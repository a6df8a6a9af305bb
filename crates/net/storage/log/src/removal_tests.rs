//! A purged segment that cannot be removed leaves no hole.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use net_disk::{Disk, DiskFile, DiskUsage, MemoryDisk};

use crate::EntryId;
use crate::segment::file_name;
use crate::tests::{filled, open};
use crate::writer::write_batch;

/// Keeps one segment under its name while `is_stuck`.
struct Stubborn {
    inner: MemoryDisk,
    is_stuck: AtomicBool,
}

const STUCK: u64 = 2;

impl Stubborn {
    fn check(&self, name: &str) -> io::Result<()> {
        if name == file_name(STUCK) && self.is_stuck.load(Ordering::Relaxed) {
            Err(io::Error::other("stuck"))
        } else {
            Ok(())
        }
    }
}

impl Disk for Stubborn {
    fn list(&self) -> io::Result<Vec<String>> {
        self.inner.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.inner.open(name)
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        self.inner.create(name, len)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.check(from).and_then(|()| self.inner.rename(from, to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.check(name).and_then(|()| self.inner.remove(name))
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.inner.sync_dir()
    }

    fn folder(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.inner.folder(name)
    }

    fn usage(&self) -> io::Result<DiskUsage> {
        self.inner.usage()
    }
}

#[test]
fn later_segments_wait_for_one_that_cannot_be_removed() {
    for heals in [false, true] {
        let stubborn = Arc::new(Stubborn { inner: MemoryDisk::new(), is_stuck: true.into() });
        let disk: Arc<dyn Disk> = stubborn.clone();
        let log = filled(&disk, 200);
        for index in [100, 190] {
            log.purge(EntryId { term: 1, index }).unwrap();
            write_batch(log.shared());
            stubborn.is_stuck.store(!heals, Ordering::Relaxed);
        }
        let names = disk.list().unwrap();
        assert_eq!([STUCK, STUCK + 1].map(|n| names.contains(&file_name(n))), [!heals; 2]);
        drop(log);
        assert_eq!(open(&disk).unwrap().last().unwrap().index, 199);
    }
}
