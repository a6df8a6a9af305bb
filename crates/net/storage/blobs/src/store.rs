//! A node's local blob store: the pieces, and a record for each blob. Both are in one [`Segments`], so one sync
//! makes a record durable together with its pieces.
//!
//! This file handles disk space and pieces. `records.rs` handles the records, and `collect.rs` deletes pieces.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

use bytes::Bytes;
use net_disk::{
    Disk, DiskQuotas, DiskUsage, FolderLock, FsDisk, is_full, private_folder, sync_folder,
};
use net_node::NodeId;
use net_types::{lock, lock_for_disk};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;

use crate::cache::Cache;
use crate::erasure::is_shard;
use crate::limits::{DEFAULT_CACHE_BYTES, MAX_PIECE_BYTES};
use crate::mover::Moves;
use crate::pieces::{Body, Piece, Pieces, Space, Written};
use crate::policy::Policies;
use crate::protocol::{BlobResult, Get, Holding, Usage};
use crate::quotas::{Charge, Refusal, TeamQuotas};
use crate::record::Record;
use crate::segments::{Seeds, Segments, Sizes};
use crate::totals::{POLICIES, SCRUB};
use crate::uploads::Uploads;
use crate::{BlobError, BlobHash, Pressure, StorageOptions, compress, scrub};

/// Maximum number of calls that work on the disk at the same time. Each may have a piece of 4 MiB in memory.
const MAX_DISK_CALLS: usize = 32;
/// Time after which a released name is forgotten. A node that was away for longer brings it back.
pub(crate) const RELEASED_MS: u64 = 30 * 24 * 3_600 * 1_000;

/// The pieces and records of this node. Its methods wait for the disk, so tasks call them through
/// [`Store::run`].
pub(crate) struct Store {
    pub(crate) segments: Arc<Segments>,
    pub(crate) pieces: Pieces,
    pub(crate) quotas: TeamQuotas,
    pub(crate) own: NodeId,
    disk: Arc<dyn Disk>,
    /// Shared by the threads that record blobs. A collection has it alone while it begins.
    pub(crate) collect_lock: RwLock<()>,
    /// Held by the collection that runs.
    pub(crate) collecting: Mutex<()>,
    at_work: Arc<Semaphore>,
    capacity_bytes: Option<u64>,
    disk_quotas: Option<DiskQuotas>,
    is_passing: bool,
    compresses: bool,
    pub(crate) retention: Duration,
    pressure: Mutex<Pressure>,
    pub(crate) moves: Moves,
    pub(crate) cache: Cache,
    /// Copies and shards that were missing after the last look of the repair.
    pub(crate) missing_copies: Mutex<Option<u64>>,
    /// Blobs that had too few shards then.
    pub(crate) unreadable_blobs: AtomicU64,
    /// Why the cold tier cannot be used.
    pub(crate) cold_fault: Mutex<Option<String>>,
    policies: Mutex<Arc<Policies>>,
    changing_policies: Mutex<()>,
    pub(crate) uploads: Uploads,
    pub(crate) scrub: Arc<net_scrub::Control<scrub::Position>>,
    _lock: FolderLock,
}

/// The wall clock, Unix milliseconds.
pub(crate) fn unix_ms() -> u64 {
    net_node::wall_clock().0
}

impl Store {
    pub(crate) fn open(own: NodeId, folder: &Path, options: &StorageOptions) -> io::Result<Self> {
        let capacity_bytes = options.capacity_bytes;
        let disk_quotas = options.disk_quotas.clone();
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
        let total_bytes = disk.usage()?.total_bytes.min(capacity_bytes.unwrap_or(u64::MAX));
        let sizes = Sizes::on(total_bytes);
        let cache_bytes = options.cache_bytes.unwrap_or(DEFAULT_CACHE_BYTES.min(total_bytes / 20));
        let seeds = Seeds { salt: RandomState::new().hash_one(()), first_number: unix_ms() };
        let segments = Arc::new(Segments::open(disk.clone(), sizes, seeds)?);
        let store = Self {
            quotas: TeamQuotas::new(
                segments.totals(|all| all.quota_bytes.clone()),
                disk_quotas.clone().unwrap_or_default(),
            ),
            pieces: Pieces::new(segments.clone(), options.retention),
            scrub: scrub::control(&segments),
            segments,
            own,
            disk,
            collect_lock: RwLock::new(()),
            collecting: Mutex::new(()),
            at_work: Arc::new(Semaphore::new(MAX_DISK_CALLS)),
            capacity_bytes,
            disk_quotas,
            is_passing: !options.is_steady,
            compresses: options.compresses,
            retention: options.retention,
            pressure: Mutex::default(),
            moves: Moves::default(),
            cache: Cache::open(folder.join("cache"), cache_bytes)?,
            missing_copies: Mutex::default(),
            unreadable_blobs: AtomicU64::new(0),
            cold_fault: Mutex::default(),
            policies: Mutex::default(),
            changing_policies: Mutex::default(),
            uploads: Uploads::default(),
            _lock: lock,
        };
        *net_types::lock(&store.policies) = Arc::new(store.saved(POLICIES));
        store.report_bytes();
        Ok(store)
    }

    /// Reports the size of the pieces to the disk's quotas.
    pub(crate) fn report_bytes(&self) {
        if let Some(disk_quotas) = &self.disk_quotas {
            self.segments
                .totals(|all| disk_quotas.blob_bytes().store(all.disk_bytes, Ordering::Relaxed));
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
        let permit = self.at_work.clone().acquire_owned().await.map_err(closed)?;
        let store = self.clone();
        let done = net_task::spawn_blocking(move || {
            let _permit = permit;
            work(&store)
        });
        let done = done.await.unwrap_or_else(|error| Err(BlobError::Storage(error.to_string())));
        if self.segments.take_due() {
            self.maintain();
        }
        done
    }

    /// The result of work on the disk, for callers.
    pub(crate) fn checked<T>(&self, result: io::Result<T>) -> BlobResult<T> {
        result.map_err(|error| self.fault(&error))
    }

    fn fault(&self, error: &io::Error) -> BlobError {
        if is_full(error) {
            BlobError::DiskFull(self.own.to_string())
        } else {
            BlobError::Storage(format!("node {}: {error}", self.own))
        }
    }

    /// The disk without the space of the database.
    fn disk_usage(&self) -> io::Result<DiskUsage> {
        let disk = self.disk.usage()?;
        Ok(self.disk_quotas.as_ref().map_or(disk, |disk_quotas| disk_quotas.for_files(disk)))
    }

    /// Bytes that are free for blobs, and all that they may use.
    fn disk_space(&self) -> BlobResult<(u64, u64)> {
        let DiskUsage { total_bytes, available_bytes, .. } =
            self.disk_usage().map_err(|error| self.fault(&error))?;
        let Some(capacity) = self.capacity_bytes else {
            return Ok((available_bytes, total_bytes));
        };
        Ok((capacity.saturating_sub(self.piece_bytes()).min(available_bytes), capacity))
    }

    /// Bytes of further pieces that fit.
    pub(crate) fn free_bytes(&self) -> io::Result<u64> {
        let used = self.piece_bytes();
        let left = self.capacity_bytes.map_or(u64::MAX, |capacity| capacity.saturating_sub(used));
        Ok(self.disk_usage()?.spare_bytes().min(left))
    }

    /// Bytes that teams may still use. They leave a reserve.
    fn free_for_teams(&self) -> io::Result<u64> {
        Ok(self.quotas.disk_quotas.for_teams(self.free_bytes()?, self.piece_bytes()))
    }

    fn refused(&self, charge: &Charge, refusal: Refusal) -> BlobError {
        match refusal {
            Refusal::Quota(over) => BlobError::over_quota(over, &charge.team, self.own),
            Refusal::Disk(error) => self.fault(&error),
        }
    }

    /// Fails if a team is above its quota.
    pub(crate) fn check_quota(&self, charge: &Charge) -> BlobResult<()> {
        let checked = self.quotas.check(charge, || self.free_for_teams());
        checked.map_err(|refusal| self.refused(charge, refusal))
    }

    /// How full the disk is now.
    pub(crate) fn pressure(&self) -> BlobResult<Pressure> {
        let (free, all) = self.disk_space()?;
        let mut pressure = lock(&self.pressure);
        *pressure = pressure.next(all.saturating_sub(free), all);
        Ok(*pressure)
    }

    pub(crate) fn get(&self, hash: &BlobHash) -> BlobResult<Option<Piece>> {
        self.pieces.get(hash).map_err(|error| self.fault(&error))
    }

    /// A piece, or the shard of it that is asked for. A node of a tree has no shards.
    pub(crate) fn piece_or_shard(
        &self,
        Get { piece, shard, .. }: Get,
    ) -> BlobResult<Option<Bytes>> {
        if let Some(shard) = shard
            && let Some(stored) = self.get(&shard.key(&piece))?
        {
            return Ok(Some(stored.bytes));
        }
        match (self.get(&piece)?, shard) {
            (Some(Piece { bytes, is_node: false }), Some(shard)) => {
                shard.of(&piece, &bytes).map(Some)
            }
            (whole, _) => Ok(whole.map(|whole| whole.bytes)),
        }
    }

    /// The same for a reader of a blob. If the piece is damaged, the copy of the blob no longer counts.
    pub(crate) fn read(&self, get: Get) -> BlobResult<Option<Bytes>> {
        let found = self.piece_or_shard(get)?;
        let should_have =
            |it: &Record| it.is_copy() && it.shard.is_none_or(|_| it.shard == get.shard);
        // A reader may name any blob, so the blob's own tree decides.
        if found.is_none()
            && let Some(record) = self.record(&get.blob)?.filter(should_have)
            && !self.is_whole(&record)?
        {
            self.note_damage(&get.blob)?;
        }
        Ok(found)
    }

    /// What this node has of a blob. Pieces that no name keeps yet, or keeps any more, can be read too.
    pub(crate) fn holding(&self, blob: &BlobHash) -> BlobResult<Option<Holding>> {
        match self.record(blob)?.filter(|record| record.wanted() > 0) {
            Some(record) => Ok(Some(Holding { shard: record.shard })),
            None => Ok(self.checked(self.pieces.has(blob))?.then_some(Holding { shard: None })),
        }
    }

    /// Caches a piece that came from another node, unless space is low.
    pub(crate) fn cache_piece(&self, get: Get, bytes: &[u8]) -> BlobResult<()> {
        let (free_bytes, disk_bytes) = self.disk_space()?;
        if (Usage { free_bytes, disk_bytes, ..Usage::default() }).is_short() {
            Ok(())
        } else {
            self.checked(self.cache.put((get.blob, get.piece), bytes, unix_ms()))
        }
    }

    /// Stores a piece from another node, or the shard of it that `get` names.
    pub(crate) fn put_copy(
        &self,
        get: Get,
        bytes: &[u8],
        charge: Option<&Charge>,
    ) -> BlobResult<()> {
        let Get { piece, shard, .. } = get;
        match shard {
            Some(shard) if is_shard(&shard.key(&piece), bytes) => {
                self.put_as(shard.key(&piece), bytes, charge)
            }
            Some(shard) if piece.kind_of(bytes) == Some(false) => {
                self.put_as(shard.key(&piece), &shard.of(&piece, bytes)?, charge)
            }
            // The caller has checked the hash.
            Some(_) | None => self.put_as(piece, bytes, charge),
        }
    }

    /// Stores a piece, and returns its hash.
    pub(crate) fn put(
        &self,
        bytes: &[u8],
        is_node: bool,
        charge: Option<&Charge>,
    ) -> BlobResult<BlobHash> {
        let hash = BlobHash::of(bytes, is_node);
        self.put_as(hash, bytes, charge).map(|()| hash)
    }

    /// All pieces and shards reach the disk here, from clients and from other nodes.
    fn put_as(&self, hash: BlobHash, bytes: &[u8], charge: Option<&Charge>) -> BlobResult<()> {
        if bytes.len() > MAX_PIECE_BYTES {
            return Err(BlobError::Invalid(format!("a piece has {MAX_PIECE_BYTES} bytes at most")));
        }
        let frame = self.compresses.then(|| compress(bytes)).flatten();
        let body =
            Body { bytes: frame.as_deref().unwrap_or(bytes), is_compressed: frame.is_some() };
        let len = body.bytes.len() as u64;
        if len > self.free_bytes().map_err(|error| self.fault(&error))? {
            return Err(self.fault(&ErrorKind::StorageFull.into()));
        }
        let is_stored = self.checked(self.pieces.is_stored(&hash))?;
        let stored = match charge.filter(|_| !is_stored) {
            None => self.checked(self.pieces.put(&hash, body, None)),
            Some(charge) => {
                let stored =
                    self.quotas.put(charge, &self.pieces, (&hash, body), || self.free_for_teams());
                stored.map_err(|refusal| self.refused(charge, refusal))
            }
        };
        if let Ok(Written::Over(Space { bytes: old_len, quota_id: Some(id) })) = stored {
            self.quotas.resize(id, old_len, len);
        }
        self.report_bytes();
        stored.map(drop)
    }

    /// Which of the pieces are here and sound, a node with all that is below it. They are as young as new ones
    /// then.
    pub(crate) fn have(&self, pieces: &[BlobHash]) -> BlobResult<Vec<bool>> {
        let has = |hash: &BlobHash| {
            self.checked(self.pieces.renew(hash))?;
            let is_whole = || self.is_whole(&Record::new(*hash, 0, BTreeMap::new())) == Ok(true);
            Ok(self.get(hash)?.is_some_and(|piece| !piece.is_node || is_whole()))
        };
        pieces.iter().map(has).collect()
    }

    /// A value that [`Store::save`] has written; the default if there is none, or while the index is damaged.
    pub(crate) fn saved<T: DeserializeOwned + Default>(&self, key: &[u8]) -> T {
        let entry = self.segments.get(key).ok().flatten();
        entry.and_then(|entry| serde_json::from_slice(&entry.value).ok()).unwrap_or_default()
    }

    /// Writes a value durably.
    pub(crate) fn save(&self, key: &[u8], value: &impl Serialize) -> BlobResult<()> {
        let value = serde_json::to_vec(value).map_err(io::Error::from)?;
        self.checked(self.segments.set(key, &value, &[]))?;
        self.sync()
    }

    pub(crate) fn policies(&self) -> Arc<Policies> {
        lock(&self.policies).clone()
    }

    /// Changes the policies, and returns them.
    pub(crate) fn change_policies(
        &self,
        change: impl FnOnce(&mut Policies) -> BlobResult<()>,
    ) -> BlobResult<Policies> {
        let _guard = lock_for_disk(&self.changing_policies);
        let before = self.policies();
        let mut now = Policies::clone(&self.policies());
        change(&mut now)?;
        if now != *before {
            self.save(POLICIES, &now)?;
            *lock(&self.policies) = Arc::new(now.clone());
        }
        Ok(now)
    }

    /// Takes over the policies of another node.
    pub(crate) fn merge_policies(&self, theirs: &Policies) -> BlobResult<Policies> {
        self.change_policies(|all| {
            all.merge(theirs);
            Ok(())
        })
    }

    pub(crate) fn usage(&self) -> BlobResult<Usage> {
        if self.segments.is_damaged() {
            // The sums are incomplete meanwhile. The index explains that.
            self.checked(self.segments.get(SCRUB))?;
        }
        let (free_bytes, disk_bytes) = self.disk_space()?;
        let pressure = self.pressure()?;
        let for_teams = self.free_for_teams().map_err(|error| self.fault(&error))?;
        let has_full_quota = self.quotas.is_any_full(for_teams);
        let (blobs, bytes) = self.segments.totals(|all| (all.blobs, all.blob_bytes));
        let cache_bytes = self.cache.bytes();
        let policies = self.policies().digest();
        let missing_copies = *lock(&self.missing_copies);
        Ok(Usage {
            blobs,
            bytes,
            plain_bytes: self.segments.totals(|all| all.plain_bytes),
            free_bytes,
            disk_bytes,
            pressure,
            moved_blobs: self.moves.blobs.load(Ordering::Relaxed),
            moved_bytes: self.moves.bytes.load(Ordering::Relaxed),
            moving_blobs: self.moves.waiting.load(Ordering::Relaxed),
            piece_bytes: self.piece_bytes(),
            cache_bytes,
            has_cold_fault: lock(&self.cold_fault).is_some(),
            missing_copies,
            is_passing: self.is_passing,
            policies,
            has_full_quota,
            damaged_blobs: self.damaged_blobs(),
            scrub: self.scrub.status(),
        })
    }
}
