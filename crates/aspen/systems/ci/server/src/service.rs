//! Request handlers of the CI service.

use std::sync::Arc;

use aspen_api::service::{Caller, Family, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};
use aspen_ci::requests::{
    CancelRun, GetRun, ListCaches, ListRuns, ReadArtifact, ReadRunLog, RemoveCaches, RepeatRun,
    StartRun,
};
use aspen_ci::{Run, RunStatus, Stop, Trigger};
use aspen_forge::{Holder, Oid, Patch, RefName, RepoName, ReviewKind, Role, State, Summary};
use aspen_forge_server::{ApiResult, Git, OpenRepo, PIPELINE_FILE, Person};

use crate::commit::Definition;
use crate::create::{DedupKey, NewRun};
use crate::{Pipelines, not_found};

/// The name of a caller without a token, on a node that needs none.
const ANONYMOUS: &str = "administrator";

fn name_of(person: &Person) -> Holder {
    person.holder().cloned().unwrap_or_else(|_| ANONYMOUS.parse().expect("a valid name"))
}

/// The full name and the commit of a branch, or else of a tag.
pub(crate) async fn resolve(git: &Git, repo: &RepoName, name: &str) -> ApiResult<(RefName, Oid)> {
    let names = [
        format!("refs/heads/{name}"),
        format!("refs/tags/{name}"),
        format!("refs/{name}"),
        name.to_owned(),
    ];
    // A patch has its own runs, separate from the runs of a branch.
    let names = names
        .iter()
        .filter(|name| name.starts_with("refs/heads/") || name.starts_with("refs/tags/"));
    for name in names.filter_map(|name| name.parse::<RefName>().ok()) {
        // Unlike a revision, this never means a branch with the name `refs/tags/v1`.
        let found = git.call(["show-ref", "--verify", "--hash", name.as_str()]).run().await?;
        let Ok(object) = found.oid() else { continue };
        if let Some(Some((commit, _))) = git.objects(&[format!("{object}^{{commit}}")]).await?.pop()
        {
            return Ok((name, commit));
        }
    }
    Err(not_found(format!("{repo} has no branch or tag {name:?}")))
}

impl Pipelines {
    /// A caller who starts a run. `DISK_FULL` if there is no space for it.
    async fn starter(&self, caller: &Caller) -> ApiResult<Person> {
        self.site.member.check_disk_space()?;
        self.forge.caller(caller).await
    }

    async fn open_patch(&self, repo: &RepoName, number: u64) -> ApiResult<Patch> {
        let review =
            self.forge.review(&self.forge.repo(repo).await?, ReviewKind::Patch, number).await?;
        let Summary { state, patch, .. } = review.summary;
        let ended =
            || ApiError::new(ErrorCode::Conflict, format!("patch {number} is {}", state.name()));
        patch.filter(|_| state == State::Open).ok_or_else(ended)
    }

    async fn start(self: Arc<Self>, caller: Caller, start: StartRun) -> ApiResult<Run> {
        let actor = name_of(&self.starter(&caller).await?);
        let of_patch = match (start.patch, &start.ref_name) {
            (Some(number), None) => Some(self.open_patch(&start.repo, number).await?),
            (None, _) => None,
            (Some(_), Some(_)) => {
                let text = "a run tests a patch or a ref; name only one of them";
                return Err(ApiError::new(ErrorCode::InvalidRequest, text));
            }
        };
        let OpenRepo { repo, git } = self.forge.open(&start.repo).await?;
        let name =
            start.ref_name.unwrap_or_else(|| repo.settings.default_branch.to_ref().to_string());
        let (ref_name, commit) = match of_patch {
            Some(patch) => (patch.base.to_ref(), patch.head),
            None => resolve(&git, &repo.name, &name).await?,
        };
        let new = NewRun {
            was_protected: repo.settings.protects(&ref_name),
            repo,
            trigger: Trigger::Manual,
            actor,
            ref_name,
            commit,
            patch: start.patch,
            may_run_commands: true,
            needs_tip: true,
        };
        self.create_for(&caller, &git, &new).await
    }

    async fn repeat(self: Arc<Self>, caller: Caller, repeat: RepeatRun) -> ApiResult<Run> {
        let person = self.starter(&caller).await?;
        let OpenRepo { repo, git } = self.forge.open(&repeat.repo).await?;
        let old = self.find(&repeat.repo, repeat.number).await?.run.summary;
        if !old.status.is_final() {
            let text =
                format!("the run {} is unfinished; wait for it, or cancel it first", old.id());
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        let new = NewRun {
            repo,
            trigger: Trigger::Rerun,
            actor: name_of(&person),
            ref_name: old.ref_name,
            commit: old.commit,
            patch: old.patch,
            may_run_commands: true,
            // A commit from before the protection has passed no review.
            was_protected: old.is_protected,
            needs_tip: !person.may(Role::Admin, &repeat.repo),
        };
        self.create_for(&caller, &git, &new).await
    }

    async fn create_for(&self, caller: &Caller, git: &Git, new: &NewRun) -> ApiResult<Run> {
        let missing =
            || not_found(format!("the commit {:.8} has no file {PIPELINE_FILE}", new.commit));
        let definition = Definition::read(git, new.commit).await?.ok_or_else(missing)?;
        let number = self.create(new, &definition, DedupKey::Request(caller.request_id)).await?;
        Ok(self.find(&new.repo.name, number).await?.run)
    }

    async fn cancel(self: Arc<Self>, caller: Caller, cancel: CancelRun) -> ApiResult<Run> {
        let person = self.forge.caller(&caller).await?;
        let rows = self.find(&cancel.repo, cancel.number).await?;
        let summary = &rows.run.summary;
        if summary.status.is_final() && summary.status != RunStatus::Cancelled {
            let text =
                format!("the run {} has ended already: {}", summary.id(), summary.status.name());
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        let stop = Stop {
            status: RunStatus::Cancelled,
            note: format!("cancelled by {}", name_of(&person)),
        };
        self.stop(rows.id, &stop, None).await?;
        Ok(self.find(&cancel.repo, cancel.number).await?.run)
    }
}

impl Service for Pipelines {
    fn family(&self) -> Family {
        Family { number: family::CI, name: "pipelines", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self, |node, _, request: ListRuns| async move { node.list(&request).await })
            .on(&self, |node, _, request: GetRun| async move { node.get(&request).await })
            .on(&self, |node, _, request: ReadRunLog| async move { node.log(&request).await })
            .on(
                &self,
                |node, _, request: ReadArtifact| async move { node.artifact(&request).await },
            )
            .on(&self, |node, _, request: ListCaches| async move {
                node.list_caches(&request.repo).await
            })
            .on(&self, |node, _, request: RemoveCaches| async move {
                node.remove_caches(&request).await
            })
            .on(&self, Self::start)
            .on(&self, Self::cancel)
            .on(&self, Self::repeat)
    }
}
