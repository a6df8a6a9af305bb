//! Files in memory, for the `inmemory` backend and for tests.
//!
//! Invariants: a folder is a prefix of names, so that all folders of a disk share one map; what a file
//! takes is free again once it has neither a name nor an open handle.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use super::{Disk, DiskFile, DiskUsage};
use net_types::{assert_may_wait, lock};

/// Files in memory. Clones share the files.
#[derive(Clone, Debug)]
pub struct MemoryDisk {
    files: Arc<Mutex<BTreeMap<String, Arc<MemoryFile>>>>,
    prefix: String,
    space: Arc<Space>,
}

/// The limit on the bytes of files, and their usage.
#[derive(Debug)]
struct Space {
    total: u64,
    used: AtomicU64,
}

#[derive(Debug)]
struct MemoryFile {
    bytes: Mutex<Vec<u8>>,
    space: Arc<Space>,
}

impl Space {
    /// Takes what a file of `old` bytes needs to have `new`, or gives the rest back.
    fn resize(&self, old: usize, new: usize) -> io::Result<()> {
        let after = |used: u64| used.saturating_sub(old as u64).saturating_add(new as u64);
        let fits = |used| (new <= old || after(used) <= self.total).then(|| after(used));
        let resized = self.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, fits);
        resized.map(drop).map_err(|_| io::ErrorKind::StorageFull.into())
    }
}

impl Drop for MemoryFile {
    fn drop(&mut self) {
        // Giving back never fails.
        let _ = self.space.resize(lock(&self.bytes).len(), 0);
    }
}

impl Default for MemoryDisk {
    fn default() -> Self {
        Self::of_size(u64::MAX)
    }
}

fn not_found(name: &str) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("no file {name}"))
}

impl MemoryDisk {
    /// An empty disk.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty disk that is full once its files take `total` bytes.
    pub fn of_size(total: u64) -> Self {
        let space = Arc::new(Space { total, used: AtomicU64::new(0) });
        Self { files: Arc::default(), prefix: String::new(), space }
    }

    fn full_name(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

impl Disk for MemoryDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let names = lock(&self.files)
            .keys()
            .filter_map(|name| name.strip_prefix(&self.prefix))
            .filter(|name| !name.contains('/'))
            .map(str::to_owned)
            .collect();
        Ok(names)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        match lock(&self.files).get(&self.full_name(name)) {
            Some(file) => Ok(file.clone()),
            None => Err(not_found(name)),
        }
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        // Zeroed pages are not resident before they are written.
        let (len, _) = range(len, 0)?;
        let mut files = lock(&self.files);
        drop(files.remove(&self.full_name(name)));
        self.space.resize(0, len)?;
        let bytes = Mutex::new(vec![0; len]);
        let space = self.space.clone();
        let file = Arc::new(MemoryFile { bytes, space });
        files.insert(self.full_name(name), file.clone());
        Ok(file)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = lock(&self.files);
        let file = files.remove(&self.full_name(from)).ok_or_else(|| not_found(from))?;
        files.insert(self.full_name(to), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        lock(&self.files).remove(&self.full_name(name)).map(drop).ok_or_else(|| not_found(name))
    }

    fn sync_dir(&self) -> io::Result<()> {
        assert_may_wait();
        Ok(())
    }

    fn folder(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        let files = self.files.clone();
        let space = self.space.clone();
        Ok(Arc::new(Self { files, space, prefix: format!("{}{name}/", self.prefix) }))
    }

    fn usage(&self) -> io::Result<DiskUsage> {
        let total_bytes = self.space.total;
        let used = self.space.used.load(Ordering::Relaxed);
        Ok(DiskUsage { total_bytes, available_bytes: total_bytes.saturating_sub(used) })
    }
}

fn range(offset: u64, len: usize) -> io::Result<(usize, usize)> {
    let start = usize::try_from(offset).map_err(io::Error::other)?;
    let end = start.checked_add(len).ok_or_else(|| io::Error::other("offset overflows"))?;
    Ok((start, end))
}

impl DiskFile for MemoryFile {
    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.bytes).len() as u64)
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        let (start, end) = range(offset, buf.len())?;
        let bytes = lock(&self.bytes);
        let source = bytes.get(start..end).ok_or(io::ErrorKind::UnexpectedEof)?;
        buf.copy_from_slice(source);
        Ok(())
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        let (start, end) = range(offset, buf.len())?;
        let mut bytes = lock(&self.bytes);
        if bytes.len() < end {
            self.space.resize(bytes.len(), end)?;
            bytes.resize(end, 0);
        }
        bytes[start..end].copy_from_slice(buf);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let (len, _) = range(len, 0)?;
        let mut bytes = lock(&self.bytes);
        self.space.resize(bytes.len(), len)?;
        bytes.resize(len, 0);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        assert_may_wait();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_full_until_a_file_is_closed_and_gone() {
        let disk = MemoryDisk::of_size(10);
        let file = disk.create("a", 4).unwrap();
        file.write_at(b"12345678", 0).unwrap();
        let full = disk.create("b", 3).unwrap_err();
        assert_eq!(full.kind(), io::ErrorKind::StorageFull);
        assert_eq!(file.write_at(b"123", 8).unwrap_err().kind(), io::ErrorKind::StorageFull);
        disk.remove("a").unwrap();
        assert_eq!(disk.usage().unwrap().available_bytes, 2);
        drop(file);
        disk.create("b", 10).unwrap().set_len(1).unwrap();
        assert_eq!(disk.usage().unwrap(), DiskUsage { total_bytes: 10, available_bytes: 9 });
    }

    #[test]
    fn folders_are_apart_and_renames_replace() {
        let disk = MemoryDisk::new();
        let sub = disk.folder("log").unwrap();
        sub.create("a", 0).unwrap().write_at(b"x", 2).unwrap();
        disk.create("a", 0).unwrap();
        assert_eq!(disk.list().unwrap(), ["a"]);
        sub.rename("a", "b").unwrap();
        let mut buf = [9; 3];
        sub.open("b").unwrap().read_at(&mut buf, 0).unwrap();
        assert_eq!(buf, [0, 0, b'x']);
        assert_eq!(sub.open("a").unwrap_err().kind(), io::ErrorKind::NotFound);
        let end = disk.open("a").unwrap().read_at(&mut buf, 0).unwrap_err();
        assert_eq!(end.kind(), io::ErrorKind::UnexpectedEof);
    }
}
