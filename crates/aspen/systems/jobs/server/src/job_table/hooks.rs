//! Frees quota for new hook events by trimming old hook jobs.
//!
//! No user removes a hook's finished jobs, and a hook that waits too long loses events. So when a hook uses
//! more than half of its quota, its oldest completed and cancelled jobs are removed early.
//!
//! Invariants: these jobs never keep a hook from submitting; failed jobs stay, since they are undelivered.

use std::collections::BTreeMap;

use aspen_api::{ApiError, ErrorCode};
use aspen_jobs::{JobId, Team};

use super::JobTable;

/// The hooks that have completed or cancelled jobs, or may have some.
#[derive(Default)]
pub(super) struct Spares {
    hooks: BTreeMap<Team, Spare>,
    /// The limit on stored bytes by the node's setting, whatever the disk has free.
    pub(super) most: Option<usize>,
}

/// The location of one hook's completed and cancelled jobs.
struct Spare {
    /// None of them has a lower number.
    from: u64,
    /// The lowest number that a search which has begun may miss.
    missed: u64,
    /// Bytes of the single job that was refused last.
    wanted: usize,
}

impl Spares {
    /// Notes that a team may have a completed or cancelled job with this number, or a higher one.
    pub(super) fn note(&mut self, team: &Team, number: u64) {
        if matches!(team, Team::Hook { .. }) {
            let new = Spare { from: number, missed: number, wanted: 0 };
            let spare = self.hooks.entry(team.clone()).or_insert(new);
            (spare.from, spare.missed) = (spare.from.min(number), spare.missed.min(number));
        }
    }

    /// Forgets a team that has no finished job.
    pub(super) fn forget(&mut self, team: &Team) {
        self.hooks.remove(team);
    }
}

impl JobTable {
    /// Fails unless a team has capacity for one new job of this size. A hook gets `TOO_LARGE` if waiting is
    /// futile.
    pub(super) fn ensure_single(&mut self, team: &Team, bytes: usize) -> Result<(), ApiError> {
        if !matches!(team, Team::Hook { .. }) {
            return self.ensure_storage(team, bytes);
        }
        if let Some(quota) = self.spares.most.map(|most| most / 10).filter(|quota| bytes > *quota) {
            let text = format!(
                "the job needs {bytes} bytes, and a hook may use {quota}. Ask for a higher --job-storage-mib"
            );
            return Err(ApiError::new(ErrorCode::TooLarge, text));
        }
        let capacity_check = if self.quotas.stored.allows_first_of_hook(team, bytes) {
            Ok(())
        } else {
            self.ensure_storage(team, bytes)
        };
        if let Some(spare) = self.spares.hooks.get_mut(team) {
            spare.wanted = if capacity_check.is_ok() { 0 } else { bytes };
        }
        capacity_check
    }

    /// Whether a hook cannot grow by so many quarters of its use, or by the job that it waits with.
    fn is_tight(&self, team: &Team, quarters: usize) -> bool {
        let wanted = self.spares.hooks.get(team).map_or(0, |spare| spare.wanted);
        !self.quotas.stored.allows(team, wanted.max(self.quotas.stored.used(team) / 4 * quarters))
    }

    /// The hooks that are to lose finished jobs.
    pub(crate) fn tight_hooks(&self) -> impl Iterator<Item = &Team> {
        self.spares.hooks.keys().filter(|team| self.is_tight(team, 4))
    }

    /// Begins a search for the jobs of each tight hook, and returns the numbers to begin at.
    pub(crate) fn begin_trim(&mut self) -> Vec<(Team, u64)> {
        let tight: Vec<Team> = self.tight_hooks().cloned().collect();
        let begin = |team| {
            let spare = self.spares.hooks.get_mut(&team)?;
            spare.missed = u64::MAX;
            Some((team, spare.from))
        };
        tight.into_iter().filter_map(begin).collect()
    }

    /// Removes a job that the search has found, unless its hook has capacity again. Its finished rows were
    /// read.
    pub(crate) fn trim(&mut self, team: &Team, id: &JobId) {
        // A user may have retried the job since the search, which also skips damaged rows.
        let Ok(Some(row)) = self.draft.finished(id.number) else { return };
        if row.team != *team || row.job.status == aspen_jobs::JobStatus::Failed {
            return;
        }
        // A little more than is needed goes, so that not every delivery causes a search.
        if self.is_tight(team, 5) {
            let _ = self.remove(id, u64::MAX);
        } else {
            self.spares.note(team, id.number);
        }
    }

    /// Ends a search that has seen all numbers below `end`.
    pub(crate) fn end_trim(&mut self, team: &Team, end: u64) {
        let Some(spare) = self.spares.hooks.get_mut(team) else { return };
        spare.from = end.min(spare.missed);
        if spare.from == u64::MAX {
            self.spares.forget(team);
        }
    }
}
