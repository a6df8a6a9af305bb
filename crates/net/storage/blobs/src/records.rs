//! The records of this node: reading, keeping, merging and releasing them.
//!
//! Invariants: a blob is recorded only while all its pieces are here; a change of names is durable when its
//! call returns.

use std::collections::{BinaryHeap, HashSet};
use std::io;
use std::sync::PoisonError;

use crate::limits::MAX_BLOB_DEPTH;
use crate::protocol::{BlobResult, PAGE, Release};
use crate::record::{Name, Record};
use crate::store::{RELEASED_MS, Store, unix_ms};
use crate::totals::{RECORD, key, split_key};
use crate::{BlobError, BlobHash};

/// Missing pieces that one look at a blob finds.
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
    /// so of data. The pieces below a missing node are unknown.
    pub(crate) fn walk(
        &self,
        record: &Record,
        see: &mut dyn FnMut(&BlobHash) -> io::Result<bool>,
    ) -> BlobResult<Vec<BlobHash>> {
        // Others may send trees whose nodes name each other thousands of times.
        let mut seen = HashSet::new();
        let (mut missing, mut rest) = (Vec::new(), vec![(record.hash, !record.is_data, 0)]);
        while let Some((hash, may_be_node, depth)) = rest.pop() {
            if missing.len() >= MAX_MISSING {
                break;
            }
            if may_be_node && !seen.insert(hash) {
                continue;
            }
            if !self.checked(see(&hash))? {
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
        let _turn = self.pieces.turn(blob);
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

    /// Records a blob if all its pieces are here, with the names that are known already.
    pub(crate) fn keep(&self, record: &Record) -> BlobResult<Kept> {
        record.check()?;
        let turn = self.turn.read().unwrap_or_else(PoisonError::into_inner);
        // Whatever others say of the root.
        let is_data = self.get(&record.hash)?.is_some_and(|root| !root.is_node);
        let record = Record { is_data, is_damaged: false, ..record.clone() };
        let missing = self.walk(&record, &mut |hash| self.pieces.pin(hash))?;
        if !missing.is_empty() {
            return Ok(Kept::Missing(missing));
        }
        let kept = self.update(&record.hash, |known| {
            let was_copy = known.as_ref().is_some_and(Record::is_copy);
            let known = known.get_or_insert_with(|| record.clone());
            if known.wanted() == 0 {
                known.team.clone_from(&record.team);
            }
            known.merge(&record);
            known.is_damaged = false;
            Ok(if was_copy { Kept::Before } else { Kept::Now })
        })?;
        drop(turn);
        self.sync().map(|()| kept)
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

    /// Records of sound copies that were named longest ago, and before a time.
    pub(crate) fn oldest(&self, count: usize, before_ms: u64) -> BlobResult<Vec<Record>> {
        let mut oldest = BinaryHeap::new();
        self.for_each_record(|record| {
            let named_ms = record.names.values().map(|name| name.changed_ms).max();
            oldest.extend(
                named_ms
                    .filter(|ms| record.is_copy() && *ms <= before_ms)
                    .map(|ms| (ms, record.hash)),
            );
            if oldest.len() > count {
                oldest.pop();
            }
            Ok(())
        })?;
        let blobs = oldest.into_sorted_vec().into_iter();
        blobs.filter_map(|(_, blob)| self.record(&blob).transpose()).collect()
    }
}
