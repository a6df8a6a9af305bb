//! Chooses the files to merge next: leveled compaction, as in LevelDB.
//!
//! New runs enter level 0, where runs overlap. A few of them are merged into level 1. Each further level holds
//! ten times as much as the level above, and the fullest level passes a file to the next. So a row is rewritten
//! about ten times per level, and a read checks one file per level.
//!
//! A merge into level 1 usually rewrites that whole level. So while the runs of level 0 are small in
//! comparison, they are only merged with each other. A run joins such a merge only if the newer runs together
//! have a tenth of its size.

use std::sync::Arc;

use crate::sst::Sst;
use crate::view::{Run, View};

/// Runs of level 0 that are merged together.
pub(crate) const FIRST_RUNS: usize = 4;
/// Runs that are taken into level 1 at once, if so few are worth it: others wait for a long merge.
const MOST_RUNS: usize = 2 * FIRST_RUNS;
/// How much more a level holds than the one above.
const GROWTH: u64 = 10;
/// Runs of level 0 are merged into level 1 once they have at least one part in so many of what they overlap.
const WORTHWHILE_DIVISOR: u64 = 4;

/// A merge.
pub(crate) struct Plan {
    /// The runs to merge, newest first.
    pub(crate) inputs: Vec<Run>,
    /// Where the result stands.
    pub(crate) level: u32,
}

/// Bytes that a level holds; level 1 holds `level_bytes`.
fn capacity(level: u32, level_bytes: u64) -> u64 {
    level_bytes.saturating_mul(GROWTH.saturating_pow(level.saturating_sub(1)))
}

/// The level that so many bytes fill.
pub(crate) fn level_of(bytes: u64, level_bytes: u64) -> u32 {
    (1..).find(|level| bytes <= capacity(*level, level_bytes)).unwrap_or(u32::MAX)
}

/// The newest runs that are joined among themselves.
fn joined(newest: &[Run]) -> &[Run] {
    let mut newer = 0;
    let is_joined = |run: &&Run| {
        let is_small = newer == 0 || run.bytes() <= newer * GROWTH;
        newer += run.bytes();
        is_small
    };
    &newest[..newest.iter().take_while(is_joined).count()]
}

/// Plans a merge of the runs of level 0, if it is worth it.
fn plan_newest(view: &View, newest: &[Run]) -> Option<Plan> {
    let merge_of = |runs: &[Run]| {
        let bytes: u64 = runs.iter().map(Run::bytes).sum();
        let merge = with_overlapping(view, runs.to_vec(), 1);
        (bytes * WORTHWHILE_DIVISOR >= merge.bytes() - bytes).then_some(merge)
    };
    let oldest = &newest[newest.len().saturating_sub(MOST_RUNS)..];
    merge_of(oldest).or_else(|| merge_of(newest)).or_else(|| {
        let joined = joined(newest).to_vec();
        (joined.len() > 1).then_some(Plan { inputs: joined, level: 0 })
    })
}

/// The merge that is due.
pub(crate) fn plan(view: &View, level_bytes: u64) -> Option<Plan> {
    let merged = || view.0.iter().filter(|run| run.level > 0);
    // In thousandths. The fullest level is next, so that none waits while another is always due.
    let fullness =
        |run: &&Run| run.bytes().saturating_mul(1_000) / capacity(run.level, level_bytes).max(1);
    let full = merged().max_by_key(fullness).filter(|run| fullness(run) > 1_000);
    let newest: Vec<Run> = view.0.iter().take_while(|run| run.level == 0).cloned().collect();
    let newest_fullness = (newest.len() * 1_000 / FIRST_RUNS) as u64;
    if newest_fullness >= full.as_ref().map_or(1_000, fullness)
        && let Some(plan) = plan_newest(view, &newest)
    {
        return Some(plan);
    }
    // Every look at the keys around it passes what such a file has.
    let voids =
        |run: &Run| run.files.iter().find(|file| file.is_void()).map(|f| (run.level, f.clone()));
    if let Some((level, file)) = merged().find_map(voids) {
        return Some(with_overlapping(view, vec![Run { level, files: vec![file] }], level + 1));
    }
    let full = full?;
    let next = view.0.iter().find(|run| run.level == full.level + 1);
    // The file that costs least for each of its bytes.
    let cost = |file: &Arc<Sst>| {
        let below =
            next.map_or(&[][..], |next| next.overlapping(&file.record.first, &file.record.last));
        let below: u64 = below.iter().map(|file| file.record.bytes).sum();
        below.saturating_mul(1_000) / file.record.bytes.max(1)
    };
    let file = full.files.iter().min_by_key(|file| cost(file))?;
    let input = Run { level: full.level, files: vec![file.clone()] };
    Some(with_overlapping(view, vec![input], full.level + 1))
}

/// Adds the files of `level` that hold keys of the same range.
fn with_overlapping(view: &View, mut inputs: Vec<Run>, level: u32) -> Plan {
    let files = inputs.iter().flat_map(|run| &run.files);
    let first = files.clone().map(|file| &file.record.first).min();
    let last = files.map(|file| &file.record.last).max();
    if let Some(run) = view.0.iter().find(|run| run.level == level)
        && let (Some(first), Some(last)) = (first, last)
    {
        let files = run.overlapping(first, last).to_vec();
        if !files.is_empty() {
            inputs.push(Run { level, files });
        }
    }
    Plan { inputs, level }
}

impl Plan {
    /// Bytes of the inputs, which the result has at most.
    pub(crate) fn bytes(&self) -> u64 {
        self.inputs.iter().map(Run::bytes).sum()
    }

    /// Whether the only input can move as it is.
    pub(crate) fn is_move(&self) -> bool {
        matches!(&self.inputs[..], [only] if only.level > 0 && !only.files.iter().any(|f| f.is_void()))
    }

    /// Whether a file below the result may hold the key, so that its removal must be remembered.
    pub(crate) fn is_below(&self, view: &View, key: &[u8]) -> bool {
        view.0.iter().filter(|run| run.level > self.level).any(|run| {
            run.files.get(run.file_at(key)).is_some_and(|file| *file.record.first <= *key)
        })
    }
}
