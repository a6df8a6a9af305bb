//! A disk cache for pieces that this node has read from other nodes, with one file per piece.
//!
//! The files are encrypted with a key that only this process has. So they need no sync, are deleted at startup,
//! and leak nothing on a node that encrypts its pieces.
//!
//! Invariants:
//! - A cached piece does not count as a copy, and is never served to other nodes.
//! - A scan does not evict pieces that were read twice (CLOCK-Pro, Jiang and others 2005).

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::{fs, io};

use bytes::Bytes;
use net_types::lock_for_disk;
use quick_cache::unsync::{Cache as Map, DefaultLifecycle};
use quick_cache::{DefaultHashBuilder, OptionsBuilder, Weighter};

use crate::BlobHash;
use crate::cipher::Cipher;

/// A smaller piece counts as so many bytes, which limits the files and their entries in memory.
const LEAST_BYTES: u64 = 16 << 10;
/// The part of the cache for pieces that were read twice. The rest lets the second read of a new blob hit.
const HOT_PART: f64 = 0.5;
/// Released blobs that one pass over the entries removes.
const RELEASED_BATCH: usize = 1_024;

/// The blob and the piece.
type Key = (BlobHash, BlobHash);

/// A file, which is deleted with its last user.
struct Cached {
    path: PathBuf,
    bytes: u64,
    stored_ms: u64,
}

impl Drop for Cached {
    fn drop(&mut self) {
        // The next start tries again.
        let _ = fs::remove_file(&self.path);
    }
}

#[derive(Clone)]
struct Weight;

impl Weighter<Key, Arc<Cached>> for Weight {
    fn weight(&self, _: &Key, cached: &Arc<Cached>) -> u64 {
        cached.bytes.max(LEAST_BYTES)
    }
}

struct Entries {
    map: Map<Key, Arc<Cached>, Weight>,
    released: HashSet<BlobHash>,
}

impl Entries {
    fn remove_released(&mut self) {
        let released = std::mem::take(&mut self.released);
        if !released.is_empty() {
            self.map.retain(|(blob, _), _| !released.contains(blob));
        }
    }
}

/// The cache. Its methods wait for the disk.
pub(crate) struct Cache {
    folder: PathBuf,
    capacity_bytes: u64,
    cipher: Cipher,
    entries: Mutex<Entries>,
    next_file: AtomicU64,
    /// Reads that the cache has answered, and the other reads of pieces that this node does not store.
    pub(crate) hits: AtomicU64,
    pub(crate) misses: AtomicU64,
}

impl Cache {
    /// An empty cache in a folder, which is created when the first piece comes.
    pub(crate) fn open(folder: PathBuf, capacity_bytes: u64) -> io::Result<Self> {
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        let options = OptionsBuilder::new()
            .estimated_items_capacity((capacity_bytes >> 20).clamp(64, 1 << 20) as usize)
            .weight_capacity(capacity_bytes)
            .hot_allocation(HOT_PART)
            .build()
            .map_err(io::Error::other)?;
        let hasher = DefaultHashBuilder::default();
        let lifecycle = DefaultLifecycle::default();
        let map = Map::with_options(options, Weight, hasher, lifecycle);
        let entries = Mutex::new(Entries { map, released: HashSet::new() });
        let (next_file, hits, misses) = Default::default();
        let cipher = Cipher::random()?;
        Ok(Self { folder, capacity_bytes, cipher, entries, next_file, hits, misses })
    }

    pub(crate) fn get(&self, blob: BlobHash, piece: BlobHash) -> Option<Bytes> {
        let entries = lock_for_disk(&self.entries);
        let cached = entries.map.get(&(blob, piece)).filter(|_| !entries.released.contains(&blob));
        let cached = cached.cloned();
        drop(entries);
        let sealed = cached.and_then(|cached| fs::read(&cached.path).ok());
        let bytes = sealed.and_then(|sealed| self.cipher.open(&piece.0, sealed));
        (if bytes.is_some() { &self.hits } else { &self.misses }).fetch_add(1, Ordering::Relaxed);
        bytes.map(Bytes::from)
    }

    pub(crate) fn put(&self, key: Key, bytes: &[u8], now_ms: u64) -> io::Result<()> {
        if (bytes.len() as u64).max(LEAST_BYTES) > self.capacity_bytes {
            return Ok(());
        }
        let sealed = self.cipher.seal(&key.1.0, bytes)?;
        let path = self.folder.join(self.next_file.fetch_add(1, Ordering::Relaxed).to_string());
        let cached = Cached { path, bytes: sealed.len() as u64, stored_ms: now_ms };
        fs::create_dir_all(&self.folder)?;
        fs::write(&cached.path, sealed)?;
        let mut entries = lock_for_disk(&self.entries);
        if entries.released.contains(&key.0) {
            entries.remove_released();
        }
        entries.map.insert(key, Arc::new(cached));
        Ok(())
    }

    /// Forgets the pieces of a blob. Their files leave with the next [`Self::bytes`] at the latest.
    pub(crate) fn release(&self, blob: BlobHash) {
        let mut entries = lock_for_disk(&self.entries);
        entries.released.insert(blob);
        if entries.released.len() >= RELEASED_BATCH {
            entries.remove_released();
        }
    }

    /// Removes the pieces that came up to a time, Unix milliseconds.
    pub(crate) fn expire(&self, until_ms: u64) {
        lock_for_disk(&self.entries).map.retain(|_, cached| cached.stored_ms > until_ms);
    }

    /// What the pieces take.
    pub(crate) fn bytes(&self) -> u64 {
        let mut entries = lock_for_disk(&self.entries);
        entries.remove_released();
        entries.map.weight()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const PIECES: u64 = 100;

    /// Reads pieces of a blob as a node does, and returns the hits.
    fn read(cache: &Cache, blob: u8, pieces: u64) -> usize {
        let hits = |piece: &u64| {
            let key = (BlobHash([blob; 32]), BlobHash::of(&piece.to_le_bytes(), false));
            let found = cache.get(key.0, key.1);
            assert!(found.as_ref().is_none_or(|bytes| bytes[..] == key.1.0));
            found.is_some() || cache.put(key, &key.1.0, 5).is_err()
        };
        (0..pieces).filter(hits).count()
    }

    #[test]
    fn a_scan_evicts_no_hot_pieces_and_the_files_stay_within_the_limit() {
        let folder = tempfile::tempdir().unwrap();
        let cache = Cache::open(folder.path().join("c"), PIECES * LEAST_BYTES).unwrap();
        read(&cache, 1, 3 * PIECES);
        assert_eq!([0, 1].map(|_| read(&cache, 2, 30)), [0, 30]);
        read(&cache, 3, 5 * PIECES);
        assert_eq!(read(&cache, 2, 30), 30);
        assert!(folder.path().join("c").read_dir().unwrap().count() <= PIECES as usize);
    }

    #[test]
    fn released_and_old_pieces_leave_the_disk() {
        let folder = tempfile::tempdir().unwrap();
        let cache = Cache::open(folder.path().join("c"), PIECES * LEAST_BYTES).unwrap();
        let files = || (cache.bytes(), folder.path().join("c").read_dir().unwrap().count());
        assert_eq!(read(&cache, 1, 3) + read(&cache, 2, 1), 0);
        cache.release(BlobHash([1; 32]));
        cache.expire(4);
        assert_eq!(files(), (LEAST_BYTES, 1));
        cache.expire(5);
        assert_eq!(files(), (0, 0));
    }
}
