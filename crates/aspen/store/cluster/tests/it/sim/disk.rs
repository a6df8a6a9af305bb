//! The simulator's disk as a node's data folder.
//!
//! Folders are prefixes of names. Syncing one folder makes the names of all durable, which a real
//! file system may do as well.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aspen_cluster::disk::{Disk, DiskFile, DiskUsage};

/// A node's disk; it outlives the node. Clones are handles of the same one.
#[derive(Clone)]
pub(crate) struct SimDisk {
    disk: net_sim::Disk,
    prefix: String,
    lies: Arc<AtomicBool>,
    /// Whether the program that this handle was made for has lost its power.
    is_off: Arc<AtomicBool>,
}

/// Bytes of a disk, of which an eighth is the node's reserve.
const CAPACITY_BYTES: u64 = 16 << 20;

#[derive(Debug)]
struct SimFile {
    file: net_sim::DiskFile,
    lies: Arc<AtomicBool>,
}

impl SimDisk {
    pub(crate) fn new(seed: u64) -> Self {
        let config = net_sim::DiskConfig {
            capacity_bytes: CAPACITY_BYTES,
            ..net_sim::DiskConfig::default()
        };
        let disk = net_sim::Disk::new(seed, config);
        Self { disk, prefix: String::new(), lies: Arc::default(), is_off: Arc::default() }
    }

    /// Takes the power from the program that has the disk. Its handles do nothing any more.
    pub(crate) fn crash(&mut self) {
        std::mem::take(&mut self.is_off).store(true, Ordering::Relaxed);
        self.disk.crash();
        self.disk.clear_faults();
    }

    fn powered(&self) -> io::Result<&net_sim::Disk> {
        if self.is_off.load(Ordering::Relaxed) {
            Err(net_sim::DiskError::Crashed.into())
        } else {
            Ok(&self.disk)
        }
    }

    /// From now on, syncs of files say that they are done and do nothing.
    pub(crate) fn lie(&self) {
        self.lies.store(true, Ordering::Relaxed);
    }

    /// Lets files of other programs take all of the disk that is free now, but for `left` bytes.
    pub(crate) fn fill(&self, left: u64) {
        self.disk.set_foreign_bytes(0);
        self.disk.set_foreign_bytes(self.disk.free_bytes().saturating_sub(left));
    }

    /// Removes the files of other programs.
    pub(crate) fn clear(&self) {
        self.disk.set_foreign_bytes(0);
    }

    /// The disk itself, for faults.
    pub(crate) fn inner(&self) -> &net_sim::Disk {
        &self.disk
    }

    fn name(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn file(&self, file: net_sim::DiskFile) -> Arc<dyn DiskFile> {
        Arc::new(SimFile { file, lies: self.lies.clone() })
    }
}

impl Disk for SimDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let names = self.powered()?.names();
        let own = names.iter().filter_map(|name| name.strip_prefix(&self.prefix));
        Ok(own.filter(|name| !name.contains('/')).map(str::to_owned).collect())
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(self.powered()?.open(&self.name(name))?))
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let name = self.name(name);
        match self.powered()?.remove(&name) {
            Ok(()) | Err(net_sim::DiskError::NotFound(_)) => {}
            Err(error) => return Err(error.into()),
        }
        let file = self.disk.create(&name)?;
        file.set_len(len)?;
        Ok(self.file(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(self.powered()?.rename(&self.name(from), &self.name(to))?)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        Ok(self.powered()?.remove(&self.name(name))?)
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(self.powered()?.sync_folder()?)
    }

    fn folder(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        Ok(Arc::new(Self { prefix: format!("{}{name}/", self.prefix), ..self.clone() }))
    }

    fn usage(&self) -> io::Result<DiskUsage> {
        let available_bytes = self.disk.free_bytes();
        Ok(DiskUsage { total_bytes: CAPACITY_BYTES, available_bytes })
    }
}

impl DiskFile for SimFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.len_bytes()?)
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        if self.file.read_at(offset, buf)? == buf.len() {
            Ok(())
        } else {
            Err(io::ErrorKind::UnexpectedEof.into())
        }
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        Ok(self.file.write_at(offset, buf)?)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        Ok(self.file.set_len(len)?)
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.lies.load(Ordering::Relaxed) {
            return Ok(());
        }
        Ok(self.file.sync()?)
    }
}
