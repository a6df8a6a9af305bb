//! Turns the events of the forge into runs.

use std::sync::Arc;

use aspen_api::KeyValueStore;
use aspen_ci::{RunStatus, RunSummary, Stop, Trigger};
use aspen_forge::{Repo, RepoId};
use aspen_forge_server::{ApiResult, Cause, EVENTS, Event, OpenRepo};
use aspen_table::Row;
use tokio::time::timeout;

use crate::commit::{Definition, changes_a_path};
use crate::create::{DedupKey, NewRun};
use crate::leader::Attempts;
use crate::limits::{EVENT_ATTEMPT_TIME, MAX_PIPELINE_ATTEMPTS};
use crate::rows::{EventId, RunId};
use crate::{Pipelines, if_found, unavailable};

fn new_run(repo: Repo, event: &Event) -> Option<NewRun> {
    let (trigger, patch) = match event.cause {
        Cause::Push => (Trigger::Push, None),
        Cause::Merge => (Trigger::Merge, None),
        Cause::Patch => (Trigger::Patch, event.patch),
        Cause::Approval => (Trigger::Approval, event.patch),
        Cause::Closed => return None,
    };
    Some(NewRun {
        repo,
        trigger,
        actor: event.actor.clone(),
        ref_name: event.ref_name.clone(),
        commit: event.commit,
        patch,
        may_run_commands: event.may_run_commands,
        was_protected: event.is_protected,
        needs_tip: false,
    })
}

impl Pipelines {
    /// Handles the events of one repository in their order.
    pub(crate) async fn process_events(self: Arc<Self>, repo: RepoId) {
        let events = EVENTS.scan().under(&repo).all(&self.site.store).await;
        let mut attempts = Attempts::new();
        let Some(events) = attempts.check(events).await else { return };
        for Row { key, value: event, .. } in events.rows {
            loop {
                let handled =
                    self.handle(&key, &event, attempts.failures >= MAX_PIPELINE_ATTEMPTS).await;
                if attempts.check(handled).await.is_some() {
                    break;
                }
            }
        }
    }

    /// Deletes an event, and creates its run if it has one.
    async fn handle(&self, key: &EventId, event: &Event, is_last_attempt: bool) -> ApiResult<()> {
        if let (Cause::Closed, Some(patch)) = (event.cause, event.patch) {
            self.supersede(key, event, patch).await?;
        }
        let repo = if_found(self.forge.repo(&event.repo).await)?;
        if let Some(new) =
            repo.filter(|repo| repo.id == event.repo_id).and_then(|repo| new_run(repo, event))
            && self.is_news(&new, is_last_attempt).await?
        {
            let definition = match self.wanted_pipeline(event, new.patch.is_some()).await {
                Err(error) if is_last_attempt => Some(Definition::unreadable(&error)),
                definition => definition?,
            };
            if let Some(patch) = new.patch {
                self.supersede(key, event, patch).await?;
            }
            if let Some(definition) = definition {
                let created = self.create(&new, &definition, DedupKey::Event(key)).await;
                if if_found(created)?.is_some() {
                    return Ok(());
                }
            }
        }
        self.site.store.delete(EVENTS.key(key)?).await.map(drop)
    }

    /// An approval counts only if it allows what the commit's newest run could not do.
    async fn is_news(&self, new: &NewRun, is_last_attempt: bool) -> ApiResult<bool> {
        let (Trigger::Approval, Some(patch)) = (new.trigger, new.patch) else { return Ok(true) };
        if !new.may_run_commands || is_last_attempt {
            return Ok(false);
        }
        let is_same = |run: &RunSummary| run.patch == Some(patch) && run.commit == new.commit;
        let last = RunId { repo: new.repo.id, number: u64::MAX };
        let Some(newest) = self.summaries(last, 1, is_same).await?.pop() else { return Ok(true) };
        let rows = self.load(RunId { number: newest.number, ..last }).await?;
        let lacks_secrets =
            rows.is_some_and(|rows| rows.run.jobs.iter().any(|job| job.lacks_secrets));
        Ok(newest.status == RunStatus::Blocked || lacks_secrets && self.trusts(new).await?)
    }

    /// The pipeline of an event's commit, if the event triggers it. Every event triggers an invalid pipeline.
    async fn wanted_pipeline(
        &self,
        event: &Event,
        is_patch: bool,
    ) -> ApiResult<Option<Definition>> {
        let read = async {
            let OpenRepo { repo, git } = self.forge.open(&event.repo).await?;
            if repo.id != event.repo_id {
                return Ok(None);
            }
            let Some(definition) = Definition::read(&git, event.commit).await? else {
                return Ok(None);
            };
            let Ok(pipeline) = &definition.pipeline else { return Ok(Some(definition)) };
            // A patch that no run tests could never be merged.
            let base = event.ref_name.branch().filter(|_| is_patch);
            if base.is_some_and(|base| repo.settings.requires_run_for(&base)) {
                return Ok(Some(definition));
            }
            let triggers = &pipeline.triggers;
            let is_triggered = if is_patch {
                triggers.patches
            } else {
                triggers.has_ref(&event.ref_name, &repo.settings.default_branch)
            };
            let has_jobs = pipeline.left_out(&event.ref_name, is_patch).contains(&false);
            let is_wanted = is_triggered
                && has_jobs
                && changes_a_path((&self.forge, &git), event, triggers, is_patch).await?;
            Ok(is_wanted.then_some(definition))
        };
        let _permit = self.handling.acquire().await;
        let late = |_| unavailable("the leader's copy of the repository is not ready");
        timeout(EVENT_ATTEMPT_TIME, read).await.map_err(late)?
    }

    /// Stops the unfinished runs of a patch.
    async fn supersede(&self, key: &EventId, event: &Event, patch: u64) -> ApiResult<()> {
        let note = match event.cause {
            Cause::Approval => {
                format!("{} approved the patch, which starts a new run", event.actor)
            }
            Cause::Closed => format!("{} closed the patch", event.actor),
            Cause::Push | Cause::Merge | Cause::Patch => {
                format!("the patch has the newer commit {:.8}, or another base", event.commit)
            }
        };
        let stop = Stop { status: RunStatus::Cancelled, note };
        for id in self.active(Some(event.repo_id)).await? {
            if self.load(id).await?.is_some_and(|rows| rows.run.summary.patch == Some(patch)) {
                self.stop(id, &stop, Some(key)).await?;
            }
        }
        Ok(())
    }
}
