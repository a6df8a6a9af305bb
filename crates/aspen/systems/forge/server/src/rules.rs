//! The requirements for merging a patch. The merge, the web page and `repo patch show` use the same function.
//!
//! Invariant: approvals count only while a merge makes the change that reviewers could see.

use std::sync::Arc;

use aspen_ci::RunStatus;
use aspen_ci::requests::{GetRun, ListRuns};
use aspen_forge::requests::{GetPatchStatus, PatchStatus, Remark};
use aspen_forge::{Branch, Oid, Patch, Repo, RepoName, Review, State};

use crate::reviewed_diff::has_new_fork;
use crate::steps::open_patch;
use crate::{ApiResult, Forge, PIPELINE_FILE, Preview};

pub(crate) fn unrelated(number: u64, patch: &Patch) -> String {
    format!(
        "{} is gone, or shares no history with patch {number}. Choose another base with \"aspen repo patch set \
         {number} --base BRANCH\"",
        patch.base
    )
}

/// What to do if the head of a patch has another pipeline than its merge. Its runs then test by old rules.
async fn old_pipeline(patch: &Patch, preview: &Preview) -> ApiResult<Option<String>> {
    let names = [patch.head, preview.result].map(|files| format!("{files}:{PIPELINE_FILE}"));
    let found = preview.git.objects(&names).await?;
    let Patch { base, branch, .. } = patch;
    Ok((found.first() != found.last()).then(|| {
        format!(
            "{base} requires a successful run, and has changes of {PIPELINE_FILE} that the patch lacks. Merge \
             {base} into {branch}, and push again"
        )
    }))
}

impl Forge {
    /// Why an open patch cannot be merged now, each with what to do.
    #[net_task::boxed]
    pub async fn obstacles(
        &self,
        repo: &Repo,
        review: &Review,
        preview: Option<&Preview>,
    ) -> ApiResult<Vec<Remark>> {
        let patch = open_patch(review, None)?;
        let number = review.summary.number;
        let Some(preview) = preview else { return Ok(vec![unrelated(number, patch).into()]) };
        let Patch { base, branch, head, .. } = patch;
        let mut found = Vec::new();
        if preview.forks == [*head] {
            found.push(format!("{base} has all commits of patch {number}; close the patch"));
        }
        let need =
            if repo.settings.is_protected(base) { repo.settings.required_approvals } else { 0 };
        let have = review.summary.independent_approvals();
        let advice = format!("Merge {base} into {branch}, and push again");
        if have < usize::from(need) {
            found.push(format!(
                "patch {number} has {have} of the {need} approvals that {base} requires. Approvals do not count if \
                 they are from its author or the person who pushed last, or if their token is revoked or expired"
            ));
        }
        if need > 0 && preview.forks.len() > 1 {
            found.push(format!(
                "the patch has several merge bases with {base}, so \"git diff\" in a reviewer's clone can hide \
                 changes. {advice}"
            ));
        } else if need > 0 && has_new_fork(review, preview).await? {
            found.push(format!(
                "{base} has taken in commits of the patch since it was pushed, so a merge may differ from the \
                 diff that was reviewed. {advice}"
            ));
        } else if need > 0
            && preview.conflicts.is_empty()
            && self.has_unseen_change(review, preview).await?
        {
            found.push(format!(
                "{base} has changed files of the patch since it was pushed, so a merge may bring in changes that \
                 the reviewed diff did not show. {advice}"
            ));
        }
        if repo.settings.requires_run_for(base) {
            found.extend(match old_pipeline(patch, preview).await? {
                None => self.missing_run(repo, number, patch).await?,
                obstacle => obstacle,
            });
        }
        if !preview.conflicts.is_empty() {
            let files: Vec<_> = preview.conflicts.iter().map(|file| file.text.as_str()).collect();
            let files = files.join(", ");
            found.push(format!("the patch conflicts with {base}. {advice}. Conflicts: {files}"));
        }
        Ok(found.into_iter().map(Remark::from).collect())
    }

    /// What to do unless the newest run of a patch's head has succeeded.
    async fn missing_run(
        &self,
        repo: &Repo,
        number: u64,
        patch: &Patch,
    ) -> ApiResult<Option<String>> {
        let name = &repo.name;
        let all = ListRuns::of(repo.name.clone());
        let list =
            ListRuns { patch: Some(number), commit: Some(patch.head), limit: Some(1), ..all };
        let newest = self.site.others.ask(&list).await?.runs.pop();
        let why = match newest.filter(|run| run.ref_name == patch.base.to_ref()) {
            Some(run) if run.status == RunStatus::Success => {
                let whole = self.site.others.ask(&GetRun::now(name.clone(), run.number)).await?;
                let Some(gap) = whole.gap() else { return Ok(None) };
                format!("in the run {}, {gap}. Push a fix", run.id())
            }
            Some(run) if run.status.is_final() => format!(
                "the run {id} has the status {}. Push a fix, or run \"aspen ci rerun {id}\"",
                run.status.name(),
                id = run.id()
            ),
            Some(run) => format!("the run {} is unfinished. Wait for it", run.id()),
            None => format!(
                "the commit has none yet. If none starts, run \"aspen ci run {name} --patch {number}\""
            ),
        };
        Ok(Some(format!("{} requires a successful run, and {why}", patch.base)))
    }

    /// Whether other people have reviewed all files of a commit: it is the head of an open patch for a
    /// protected base, has the approvals for a merge and at least one, and contains that base. Without the
    /// last condition, the commit could have old files that the diff does not show.
    pub async fn is_approved(
        self: &Arc<Self>,
        name: &RepoName,
        number: u64,
        (head, base): (Oid, &Branch),
    ) -> ApiResult<bool> {
        let (review, patch, open) = self.patch_in_cache(name, number).await?;
        let settings = &open.repo.settings;
        let summary = &review.summary;
        if (summary.state, patch.head, &patch.base) != (State::Open, head, base)
            || !settings.is_protected(base)
            || summary.independent_approvals() < usize::from(settings.required_approvals.max(1))
        {
            return Ok(false);
        }
        match self.preview_patch(&open.git, &patch).await? {
            Some(preview) if preview.forks == [preview.onto] => {
                Ok(!has_new_fork(&review, &preview).await?)
            }
            Some(_) | None => Ok(false),
        }
    }

    pub(crate) async fn patch_status(
        self: &Arc<Self>,
        request: &GetPatchStatus,
    ) -> ApiResult<PatchStatus> {
        let (review, patch, open) = self.patch_in_cache(&request.repo, request.number).await?;
        let preview = self.preview_patch(&open.git, &patch).await?;
        let obstacles = self.obstacles(&open.repo, &review, preview.as_ref()).await?;
        let conflicts = preview.map(|preview| preview.conflicts).unwrap_or_default();
        Ok(PatchStatus { head: patch.head, obstacles, conflicts })
    }
}
