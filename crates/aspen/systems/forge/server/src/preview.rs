//! Computes the result of a merge without committing it. Diffs, path triggers and the merge all use it, so they
//! cannot differ.

use std::sync::Arc;

use aspen_forge::limits::{MAX_DIFF_WARNINGS, MAX_NAMED_CONFLICTS, MAX_REMARK_BYTES};
use aspen_forge::requests::{GetPatchDiff, PatchDiff, Remark};
use aspen_forge::{Merged, Oid, Patch, RepoName, Review, ReviewKind, visible};

use crate::quarantine::Quarantine;
use crate::{ApiResult, Diff, FileDiff, Forge, Git, GitOutput, OpenRepo, conflict, invalid};

/// A merge that is stored nowhere. Its change is the diff from `onto` to `result`.
pub struct Preview {
    /// Git with the objects of the result, for as long as this value lives.
    pub git: Git,
    /// The commit of the base.
    pub onto: Oid,
    /// The files after the merge: a tree, or a commit.
    pub result: Oid,
    /// The first files that conflict. The result has git's markers in them.
    pub conflicts: Vec<Remark>,
    /// The newest commits that base and head share, in order of their ids. Usually there is one.
    pub(crate) forks: Vec<Oid>,
    pub(crate) scratch: Option<Quarantine>,
}

impl Preview {
    fn of_commit(git: &Git, onto: Oid, result: Oid, forks: Vec<Oid>) -> Self {
        Self { git: git.clone(), onto, result, conflicts: Vec::new(), forks, scratch: None }
    }

    /// Whether git has merged files. Otherwise the result is a commit of the repository.
    pub fn is_computed(&self) -> bool {
        self.scratch.is_some()
    }
}

impl Forge {
    /// Merges two commits of a cache. `None` if their histories are unrelated.
    #[net_task::boxed]
    pub async fn preview(&self, cache: &Git, onto: Oid, head: Oid) -> ApiResult<Option<Preview>> {
        let forks = cache.merge_bases(onto, head).await?;
        match forks[..] {
            [] => return Ok(None),
            [fork] if fork == onto => {
                return Ok(Some(Preview::of_commit(cache, onto, head, forks)));
            }
            [fork] if fork == head => {
                return Ok(Some(Preview::of_commit(cache, onto, onto, forks)));
            }
            _ => {}
        }
        let scratch = Quarantine::new(self, cache).await?;
        let git = scratch.git.clone();
        let ids = [onto.to_string(), head.to_string()];
        let words =
            ["merge-tree", "--write-tree", "--name-only", "--no-messages", &ids[0], &ids[1]];
        let mut output = git.call(words).run().await?;
        let mut conflicts = Vec::new();
        if output.code == Some(1) && !output.stdout.is_empty() {
            let text = String::from_utf8_lossy(&output.stdout);
            let files = text.lines().skip(1).take(MAX_NAMED_CONFLICTS);
            conflicts.extend(files.map(|file| Remark::from(file.to_owned())));
            if conflicts.is_empty() {
                conflicts.push("a renamed folder".to_owned().into());
            }
            output = GitOutput { code: Some(0), ..output };
        }
        let result = output.oid()?;
        Ok(Some(Preview { git, onto, result, conflicts, forks, scratch: Some(scratch) }))
    }

    /// What a patch would change in its base now, or what its merge has changed. `None` if the base is gone or
    /// unrelated.
    #[net_task::boxed]
    pub async fn preview_patch(&self, cache: &Git, patch: &Patch) -> ApiResult<Option<Preview>> {
        if let Some(Merged { onto, commit, .. }) = patch.merged {
            return Ok(Some(Preview::of_commit(cache, onto, commit, Vec::new())));
        }
        match cache.objects(&[patch.base.to_ref().to_string()]).await?.pop().flatten() {
            Some((onto, _)) => self.preview(cache, onto, patch.head).await,
            None => Ok(None),
        }
    }

    /// A patch, and a cache that has its head.
    pub(crate) async fn patch_in_cache(
        self: &Arc<Self>,
        name: &RepoName,
        number: u64,
    ) -> ApiResult<(Review, Patch, OpenRepo)> {
        let review = self.review(&self.repo(name).await?, ReviewKind::Patch, number).await?;
        let patch = review.summary.patch.clone().ok_or_else(|| invalid("that is no patch"))?;
        Ok((review, patch, self.open(name).await?))
    }

    pub(crate) async fn patch_diff(
        self: &Arc<Self>,
        request: &GetPatchDiff,
    ) -> ApiResult<PatchDiff> {
        let (_, patch, open) = self.patch_in_cache(&request.repo, request.number).await?;
        let unrelated = || conflict(crate::rules::unrelated(request.number, &patch));
        let preview = self.preview_patch(&open.git, &patch).await?.ok_or_else(unrelated)?;
        let ends = (Some(preview.onto), preview.result);
        let whole = Diff::read(&preview.git, ends, &[], |call| call).await?;
        let diff = whole.patch().to_vec().into();
        let warnings = warnings(&whole);
        let Patch { head, base, .. } = patch;
        let conflicts = preview.conflicts;
        Ok(PatchDiff { head, base, diff, is_truncated: whole.is_cut, conflicts, warnings })
    }
}

/// The warnings of all files. The last warning counts the warnings that do not fit.
fn warnings(diff: &Diff) -> Vec<Remark> {
    let warning = |file: &FileDiff<'_>| {
        // A long name must not push the warning out of the remark.
        let text = file.warning()?;
        let name = visible(file.path);
        Some(format!("{} {text}", &name[..name.floor_char_boundary(MAX_REMARK_BYTES / 2)]))
    };
    let mut all: Vec<_> = diff.files().iter().filter_map(warning).collect();
    if all.len() > MAX_DIFF_WARNINGS {
        let more = all.drain(MAX_DIFF_WARNINGS - 1..).count();
        all.push(format!("the diff does not show the content of {more} more files"));
    }
    all.into_iter().map(Remark::from).collect()
}
