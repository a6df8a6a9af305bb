//! What a node stores: pieces, and a record of each blob that it keeps.
//!
//! ```text
//! DIR/records/HASH.json    see the record's type; pieces are in folders beside it
//! ```
//!
//! Invariants: a blob is recorded only while all its pieces are here; a collection and a new record never
//! overlap, so that what a recorded blob needs is never removed.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use net_disk::{Disk, DiskUsage, FolderLock, FsDisk, Room, is_full, private_folder, sync_folder};
use net_node::NodeId;
use net_types::lock;
use tokio::sync::Semaphore;

use crate::limits::{MAX_BLOB_DEPTH, MAX_PIECE_BYTES};
use crate::pieces::{Piece, Pieces};
use crate::protocol::{BlobResult, Collect, Collected, PAGE, Release, Usage};
use crate::record::{Name, Record};
use crate::shares::{Charge, Refusal, Shares};
use crate::tree::{Node, NodeKind};
use crate::uploads::Uploads;
use crate::{BlobError, BlobHash, Pressure};

/// Pieces that are read and written at the same time; each has up to 4 MiB of memory.
const MAX_AT_WORK: usize = 16;
/// Missing pieces that one look at a blob finds.
const MAX_MISSING: usize = 65_536;
/// Time after which a released name is forgotten. A node that was away for longer brings it back.
const RELEASED_MS: u64 = 30 * 24 * 3_600 * 1_000;

/// The pieces and records of this node.
pub(crate) struct Store {
    pieces: Pieces,
    shares: Shares,
    own: NodeId,
    disk: FsDisk,
    folder: PathBuf,
    records: Mutex<BTreeMap<BlobHash, Record>>,
    /// Shared by those who record blobs; a collection has it alone.
    turn: RwLock<()>,
    at_work: Arc<Semaphore>,
    capacity_bytes: Option<u64>,
    room: Option<Room>,
    pub(crate) overflows: bool,
    pressure: Mutex<Pressure>,
    pub(crate) moved: Moved,
    pub(crate) uploads: Uploads,
    _lock: FolderLock,
}

/// Whether a blob is recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kept {
    /// These of its pieces are missing, so it is not.
    Missing(Vec<BlobHash>),
    /// It is, and was before.
    Before,
    /// It is, and was not before.
    Now,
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

/// Reads a record. If its file is damaged, its blob is kept by the name `recovered`; other nodes know its
/// former names.
fn load(path: &Path, pieces: &Pieces) -> io::Result<Option<Record>> {
    let error = match serde_json::from_slice::<Record>(&fs::read(path)?) {
        Ok(record) => return Ok(Some(record)),
        Err(error) => error,
    };
    let hash = path.file_stem().and_then(|name| name.to_str()?.parse::<BlobHash>().ok());
    tracing::error!(target: "net::blobs", path = %path.display(), %error, "a record is damaged");
    let Some((hash, root)) = hash.and_then(|hash| Some((hash, pieces.get(&hash).ok()??))) else {
        return Ok(None);
    };
    let node = root.node().ok().flatten();
    Ok(Some(Record {
        hash,
        bytes: node.as_ref().map_or(root.bytes.len() as u64, Node::bytes),
        is_folder: node.is_some_and(|node| node.kind == NodeKind::Folder),
        is_data: !root.is_node,
        names: BTreeMap::from([("recovered".to_owned(), Name { replicas: 1, changed_ms: 0 })]),
        team: None,
    }))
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
        fs::create_dir_all(folder.join("records"))?;
        let lock = FolderLock::acquire(folder).map_err(io::Error::other)?;
        let disk_bytes = room.as_ref().map(|room| room.blob_bytes().clone());
        let pieces = Pieces::open(folder, capacity_bytes.is_some(), disk_bytes)?;
        let mut records = BTreeMap::new();
        for file in fs::read_dir(folder.join("records"))? {
            let path = file?.path();
            if let Some(record) = load(&path, &pieces)? {
                records.insert(record.hash, record);
            }
        }
        Ok(Self {
            shares: Shares::open(folder, &pieces, room.clone().unwrap_or_default())?,
            pieces,
            own,
            disk: FsDisk::open(folder)?,
            folder: folder.to_owned(),
            records: Mutex::new(records),
            turn: RwLock::new(()),
            at_work: Arc::new(Semaphore::new(MAX_AT_WORK)),
            capacity_bytes,
            room,
            overflows,
            pressure: Mutex::default(),
            moved: Moved::default(),
            uploads: Uploads::default(),
            _lock: lock,
        })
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
        done.await.unwrap_or_else(|error| Err(BlobError::Storage(error.to_string())))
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
        let Some((capacity, used)) = self.capacity_bytes.zip(self.pieces.bytes()) else {
            return Ok((available_bytes, total_bytes));
        };
        Ok((capacity.saturating_sub(used).min(available_bytes), capacity))
    }

    /// Bytes of further pieces that fit.
    fn free_bytes(&self) -> io::Result<u64> {
        let used = self.pieces.bytes().unwrap_or(0);
        let left = self.capacity_bytes.map_or(u64::MAX, |capacity| capacity.saturating_sub(used));
        Ok(self.disk_usage()?.spare_bytes().min(left))
    }

    /// Bytes that teams may still use. They leave a reserve.
    fn free_for_teams(&self) -> io::Result<u64> {
        Ok(self.shares.room.for_teams(self.free_bytes()?, self.pieces.bytes().unwrap_or(0)))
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

    /// Whether a piece is here.
    pub(crate) fn has(&self, hash: &BlobHash) -> bool {
        self.pieces.has(hash)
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
        let Some(charge) = charge.filter(|_| !self.pieces.renew(&hash)) else {
            return self.pieces.put(&hash, bytes).map(|_| hash).map_err(|error| self.fault(&error));
        };
        let stored =
            self.shares.put(charge, &self.pieces, (&hash, bytes), || self.free_for_teams());
        stored.map(|()| hash).map_err(|refusal| self.refused(charge, refusal))
    }

    /// Which of the pieces are here and sound. They are as young as new ones then.
    pub(crate) fn have(&self, pieces: &[BlobHash]) -> BlobResult<Vec<bool>> {
        let has = |piece| Ok(self.pieces.renew(piece) && self.get(piece)?.is_some());
        pieces.iter().map(has).collect()
    }

    /// Shows `see` the pieces of a blob, nodes before their children, and returns those that are missing: `see`
    /// says so of data. What is below a missing node is not known.
    fn walk(
        &self,
        (blob, is_data): (BlobHash, bool),
        see: &mut dyn FnMut(&BlobHash) -> bool,
    ) -> BlobResult<Vec<BlobHash>> {
        // Others may send trees whose nodes name each other thousands of times.
        let mut seen = HashSet::new();
        let (mut missing, mut rest) = (Vec::new(), vec![(blob, !is_data, 0)]);
        while let Some((hash, may_be_node, depth)) = rest.pop() {
            if missing.len() >= MAX_MISSING {
                break;
            }
            if may_be_node && !seen.insert(hash) {
                continue;
            }
            if !see(&hash) {
                missing.push(hash);
                continue;
            }
            if !may_be_node {
                continue;
            }
            let Some(piece) = self.get(&hash)? else {
                missing.push(hash);
                continue;
            };
            let node = piece.node().ok().filter(|_| depth < MAX_BLOB_DEPTH);
            let node = node.ok_or(BlobError::Malformed(blob))?;
            let children = node.into_iter().flat_map(|node| node.children);
            rest.extend(children.map(|child| (child.hash, child.is_node, depth + 1)));
        }
        Ok(missing)
    }

    /// Whether all pieces of a blob are here.
    pub(crate) fn is_whole(&self, blob: BlobHash) -> BlobResult<bool> {
        let is_data = self.record(&blob).is_some_and(|record| record.is_data);
        Ok(self.walk((blob, is_data), &mut |hash| self.pieces.has(hash))?.is_empty())
    }

    /// Records a blob if all its pieces are here.
    pub(crate) fn keep(&self, record: &Record) -> BlobResult<Kept> {
        record.check()?;
        let _turn = self.turn.read().unwrap_or_else(PoisonError::into_inner);
        let is_data = self.get(&record.hash)?.is_some_and(|root| !root.is_node);
        let missing = self.walk((record.hash, is_data), &mut |hash| self.pieces.renew(hash))?;
        if !missing.is_empty() {
            return Ok(Kept::Missing(missing));
        }
        // Whatever others say of the root.
        self.save(&Record { is_data, ..record.clone() })
    }

    /// Writes a record, with the names that are known already.
    fn save(&self, record: &Record) -> BlobResult<Kept> {
        // No other thread changes the record meanwhile, and readers of it do not wait for the disk.
        let _turn = self.pieces.turn(&record.hash);
        let mut all = record.clone();
        let mut was_kept = false;
        if let Some(known) = self.record(&record.hash) {
            all = known.clone();
            was_kept = known.wanted() > 0;
            if !was_kept {
                all.team.clone_from(&record.team);
            }
            if !all.merge(record) {
                return Ok(if was_kept { Kept::Before } else { Kept::Now });
            }
        }
        all.forget_released(unix_ms().saturating_sub(RELEASED_MS));
        all.check()?;
        self.write(&all).map_err(|error| self.fault(&error))?;
        lock(&self.records).insert(all.hash, all);
        Ok(if was_kept { Kept::Before } else { Kept::Now })
    }

    fn write(&self, record: &Record) -> io::Result<()> {
        let records = self.folder.join("records");
        let new = self.pieces.stage(&serde_json::to_vec(record)?)?;
        // On most file systems the file's sync has written the names as well, so that this one costs nothing.
        self.pieces.sync_names()?;
        fs::rename(new, records.join(format!("{}.json", record.hash)))?;
        sync_folder(&records)
    }

    pub(crate) fn record(&self, blob: &BlobHash) -> Option<Record> {
        lock(&self.records).get(blob).cloned()
    }

    /// Records after a hash, by hash.
    pub(crate) fn records(&self, after: Option<BlobHash>) -> Vec<Record> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let records = lock(&self.records);
        records
            .range((from, Bound::Unbounded))
            .take(PAGE)
            .map(|(_, record)| record.clone())
            .collect()
    }

    /// Takes over the names that another node has for a blob that this one keeps as well. One that was released
    /// here may lack pieces, so it comes back only as a copy.
    pub(crate) fn merge(&self, theirs: &Record) -> BlobResult<()> {
        theirs.check()?;
        let is_kept = self.record(&theirs.hash).is_some_and(|record| record.wanted() > 0);
        if is_kept { self.save(theirs).map(drop) } else { Ok(()) }
    }

    /// Releases names of a blob, and returns their number. A release of all names skips the reserved ones.
    pub(crate) fn release(
        &self,
        release: &Release,
        is_reserved: &dyn Fn(&str) -> bool,
    ) -> BlobResult<usize> {
        let Some(mut record) = self.record(&release.blob) else { return Ok(0) };
        let mut released = 0;
        for (name, state) in &mut record.names {
            let is_meant =
                release.name.as_ref().map_or_else(|| !is_reserved(name), |meant| meant == name);
            let is_old = release.before_ms.is_none_or(|before| state.changed_ms < before);
            if is_meant && is_old && state.replicas > 0 {
                // A name that is given again meanwhile stays.
                let now_ms = release.before_ms.map_or(release.now_ms, |_| 0);
                let changed_ms = now_ms.max(state.changed_ms + 1);
                *state = Name { replicas: 0, changed_ms };
                released += 1;
            }
        }
        self.save(&record)?;
        Ok(released)
    }

    /// Adds the pieces of blobs to those that are kept.
    fn mark<'r>(
        &self,
        records: impl Iterator<Item = &'r Record>,
        kept: &mut HashSet<BlobHash>,
    ) -> BlobResult<()> {
        for record in records.filter(|record| record.wanted() > 0) {
            let missing = self.walk((record.hash, record.is_data), &mut |hash| {
                kept.insert(*hash);
                true
            })?;
            // What is below a lost node is not known until it is copied again.
            if !missing.is_empty() {
                return Err(BlobError::Incomplete(record.hash));
            }
        }
        Ok(())
    }

    /// Removes pieces that no kept blob needs.
    pub(crate) fn collect(&self, collect: Collect, now_ms: u64) -> BlobResult<Collected> {
        // Uploads go on while most blobs are read.
        let (before, mut kept) = (lock(&self.records).clone(), HashSet::new());
        self.mark(before.values(), &mut kept)?;
        let _turn = self.turn.write().unwrap_or_else(PoisonError::into_inner);
        let now = lock(&self.records).clone();
        let is_new =
            |record: &&Record| before.get(&record.hash).is_none_or(|before| before.wanted() == 0);
        self.mark(now.values().filter(is_new), &mut kept)?;
        if !collect.is_dry {
            let is_over = |record: &&Record| {
                record.names.values().all(|name| {
                    name.replicas == 0 && name.changed_ms.saturating_add(RELEASED_MS) < now_ms
                })
            };
            now.values().filter(is_over).try_for_each(|record| self.forget(&record.hash))?;
        }
        let limit = self.uploads.collectable_until(Duration::from_millis(collect.age_ms));
        let mut removed = HashMap::new();
        let swept = self.pieces.sweep(&kept, limit, collect.is_dry, &mut removed);
        self.shares.release(&self.pieces, removed).and(swept).map_err(|error| self.fault(&error))
    }

    fn forget(&self, blob: &BlobHash) -> BlobResult<()> {
        let _turn = self.pieces.turn(blob);
        let folder = self.folder.join("records");
        let removed = fs::remove_file(folder.join(format!("{blob}.json")));
        let removed = removed.and_then(|()| sync_folder(&folder));
        removed.map_err(|error| self.fault(&error))?;
        lock(&self.records).remove(blob);
        Ok(())
    }

    /// Records of kept blobs that were named longest ago, and before a time.
    pub(crate) fn oldest(&self, count: usize, before_ms: u64) -> Vec<Record> {
        let records = lock(&self.records);
        let kept = records.values().filter(|record| record.wanted() > 0);
        let named = |record: &Record| record.names.values().map(|name| name.changed_ms).max();
        let mut old: Vec<_> = kept.filter_map(|record| Some((named(record)?, record))).collect();
        old.retain(|(named_ms, _)| *named_ms <= before_ms);
        old.sort_unstable_by_key(|(named_ms, record)| (*named_ms, record.hash));
        old.into_iter().take(count).map(|(_, record)| record.clone()).collect()
    }

    /// Gives up a copy that another node has taken over, unless the blob was named or released meanwhile.
    pub(crate) fn give_up(&self, old: &Record) -> BlobResult<bool> {
        let _turn = self.turn.read().unwrap_or_else(PoisonError::into_inner);
        let is_same = self.record(&old.hash).as_ref() == Some(old);
        if is_same {
            self.forget(&old.hash)?;
        }
        Ok(is_same)
    }

    pub(crate) fn usage(&self) -> BlobResult<Usage> {
        let (free_bytes, disk_bytes) = self.room()?;
        let pressure = self.pressure()?;
        let for_teams = self.free_for_teams().map_err(|error| self.fault(&error))?;
        let has_full_share = self.shares.is_any_full(for_teams);
        let records = lock(&self.records);
        let kept = || records.values().filter(|record| record.wanted() > 0);
        Ok(Usage {
            blobs: kept().count() as u64,
            bytes: kept().map(|record| record.bytes).sum(),
            free_bytes,
            disk_bytes,
            pressure,
            overflows: self.overflows,
            moved_blobs: self.moved.blobs.load(Ordering::Relaxed),
            moved_bytes: self.moved.bytes.load(Ordering::Relaxed),
            has_full_share,
        })
    }
}
