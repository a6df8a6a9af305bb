//! Disk space that a node reserves for the time when its disk is full.
//!
//! Preallocated files hold the space. A write that fails on a full disk deletes one of these files and retries.
//! So the writes that free space can still succeed. The files are created again once there is free space.
//!
//! Invariants:
//! - A write fails for lack of space only after it has used all the reserve that it may take.
//! - The reserve is released one file at a time, because other programs can take the released space too.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use net_types::lock_for_disk;
use tokio::sync::Notify;

use super::{Disk, DiskFile, DiskUsage};
use crate::limits::DISK_RESERVE_PIECES;

const FOLDER: &str = "reserve";
/// Pieces that are for the log alone.
const LAST_PIECES: usize = DISK_RESERVE_PIECES as usize / 4;

/// Whether an error says that the disk is full, or the owner's quota of it.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Who takes from the reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// What can wait: it leaves a quarter.
    Most,
    /// What a node starts and votes with.
    All,
}

impl Claim {
    /// Pieces that it leaves.
    fn kept(self) -> usize {
        match self {
            Self::Most => LAST_PIECES,
            Self::All => 0,
        }
    }
}

/// The pieces that are kept back.
pub struct Reserve {
    disk: Arc<dyn Disk>,
    /// The files with their bytes. Held while the disk works.
    pieces: Mutex<BTreeMap<String, u64>>,
    /// Their number, and the bytes that each claim may take, for tasks that must not wait.
    count: AtomicUsize,
    bytes: [AtomicU64; 2],
    /// Told when a piece is given up.
    taken: Notify,
}

impl Reserve {
    /// The reserve in a data folder, as far as it was made. Writes nothing but its folder.
    pub fn open(disk: &dyn Disk) -> io::Result<Arc<Self>> {
        let disk = disk.folder(FOLDER)?;
        let mut pieces = BTreeMap::new();
        for name in disk.list()? {
            let bytes = disk.open(&name)?.len()?;
            pieces.insert(name, bytes);
        }
        let reserve = Self {
            disk,
            pieces: Mutex::default(),
            count: AtomicUsize::default(),
            bytes: Default::default(),
            taken: Notify::new(),
        };
        reserve.note(&pieces);
        *lock_for_disk(&reserve.pieces) = pieces;
        Ok(Arc::new(reserve))
    }

    /// Tells others which pieces there are.
    fn note(&self, pieces: &BTreeMap<String, u64>) {
        self.count.store(pieces.len(), Ordering::Relaxed);
        for claim in [Claim::Most, Claim::All] {
            let bytes = pieces.values().skip(claim.kept()).sum();
            self.bytes[claim as usize].store(bytes, Ordering::Relaxed);
        }
    }

    /// Makes missing pieces while there is free space for two; whether all are there then. Blocks on the
    /// medium.
    pub fn restore(&self) -> io::Result<bool> {
        let mut pieces = lock_for_disk(&self.pieces);
        loop {
            let usage = self.disk.usage()?;
            let wanted = usage.reserve_bytes();
            let piece = wanted / DISK_RESERVE_PIECES;
            // A crash may leave shorter ones, and a disk may have been made larger.
            let is_short = |(_, bytes): &(&String, &u64)| **bytes < piece;
            while let Some(name) = pieces.iter().find(is_short).map(|(name, _)| name.clone()) {
                self.disk.remove(&name)?;
                pieces.remove(&name);
                self.note(&pieces);
            }
            // What is lost by rounding is less than a piece.
            if piece == 0 || pieces.values().sum::<u64>() + piece > wanted {
                return Ok(true);
            }
            if usage.available_bytes < 2 * piece {
                return Ok(false);
            }
            let mut names = (0..=pieces.len()).map(|number| number.to_string());
            let name = names.find(|name| !pieces.contains_key(name));
            let name = name.expect("one name more than pieces");
            match self.disk.create(&name, piece) {
                Ok(_) => drop(pieces.insert(name, piece)),
                Err(error) if is_full(&error) => return Ok(false),
                Err(error) => return Err(error),
            }
            self.note(&pieces);
        }
    }

    /// Bytes that are kept back.
    pub fn bytes(&self) -> u64 {
        self.claimed_bytes(Claim::All)
    }

    /// Bytes that a claim may take.
    fn claimed_bytes(&self, claim: Claim) -> u64 {
        self.bytes[claim as usize].load(Ordering::Relaxed)
    }

    /// Gives up a piece; whether there was one for this claim.
    fn release(&self, claim: Claim) -> bool {
        let mut pieces = lock_for_disk(&self.pieces);
        if pieces.len() <= claim.kept() {
            return false;
        }
        let Some((name, _)) = pieces.pop_last() else { return false };
        self.note(&pieces);
        // A file system may count blocks as free only once their removal is durable. Whether they are
        // free is what the next attempt finds out.
        if let Err(error) = self.disk.remove(&name).and_then(|()| self.disk.sync_dir()) {
            tracing::warn!(%error, "a part of the reserve is not given up");
        }
        self.taken.notify_one();
        true
    }

    /// Waits until a piece is given up. For one task.
    pub async fn taken(&self) {
        self.taken.notified().await;
    }

    /// Whether one piece is left at most.
    pub fn is_spent(&self) -> bool {
        self.count.load(Ordering::Relaxed) <= 1
    }

    /// `disk`, whose writes take from the reserve what they lack.
    pub fn behind(self: &Arc<Self>, disk: Arc<dyn Disk>, claim: Claim) -> Arc<dyn Disk> {
        Arc::new(BackedDisk { disk, backing: Backing { reserve: self.clone(), claim } })
    }
}

#[derive(Clone)]
struct Backing {
    reserve: Arc<Reserve>,
    claim: Claim,
}

impl Backing {
    /// Writes, with as much of the reserve as it takes. A write that did not fit has changed nothing
    /// that a second one does not change in the same way.
    fn with_free_space<T>(&self, write: impl Fn() -> io::Result<T>) -> io::Result<T> {
        loop {
            match write() {
                Err(error) if is_full(&error) && self.reserve.release(self.claim) => {}
                result => return result,
            }
        }
    }
}

/// See [`Reserve::behind`].
struct BackedDisk {
    disk: Arc<dyn Disk>,
    backing: Backing,
}

struct BackedFile {
    file: Arc<dyn DiskFile>,
    backing: Backing,
}

impl std::fmt::Debug for BackedFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.file.fmt(f)
    }
}

impl BackedDisk {
    fn file(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(BackedFile { file, backing: self.backing.clone() })
    }
}

impl Disk for BackedDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(self.disk.open(name)?))
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.backing.with_free_space(|| self.disk.create(name, len))?;
        Ok(self.file(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.backing.with_free_space(|| self.disk.rename(from, to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.backing.with_free_space(|| self.disk.remove(name))
    }

    // What a failed sync has left on the disk is unknown, so that it is never tried again.
    fn sync_dir(&self) -> io::Result<()> {
        self.disk.sync_dir()
    }

    fn folder(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        let disk = self.backing.with_free_space(|| self.disk.folder(name))?;
        Ok(Arc::new(Self { disk, backing: self.backing.clone() }))
    }

    /// What writes may take from the reserve is available.
    fn usage(&self) -> io::Result<DiskUsage> {
        let usage = self.disk.usage()?;
        let claimed = self.backing.reserve.claimed_bytes(self.backing.claim);
        let available_bytes = usage.available_bytes.saturating_add(claimed);
        Ok(DiskUsage { available_bytes, ..usage })
    }
}

impl DiskFile for BackedFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.backing.with_free_space(|| self.file.write_at(buf, offset))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.backing.with_free_space(|| self.file.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn release(&self, offset: u64) -> io::Result<()> {
        self.file.release(offset)
    }

    fn prepare(&self, offset: u64, len: usize) -> io::Result<()> {
        self.backing.with_free_space(|| self.file.prepare(offset, len))
    }

    fn recycle(&self) -> io::Result<()> {
        self.backing.with_free_space(|| self.file.recycle())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::super::MemoryDisk;
    use super::*;
    use crate::limits::DISK_RESERVE_DIVISOR;

    const SIZE: u64 = 64_000;
    /// A piece of the reserve of such a disk.
    const PIECE: u64 = SIZE / (DISK_RESERVE_DIVISOR * DISK_RESERVE_PIECES);

    fn available(disk: &MemoryDisk) -> u64 {
        disk.usage().unwrap().available_bytes
    }

    #[test]
    fn writes_on_a_full_disk_take_from_the_reserve_until_their_part_is_gone() {
        let disk = MemoryDisk::of_size(SIZE);
        let reserve = Reserve::open(&disk).unwrap();
        assert!(reserve.is_spent());
        assert!(reserve.restore().unwrap());
        assert!(!reserve.is_spent());
        assert_eq!(available(&disk), SIZE - SIZE / DISK_RESERVE_DIVISOR);
        let filler = disk.create("other program", available(&disk)).unwrap();
        assert!(is_full(&disk.create("a", 1).unwrap_err()));
        let most = reserve.behind(disk.folder("state").unwrap(), Claim::Most);
        let file = most.create("a", 1).unwrap();
        assert_eq!(available(&disk), PIECE - 1);
        file.write_at(&vec![1; 6 * PIECE as usize], 0).unwrap();
        assert!(is_full(&file.write_at(b"x", 6 * PIECE).unwrap_err()));
        assert!(!reserve.is_spent());
        let all = reserve.behind(disk.folder("log").unwrap(), Claim::All);
        all.create("b", 2 * PIECE).unwrap();
        assert!(reserve.is_spent());
        assert!(is_full(&all.create("c", 1).unwrap_err()));
        let again = Reserve::open(&disk).unwrap();
        assert!(!again.restore().unwrap(), "no space");
        drop(filler);
        disk.remove("other program").unwrap();
        assert!(again.restore().unwrap());
        assert!(Reserve::open(&disk).unwrap().restore().unwrap(), "it is found again");
    }

    #[test]
    fn pieces_that_a_crash_has_cut_are_made_again() {
        let disk = MemoryDisk::of_size(SIZE);
        Reserve::open(&disk).unwrap().restore().unwrap();
        let folder = disk.folder(FOLDER).unwrap();
        folder.open("3").unwrap().set_len(0).unwrap();
        assert!(Reserve::open(&disk).unwrap().restore().unwrap());
        assert_eq!(folder.list().unwrap().len() as u64, DISK_RESERVE_PIECES);
        assert_eq!(available(&disk), SIZE - SIZE / DISK_RESERVE_DIVISOR);
    }

    #[test]
    fn other_errors_leave_the_reserve_alone() {
        let disk = MemoryDisk::of_size(SIZE);
        let reserve = Reserve::open(&disk).unwrap();
        reserve.restore().unwrap();
        let behind = reserve.behind(Arc::new(disk), Claim::All);
        assert_eq!(behind.rename("a", "b").unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(!reserve.is_spent());
    }
}
