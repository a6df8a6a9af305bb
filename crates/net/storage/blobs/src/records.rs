//! Reads, stores, merges and releases this node's blob records.
//!
//! Invariants: a blob is recorded only while all its pieces are here; a change of names is durable when its
//! call returns.

use std::collections::{BinaryHeap, HashSet};
use std::io;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;

use crate::cold::Cold;
use crate::limits::MAX_BLOB_DEPTH;
use crate::protocol::{BlobResult, PAGE, Release};
use crate::record::{Name, Record};
use crate::store::{RELEASED_MS, Store, unix_ms};
use crate::totals::{PIECE, RECORD, key, split_key};
use crate::{BlobError, BlobHash, Shard};

/// Maximum number of missing pieces that one look at a blob finds.
const MAX_MISSING: usize = 65_536;

/// Whether a blob is recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kept {
    /// These of its pieces are missing, so it is not.
    Missing(Vec<BlobHash>),
    /// It is, and was before.
    Before,
    /// It is, and was not before, or was damaged.
    Now,
}

impl Store {
    pub(crate) fn load(&self, blob: &BlobHash) -> io::Result<Option<Record>> {
        let entry = self.segments.get(&key(RECORD, blob))?;
        entry.map(|entry| Record::decode(*blob, entry.value).map_err(io::Error::other)).transpose()
    }

    pub(crate) fn record(&self, blob: &BlobHash) -> BlobResult<Option<Record>> {
        self.checked(self.load(blob))
    }

    /// A page of the records after a hash, by hash.
    pub(crate) fn records(&self, after: Option<BlobHash>) -> BlobResult<Vec<Record>> {
        let from = after.map_or(vec![RECORD], |after| [key(RECORD, &after), vec![0]].concat());
        self.records_in(&from, &[RECORD + 1])
    }

    /// The same within a placement group.
    pub(crate) fn records_of(
        &self,
        group: u32,
        after: Option<BlobHash>,
    ) -> BlobResult<Vec<Record>> {
        let (first, last) = BlobHash::bounds_of(group);
        let above = |hash| [key(RECORD, &hash), vec![0]].concat();
        self.records_in(&after.map_or_else(|| key(RECORD, &first), above), &above(last))
    }

    fn records_in(&self, from: &[u8], to: &[u8]) -> BlobResult<Vec<Record>> {
        let page = self.checked(self.segments.scan(from, to, PAGE))?;
        let entries = page.into_iter().filter_map(|(key, entry)| Some((split_key(&key)?.1, entry)));
        let records = entries.map(|(hash, entry)| Record::decode(hash, entry.value));
        self.checked(records.collect::<Result<_, _>>().map_err(io::Error::other))
    }

    pub(crate) fn for_each_record(
        &self,
        mut see: impl FnMut(Record) -> BlobResult<()>,
    ) -> BlobResult<()> {
        let mut after = None;
        loop {
            let page = self.records(after)?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.hash);
            page.into_iter().try_for_each(&mut see)?;
        }
    }

    /// Shows `see` the pieces of a blob, nodes before their children, and returns the missing ones: `see` says
    /// so of data. The pieces below a missing node are unknown. If the record has a shard, `see` gets the key
    /// of that shard in place of each piece of data. A cold record has no such pieces.
    pub(crate) fn walk(
        &self,
        record: &Record,
        see: &mut dyn FnMut(&BlobHash) -> io::Result<bool>,
    ) -> BlobResult<Vec<BlobHash>> {
        // Others may send trees whose nodes name each other thousands of times.
        let mut seen = HashSet::new();
        let mut missing = Vec::new();
        let mut rest = vec![(record.hash, !record.is_data, 0)];
        while let Some((hash, may_be_node, depth)) = rest.pop() {
            if missing.len() >= MAX_MISSING {
                break;
            }
            if if may_be_node { !seen.insert(hash) } else { record.cold.is_some() } {
                continue;
            }
            let key = record.shard.filter(|_| !may_be_node).map_or(hash, |shard| shard.key(&hash));
            if !self.checked(see(&key))? {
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
            let node = node.ok_or(BlobError::Malformed(record.hash))?;
            let children = node.into_iter().flat_map(|node| node.children);
            rest.extend(children.map(|child| (child.hash, child.is_node, depth + 1)));
        }
        Ok(missing)
    }

    /// Whether all pieces of a blob are here, and none is known to be damaged.
    pub(crate) fn is_whole(&self, record: &Record) -> BlobResult<bool> {
        Ok(self.walk(record, &mut |hash| self.pieces.has(hash))?.is_empty())
    }

    /// Changes the record of a blob, while no other thread does. The change is not durable yet.
    fn update<T>(
        &self,
        blob: &BlobHash,
        change: impl FnOnce(&mut Option<Record>) -> BlobResult<T>,
    ) -> BlobResult<T> {
        let _guard = self.pieces.lock_piece(blob);
        let before = self.record(blob)?;
        let mut record = before.clone();
        let result = change(&mut record)?;
        if record == before {
            return Ok(result);
        }
        let key = key(RECORD, blob);
        let Some(mut record) = record else {
            return self.checked(self.segments.delete(&key)).map(|()| result);
        };
        record.forget_released(unix_ms().saturating_sub(RELEASED_MS));
        record.check()?;
        self.checked(self.segments.set(&key, &record.encode(), &[])).map(|()| result)
    }

    /// Returns once all changes so far are durable, also equal changes of other threads.
    pub(crate) fn sync(&self) -> BlobResult<()> {
        self.checked(self.segments.sync())
    }

    /// Keeps a running collection from removing the pieces of a blob. Returns their bytes, or the missing ones.
    fn pin(&self, record: &Record) -> BlobResult<Result<u64, Vec<BlobHash>>> {
        let mut seen = HashSet::new();
        let mut bytes = 0;
        let missing = self.walk(record, &mut |hash| {
            if seen.insert(*hash) {
                bytes +=
                    self.segments.get(&key(PIECE, hash))?.map_or(0, |it| u64::from(it.body_bytes));
            }
            self.pieces.pin(hash)
        })?;
        Ok(if missing.is_empty() { Ok(bytes) } else { Err(missing) })
    }

    /// Records a blob if all its pieces are here, with the names that are known already. A whole copy replaces
    /// a shard. A shard replaces nothing: that takes [`Store::depart`].
    pub(crate) fn keep(&self, record: &Record) -> BlobResult<Kept> {
        record.check()?;
        let lock_piece = self.collect_lock.read().unwrap_or_else(PoisonError::into_inner);
        // Whatever others say of the root. A node with a shard lacks a root that is data.
        let is_data = self
            .get(&record.hash)?
            .map_or(record.is_data && (record.shard.is_some() || record.cold.is_some()), |root| {
                !root.is_node
            });
        let record = Record { is_data, is_damaged: false, ..record.clone() };
        let stored_bytes = match self.pin(&record)? {
            Ok(bytes) => bytes,
            Err(missing) => return Ok(Kept::Missing(missing)),
        };
        let kept = self.update(&record.hash, |known| {
            let was_copy = known.as_ref().is_some_and(Record::is_copy);
            let known = known.get_or_insert_with(|| record.clone());
            if known.wanted() == 0 {
                (known.team, known.shard) = (record.team.clone(), record.shard);
            }
            // Only the policies make a sound copy cold.
            let stays = record.cold.is_some() && was_copy && known.shard.is_none();
            if !stays && (record.shard.is_none() || record.shard == known.shard) {
                (known.shard, known.is_damaged, known.stored_bytes) =
                    (record.shard, false, stored_bytes);
                known.cold.clone_from(&record.cold);
            }
            known.merge(&record);
            Ok(if was_copy { Kept::Before } else { Kept::Now })
        })?;
        drop(lock_piece);
        self.sync().map(|()| kept)
    }

    /// Gives a copy or a shard up, or keeps the shard `into` instead, unless the record has changed meanwhile.
    /// Returns whether it did. The pieces stay until a collection.
    pub(crate) fn depart(&self, old: &Record, into: Option<Shard>) -> BlobResult<bool> {
        let _guard = self.collect_lock.read().unwrap_or_else(PoisonError::into_inner);
        let mut new = into.map(|shard| Record { shard: Some(shard), cold: None, ..old.clone() });
        if let Some(new) = &mut new {
            new.check()?;
            let Ok(bytes) = self.pin(new)? else { return Ok(false) };
            new.stored_bytes = bytes;
        }
        let replace = |known: &mut Option<Record>| {
            let is_same = known.as_ref() == Some(old);
            if is_same {
                *known = new;
            }
            Ok(is_same)
        };
        if !self.update(&old.hash, replace)? {
            return Ok(false);
        }
        self.moves.blobs.fetch_add(1, Ordering::Relaxed);
        self.moves.bytes.fetch_add(old.stored_bytes, Ordering::Relaxed);
        self.moves.has_remnants.store(true, Ordering::Relaxed);
        self.sync().map(|()| true)
    }

    /// Keeps an upload in place of the data of a copy, unless the record has changed meanwhile.
    pub(crate) fn set_cold(&self, old: &Record, cold: Cold) -> BlobResult<()> {
        let _guard = self.collect_lock.read().unwrap_or_else(PoisonError::into_inner);
        let new = Record { cold: Some(cold), ..old.clone() };
        let Ok(stored_bytes) = self.pin(&new)? else { return Ok(()) };
        self.update(&old.hash, |known| {
            if known.as_ref() == Some(old) {
                *known = Some(Record { stored_bytes, ..new });
            }
            Ok(())
        })?;
        self.sync()
    }

    /// Takes over the names that another node has for a blob that this one keeps as well. One that was released
    /// here may lack pieces, so it comes back only as a copy. The other node keeps the names, so they need no
    /// sync.
    pub(crate) fn merge(&self, theirs: &Record) -> BlobResult<()> {
        theirs.check()?;
        self.update(&theirs.hash, |known| {
            if let Some(known) = known.as_mut().filter(|known| known.wanted() > 0) {
                known.merge(theirs);
            }
            Ok(())
        })
    }

    /// Notes that this node's copy of a blob is damaged, so that it does not count until it is repaired.
    pub(crate) fn note_damage(&self, blob: &BlobHash) -> BlobResult<()> {
        self.update(blob, |known| {
            known.iter_mut().for_each(|known| known.is_damaged = true);
            Ok(())
        })?;
        self.sync()
    }

    /// Releases names of a blob, and returns their number. A release of all names skips the reserved ones.
    pub(crate) fn release(
        &self,
        release: &Release,
        is_reserved: &dyn Fn(&str) -> bool,
    ) -> BlobResult<usize> {
        self.cache.release(release.blob);
        let released = self.update(&release.blob, |record| {
            let mut released = 0;
            for (name, state) in record.iter_mut().flat_map(|record| &mut record.names) {
                let is_meant =
                    release.name.as_ref().map_or_else(|| !is_reserved(name), |meant| meant == name);
                let is_old = release.before_ms.is_none_or(|before| state.changed_ms < before);
                if is_meant && is_old && state.replicas > 0 {
                    // A name that is given again meanwhile stays.
                    let now_ms = release.before_ms.map_or(release.now_ms, |_| 0);
                    *state = Name { replicas: 0, changed_ms: now_ms.max(state.changed_ms + 1) };
                    released += 1;
                }
            }
            Ok(released)
        })?;
        self.sync().map(|()| released)
    }

    /// Removes a record, unless it has changed meanwhile. Returns whether it did.
    pub(crate) fn forget(&self, old: &Record) -> BlobResult<bool> {
        self.update(&old.hash, |known| Ok(known.take_if(|known| known == old).is_some()))
    }

    /// The sound copies that were named and read longest ago, each with that time, from `after` on.
    pub(crate) fn coldest(
        &self,
        heat: &net_placement::Heat<BlobHash>,
        after: Option<(u64, BlobHash)>,
        count: usize,
    ) -> BlobResult<Vec<(u64, BlobHash)>> {
        let mut coldest = BinaryHeap::new();
        self.for_each_record(|record| {
            let named_ms = record.names.values().map(|name| name.changed_ms);
            let used = (named_ms.chain(heat.last_ms(&record.hash)).max().unwrap_or(0), record.hash);
            coldest.extend((record.is_copy() && Some(used) > after).then_some(used));
            if coldest.len() > count {
                coldest.pop();
            }
            Ok(())
        })?;
        Ok(coldest.into_sorted_vec())
    }
}
