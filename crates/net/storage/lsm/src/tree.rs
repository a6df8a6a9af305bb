//! The tree: adding, merging and replacing files under one manifest.
//!
//! Invariants: one manifest is written at a time; files that it does not name are removed after it is
//! durable; what fails leaves the map as it was. No lock that a reader takes is held while the disk works.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use net_disk::Disk;
use net_types::{lock, lock_for_disk};

use crate::block::Row;
use crate::cache::BlockCache;
use crate::error::TreeError;
use crate::manifest::{Manifest, NAME, RunRecord};
use crate::merge::Rows;
use crate::plan::{Plan, level_of, plan};
use crate::sst::{Sst, SstWriter, file_name, parse_name};
use crate::view::{Run, View};

/// Of removed keys in a row, as many as take this part of a file stand beside others. The rest have files of
/// their own, which go with what they hide, at little cost.
const TOMBSTONE_DIVISOR: u64 = 32;

/// Sizes of a tree.
#[derive(Clone, Copy, Debug)]
pub struct TreeOptions {
    /// Memory for blocks that were read. Indexes and filters take about 1 % of the files beside it.
    pub cache_bytes: usize,
    /// Bytes after which a file ends.
    pub file_bytes: u64,
    /// Bytes of the first level that is merged; each level below holds ten times as much.
    pub level_bytes: u64,
}

impl Default for TreeOptions {
    fn default() -> Self {
        Self { cache_bytes: 16 << 20, file_bytes: 32 << 20, level_bytes: 128 << 20 }
    }
}

/// An ordered map on a disk.
pub struct Tree {
    disk: Arc<dyn Disk>,
    cache: Arc<BlockCache>,
    options: TreeOptions,
    current: Mutex<Current>,
    /// Removed files that a view may still read.
    retired: Mutex<Vec<Arc<Sst>>>,
    /// Held while a manifest is written.
    committing: Mutex<()>,
    /// Held by the one merge under way.
    merging: Mutex<()>,
    /// Whether no merge may begin any more.
    is_closed: AtomicBool,
    added_bytes: AtomicU64,
    merged_bytes: AtomicU64,
}

/// Bytes of files that a tree has written since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WrittenBytes {
    /// By additions and replacements.
    pub added: u64,
    /// By merges.
    pub merged: u64,
}

struct Current {
    view: View,
    note: Bytes,
    next_file: u64,
}

impl Tree {
    /// Opens the map in a folder and changes nothing there; one without a manifest holds nothing.
    pub fn open(disk: Arc<dyn Disk>, options: TreeOptions) -> Result<Self, TreeError> {
        let cache = Arc::new(BlockCache::new(options.cache_bytes));
        let numbers: BTreeSet<u64> = disk
            .list()
            .map_err(TreeError::io(NAME))?
            .iter()
            .filter_map(|n| parse_name(n))
            .collect();
        let manifest = Manifest::read(&*disk)?;
        let mut next_file = numbers.last().map_or(0, |last| last + 1);
        let mut runs = Vec::new();
        let mut note = Bytes::new();
        if let Some(manifest) = manifest {
            for run in manifest.runs {
                let open = |record| Sst::open(&*disk, record, &cache);
                let files: Result<_, _> = run.files.into_iter().map(open).collect();
                runs.push(Run { level: run.level, files: files? });
            }
            next_file = next_file.max(manifest.next_file);
            note = manifest.note;
        }
        let view = View(Arc::new(runs));
        let current = Mutex::new(Current { view, note, next_file });
        Ok(Self {
            disk,
            cache,
            options,
            current,
            retired: Mutex::default(),
            committing: Mutex::new(()),
            merging: Mutex::new(()),
            is_closed: AtomicBool::new(false),
            added_bytes: AtomicU64::new(0),
            merged_bytes: AtomicU64::new(0),
        })
    }

    /// Gives up the map in a folder, for a caller that can build it again. The next [`Self::open`] finds an
    /// empty map, and [`Self::tidy`] removes the old files.
    pub fn discard(disk: &dyn Disk) -> Result<(), TreeError> {
        disk.remove(NAME).and_then(|()| disk.sync_dir()).map_err(TreeError::io(NAME))
    }

    /// Removes files that the manifest does not name: a crash left them behind. For the start, before
    /// anything is written.
    pub fn tidy(&self) -> Result<(), TreeError> {
        let named = self.view().numbers();
        let present = self.disk.list().map_err(TreeError::io(NAME))?;
        let numbers = present.iter().filter_map(|name| parse_name(name));
        self.remove(numbers.filter(|number| !named.contains(number)));
        Ok(())
    }

    /// The map as it is now.
    pub fn view(&self) -> View {
        lock(&self.current).view.clone()
    }

    /// Bytes written so far.
    pub fn written(&self) -> WrittenBytes {
        WrittenBytes {
            added: self.added_bytes.load(Ordering::Relaxed),
            merged: self.merged_bytes.load(Ordering::Relaxed),
        }
    }

    /// What the last addition or replacement noted.
    pub fn note(&self) -> Bytes {
        lock(&self.current).note.clone()
    }

    /// Adds changes, durably and all at once, with a note of the caller in place of the last one.
    pub fn add<E: From<TreeError>>(
        &self,
        note: Bytes,
        fill: impl FnOnce(&mut Writer<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let files = self.write(&self.added_bytes, fill)?;
        self.commit(Some(note), |view| {
            let mut runs = view.0.to_vec();
            if !files.is_empty() {
                runs.insert(0, Run { level: 0, files: files.clone() });
            }
            runs
        })?;
        Ok(())
    }

    /// Replaces the whole map, durably and all at once.
    pub fn replace<E: From<TreeError>>(
        &self,
        note: Bytes,
        fill: impl FnOnce(&mut Writer<'_>) -> Result<(), E>,
    ) -> Result<View, E> {
        // A merge of what is replaced is useless afterwards.
        let _merging = lock_for_disk(&self.merging);
        let files = self.write(&self.added_bytes, fill)?;
        let bytes = files.iter().map(|file| file.record.bytes).sum();
        let level = level_of(bytes, self.options.level_bytes);
        Ok(self.commit(Some(note), |_| {
            if files.is_empty() { Vec::new() } else { vec![Run { level, files: files.clone() }] }
        })?)
    }

    /// Carries out the merge that is due; whether there was one. Blocks on the medium for as long as it takes
    /// to read and write a few files, a second or two; others read and add meanwhile. New data has priority for
    /// disk space: without enough for both, and for the disk's reserve, less is done.
    pub fn merge(&self) -> Result<bool, TreeError> {
        let Some(_merging) = self.begin_merge() else { return Ok(false) };
        let view = self.view();
        let Some(plan) = plan(&view, self.options.level_bytes) else { return Ok(false) };
        let reserve = self.disk.usage().map_or(0, |usage| usage.reserve_bytes());
        if !plan.is_move() && self.available_bytes() < plan.bytes().saturating_add(reserve) {
            return self.merge_less(&view);
        }
        if plan.level == 0 {
            return self.join(&view, plan.inputs).map(|()| true);
        }
        let files = match &plan.inputs[..] {
            [only] if plan.is_move() => only.files.clone(),
            inputs => self.rewrite(inputs.to_vec(), |row| {
                Ok(row.value().is_some() || plan.is_below(&view, row.key()))
            })?,
        };
        self.commit(None, |view| merged(view, &plan, &files))?;
        Ok(true)
    }

    /// Held by the one merge under way; `None` once none may begin.
    pub(crate) fn begin_merge(&self) -> Option<MutexGuard<'_, ()>> {
        let merging = lock_for_disk(&self.merging);
        // A merge needs the space that the last one has left.
        self.free_retired();
        (!self.is_closed.load(Ordering::Acquire)).then_some(merging)
    }

    /// Bytes that files may still take; without bound if the disk does not tell.
    pub fn available_bytes(&self) -> u64 {
        self.disk.usage().map_or(u64::MAX, |usage| usage.available_bytes)
    }

    /// Writes those rows of some runs, newest first, that are needed.
    pub(crate) fn rewrite(
        &self,
        inputs: Vec<Run>,
        is_needed: impl Fn(&Row) -> Result<bool, TreeError>,
    ) -> Result<Vec<Arc<Sst>>, TreeError> {
        self.write(&self.merged_bytes, |writer| {
            for row in Rows::of_runs(inputs)? {
                let row = row?;
                if is_needed(&row)? {
                    // What readers have in memory they will read again.
                    writer.push(row.key(), row.value(), row.is_warm)?;
                }
            }
            Ok(())
        })
    }

    /// Waits for the merge under way, and lets no other begin: the folder may get another owner.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        drop(lock_for_disk(&self.merging));
    }

    /// Writes files, which are removed again if that fails.
    fn write<E: From<TreeError>>(
        &self,
        counter: &AtomicU64,
        fill: impl FnOnce(&mut Writer<'_>) -> Result<(), E>,
    ) -> Result<Vec<Arc<Sst>>, E> {
        let mut writer = Writer {
            tree: self,
            file: None,
            numbers: Vec::new(),
            files: Vec::new(),
            void_bytes: 0,
        };
        let written = fill(&mut writer).and_then(|()| Ok(writer.end_file()?));
        match written {
            Ok(()) => {
                let bytes = writer.files.iter().map(|file| file.record.bytes).sum();
                counter.fetch_add(bytes, Ordering::Relaxed);
                Ok(writer.files)
            }
            Err(error) => {
                self.remove(writer.numbers.into_iter());
                Err(error)
            }
        }
    }

    /// Writes a manifest of what `change` makes of the present files, with the last note if there is no new
    /// one.
    pub(crate) fn commit(
        &self,
        note: Option<Bytes>,
        change: impl FnOnce(&View) -> Vec<Run>,
    ) -> Result<View, TreeError> {
        let _committing = lock_for_disk(&self.committing);
        let (before, last_note, next_file) = {
            let current = lock(&self.current);
            (current.view.clone(), current.note.clone(), current.next_file)
        };
        let view = View(Arc::new(change(&before)));
        if cfg!(debug_assertions) {
            view.check_invariants();
        }
        let record = |run: &Run| RunRecord {
            level: run.level,
            files: run.files.iter().map(|file| file.record.clone()).collect(),
        };
        let runs = view.0.iter().map(record).collect();
        let note = note.unwrap_or(last_note);
        let manifest = Manifest { next_file, note, runs };
        let old = before.numbers();
        let new = view.numbers();
        if let Err(error) = manifest.write(&*self.disk) {
            self.remove(new.difference(&old).copied());
            return Err(error);
        }
        // If this fails the folder holds either manifest: no file of either is removed.
        Manifest::publish(&*self.disk)?;
        {
            let mut current = lock(&self.current);
            current.view = view.clone();
            current.note = manifest.note;
        }
        self.remove(old.difference(&new).copied());
        let files = before.0.iter().flat_map(|run| &run.files);
        let retired = files.filter(|file| !new.contains(&file.record.number)).cloned();
        lock(&self.retired).extend(retired);
        Ok(view)
    }

    /// Closes removed files that no view reads any more, which frees their space. Blocks on the medium for up
    /// to a second: dropping a view never does, so that readers may do so anywhere.
    pub fn free_retired(&self) {
        let unread: Vec<_> = {
            let mut retired = lock(&self.retired);
            retired.extract_if(.., |file| Arc::strong_count(file) == 1).collect()
        };
        drop(unread);
    }

    /// Removes files. Files that a reader still has open stay readable until it is done.
    fn remove(&self, numbers: impl Iterator<Item = u64>) {
        for number in numbers {
            let name = file_name(number);
            if let Err(error) = self.disk.remove(&name) {
                tracing::warn!(file = name, %error, "a file that is no longer needed stays");
            }
        }
    }
}

/// The runs of `view` once `files` have replaced what a plan merged.
fn merged(view: &View, plan: &Plan, files: &[Arc<Sst>]) -> Vec<Run> {
    let inputs: BTreeSet<u64> = plan.inputs.iter().flat_map(Run::numbers).collect();
    let mut runs: Vec<Run> = Vec::new();
    let mut result = files.to_vec();
    for run in &*view.0 {
        let kept = run.files.iter().filter(|file| !inputs.contains(&file.record.number));
        if run.level == plan.level {
            result.extend(kept.cloned());
        } else {
            runs.push(Run { level: run.level, files: kept.cloned().collect() });
        }
    }
    result.sort_by(|one, other| one.record.first.cmp(&other.record.first));
    let at = runs.partition_point(|run| run.level < plan.level);
    runs.insert(at, Run { level: plan.level, files: result });
    runs.retain(|run| !run.files.is_empty());
    runs
}

impl Run {
    fn numbers(&self) -> impl Iterator<Item = u64> {
        self.files.iter().map(|file| file.record.number)
    }
}

impl View {
    fn numbers(&self) -> BTreeSet<u64> {
        self.0.iter().flat_map(Run::numbers).collect()
    }
}

/// Rows on their way into new files.
pub struct Writer<'t> {
    tree: &'t Tree,
    file: Option<SstWriter>,
    numbers: Vec<u64>,
    files: Vec<Arc<Sst>>,
    /// Bytes of the removed keys since the last value.
    void_bytes: u64,
}

impl Writer<'_> {
    /// Writes the row that follows: a value, or that the key is removed. Its key is above the one before.
    pub fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), TreeError> {
        self.push(key, value, false)
    }

    /// The same for a row that is likely to be read soon: its block stays in memory.
    pub fn put_warm(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), TreeError> {
        self.push(key, value, true)
    }

    fn push(&mut self, key: &[u8], value: Option<&[u8]>, is_warm: bool) -> Result<(), TreeError> {
        let TreeOptions { file_bytes, .. } = self.tree.options;
        let was_void = self.void_bytes * TOMBSTONE_DIVISOR >= file_bytes;
        self.void_bytes = if value.is_none() { self.void_bytes + key.len() as u64 } else { 0 };
        let is_void = self.void_bytes * TOMBSTONE_DIVISOR >= file_bytes;
        let is_full = self.file.as_ref().is_some_and(|file| file.len() >= file_bytes);
        if is_full || was_void != is_void {
            self.end_file()?;
        }
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(self.tree.create(&mut self.numbers)?),
        };
        file.push(key, value, is_warm)
    }

    fn end_file(&mut self) -> Result<(), TreeError> {
        if let Some(file) = self.file.take() {
            self.files.push(file.finish()?);
        }
        Ok(())
    }
}

impl Tree {
    fn create(&self, numbers: &mut Vec<u64>) -> Result<SstWriter, TreeError> {
        let number = {
            let mut current = lock(&self.current);
            current.next_file += 1;
            current.next_file - 1
        };
        numbers.push(number);
        SstWriter::create(&*self.disk, number, &self.cache)
    }
}
