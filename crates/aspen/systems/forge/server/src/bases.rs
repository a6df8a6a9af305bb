//! Updates open patches when their base branch changes. A patch is retargeted if its base is deleted, and ends
//! when the base gets its commits.
//!
//! An edit reads reviews as they were before it. So these steps leave out patches whose own branch changes in
//! the same edit.

use std::collections::BTreeSet;

use aspen_api::ErrorCode;
use aspen_api::limits::MAX_BATCH_OPERATIONS;
use aspen_forge::{Action, Branch, Notice, Oid, ReviewKind, Strategy, Summary};
use aspen_table::Hex;

use crate::edit::Edit;
use crate::git::object_ids;
use crate::limits::MAX_FOLLOWING_PATCHES;
use crate::person::Actor;
use crate::reviews::Loaded;
use crate::rows::{self, OPEN_PATCHES, PATCHES};
use crate::steps::open_patch;
use crate::{ApiResult, Cause, Git, invalid};

/// A review that is too long for another change must not stop a push or a merge of another branch.
fn unless_too_long<T>(answer: ApiResult<T>) -> ApiResult<Option<T>> {
    match answer {
        Err(error) if error.code == ErrorCode::TooLarge => Ok(None),
        answer => answer.map(Some),
    }
}

impl Edit {
    /// Gives an open patch another base. The refs are loaded.
    pub(crate) fn retarget(
        &mut self,
        actor: &Actor,
        loaded: &mut Loaded,
        base: &Branch,
    ) -> ApiResult<()> {
        if open_patch(&loaded.review, None)?.branch == *base {
            return Err(invalid(format!("{base} is the branch of the patch; choose another base")));
        }
        let action = Action::Retarget { base: base.clone(), onto: self.branch(base)? };
        self.add(actor, loaded, action).map(drop)
    }

    /// Tells pipelines of a patch with a new base. The run has the rights of the person who pushed.
    pub(crate) async fn tell_of_new_base(&mut self, summary: &Summary) -> ApiResult<()> {
        let Some(patch) = summary.patch.as_ref().filter(|own| self.branch(&own.branch).is_ok())
        else {
            return Ok(());
        };
        let pusher = self.pushed(&patch.branch).await?.pusher;
        self.tell_of_patch(&pusher, Cause::Patch, summary);
        Ok(())
    }

    /// The branches that this edit changes, each with its old and its new commit.
    fn changed_branches(&self) -> impl Iterator<Item = (Branch, Option<Oid>, Option<Oid>)> {
        self.notices.iter().filter_map(|notice| match notice {
            Notice::Pushed { ref_name, before, after, .. } => {
                Some((ref_name.branch()?, *before, *after))
            }
            Notice::Reviewed { .. } | Notice::RunFinished { .. } => None,
        })
    }

    /// Whether this edit deletes a branch.
    pub(crate) fn deletes(&self, branch: &Branch) -> bool {
        self.changed_branches().any(|(own, _, after)| own == *branch && after.is_none())
    }

    /// The open patches for some bases, whose own branches stay as they are.
    async fn patches_for(&self, bases: &BTreeSet<Branch>) -> ApiResult<Vec<Summary>> {
        let store = &self.forge.site.store;
        let id = self.row.repo.id;
        let at = Some(self.revision());
        if self.row.repo.open_patches == 0 || bases.is_empty() {
            return Ok(Vec::new());
        }
        let open = rows::all(store, || OPEN_PATCHES.scan().under(&id).at(at)).await?;
        let open =
            open.iter().filter(|row| bases.contains(&row.value.base)).take(MAX_BATCH_OPERATIONS);
        let keys: Vec<_> = open.map(|row| (id, Hex(row.value.number))).collect();
        let mut found: Vec<_> =
            rows::values(store, (&PATCHES, &keys), at).await?.into_iter().flatten().collect();
        let changed: BTreeSet<_> = self.changed_branches().map(|(branch, ..)| branch).collect();
        found
            .retain(|own| own.patch.as_ref().is_some_and(|patch| !changed.contains(&patch.branch)));
        Ok(found)
    }

    /// Moves the open patches for a deleted branch to another base.
    pub(crate) async fn move_patches(
        &mut self,
        actor: &Actor,
        deleted: &Branch,
        base: &Branch,
    ) -> ApiResult<()> {
        let patches = self.patches_for(&[deleted.clone()].into()).await?;
        for summary in patches.iter().take(MAX_FOLLOWING_PATCHES) {
            self.move_patch(actor, summary, base).await?;
        }
        Ok(())
    }

    /// Returns whether the patch has moved.
    async fn move_patch(
        &mut self,
        actor: &Actor,
        patch: &Summary,
        base: &Branch,
    ) -> ApiResult<bool> {
        if self.branch(base).is_err() || patch.patch.as_ref().is_none_or(|own| own.branch == *base)
        {
            return Ok(false);
        }
        let mut loaded = self.load(ReviewKind::Patch, patch.number).await?;
        let has_moved = unless_too_long(self.retarget(actor, &mut loaded, base))?.is_some();
        if has_moved {
            self.tell_of_new_base(&loaded.review.summary).await?;
        }
        Ok(has_moved)
    }

    /// After the refs of a push: moves patches for deleted branches to the default branch, and marks patches as
    /// merged whose commits were pushed to their base. Returns lines for the person.
    pub(crate) async fn follow_bases(
        &mut self,
        actor: &Actor,
        git: &Git,
    ) -> ApiResult<Vec<String>> {
        let changed: Vec<_> = self.changed_branches().collect();
        let bases = changed.iter().filter(|(_, before, _)| before.is_some());
        let patches = self.patches_for(&bases.map(|(branch, ..)| branch.clone()).collect()).await?;
        let default = self.row.repo.settings.default_branch.clone();
        let mut notes = Vec::new();
        for (base, before, after) in changed {
            let own = patches.iter().filter_map(|own| Some((own, own.patch.as_ref()?)));
            let own: Vec<_> = own.filter(|(_, patch)| patch.base == base).collect();
            let Some(onto) = before.filter(|_| !own.is_empty()) else { continue };
            let gained = gained(git, onto, after).await?;
            for (summary, patch) in own {
                let number = summary.number;
                let head = patch.head;
                match after {
                    _ if notes.len() >= MAX_FOLLOWING_PATCHES => {}
                    None if self.move_patch(actor, summary, &default).await? => {
                        notes.push(format!("Moved patch {number} from {base} to {default}"));
                    }
                    Some(commit) if gained.contains(&head) => {
                        let strategy =
                            if commit == head { Strategy::FastForward } else { Strategy::Merge };
                        let mut loaded = self.load(ReviewKind::Patch, number).await?;
                        let action = Action::Merge { strategy, head, onto, commit };
                        let added = unless_too_long(self.add(actor, &mut loaded, action))?;
                        notes.extend(added.map(|_| format!("Merged patch {number} into {base}")));
                    }
                    Some(_) | None => {}
                }
            }
        }
        Ok(notes)
    }
}

/// The newest commits that a branch gets. In a very large push, older commits are left out.
async fn gained(git: &Git, before: Oid, after: Option<Oid>) -> ApiResult<BTreeSet<Oid>> {
    let Some(after) = after else { return Ok(BTreeSet::new()) };
    let call = git.call(["rev-list", "--max-count=100000", &format!("{before}..{after}"), "--"]);
    Ok(object_ids(&call.bytes().await?).collect())
}
