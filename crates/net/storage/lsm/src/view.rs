//! The files that make up the map at one moment.
//!
//! Invariants: runs stand newest first, so that the first row found for a key is its newest; the files
//! of a run do not overlap and stand in key order; levels rise from run to run, and each level but 0 has
//! one run.

use std::sync::Arc;

use crate::block::Row;
use crate::error::TreeError;
use crate::filter;
use crate::sst::Sst;

/// Files that together are sorted by key.
#[derive(Clone, Default)]
pub(crate) struct Run {
    /// 0 for what was just added, more for what was merged.
    pub(crate) level: u32,
    pub(crate) files: Vec<Arc<Sst>>,
}

impl Run {
    /// The first file whose last key is not below `key`.
    pub(crate) fn file_at(&self, key: &[u8]) -> usize {
        self.files.partition_point(|file| *file.record.last < *key)
    }

    /// Bytes of the files.
    pub(crate) fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.record.bytes).sum()
    }

    /// The files with keys from `first` to `last`.
    pub(crate) fn overlapping(&self, first: &[u8], last: &[u8]) -> &[Arc<Sst>] {
        let from = self.file_at(first);
        let to = self.files.partition_point(|file| *file.record.first <= *last);
        self.files.get(from..to).unwrap_or_default()
    }
}

/// The map at one moment. A copy costs nothing and does not change; files that only a view needs take
/// space until it is dropped and [`free_retired`](crate::Tree::free_retired) was called.
#[derive(Clone, Default)]
pub struct View(pub(crate) Arc<Vec<Run>>);

impl View {
    /// The row of a key.
    pub fn get(&self, key: &[u8]) -> Result<Option<Row>, TreeError> {
        let hash = filter::hash(key);
        for run in &*self.0 {
            if let Some(file) = run.files.get(run.file_at(key))
                && let Some(row) = file.get(key, hash)?
            {
                return Ok(row.value().is_some().then_some(row));
            }
        }
        Ok(None)
    }

    /// Whether a key may have a row, from what filters say: false is certain.
    pub fn may_hold(&self, key: &[u8]) -> Result<bool, TreeError> {
        let hash = filter::hash(key);
        for run in &*self.0 {
            if let Some(file) = run.files.get(run.file_at(key))
                && file.may_hold(key, hash)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether [`View::get`] reads nothing from the disk.
    pub fn is_resident(&self, key: &[u8]) -> bool {
        let hash = filter::hash(key);
        self.0.iter().all(|run| {
            run.files.get(run.file_at(key)).is_none_or(|file| file.is_resident(key, hash))
        })
    }

    /// Whether a walk from `first` to `last` reads nothing from the disk, and one block of each run at most.
    pub fn is_range_resident(&self, first: &[u8], last: &[u8]) -> bool {
        let mut files = self.0.iter().flat_map(|run| run.overlapping(first, last));
        files.all(|file| file.is_range_resident(first, last))
    }

    /// Additions that no merge has taken to a lower level yet. A read looks at each of them.
    pub fn unmerged_runs(&self) -> usize {
        self.0.iter().take_while(|run| run.level == 0).count()
    }

    /// Bytes of all files.
    pub fn bytes(&self) -> u64 {
        self.0.iter().map(Run::bytes).sum()
    }

    pub(crate) fn check_invariants(&self) {
        for pair in self.0.windows(2) {
            assert!(pair[0].level <= pair[1].level, "levels rise");
            assert!(pair[0].level < pair[1].level || pair[0].level == 0, "one run a level");
        }
        for run in &*self.0 {
            assert!(!run.files.is_empty(), "a run has files");
            let records = run.files.iter().map(|file| &file.record);
            assert!(records.clone().all(|r| r.first <= r.last && r.rows > 0), "files have rows");
            assert!(
                records.clone().zip(records.skip(1)).all(|(one, next)| one.last < next.first),
                "files of a run are apart"
            );
        }
    }
}
