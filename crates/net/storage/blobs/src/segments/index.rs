//! The index from keys to frames: recent changes in memory, and all others in an LSM tree on disk.
//!
//! Invariant: a damaged index fails every lookup, because a missing entry would let garbage collection delete
//! live data.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Bound::{Excluded, Included};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use net_disk::Disk;
use net_lsm::{Order, Tree, TreeError, TreeOptions};
use net_wire::record;
use net_wire::schema::Wire;

use super::frame::HEAD_BYTES;
use crate::limits::{INDEX_CACHE_BYTES, MAX_SEGMENT_BYTES};

/// The key of the checkpoint's own row. It is below all other keys.
const CHECKPOINT: &[u8] = &[0];

record! {
    /// The newest frame of a key.
    pub struct Entry {
        /// The number of its segment.
        pub segment: u64,
        /// Where the frame begins.
        pub offset: u32,
        /// Bytes of the body.
        pub body_bytes: u32,
        /// The value.
        pub value: Bytes [MAX_SEGMENT_BYTES as usize],
    }
}

impl Entry {
    pub(super) fn body_offset(&self, key: &[u8]) -> u64 {
        u64::from(self.offset) + (HEAD_BYTES + key.len() + self.value.len()) as u64
    }

    pub(super) fn frame_bytes(&self, key: &[u8]) -> u64 {
        self.body_offset(key) + u64::from(self.body_bytes) - u64::from(self.offset)
    }
}

/// Changes that the tree lacks. `None` is a deletion.
type Recent = BTreeMap<Vec<u8>, Option<Entry>>;

/// Many threads may read it, and one at a time may change it.
pub(super) struct Index {
    tree: Tree,
    recent: RwLock<Recent>,
    is_damaged: AtomicBool,
    has_new_damage: AtomicBool,
}

fn is_damage(error: &TreeError) -> bool {
    match error {
        // A changed bit may look like another version, and the index of another version can be built again too.
        TreeError::Damaged { .. } | TreeError::Version(_) => true,
        TreeError::Io { error, .. } => {
            // Linux reports a sector that cannot be read as EIO.
            let is_unreadable = error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error());
            is_unreadable || matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof)
        }
    }
}

fn to_io(error: TreeError) -> io::Error {
    match error {
        TreeError::Io { error, .. } => error,
        TreeError::Damaged { .. } | TreeError::Version(_) => io::Error::other(error),
    }
}

impl Index {
    /// Opens the tree. A tree that is damaged is replaced by an empty one.
    pub(super) fn open(disk: &Arc<dyn Disk>) -> io::Result<Self> {
        let options = TreeOptions {
            cache_bytes: INDEX_CACHE_BYTES,
            file_bytes: 8 << 20,
            level_bytes: 32 << 20,
        };
        let tree = match Tree::open(disk.clone(), options) {
            Err(error) if is_damage(&error) => {
                tracing::error!(target: "net::blobs", %error, "the index of blobs is damaged; building it again");
                Tree::discard(&**disk).and_then(|()| Tree::open(disk.clone(), options))
            }
            opened => opened,
        };
        let tree = tree.and_then(|tree| tree.tidy().map(|()| tree)).map_err(to_io)?;
        let (is_damaged, has_new_damage) = Default::default();
        Ok(Self { tree, recent: RwLock::default(), is_damaged, has_new_damage })
    }

    fn recent(&self) -> RwLockReadGuard<'_, Recent> {
        self.recent.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn recent_mut(&self) -> RwLockWriteGuard<'_, Recent> {
        self.recent.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Acquire)
    }

    pub(super) fn take_new_damage(&self) -> bool {
        self.has_new_damage.swap(false, Ordering::Relaxed)
    }

    /// Notes damage, and returns the error for the caller.
    pub(super) fn damaged(&self, error: &dyn std::fmt::Display) -> io::Error {
        if !self.is_damaged.swap(true, Ordering::AcqRel) {
            tracing::error!(target: "net::blobs", %error, "the index of blobs is damaged; building it again");
            self.has_new_damage.store(true, Ordering::Relaxed);
        }
        io::Error::other("the index of blobs was damaged, and the node is building it again")
    }

    fn fault(&self, error: TreeError) -> io::Error {
        if is_damage(&error) { self.damaged(&error) } else { to_io(error) }
    }

    /// The recent changes, unless the index is damaged. No rebuild begins while they are held.
    fn sound(&self) -> io::Result<RwLockReadGuard<'_, Recent>> {
        let recent = self.recent();
        if self.is_damaged() { Err(self.damaged(&"")) } else { Ok(recent) }
    }

    fn decode(&self, value: Option<&[u8]>) -> io::Result<Entry> {
        let value = Bytes::copy_from_slice(value.unwrap_or_default());
        Entry::from_bytes(value).map_err(|error| self.damaged(&error))
    }

    fn find(&self, recent: &Recent, key: &[u8]) -> io::Result<Option<Entry>> {
        if let Some(entry) = recent.get(key) {
            return Ok(entry.clone());
        }
        let row = self.tree.view().get(key).map_err(|error| self.fault(error))?;
        row.map(|row| self.decode(row.value())).transpose()
    }

    pub(super) fn get(&self, key: &[u8]) -> io::Result<Option<Entry>> {
        self.find(&*self.sound()?, key)
    }

    /// The same while the index is loaded or built.
    pub(super) fn get_so_far(&self, key: &[u8]) -> io::Result<Option<Entry>> {
        self.find(&self.recent(), key)
    }

    pub(super) fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        limit: usize,
    ) -> io::Result<Vec<(Vec<u8>, Entry)>> {
        let recent = self.sound()?;
        let mut new = recent.range::<[u8], _>((Included(from), Excluded(to.max(from)))).peekable();
        let rows = self.tree.view().rows(from, Some(to), Order::Ascending);
        let mut rows = rows.map_err(|error| self.fault(error))?;
        let mut next_row = || rows.next().transpose().map_err(|error| self.fault(error));
        let mut found = Vec::new();
        let mut old = next_row()?;
        while found.len() < limit {
            let old_key = old.as_ref().map(net_lsm::Row::key);
            if let Some((key, entry)) =
                new.next_if(|(key, _)| old_key.is_none_or(|old| key[..] <= *old))
            {
                found.extend(entry.clone().map(|entry| (key.clone(), entry)));
                if old_key != Some(key) {
                    continue;
                }
            } else if let Some(row) = &old {
                if row.value().is_some() {
                    found.push((row.key().to_vec(), self.decode(row.value())?));
                }
            } else {
                break;
            }
            old = next_row()?;
        }
        Ok(found)
    }

    pub(super) fn set(&self, key: &[u8], entry: Option<Entry>) {
        self.recent_mut().insert(key.to_vec(), entry);
    }

    /// Keys that have changed since the last checkpoint.
    pub(super) fn recent_changes(&self) -> usize {
        self.recent().len()
    }

    /// What the last checkpoint has noted.
    pub(super) fn last_checkpoint(&self) -> io::Result<Option<Bytes>> {
        let row = self.tree.view().get(CHECKPOINT).map_err(|error| self.fault(error))?;
        Ok(row.and_then(|row| row.value().map(Bytes::copy_from_slice)))
    }

    /// Moves the recent changes into the tree, together with a note of any size.
    pub(super) fn checkpoint(&self, note: &[u8]) -> io::Result<()> {
        let added = self.tree.add(Bytes::new(), |rows| {
            rows.put(CHECKPOINT, Some(note))?;
            self.recent().iter().try_for_each(|(key, entry)| {
                rows.put(key, entry.as_ref().map(Wire::to_bytes).as_deref())
            })
        });
        added.map_err(to_io)?;
        let _written = std::mem::take(&mut *self.recent_mut());
        Ok(())
    }

    pub(super) fn merge(&self) -> io::Result<()> {
        while self.tree.merge().map_err(|error| self.fault(error))? {}
        self.tree.free_retired();
        Ok(())
    }

    /// Empties a damaged index. It stays damaged for readers until [`Self::set_sound`].
    pub(super) fn clear(&self) -> io::Result<()> {
        self.recent_mut().clear();
        self.tree.replace(Bytes::new(), |_| Ok::<_, TreeError>(())).map(drop).map_err(to_io)
    }

    pub(super) fn set_sound(&self) {
        self.is_damaged.store(false, Ordering::Release);
    }
}
