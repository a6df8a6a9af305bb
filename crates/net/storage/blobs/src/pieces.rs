//! Pieces on disk: a file for each, by its hash.
//!
//! ```text
//! DIR/pieces/HH/HASH     64 hexadecimal digits, the first two of them as the folder's name
//! DIR/new/               files that are being written; emptied at each start
//! DIR/bad/               files that do not have their hash, kept for people
//! ```
//!
//! Invariants: a piece appears as a whole, once its bytes are on the medium, and survives a power failure once
//! [`Pieces::sync_names`] has returned; each read checks the hash; a piece that is stored again is as young as
//! a new one, so that nothing removes it meanwhile.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::SystemTime;

use bytes::Bytes;
use net_disk::{sync_file, sync_folder};
use net_types::{lock, lock_for_disk};

use crate::BlobHash;
use crate::protocol::Collected;
use crate::room::on_disk;
use crate::tree::Node;

/// Locks for pieces, by the first byte of their hashes.
const LOCKS: usize = 256;

/// The pieces on disk, one file for each hash.
pub(crate) struct Pieces {
    folder: PathBuf,
    locks: Vec<Mutex<()>>,
    count: AtomicU64,
    /// Bytes of all pieces, if they are counted.
    bytes: Option<AtomicU64>,
    /// What they take [`on_disk`], if that is counted.
    disk_bytes: Option<Arc<AtomicU64>>,
    /// Folders with names that may not be on the medium yet.
    unsynced: Mutex<BTreeSet<PathBuf>>,
    /// Held while they are synced, so that no other thread takes them for durable too early.
    syncing: Mutex<()>,
}

/// A piece with its kind.
pub(crate) struct Piece {
    pub(crate) bytes: Bytes,
    pub(crate) is_node: bool,
}

impl Piece {
    /// The node that this piece is, if it is one.
    pub(crate) fn node(&self) -> Result<Option<Node>, net_wire::DecodeError> {
        self.is_node.then(|| Node::decode(self.bytes.clone())).transpose()
    }
}

/// The bytes of all pieces, and what they take [`on_disk`].
fn all_bytes(pieces: &Path) -> io::Result<(u64, u64)> {
    let mut all = (0, 0);
    for folder in fs::read_dir(pieces)? {
        for file in fs::read_dir(folder?.path())? {
            let bytes = file?.metadata()?.len();
            all = (all.0 + bytes, all.1 + on_disk(bytes));
        }
    }
    Ok(all)
}

impl Pieces {
    /// Opens the pieces of a folder. To know their size takes a look at each file.
    pub(crate) fn open(
        folder: &Path,
        is_counted: bool,
        disk_bytes: Option<Arc<AtomicU64>>,
    ) -> io::Result<Self> {
        match fs::remove_dir_all(folder.join("new")) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        fs::create_dir_all(folder.join("new"))?;
        fs::create_dir_all(folder.join("pieces"))?;
        sync_folder(folder)?;
        // A process that was killed may have left names that are not durable.
        for names in fs::read_dir(folder.join("pieces"))? {
            sync_folder(&names?.path())?;
        }
        let locks = (0..LOCKS).map(|_| Mutex::default()).collect();
        let is_counted = is_counted || disk_bytes.is_some();
        let all = is_counted.then(|| all_bytes(&folder.join("pieces"))).transpose()?;
        if let Some((counter, (_, on_disk))) = disk_bytes.as_ref().zip(all) {
            counter.store(on_disk, Ordering::Relaxed);
        }
        let bytes = all.map(|(bytes, _)| AtomicU64::new(bytes));
        let (folder, count) = (folder.to_owned(), AtomicU64::new(0));
        let (unsynced, syncing) = (Mutex::default(), Mutex::default());
        Ok(Self { folder, locks, count, bytes, disk_bytes, unsynced, syncing })
    }

    /// Bytes of all pieces, if they are counted.
    pub(crate) fn bytes(&self) -> Option<u64> {
        self.bytes.as_ref().map(|bytes| bytes.load(Ordering::Relaxed))
    }

    /// Adds a piece to the counters, or subtracts it.
    fn count_bytes(&self, bytes: u64, change: fn(&AtomicU64, u64, Ordering) -> u64) {
        if let Some(all) = &self.bytes {
            change(all, bytes, Ordering::Relaxed);
        }
        if let Some(all) = &self.disk_bytes {
            change(all, on_disk(bytes), Ordering::Relaxed);
        }
    }

    fn path(&self, hash: &BlobHash) -> PathBuf {
        self.folder.join("pieces").join(format!("{:02x}", hash.0[0])).join(hash.to_string())
    }

    /// Has a piece, or the record of its blob, alone.
    pub(crate) fn turn(&self, hash: &BlobHash) -> MutexGuard<'_, ()> {
        lock_for_disk(&self.locks[usize::from(hash.0[0]) % LOCKS])
    }

    /// Writes a new file durably, which a rename then gives its place.
    pub(crate) fn stage(&self, bytes: &[u8]) -> io::Result<PathBuf> {
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        let new = self.folder.join("new").join(number.to_string());
        let mut file = File::create(&new)?;
        file.write_all(bytes)?;
        // The clock of the file system lags, which would make a piece older than its upload.
        file.set_modified(SystemTime::now())?;
        sync_file(&file)?;
        Ok(new)
    }

    /// Makes the names of all pieces durable that were stored until now. A blob with many pieces needs this
    /// once.
    pub(crate) fn sync_names(&self) -> io::Result<()> {
        let _turn = lock_for_disk(&self.syncing);
        let folders = std::mem::take(&mut *lock(&self.unsynced));
        let synced = folders.iter().try_for_each(|folder| sync_folder(folder));
        if synced.is_err() {
            lock(&self.unsynced).extend(folders);
        }
        synced
    }

    /// Whether a piece is here.
    pub(crate) fn has(&self, hash: &BlobHash) -> bool {
        self.path(hash).is_file()
    }

    /// The bytes of a piece, if it is here.
    pub(crate) fn len_of(&self, hash: &BlobHash) -> Option<u64> {
        self.path(hash).metadata().ok().map(|found| found.len())
    }

    /// Whether a piece is here. If so, it is young again.
    pub(crate) fn renew(&self, hash: &BlobHash) -> bool {
        let _turn = self.turn(hash);
        let file = File::options().append(true).open(self.path(hash));
        file.and_then(|file| file.set_modified(SystemTime::now())).is_ok()
    }

    /// Stores a piece, and returns whether it is new. The caller has computed its hash.
    pub(crate) fn put(&self, hash: &BlobHash, bytes: &[u8]) -> io::Result<bool> {
        if self.renew(hash) && self.get(hash)?.is_some() {
            return Ok(false);
        }
        let (new, path) = (self.stage(bytes)?, self.path(hash));
        let _turn = self.turn(hash);
        let folder = path.parent().unwrap_or(&self.folder);
        if !folder.exists() {
            fs::create_dir_all(folder)?;
            lock(&self.unsynced).insert(self.folder.join("pieces"));
        }
        let is_new = !path.exists();
        fs::rename(&new, &path)?;
        lock(&self.unsynced).insert(folder.to_owned());
        if is_new {
            self.count_bytes(bytes.len() as u64, AtomicU64::fetch_add);
        }
        Ok(is_new)
    }

    /// Reads a piece. One that is damaged or cannot be read is set aside and counts as missing.
    pub(crate) fn get(&self, hash: &BlobHash) -> io::Result<Option<Piece>> {
        let path = self.path(hash);
        let read = || match fs::read(&path).map(Bytes::from) {
            Ok(bytes) => Ok(hash.kind_of(&bytes).map(|is_node| Piece { bytes, is_node })),
            Err(error) if error.kind() == ErrorKind::NotFound => Err(error),
            Err(error) => {
                tracing::error!(target: "net::blobs", %hash, %error, "a piece cannot be read");
                Ok(None)
            }
        };
        let absent = |error: io::Error| match error.kind() {
            ErrorKind::NotFound => Ok(None),
            _ => Err(error),
        };
        match read() {
            Ok(None) => {}
            found => return found.or_else(absent),
        }
        // Another thread may have replaced it meanwhile.
        let _turn = self.turn(hash);
        match read() {
            Ok(None) => {}
            found => return found.or_else(absent),
        }
        tracing::error!(target: "net::blobs", %hash, "a piece is damaged on disk; it is set aside");
        fs::create_dir_all(self.folder.join("bad"))?;
        fs::rename(&path, self.folder.join("bad").join(hash.to_string()))?;
        Ok(None)
    }

    /// Removes pieces that are not `kept` and that were stored up to `limit`, or only counts them. Adds each
    /// removed piece to `removed`, with its bytes, also if it fails later.
    pub(crate) fn sweep(
        &self,
        kept: &HashSet<BlobHash>,
        limit: SystemTime,
        is_dry: bool,
        removed: &mut HashMap<BlobHash, u64>,
    ) -> io::Result<Collected> {
        let mut swept = Collected::default();
        for folder in fs::read_dir(self.folder.join("pieces"))? {
            for file in fs::read_dir(folder?.path())? {
                let file = file?;
                let Ok(hash) = file.file_name().to_string_lossy().parse::<BlobHash>() else {
                    // Not a piece, so not ours to remove.
                    continue;
                };
                if kept.contains(&hash) {
                    continue;
                }
                let _turn = self.turn(&hash);
                // Under the lock: the piece may have been stored again.
                let Ok(found) = file.metadata() else { continue };
                if found.modified()? > limit {
                    continue;
                }
                if !is_dry {
                    fs::remove_file(file.path())?;
                    self.count_bytes(found.len(), AtomicU64::fetch_sub);
                    removed.insert(hash, found.len());
                }
                swept.pieces += 1;
                swept.bytes += found.len();
            }
        }
        Ok(swept)
    }
}
