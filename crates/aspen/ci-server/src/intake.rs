//! Turns the events of the forge into runs.

use std::sync::Arc;

use aspen_api::codec::Wire;
use aspen_api::kv::KeyValue;
use aspen_api::{Key, KeyValueStore};
use aspen_ci::{RunStatus, RunSummary, Stop, Trigger};
use aspen_forge::{Oid, RefName, Repo, RepoId};
use aspen_forge_server::{Answer, Cause, Event, OpenRepo};
use tokio::time::timeout;

use crate::commit::{Definition, changes_a_path};
use crate::create::{NewRun, Once};
use crate::leader::Backoff;
use crate::limits::{EVENT_ATTEMPT_TIME, MAX_PIPELINE_ATTEMPTS};
use crate::rows::{self, ACTIVE, RunId};
use crate::{Pipelines, if_found, unavailable};

impl Pipelines {
    /// Handles the events of one repository in their order.
    pub(crate) async fn take_in(self: Arc<Self>, events: Vec<KeyValue>) {
        for KeyValue { key, item } in events {
            let Ok(event) = Event::from_newer(item.value) else { continue };
            let mut backoff = Backoff::default();
            loop {
                let handled =
                    self.handle(&key, &event, backoff.failures >= MAX_PIPELINE_ATTEMPTS).await;
                if backoff.check(handled).await.is_some() {
                    break;
                }
            }
        }
    }

    /// Deletes an event, and creates its run if it has one.
    async fn handle(&self, key: &Key, event: &Event, is_last_attempt: bool) -> Answer<()> {
        let repo = if_found(self.forge.repo(&event.repo).await)?;
        if let Some(repo) = repo.filter(|repo| repo.id == event.repo_id)
            && self.is_news(event).await?
        {
            let new = self.new_run(&repo, event).await?;
            let definition = match self.wanted_pipeline(event, new.patch.is_some()).await {
                Err(error) if is_last_attempt => Some(Definition::unreadable(&error)),
                definition => definition?,
            };
            if let Some(patch) = new.patch {
                self.supersede(key, event, patch).await?;
            }
            if let Some(definition) = definition {
                return self.create(&new, &definition, Once::Event(key)).await.map(drop);
            }
        }
        self.site.store.delete(key.clone()).await.map(drop)
    }

    /// An approval counts only if it allows what the commit's newest run could not do.
    async fn is_news(&self, event: &Event) -> Answer<bool> {
        let (Cause::Approval, Some(patch)) = (event.cause, event.patch) else { return Ok(true) };
        if !event.may_run_commands {
            return Ok(false);
        }
        let runs = self.runs_of_patch(event.repo_id, patch, event.commit).await?;
        let Some(newest) = runs.first() else { return Ok(true) };
        let rows = self.load(RunId { repo: event.repo_id, number: newest.number }).await?;
        let lacks_secrets =
            rows.is_some_and(|rows| rows.run.jobs.iter().any(|job| job.lacks_secrets));
        Ok(newest.status == RunStatus::Blocked || lacks_secrets)
    }

    /// The runs for one commit of a patch, newest first.
    pub(crate) async fn runs_of_patch(
        &self,
        repo: RepoId,
        patch: u64,
        commit: Oid,
    ) -> Answer<Vec<RunSummary>> {
        let is_wanted = |run: &RunSummary| run.patch == Some(patch) && run.commit == commit;
        self.summaries(RunId { repo, number: u64::MAX }, usize::MAX, is_wanted).await
    }

    async fn new_run(&self, repo: &Repo, event: &Event) -> Answer<NewRun> {
        let (trigger, patch, is_trusted) = match event.cause {
            Cause::Push => (Trigger::Push, None, self.trusts(repo, &event.ref_name).await?),
            Cause::Merge => (Trigger::Merge, None, self.trusts(repo, &event.ref_name).await?),
            Cause::Patch => (Trigger::Patch, event.patch, false),
            Cause::Approval => (Trigger::Approval, event.patch, true),
        };
        Ok(NewRun {
            repo: repo.clone(),
            trigger,
            actor: event.actor.clone(),
            ref_name: event.ref_name.clone(),
            commit: event.commit,
            patch,
            may_run_commands: event.may_run_commands,
            is_trusted: is_trusted && event.may_run_commands,
        })
    }

    /// Whether runs of a ref get secrets. Those of a branch under review do not: its author could add the
    /// branch to the triggers, and so avoid the approval.
    pub(crate) async fn trusts(&self, repo: &Repo, name: &RefName) -> Answer<bool> {
        let settings = &repo.settings;
        match name
            .branch()
            .filter(|branch| *branch != settings.default_branch && !settings.is_protected(branch))
        {
            Some(branch) => Ok(!self.forge.has_open_patch(repo.id, &branch).await?),
            None => Ok(true),
        }
    }

    /// The pipeline of an event's commit, if the event triggers it. Every event triggers an invalid pipeline.
    async fn wanted_pipeline(&self, event: &Event, is_patch: bool) -> Answer<Option<Definition>> {
        let read = async {
            let OpenRepo { repo, git } = self.forge.open(&event.repo).await?;
            if repo.id != event.repo_id {
                return Ok(None);
            }
            let Some(definition) = Definition::read(&git, event.commit).await? else {
                return Ok(None);
            };
            let Ok(pipeline) = &definition.pipeline else { return Ok(Some(definition)) };
            let triggers = &pipeline.triggers;
            let is_triggered = match is_patch {
                true => triggers.patches,
                false => triggers.has_ref(&event.ref_name, &repo.settings.default_branch),
            };
            let has_jobs = pipeline.left_out(&event.ref_name, is_patch).contains(&false);
            let is_wanted =
                is_triggered && has_jobs && changes_a_path(&git, event, triggers, is_patch).await?;
            Ok(is_wanted.then_some(definition))
        };
        let _turn = self.handling.acquire().await;
        let late = |_| unavailable("the leader's copy of the repository is not ready");
        timeout(EVENT_ATTEMPT_TIME, read).await.map_err(late)?
    }

    /// Stops the unfinished runs of a patch.
    async fn supersede(&self, key: &Key, event: &Event, patch: u64) -> Answer<()> {
        let note = match event.cause {
            Cause::Approval => {
                format!("{} approved the patch, which starts a run with secrets", event.actor)
            }
            Cause::Push | Cause::Merge | Cause::Patch => {
                format!("the patch has the newer commit {:.8}", event.commit)
            }
        };
        let stop = Stop { status: RunStatus::Cancelled, note };
        for id in self.runs_in(rows::of_repo(ACTIVE, event.repo_id)).await? {
            if self.load(id).await?.is_some_and(|rows| rows.run.summary.patch == Some(patch)) {
                self.stop(id, &stop, Some(key)).await?;
            }
        }
        Ok(())
    }
}
