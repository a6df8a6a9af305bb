//! The requests about issues and patches. `steps.rs` has what each change stores.

use std::sync::Arc;

use aspen_api::Revision;
use aspen_api::codec::Wire;
use aspen_forge::limits::MAX_FORGE_PAGE;
use aspen_forge::requests::{ChangeReview, ListReviews, OpenIssue, OpenPatch, ReviewList, Step};
use aspen_forge::{Action, Repo, Review, ReviewKind, Role, Summary};
use aspen_table::Hex;

use crate::amend::{Amendment, Editor};
use crate::edit::{Edit, retry, too_many_conflicts};
use crate::limits::{MAX_EDIT_ATTEMPTS, MAX_LISTED_ROWS};
use crate::person::Actor;
use crate::rows::CHANGES;
use crate::steps::checked_title;
use crate::{ApiResult, Cause, Forge, Person, merge, not_found, rows};

/// A review that is being changed.
pub(crate) struct Loaded {
    pub(crate) review: Review,
    /// The number and the size of its changes.
    pub(crate) size: (usize, usize),
}

impl Forge {
    pub(crate) async fn load(
        &self,
        repo: &Repo,
        (kind, number): (ReviewKind, u64),
        revision: Option<Revision>,
    ) -> ApiResult<Loaded> {
        let id = repo.id;
        let scan = || CHANGES.scan().under(&(id, Hex(number))).at(revision);
        let rows = rows::all(&self.site.store, scan).await?;
        let changes: Vec<_> = rows.into_iter().map(|row| row.value).collect();
        let size = (changes.len(), changes.iter().map(|change| change.to_bytes().len()).sum());
        // In a copy from a backup, older reviews were opened under the id of the original.
        let opening = changes.iter().find(|signed| signed.change.parents.is_empty());
        let id = opening.map_or(id, |signed| signed.change.repo);
        // Thousands of signatures must not hold up other tasks.
        let review = crate::on_disk(move || Ok(Review::fold(id, number, &changes))).await?;
        match review.map(|review| (review.summary.kind(), review)) {
            Some((found, mut review)) if found == kind => {
                self.mark_lapsed(&mut review.summary).await?;
                Ok(Loaded { review, size })
            }
            Some((found, _)) => Err(not_found(format!(
                "{} has no {} {number}; see \"aspen repo {} show {number}\"",
                repo.name,
                kind.name(),
                found.name()
            ))),
            None => Err(not_found(format!("{} has no {} {number}", repo.name, kind.name()))),
        }
    }

    /// A review with its timeline. `NOT_FOUND` if there is none of the kind with the number.
    #[net_task::boxed]
    pub async fn review(&self, repo: &Repo, kind: ReviewKind, number: u64) -> ApiResult<Review> {
        Ok(self.load(repo, (kind, number), None).await?.review)
    }

    /// One page of a repository's reviews. It may be empty and still have a next page.
    #[net_task::boxed]
    pub async fn reviews(&self, repo: &Repo, list: &ListReviews) -> ApiResult<ReviewList> {
        let table = rows::summaries(list.kind);
        let mut next = list.before.map(|of| (repo.id, Hex(of)));
        let limit = (list.limit as usize).clamp(1, MAX_FORGE_PAGE);
        let mut reviews = Vec::new();
        let mut read = 0;
        loop {
            let scan = || table.scan().under(&repo.id).descending().continuing(next.as_ref());
            let page = retry(|| scan().page(&self.site.store)).await?;
            next = page.next;
            for mut summary in page.values() {
                let is_wanted = list.state.is_none_or(|state| state == summary.state);
                read += 1;
                if is_wanted && reviews.len() == limit || read > MAX_LISTED_ROWS {
                    return Ok(ReviewList { reviews, before: Some(summary.number + 1) });
                }
                if is_wanted {
                    self.mark_lapsed(&mut summary).await?;
                    reviews.push(summary);
                }
            }
            if next.is_none() {
                return Ok(ReviewList { reviews, before: None });
            }
        }
    }

    pub(crate) async fn open_issue(
        self: &Arc<Self>,
        actor: &Actor,
        OpenIssue { repo, title, text }: &OpenIssue,
        nonce: u64,
    ) -> ApiResult<Summary> {
        for _ in 0..MAX_EDIT_ATTEMPTS {
            let mut edit = Edit::begin_write(self, repo, nonce).await?;
            if let Some(number) = edit.receipt() {
                return Ok(edit.load(ReviewKind::Issue, number).await?.review.summary);
            }
            let action = Action::OpenIssue { title: checked_title(title)?, text: text.clone() };
            let summary = edit.open_review(actor, action)?;
            if edit.commit(&mut None).await? {
                return Ok(summary);
            }
        }
        Err(too_many_conflicts())
    }

    pub(crate) async fn open_patch(
        self: &Arc<Self>,
        actor: &Actor,
        request: &OpenPatch,
        nonce: u64,
    ) -> ApiResult<Summary> {
        for _ in 0..MAX_EDIT_ATTEMPTS {
            let mut edit = Edit::begin_write(self, &request.repo, nonce).await?;
            if let Some(number) = edit.receipt() {
                return Ok(edit.load(ReviewKind::Patch, number).await?.review.summary);
            }
            edit.load_refs().await?;
            edit.ensure_no_open_patch(&request.branch).await?;
            let head = edit.pushed(&request.branch).await?;
            let summary = edit.open_patch(actor, request, &head)?;
            edit.tell_of_patch(&head.pusher, Cause::Patch, &summary);
            if edit.commit(&mut None).await? {
                return Ok(summary);
            }
        }
        Err(too_many_conflicts())
    }

    pub(crate) async fn change_review(
        self: &Arc<Self>,
        person: &Person,
        request: &ChangeReview,
        nonce: u64,
    ) -> ApiResult<Summary> {
        let actor = &person.actor()?;
        let credential = person.token()?.1;
        let editor = Editor { actor, is_admin: person.may(Role::Admin, &request.repo) };
        for _ in 0..MAX_EDIT_ATTEMPTS {
            let mut edit = Edit::begin_write(self, &request.repo, nonce).await?;
            let mut loaded = edit.load(request.kind, request.number).await?;
            if edit.receipt().is_some() {
                return Ok(loaded.review.summary);
            }
            let mut pack = None;
            match &request.step {
                Step::Comment { text, anchor } => {
                    edit.comment(actor, &mut loaded, text, anchor.clone()).await?;
                }
                Step::Close {} => edit.close(actor, &mut loaded)?,
                Step::Reopen {} => edit.reopen(actor, &mut loaded).await?,
                Step::Approve { commit, base } => {
                    edit.approve(
                        (actor, credential),
                        &mut loaded,
                        commit.as_deref(),
                        base.as_ref(),
                    )
                    .await?;
                }
                Step::Amend { title, text, base } => {
                    let title = title.as_deref();
                    let text = text.as_deref();
                    let base = base.as_ref();
                    if base.is_some() {
                        edit.load_refs().await?;
                    }
                    if edit.amend(editor, &mut loaded, &Amendment { title, text, base }).await? {
                        edit.tell_of_new_base(&loaded.review.summary).await?;
                    }
                }
                Step::EditComment { comment, text } => {
                    edit.edit_comment(editor, &mut loaded, *comment, text.as_deref()).await?;
                }
                Step::Merge { strategy, commit, message, should_delete_branch, base } => {
                    let how = merge::MergeOptions {
                        strategy: *strategy,
                        commit: commit.as_deref(),
                        base: base.as_ref(),
                        message: message.as_deref(),
                        should_delete_branch: *should_delete_branch,
                    };
                    pack = merge::merge(&mut edit, actor, &mut loaded, &how).await?;
                }
            }
            if !edit.has_writes() || edit.commit(&mut pack).await? {
                return Ok(loaded.review.summary);
            }
        }
        Err(too_many_conflicts())
    }
}
