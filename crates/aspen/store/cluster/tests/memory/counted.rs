//! A transport that counts its calls, and a disk that counts its syncs.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use aspen_cluster::disk::{Disk, DiskFile, DiskUsage};
use aspen_cluster::{Transport, TransportFuture};
use bytes::Bytes;
use net_types::PeerAddr;
use net_wire::Class;

#[derive(Debug)]
pub(crate) struct Counted<T: ?Sized>(pub(crate) Arc<T>, pub(crate) Arc<AtomicU64>);

impl Transport for Counted<dyn Transport> {
    fn call(
        &self,
        peer: &PeerAddr,
        service: &'static str,
        class: Class,
        body: Bytes,
        deadline: Duration,
    ) -> TransportFuture {
        self.1.fetch_add(1, Relaxed);
        self.0.call(peer, service, class, body, deadline)
    }

    fn add_peer(&self, peer: &PeerAddr) {
        self.0.add_peer(peer);
    }
}

impl Disk for Counted<dyn Disk> {
    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Counted(self.0.open(name)?, self.1.clone())))
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Counted(self.0.create(name, len)?, self.1.clone())))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.1.fetch_add(1, Relaxed);
        self.0.sync_dir()
    }

    fn folder(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        Ok(Arc::new(Counted(self.0.folder(name)?, self.1.clone())))
    }

    fn usage(&self) -> io::Result<DiskUsage> {
        self.0.usage()
    }
}

impl DiskFile for Counted<dyn DiskFile> {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(buf, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.1.fetch_add(1, Relaxed);
        self.0.sync_data()
    }
}
