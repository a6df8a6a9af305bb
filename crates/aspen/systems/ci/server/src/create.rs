//! Creates a run, and removes the oldest runs of its repository.

use aspen_api::team::{TeamName, scope};
use aspen_api::{RequestId, Revision};
use aspen_ci::limits::MAX_RUN_NOTE_BYTES;
use aspen_ci::{DEFAULT_NAME, JobState, Run, RunStatus, RunSummary, Trigger, cut};
use aspen_forge::{Holder, Oid, RefName, Repo};
use aspen_forge_server::{ApiResult, EVENTS, PIPELINE_FILE, REPOS};
use aspen_table::Txn;

use crate::commit::Definition;
use crate::limits::{
    MAX_ACTIVE_RUNS, MAX_ACTIVE_RUNS_OF_REPO, MAX_KEPT_RUNS, RESERVED_RUNS, RESERVED_RUNS_OF_REPO,
};
use crate::rows::{
    self, ACTIVE, COUNTERS, Counter, DETAILS, EventId, Internals, Log, RunId, RunRows, SUMMARIES,
    Task,
};
use crate::{Pipelines, not_found};

/// Old runs that one new run removes.
const REMOVED_AT_ONCE: usize = 10;

/// A run that is to be created; see [`RunSummary`].
pub(crate) struct NewRun {
    pub(crate) repo: Repo,
    pub(crate) trigger: Trigger,
    pub(crate) actor: Holder,
    pub(crate) ref_name: RefName,
    pub(crate) commit: Oid,
    pub(crate) patch: Option<u64>,
    pub(crate) may_run_commands: bool,
    /// Whether the ref was protected when it had the commit.
    pub(crate) was_protected: bool,
    /// Whether a protected ref must still have the commit. Events need no such check: they come in order.
    pub(crate) needs_tip: bool,
}

/// What must not create two runs.
#[derive(Clone, Copy)]
pub(crate) enum DedupKey<'k> {
    /// The event with this key, which is deleted.
    Event(&'k EventId),
    /// A request that its caller may repeat.
    Request(Option<RequestId>),
}

/// The scope that has reached its limit of runs, and its unfinished runs.
fn full_limit(
    of_repo: usize,
    of_cluster: usize,
    is_protected: bool,
) -> Option<(&'static str, usize)> {
    let is_full =
        |count, most, reserved| count >= if is_protected { most } else { most - reserved };
    if is_full(of_repo, MAX_ACTIVE_RUNS_OF_REPO, RESERVED_RUNS_OF_REPO) {
        return Some(("repository", of_repo));
    }
    is_full(of_cluster, MAX_ACTIVE_RUNS, RESERVED_RUNS).then_some(("cluster", of_cluster))
}

impl NewRun {
    /// The status and the note of a valid run that cannot start.
    fn obstacle(&self, id: RunId, active: &[RunId]) -> Option<(RunStatus, String)> {
        let rerun = format!("aspen ci rerun {}/{}", self.repo.name, id.number);
        if !self.may_run_commands {
            let approve = if self.patch.is_some() { "approve the patch, or " } else { "" };
            let note = format!(
                "{} may not run commands. Someone with the capability pipelines must {approve}start the run with: {rerun}",
                self.actor
            );
            return Some((RunStatus::Blocked, note));
        }
        let own = active.iter().filter(|other| other.repo == id.repo).count();
        let (location, count) = full_limit(own, active.len(), self.is_protected())?;
        let note = format!(
            "the {location} has {count} unfinished runs. Start workers or cancel runs, then: {rerun}"
        );
        Some((RunStatus::Failed, note))
    }

    fn rows(
        &self,
        id: RunId,
        (definition, is_trusted): (&Definition, bool),
        active: &[RunId],
        now_ms: u64,
    ) -> RunRows {
        let mut summary = RunSummary {
            repo: self.repo.name.clone(),
            number: id.number,
            version: 0,
            name: definition
                .pipeline
                .as_ref()
                .map_or(DEFAULT_NAME, |pipeline| &pipeline.name)
                .to_owned(),
            status: RunStatus::Queued,
            note: Some("preparing the files of the commit".to_owned()),
            trigger: self.trigger,
            actor: self.actor.clone(),
            ref_name: self.ref_name.clone(),
            commit: self.commit,
            title: definition.title.clone(),
            patch: self.patch,
            is_trusted,
            is_protected: self.is_protected(),
            created_ms: now_ms,
            started_ms: None,
            finished_ms: None,
        };
        let (mut jobs, errors, obstacle) = match &definition.pipeline {
            Ok(pipeline) => (pipeline.first_jobs(&summary), Vec::new(), self.obstacle(id, active)),
            Err(errors) => {
                let note = format!("{PIPELINE_FILE} has errors. Check it with: aspen ci check");
                (Vec::new(), errors.clone(), Some((RunStatus::Failed, note)))
            }
        };
        if let Some((status, note)) = obstacle {
            (summary.status, summary.finished_ms) = (status, Some(now_ms));
            summary.note = Some(cut(note, MAX_RUN_NOTE_BYTES));
            jobs.iter_mut().for_each(|job| job.state = JobState::Skipped);
        }
        let tasks = vec![Task { id: None, log: Log::InJob {} }; jobs.len()];
        let run = Run { summary, errors, jobs };
        let internals = Internals { tasks, ..Internals::default() };
        RunRows { id, run, internals, written: Revision(0), read: Revision(0) }
    }
}

impl Pipelines {
    /// Returns the number of the run. `NOT_FOUND` if the repository or the event is gone.
    pub(crate) async fn create(
        &self,
        new: &NewRun,
        definition: &Definition,
        once: DedupKey<'_>,
    ) -> ApiResult<u64> {
        let repo = new.repo.id;
        let name = &new.repo.name;
        let is_trusted = definition.pipeline.is_ok() && self.trusts(new).await?;
        let create = |txn: Txn| async move {
            if let DedupKey::Event(key) = once {
                txn.get(&EVENTS, key).await?.ok_or_else(|| not_found("the event is handled"))?;
                txn.delete(&EVENTS, key);
            }
            // Pushes write the repository's row all the time, so only its existence is compared.
            self.forge.repo(name).await?;
            txn.require(rows::exists(REPOS.key(name)?));
            let number = txn.get(&COUNTERS, &repo).await?.map_or(0, |known| known.last_number) + 1;
            txn.set(&COUNTERS, &repo, &Counter { name: name.clone(), last_number: number });
            let id = RunId { repo, number };
            let active = self.active(None).await?;
            let run = new.rows(id, (definition, is_trusted), &active, self.site.member.wall().0);
            run.write(&txn);
            if !run.run.summary.status.is_final() {
                txn.set(&ACTIVE, &id, &definition.file);
            }
            self.remove_oldest(&txn, id, &active).await?;
            // The run of a newer commit changes the counter, which was read before this check.
            self.ensure_tip(new).await.map(|()| number)
        };
        let request = if let DedupKey::Request(request) = once { request } else { None };
        let team = TeamName::new(&crate::blobs::team_of(name));
        scope(Some(team), Box::pin(self.site.update(request, create))).await
    }

    /// Deletes finished runs that are no longer among the newest once a run is created.
    async fn remove_oldest(&self, txn: &Txn, new: RunId, active: &[RunId]) -> ApiResult<()> {
        let Some(last) = new.number.checked_sub(MAX_KEPT_RUNS) else { return Ok(()) };
        let old = RunId { number: last + 1, ..new }.earlier().keys(&self.site.store, usize::MAX);
        for id in old.await?.iter().filter(|id| !active.contains(id)).take(REMOVED_AT_ONCE) {
            txn.delete(&SUMMARIES, id);
            txn.delete(&DETAILS, id);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_runs_leave_space_for_protected_refs() {
        assert_eq!(full_limit(31, 399, false), None);
        assert_eq!(full_limit(32, 32, false), Some(("repository", 32)));
        assert_eq!(full_limit(0, 400, false), Some(("cluster", 400)));
        assert_eq!(full_limit(47, 499, true), None);
        assert!(full_limit(48, 48, true).is_some() && full_limit(0, 500, true).is_some());
    }
}
