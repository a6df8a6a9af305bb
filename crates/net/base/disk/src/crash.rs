//! A disk for tests that loses power and refuses writes on request.
//!
//! As on Linux, a failed sync leaves each sector written or not, and no later sync tries again; the file
//! still shows what was written until the power is lost.
//!
//! Invariant: equal seeds and equal calls give equal disks.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use super::{Disk, DiskFile, DiskUsage};
use crate::encryption::DataKeys;
use net_types::{assert_may_wait, lock};

const SECTOR: usize = 512;

/// How later calls fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// Writes and syncs that still succeed; then every call fails with the error.
    pub fail_after: Option<(u64, io::ErrorKind)>,
}

#[derive(Debug, Default)]
struct Inode {
    durable: Vec<u8>,
    current: Vec<u8>,
    unsynced: Vec<(usize, usize)>,
}

#[derive(Debug, Default)]
struct Inner {
    inodes: Vec<Inode>,
    names: BTreeMap<String, usize>,
    durable_names: BTreeMap<String, usize>,
    faults: Faults,
    calls: u64,
    syncs: u64,
    rng: u64,
    keys: Option<Arc<DataKeys>>,
}

/// Files that survive [`CrashDisk::crash`] only as far as they were synced.
#[derive(Clone, Debug)]
pub struct CrashDisk(Arc<Mutex<Inner>>);

#[derive(Debug)]
struct CrashFile(CrashDisk, usize);

impl CrashDisk {
    /// An empty disk; `seed` decides what crashes keep.
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(Inner { rng: seed | 1, ..Inner::default() })))
    }

    /// The same with encrypted files. Their salts are random, so only the contents repeat with the seed.
    pub fn encrypted(seed: u64) -> io::Result<Self> {
        let disk = Self::new(seed);
        lock(&disk.0).keys = Some(Arc::new(DataKeys::random()?));
        Ok(disk)
    }

    /// Sets how the calls from now on fail.
    pub fn set_faults(&self, faults: Faults) {
        let mut inner = lock(&self.0);
        inner.faults = faults;
        inner.calls = 0;
    }

    /// Syncs of files so far.
    pub fn syncs(&self) -> u64 {
        lock(&self.0).syncs
    }

    /// The disk after a loss of power at this moment: each unsynced sector is kept or lost at random,
    /// and the names are those of the last sync of the folder or the current ones.
    pub fn crash(&self) -> Self {
        let mut inner = lock(&self.0);
        let mut rng = inner.rng;
        let mut inodes = Vec::new();
        for inode in &inner.inodes {
            let bytes = inode.torn(&mut rng);
            inodes.push(Inode { durable: bytes.clone(), current: bytes, unsynced: Vec::new() });
        }
        let names = if next(&mut rng) & 1 == 0 { &inner.names } else { &inner.durable_names };
        let names = names.clone();
        inner.rng = rng;
        let keys = inner.keys.clone();
        let durable_names = names.clone();
        let after = Inner { inodes, names, durable_names, rng, keys, ..Inner::default() };
        Self(Arc::new(Mutex::new(after)))
    }

    /// Changes durable bytes of a file, as a bad medium does.
    pub fn damage(&self, name: &str, change: impl FnOnce(&mut [u8])) {
        let mut inner = lock(&self.0);
        let id = inner.names[name];
        change(&mut inner.inodes[id].current);
        inner.inodes[id].durable = inner.inodes[id].current.clone();
    }

    fn keys(&self) -> Option<Arc<DataKeys>> {
        lock(&self.0).keys.clone()
    }

    fn create_plain(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let mut inner = lock(&self.0);
        inner.step()?;
        let bytes = vec![0; len as usize];
        inner.inodes.push(Inode { durable: bytes.clone(), current: bytes, unsynced: vec![] });
        let id = inner.inodes.len() - 1;
        inner.names.insert(name.into(), id);
        Ok(Arc::new(CrashFile(self.clone(), id)))
    }
}

fn next(state: &mut u64) -> u64 {
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    *state >> 11
}

impl Inode {
    /// What is durable if each unsynced sector is written or not.
    fn torn(&self, rng: &mut u64) -> Vec<u8> {
        let mut bytes = self.durable.clone();
        bytes.resize(self.current.len().max(bytes.len()), 0);
        for (start, end) in &self.unsynced {
            let mut at = *start;
            while at < *end {
                let stop = ((at / SECTOR + 1) * SECTOR).min(*end);
                if next(rng) & 1 == 0 {
                    bytes[at..stop].copy_from_slice(&self.current[at..stop]);
                }
                at = stop;
            }
        }
        bytes
    }
}

impl Inner {
    fn step(&mut self) -> io::Result<()> {
        self.calls += 1;
        match self.faults.fail_after {
            Some((allowed, kind)) if self.calls > allowed => Err(kind.into()),
            _ => Ok(()),
        }
    }

    fn id(&self, name: &str) -> io::Result<usize> {
        self.names.get(name).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Disk for CrashDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(lock(&self.0).names.keys().cloned().collect())
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = Arc::new(CrashFile(self.clone(), lock(&self.0).id(name)?));
        match self.keys() {
            Some(keys) => keys.open(file),
            None => Ok(file),
        }
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        match self.keys() {
            Some(keys) => keys.create(len, |len| self.create_plain(name, len)),
            None => self.create_plain(name, len),
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut inner = lock(&self.0);
        let id = inner.id(from)?;
        inner.step()?;
        inner.names.remove(from);
        inner.names.insert(to.into(), id);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut inner = lock(&self.0);
        inner.id(name)?;
        inner.step()?;
        inner.names.remove(name);
        Ok(())
    }

    fn sync_dir(&self) -> io::Result<()> {
        assert_may_wait();
        let mut inner = lock(&self.0);
        inner.step()?;
        inner.durable_names = inner.names.clone();
        Ok(())
    }

    fn folder(&self, _: &str) -> io::Result<Arc<dyn Disk>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn usage(&self) -> io::Result<DiskUsage> {
        Ok(DiskUsage { total_bytes: 1 << 30, available_bytes: 1 << 29 })
    }
}

impl DiskFile for CrashFile {
    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.0.0).inodes[self.1].current.len() as u64)
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        let inner = lock(&self.0.0);
        let start = offset as usize;
        let bytes = inner.inodes[self.1].current.get(start..start + buf.len());
        buf.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        let mut inner = lock(&self.0.0);
        inner.step()?;
        let inode = &mut inner.inodes[self.1];
        let start = offset as usize;
        let end = offset as usize + buf.len();
        if inode.current.len() < end {
            inode.current.resize(end, 0);
        }
        inode.current[start..end].copy_from_slice(buf);
        inode.unsynced.push((start, end));
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        lock(&self.0.0).inodes[self.1].current.resize(len as usize, 0);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        assert_may_wait();
        let mut inner = lock(&self.0.0);
        let allowed = inner.step();
        let mut rng = inner.rng;
        if allowed.is_err() {
            let inode = &mut inner.inodes[self.1];
            inode.durable = inode.torn(&mut rng);
            inode.unsynced.clear();
            inner.rng = rng;
            return allowed;
        }
        inner.syncs += 1;
        let inode = &mut inner.inodes[self.1];
        inode.durable.resize(inode.current.len(), 0);
        for (start, end) in std::mem::take(&mut inode.unsynced) {
            inode.durable[start..end].copy_from_slice(&inode.current[start..end]);
        }
        Ok(())
    }
}
