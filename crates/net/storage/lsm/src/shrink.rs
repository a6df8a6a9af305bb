//! Frees space on a disk that is too full for a normal merge.
//!
//! A merge needs as much free space as its inputs take. Two cheaper steps remain. The newest runs are small,
//! and merging only them keeps reads fast. A single file can be rewritten without the rows that newer files
//! hide, which needs space only for the remaining rows. Key samples in memory show which files are worth
//! rewriting.

use std::sync::Arc;

use crate::error::TreeError;
use crate::filter;
use crate::plan::FIRST_RUNS;
use crate::sst::Sst;
use crate::tree::Tree;
use crate::view::{Run, View};

/// A file is written again if newer ones hide at least one part in so many of it.
const WORTHWHILE_DIVISOR: u64 = 4;
/// Blocks of a file that are looked at.
const SAMPLES: usize = 64;
/// The part of the free space on the disk that the newest runs may take when they are joined.
const JOINED_DIVISOR: u64 = 4;

/// A file that can be smaller.
struct Candidate {
    run_at: usize,
    file: Arc<Sst>,
    /// Bytes that are left, about.
    left: u64,
}

impl View {
    /// Whether a run before the one at `run_at` has a row for the key.
    fn is_hidden(&self, run_at: usize, key: &[u8]) -> Result<bool, TreeError> {
        let hash = filter::hash(key);
        for run in &self.0[..run_at] {
            if let Some(file) = run.files.get(run.file_at(key))
                && file.get(key, hash)?.is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a file after the run at `run_at` may hold the key, so that its removal must be remembered.
    fn is_below(&self, run_at: usize, key: &[u8]) -> bool {
        self.0[run_at + 1..].iter().any(|run| {
            run.files.get(run.file_at(key)).is_some_and(|file| *file.record.first <= *key)
        })
    }

    /// The file that is written again at the least cost, if one is worth it.
    fn smallest_rest(&self) -> Result<Option<Candidate>, TreeError> {
        let mut best: Option<Candidate> = None;
        for (run_at, run) in self.0.iter().enumerate().skip(1) {
            for file in &run.files {
                let mut seen = 0;
                let mut hidden = 0;
                for (key, bytes) in file.samples(SAMPLES)? {
                    seen += bytes;
                    hidden += if self.is_hidden(run_at, key)? { bytes } else { 0 };
                }
                if seen == 0 || hidden * WORTHWHILE_DIVISOR < seen {
                    continue;
                }
                let size = u128::from(file.record.bytes);
                let left = size * u128::from(seen - hidden) / u128::from(seen);
                let left = u64::try_from(left).unwrap_or(file.record.bytes);
                if best.as_ref().is_none_or(|best| left < best.left) {
                    best = Some(Candidate { run_at, file: file.clone(), left });
                }
            }
        }
        Ok(best)
    }
}

impl Tree {
    /// Writes one file again without the rows that newer ones hide, if that is worth it and there is free
    /// space; whether it was. Blocks on the medium.
    pub fn shrink(&self) -> Result<bool, TreeError> {
        match self.begin_merge() {
            Some(_merging) => self.shrink_one(&self.view()),
            None => Ok(false),
        }
    }

    /// Does what is possible instead of a merge that there is no space for; whether that was anything.
    pub(crate) fn merge_less(&self, view: &View) -> Result<bool, TreeError> {
        Ok(self.join_newest(view)? || self.shrink_one(view)?)
    }

    fn shrink_one(&self, view: &View) -> Result<bool, TreeError> {
        let Some(Candidate { run_at, file, left }) = view.smallest_rest()? else {
            return Ok(false);
        };
        if self.available_bytes() < left {
            return Ok(false);
        }
        let input = Run { level: view.0[run_at].level, files: vec![file.clone()] };
        let files = self.rewrite(vec![input], |row| {
            let is_needed = row.value().is_some() || view.is_below(run_at, row.key());
            Ok(is_needed && !view.is_hidden(run_at, row.key())?)
        })?;
        self.commit(None, |view| {
            let mut runs = view.0.to_vec();
            for run in &mut runs {
                let is_it = |other: &Arc<Sst>| other.record.number == file.record.number;
                if let Some(at) = run.files.iter().position(is_it) {
                    run.files.splice(at..=at, files.iter().cloned());
                }
            }
            runs.retain(|run| !run.files.is_empty());
            runs
        })?;
        Ok(true)
    }

    fn join_newest(&self, view: &View) -> Result<bool, TreeError> {
        let mut free_space = self.available_bytes() / JOINED_DIVISOR;
        let is_small = |run: &&Run| {
            let fits = run.level == 0 && run.bytes() <= free_space;
            free_space = free_space.saturating_sub(run.bytes());
            fits
        };
        let newest: Vec<Run> = view.0.iter().take_while(is_small).cloned().collect();
        if newest.len() < FIRST_RUNS {
            return Ok(false);
        }
        self.join(view, newest).map(|()| true)
    }

    /// Makes one run of level 0 of the newest ones.
    pub(crate) fn join(&self, view: &View, newest: Vec<Run>) -> Result<(), TreeError> {
        let last = newest.len() - 1;
        let files = self.rewrite(newest.clone(), |row| {
            Ok(row.value().is_some() || view.is_below(last, row.key()))
        })?;
        self.commit(None, |view| {
            // Others may have been added before them.
            let first = newest[0].files[0].record.number;
            let is_first = |run: &Run| run.files[0].record.number == first;
            let at = view.0.iter().position(is_first).unwrap_or(0);
            let joined = Run { level: 0, files };
            let mut runs = view.0.to_vec();
            runs.splice(at..=at + last, Some(joined).filter(|run| !run.files.is_empty()));
            runs
        })?;
        Ok(())
    }
}
