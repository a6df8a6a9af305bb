//! What a node stores: pieces, and a record of each blob that it keeps. Both are in one [`Segments`], so one
//! sync makes a record durable together with its pieces.
//!
//! This file has the room and the pieces. `records.rs` has the records, and `collect.rs` removes pieces.

use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};

use net_disk::{Disk, DiskUsage, FolderLock, FsDisk, Room, is_full, private_folder, sync_folder};
use net_node::NodeId;
use net_types::lock;
use tokio::sync::Semaphore;

use crate::limits::MAX_PIECE_BYTES;
use crate::pieces::{Piece, Pieces};
use crate::protocol::{BlobResult, Get, Usage};
use crate::record::Record;
use crate::segments::{Seeds, Segments, Sizes};
use crate::shares::{Charge, Refusal, Shares};
use crate::totals::SCRUB;
use crate::uploads::Uploads;
use crate::{BlobError, BlobHash, Pressure, scrub};

/// Calls that work on the disk at the same time. Each may have a piece of 4 MiB in memory.
const MAX_AT_WORK: usize = 32;
/// Time after which a released name is forgotten. A node that was away for longer brings it back.
pub(crate) const RELEASED_MS: u64 = 30 * 24 * 3_600 * 1_000;

/// The pieces and records of this node. Its methods wait for the disk, so tasks call them through
/// [`Store::run`].
pub(crate) struct Store {
    pub(crate) segments: Arc<Segments>,
    pub(crate) pieces: Pieces,
    pub(crate) shares: Shares,
    own: NodeId,
    disk: Arc<dyn Disk>,
    /// Shared by the threads that record blobs. A collection has it alone while it begins.
    pub(crate) turn: RwLock<()>,
    /// Held by the collection that runs.
    pub(crate) collecting: Mutex<()>,
    at_work: Arc<Semaphore>,
    capacity_bytes: Option<u64>,
    room: Option<Room>,
    pub(crate) overflows: bool,
    pressure: Mutex<Pressure>,
    pub(crate) moved: Moved,
    pub(crate) uploads: Uploads,
    pub(crate) scrub: scrub::Control,
    _lock: FolderLock,
}

/// Blobs that have moved to other nodes.
#[derive(Debug, Default)]
pub(crate) struct Moved {
    pub(crate) blobs: AtomicU64,
    pub(crate) bytes: AtomicU64,
}

/// The wall clock, Unix milliseconds.
pub(crate) fn unix_ms() -> u64 {
    net_node::wall_clock().0
}

impl Store {
    pub(crate) fn open(
        own: NodeId,
        folder: &Path,
        capacity_bytes: Option<u64>,
        room: Option<Room>,
        overflows: bool,
    ) -> io::Result<Self> {
        private_folder(folder)?;
        if folder.join("records").read_dir().is_ok_and(|mut files| files.next().is_some()) {
            return Err(io::Error::other(
                "an earlier version has written this folder, with a file for each piece. Read the blobs with that \
                 version, or move the folder away on one node at a time, and wait for its new copies",
            ));
        }
        let lock = FolderLock::acquire(folder).map_err(io::Error::other)?;
        folder.parent().filter(|parent| parent.is_dir()).map_or(Ok(()), sync_folder)?;
        let disk: Arc<dyn Disk> = Arc::new(FsDisk::open(folder)?);
        let sizes = Sizes::on(disk.usage()?.total_bytes.min(capacity_bytes.unwrap_or(u64::MAX)));
        let seeds = Seeds { salt: RandomState::new().hash_one(()), first_number: unix_ms() };
        let segments = Arc::new(Segments::open(disk.clone(), sizes, seeds)?);
        // If the index is damaged there, the node starts without it and builds the index again.
        let scrubbed = segments.get(SCRUB).ok().flatten();
        let store = Self {
            shares: Shares::new(
                segments.totals(|all| all.shares.clone()),
                room.clone().unwrap_or_default(),
            ),
            pieces: Pieces::new(segments.clone()),
            segments,
            own,
            disk,
            turn: RwLock::new(()),
            collecting: Mutex::new(()),
            at_work: Arc::new(Semaphore::new(MAX_AT_WORK)),
            capacity_bytes,
            room,
            overflows,
            pressure: Mutex::default(),
            moved: Moved::default(),
            uploads: Uploads::default(),
            scrub: scrub::Control::of(scrubbed.as_ref().map(|entry| &entry.value[..])),
            _lock: lock,
        };
        store.report_bytes();
        Ok(store)
    }

    /// Tells the room what the pieces take.
    pub(crate) fn report_bytes(&self) {
        if let Some(room) = &self.room {
            self.segments.totals(|all| room.blob_bytes().store(all.disk_bytes, Ordering::Relaxed));
        }
    }

    fn piece_bytes(&self) -> u64 {
        self.segments.totals(|all| all.piece_bytes)
    }

    /// Does work that waits for the disk on a thread of its own.
    pub(crate) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> BlobResult<T> + Send + 'static,
    ) -> BlobResult<T> {
        let closed = |error: tokio::sync::AcquireError| BlobError::Storage(error.to_string());
        let turn = self.at_work.clone().acquire_owned().await.map_err(closed)?;
        let store = self.clone();
        let done = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            work(&store)
        });
        let done = done.await.unwrap_or_else(|error| Err(BlobError::Storage(error.to_string())));
        if self.segments.take_due() {
            self.tend();
        }
        done
    }

    /// The result of work on the disk, for callers.
    pub(crate) fn checked<T>(&self, result: io::Result<T>) -> BlobResult<T> {
        result.map_err(|error| self.fault(&error))
    }

    fn fault(&self, error: &io::Error) -> BlobError {
        match is_full(error) {
            true => BlobError::DiskFull(self.own.to_string()),
            false => BlobError::Storage(format!("node {}: {error}", self.own)),
        }
    }

    /// The disk without the room of the database.
    fn disk_usage(&self) -> io::Result<DiskUsage> {
        let disk = self.disk.usage()?;
        Ok(self.room.as_ref().map_or(disk, |room| room.for_files(disk)))
    }

    /// Bytes that are free for blobs, and all that they may use.
    fn room(&self) -> BlobResult<(u64, u64)> {
        let DiskUsage { total_bytes, available_bytes, .. } =
            self.disk_usage().map_err(|error| self.fault(&error))?;
        let Some(capacity) = self.capacity_bytes else {
            return Ok((available_bytes, total_bytes));
        };
        Ok((capacity.saturating_sub(self.piece_bytes()).min(available_bytes), capacity))
    }

    /// Bytes of further pieces that fit.
    fn free_bytes(&self) -> io::Result<u64> {
        let used = self.piece_bytes();
        let left = self.capacity_bytes.map_or(u64::MAX, |capacity| capacity.saturating_sub(used));
        Ok(self.disk_usage()?.spare_bytes().min(left))
    }

    /// Bytes that teams may still use. They leave a reserve.
    fn free_for_teams(&self) -> io::Result<u64> {
        Ok(self.shares.room.for_teams(self.free_bytes()?, self.piece_bytes()))
    }

    fn refused(&self, charge: &Charge, refusal: Refusal) -> BlobError {
        match refusal {
            Refusal::Share { used_bytes, free_bytes } => {
                let (team, node) = (charge.team.clone(), self.own.to_string());
                BlobError::ShareFull { team, node, used_bytes, free_bytes }
            }
            Refusal::Disk(error) => self.fault(&error),
        }
    }

    /// Fails if a team is above its share.
    pub(crate) fn check_share(&self, charge: &Charge) -> BlobResult<()> {
        let checked = self.shares.check(charge, || self.free_for_teams());
        checked.map_err(|refusal| self.refused(charge, refusal))
    }

    /// How full the room is now.
    pub(crate) fn pressure(&self) -> BlobResult<Pressure> {
        let (free, all) = self.room()?;
        let mut pressure = lock(&self.pressure);
        *pressure = pressure.next(all.saturating_sub(free), all);
        Ok(*pressure)
    }

    pub(crate) fn get(&self, hash: &BlobHash) -> BlobResult<Option<Piece>> {
        self.pieces.get(hash).map_err(|error| self.fault(&error))
    }

    /// A piece for a reader of a blob. If the piece is damaged, the copy of the blob no longer counts.
    pub(crate) fn read(&self, Get { blob, piece, .. }: Get) -> BlobResult<Option<Piece>> {
        let found = self.get(&piece)?;
        // A reader may name any blob, so the blob's own tree decides.
        if found.is_none()
            && let Some(record) = self.record(&blob)?.filter(Record::is_copy)
            && !self.is_whole(&record)?
        {
            self.note_damage(&blob)?;
        }
        Ok(found)
    }

    /// Stores a piece, and returns its hash. All pieces reach the disk here, from clients and from other nodes.
    pub(crate) fn put(
        &self,
        bytes: &[u8],
        is_node: bool,
        charge: Option<&Charge>,
    ) -> BlobResult<BlobHash> {
        if bytes.len() > MAX_PIECE_BYTES {
            return Err(BlobError::Invalid(format!("a piece has {MAX_PIECE_BYTES} bytes at most")));
        }
        let len = bytes.len() as u64;
        if len > self.free_bytes().map_err(|error| self.fault(&error))? {
            return Err(self.fault(&ErrorKind::StorageFull.into()));
        }
        let hash = BlobHash::of(bytes, is_node);
        let is_stored = self.checked(self.pieces.is_stored(&hash))?;
        let stored = match charge.filter(|_| !is_stored) {
            None => self.checked(self.pieces.put(&hash, bytes, None)).map(drop),
            Some(charge) => {
                let stored =
                    self.shares.put(charge, &self.pieces, (&hash, bytes), || self.free_for_teams());
                stored.map_err(|refusal| self.refused(charge, refusal))
            }
        };
        self.report_bytes();
        stored.map(|()| hash)
    }

    /// Which of the pieces are here and sound. They are as young as new ones then.
    pub(crate) fn have(&self, pieces: &[BlobHash]) -> BlobResult<Vec<bool>> {
        let has = |piece| self.pieces.renew(piece).and_then(|()| self.pieces.get(piece));
        pieces.iter().map(|piece| Ok(self.checked(has(piece))?.is_some())).collect()
    }

    pub(crate) fn usage(&self) -> BlobResult<Usage> {
        if self.segments.is_damaged() {
            // The sums are incomplete meanwhile. The index explains that.
            self.checked(self.segments.get(SCRUB))?;
        }
        let (free_bytes, disk_bytes) = self.room()?;
        let pressure = self.pressure()?;
        let for_teams = self.free_for_teams().map_err(|error| self.fault(&error))?;
        let has_full_share = self.shares.is_any_full(for_teams);
        let (blobs, bytes) = self.segments.totals(|all| (all.blobs, all.blob_bytes));
        Ok(Usage {
            blobs,
            bytes,
            free_bytes,
            disk_bytes,
            pressure,
            overflows: self.overflows,
            moved_blobs: self.moved.blobs.load(Ordering::Relaxed),
            moved_bytes: self.moved.bytes.load(Ordering::Relaxed),
            has_full_share,
            damaged_blobs: self.damaged_blobs(),
            scrub: self.scrub.status(),
        })
    }
}
