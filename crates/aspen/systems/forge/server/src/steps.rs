//! The writes that each change of an issue or a patch adds to the repository's transaction.
//!
//! Invariant: the summary of a review, the index of open patches and the counts of the repository change in the
//! transaction that stores the change.

use aspen_api::ApiError;
use aspen_api::codec::Wire;
use aspen_forge::limits::{MAX_NOTICE_TEXT_BYTES, MAX_REVIEW_BYTES, MAX_REVIEW_CHANGES};
use aspen_forge::requests::FileLine;
use aspen_forge::requests::OpenPatch;
use aspen_forge::{
    Action, Branch, Change, Credential, Line, Notice, Oid, Patch, RefName, Review, ReviewAction,
    ReviewKind, State, Summary,
};
use aspen_table::Hex;

use crate::edit::Edit;
use crate::person::Actor;
use crate::repos::one_line;
use crate::reviews::Loaded;
use crate::rows::{CHANGES, OPEN_PATCHES, OpenRow, REFS, RefRow};
use crate::{ApiResult, Cause, Event, conflict, invalid, not_found, rows, too_large};

pub(crate) fn checked_title(title: &str) -> ApiResult<String> {
    one_line("title", title)?;
    match title.trim() {
        "" => Err(invalid("the title is empty")),
        title => Ok(title.to_owned()),
    }
}

/// The patch of a review, which must be open and have the commit that a person has looked at.
pub(crate) fn open_patch<'s>(review: &'s Review, commit: Option<&str>) -> ApiResult<&'s Patch> {
    let summary = &review.summary;
    let number = summary.number;
    let patch = summary.patch.as_ref();
    let patch = patch.ok_or_else(|| invalid("an issue has no commits and no base"))?;
    if summary.state != State::Open {
        return Err(conflict(format!("patch {number} is {}", summary.state.name())));
    }
    let Some(commit) = commit.map(str::to_ascii_lowercase) else { return Ok(patch) };
    let fits = |head: Oid| head.to_string().starts_with(&commit);
    if commit.len() < 7 {
        return Err(invalid("name a commit with at least 7 digits"));
    }
    if !fits(patch.head) {
        return Err(conflict(format!(
            "patch {number} is at commit {}, not at {commit}; review it again",
            patch.head
        )));
    }
    // An author needs only seconds to make two commits whose ids start alike.
    if review.versions.iter().any(|other| other.head != patch.head && fits(other.head)) {
        return Err(conflict(format!(
            "{commit} fits several commits that patch {number} has had. Review it again, and pass all 40 digits"
        )));
    }
    Ok(patch)
}

fn notice(change: &Change, summary: &Summary) -> Notice {
    let (deed, text) = match &change.action {
        Action::OpenIssue { .. } | Action::OpenPatch { .. } | Action::Reopen {} => {
            (ReviewAction::Opened, None)
        }
        Action::Comment { text, .. } => (ReviewAction::Commented, Some(text)),
        Action::Revise { .. } | Action::Retarget { .. } => (ReviewAction::Updated, None),
        Action::Approve { .. } => (ReviewAction::Approved, None),
        Action::Merge { .. } => (ReviewAction::Merged, None),
        Action::Close {} => (ReviewAction::Closed, None),
    };
    let text = text.filter(|text| text.len() <= MAX_NOTICE_TEXT_BYTES).cloned();
    Notice::Reviewed { actor: change.author.clone(), deed, review: summary.clone(), text }
}

impl Edit {
    pub(crate) async fn load(&self, kind: ReviewKind, number: u64) -> ApiResult<Loaded> {
        self.forge.load(&self.row.repo, (kind, number), Some(self.revision())).await
    }

    /// The commit of a branch, once the refs are loaded.
    pub(crate) fn branch(&self, branch: &Branch) -> ApiResult<Oid> {
        self.refs.get(branch.to_ref().as_str()).copied().ok_or_else(|| self.missing(branch))
    }

    /// The commit of a branch as it was read, and who has pushed it.
    pub(crate) async fn pushed(&self, branch: &Branch) -> ApiResult<RefRow> {
        let key = (self.row.repo.content_id, branch.to_ref().to_string());
        self.get(&REFS, key).await?.ok_or_else(|| self.missing(branch))
    }

    fn missing(&self, branch: &Branch) -> ApiError {
        not_found(format!("{} has no branch {branch}; push it first", self.row.repo.name))
    }

    /// The number of the open patch of each branch.
    pub(crate) async fn open_patches(&self, branches: &[Branch]) -> ApiResult<Vec<Option<u64>>> {
        if self.row.repo.open_patches == 0 {
            return Ok(vec![None; branches.len()]);
        }
        let keys: Vec<_> =
            branches.iter().map(|branch| (self.row.repo.id, branch.clone())).collect();
        let store = &self.forge.site.store;
        let at = Some(self.revision());
        let found = rows::values(store, (&OPEN_PATCHES, &keys), at).await?;
        Ok(found.into_iter().map(|row| Some(row?.number)).collect())
    }

    pub(crate) async fn ensure_no_open_patch(&self, branch: &Branch) -> ApiResult<()> {
        match self.open_patches(std::slice::from_ref(branch)).await?.pop().flatten() {
            Some(number) => {
                Err(conflict(format!("the branch {branch} has the open patch {number}")))
            }
            None => Ok(()),
        }
    }

    /// Signs a change, and writes it with the summary of its review.
    pub(crate) fn set_change(&mut self, change: Change, summary: &Summary) {
        let id = self.row.repo.id;
        let number = Hex(summary.number);
        let key = (id, number, change.id().to_string());
        self.set(&CHANGES, &key, &change.sign(&*self.forge.site.sign));
        self.set(rows::summaries(summary.kind()), &(id, number), summary);
    }

    /// Stores a change with the state after it. `was_open` is the state before it.
    fn store(&mut self, change: Change, summary: &Summary, was_open: bool) {
        let id = self.row.repo.id;
        let number = summary.number;
        let is_open = summary.state == State::Open;
        let is_retargeted = matches!(change.action, Action::Retarget { .. });
        self.notices.push(notice(&change, summary));
        self.set_change(change, summary);
        self.number = number;
        match &summary.patch {
            Some(patch) if is_open && (!was_open || is_retargeted) => {
                let row = OpenRow { number, base: patch.base.clone() };
                self.set(&OPEN_PATCHES, &(id, patch.branch.clone()), &row);
            }
            Some(patch) if was_open && !is_open => {
                self.delete(&OPEN_PATCHES, &(id, patch.branch.clone()));
            }
            Some(_) | None => {}
        }
        if is_open == was_open {
            return;
        }
        let repo = &mut self.row.repo;
        let count =
            if summary.patch.is_some() { &mut repo.open_patches } else { &mut repo.open_issues };
        *count = if is_open { *count + 1 } else { count.saturating_sub(1) };
    }

    fn change(&self, actor: &Actor, review: Option<&Review>, action: Action) -> Change {
        let site = &self.forge.site;
        Change {
            repo: self.row.repo.id,
            number: review.map_or(self.row.last_number + 1, |review| review.summary.number),
            parents: review.map(|review| review.tips.clone()).unwrap_or_default(),
            author: actor.name.clone(),
            time_ms: site.member.wall().0,
            signer: site.mesh.entity_id(),
            action,
            correction: None,
        }
    }

    pub(crate) fn open_review(&mut self, actor: &Actor, action: Action) -> ApiResult<Summary> {
        self.forge.site.member.check_disk_space()?;
        let change = self.change(actor, None, action);
        change.check()?;
        let summary =
            Review::open(&change).ok_or_else(|| invalid("the change opens no review"))?.summary;
        self.row.last_number = summary.number;
        self.store(change, &summary, false);
        Ok(summary)
    }

    /// Opens a patch for a branch that has none. After an error the edit is unchanged.
    pub(crate) fn open_patch(
        &mut self,
        actor: &Actor,
        new: &OpenPatch,
        RefRow { oid: head, pusher }: &RefRow,
    ) -> ApiResult<Summary> {
        let base = new.base.as_ref().unwrap_or(&self.row.repo.settings.default_branch).clone();
        if base == new.branch {
            return Err(invalid(format!(
                "a patch for {base} needs a branch of its own; push another branch"
            )));
        }
        let onto = self.branch(&base)?;
        let title = checked_title(&new.title)?;
        let text = new.text.clone();
        let branch = new.branch.clone();
        let summary = self.open_review(
            actor,
            Action::OpenPatch {
                title,
                text,
                base,
                branch,
                head: *head,
                pusher: pusher.name.clone(),
                onto,
            },
        )?;
        self.set_ref(pusher, &RefName::of_patch(summary.number), Some(*head));
        Ok(summary)
    }

    /// Adds a change to a review, unless it has no effect. Returns whether it has one. After an error the edit
    /// is unchanged.
    pub(crate) fn add(
        &mut self,
        actor: &Actor,
        loaded: &mut Loaded,
        action: Action,
    ) -> ApiResult<bool> {
        // The rest of the space is for the changes that end a review.
        let percent = match action {
            Action::Comment { .. } => 80,
            Action::Revise { .. } | Action::Retarget { .. } | Action::Reopen {} => 90,
            Action::Approve { .. } => 95,
            _ => 99,
        };
        let (count, bytes) = loaded.size;
        if count >= MAX_REVIEW_CHANGES * percent / 100 || bytes >= MAX_REVIEW_BYTES * percent / 100
        {
            let kind = loaded.review.summary.kind().name();
            let number = loaded.review.summary.number;
            return Err(too_large(format!(
                "{kind} {number} is too long; close it, and open a new one"
            )));
        }
        let change = self.change(actor, Some(&loaded.review), action);
        change.check()?;
        let mut review = loaded.review.clone();
        if !review.apply(&change) {
            return Ok(false);
        }
        if matches!(change.action, Action::Close {}) {
            self.tell_of_patch(actor, Cause::Closed, &review.summary);
        }
        self.store(change, &review.summary, loaded.review.summary.state == State::Open);
        loaded.review = review;
        Ok(true)
    }

    /// Gives an open patch a new head. Returns whether it had another one.
    pub(crate) fn revise(
        &mut self,
        actor: &Actor,
        loaded: &mut Loaded,
        head: Oid,
    ) -> ApiResult<bool> {
        let patch = loaded.review.summary.patch.as_ref();
        let onto = patch.and_then(|patch| self.branch(&patch.base).ok());
        let is_new = self.add(actor, loaded, Action::Revise { head, onto })?;
        let name = RefName::of_patch(loaded.review.summary.number);
        // A cleared repository lacks the ref of an unchanged patch too.
        if self.refs.get(name.as_str()) != Some(&head) {
            self.set_ref(actor, &name, Some(head));
        }
        Ok(is_new)
    }

    /// The event about a commit of a ref, which had the object `before`.
    pub(crate) fn event(
        &self,
        actor: &Actor,
        (cause, patch): (Cause, Option<u64>),
        (ref_name, before): (RefName, Option<Oid>),
        commit: Oid,
    ) -> Event {
        Event {
            repo: self.row.repo.name.clone(),
            repo_id: self.row.repo.id,
            cause,
            is_protected: self.row.repo.settings.protects(&ref_name),
            ref_name,
            before,
            commit,
            patch,
            actor: actor.name.clone(),
            may_run_commands: actor.may_run_commands,
            time_ms: self.forge.site.member.wall().0,
        }
    }

    /// Tells pipelines of the head of a patch. Returns whether the transaction has space for that.
    pub(crate) fn tell_of_patch(&mut self, actor: &Actor, cause: Cause, summary: &Summary) -> bool {
        let Some(patch) = &summary.patch else { return true };
        let base = (patch.base.to_ref(), self.branch(&patch.base).ok());
        let event = self.event(actor, (cause, Some(summary.number)), base, patch.head);
        self.tell(&event)
    }

    pub(crate) async fn comment(
        &mut self,
        actor: &Actor,
        loaded: &mut Loaded,
        text: &str,
        anchor: Option<FileLine>,
    ) -> ApiResult<()> {
        if text.trim().is_empty() {
            return Err(invalid("the comment is empty"));
        }
        self.forge.site.member.check_disk_space()?;
        let line = match (anchor, &loaded.review.summary.patch) {
            (None, _) => None,
            (Some(_), None) => return Err(invalid("only patches have comments on lines")),
            (Some(FileLine { commit: Some(seen), .. }), Some(patch)) if seen != patch.head => {
                return Err(conflict(format!(
                    "the patch has changed: its commit is {} now. Read it again",
                    patch.head
                )));
            }
            (Some(FileLine { path, line: number, .. }), Some(patch)) => {
                let found = self.sync().await?.objects(&[format!("{}:{path}", patch.head)]).await?;
                if number == 0 || !matches!(&found[..], [Some((_, kind))] if kind == "blob") {
                    return Err(not_found(format!(
                        "the patch has no line {number} in a file {path:?}"
                    )));
                }
                Some(Line { commit: patch.head, path, number })
            }
        };
        self.add(actor, loaded, Action::Comment { text: text.to_owned(), line }).map(drop)
    }

    pub(crate) fn close(&mut self, actor: &Actor, loaded: &mut Loaded) -> ApiResult<()> {
        match loaded.review.summary.state {
            State::Merged => {
                Err(conflict(format!("patch {} is merged", loaded.review.summary.number)))
            }
            State::Open | State::Closed => self.add(actor, loaded, Action::Close {}).map(drop),
        }
    }

    pub(crate) async fn reopen(&mut self, actor: &Actor, loaded: &mut Loaded) -> ApiResult<()> {
        let summary = &loaded.review.summary;
        let branch = match (summary.state, &summary.patch) {
            (State::Merged, _) => {
                return Err(conflict(format!("patch {} is merged", summary.number)));
            }
            (State::Open, _) => return Ok(()),
            (State::Closed, None) => return self.add(actor, loaded, Action::Reopen {}).map(drop),
            (State::Closed, Some(patch)) => patch.branch.clone(),
        };
        self.load_refs().await?;
        self.ensure_no_open_patch(&branch).await?;
        let RefRow { oid, pusher } = self.pushed(&branch).await?;
        self.add(actor, loaded, Action::Reopen {})?;
        if self.revise(&pusher, loaded, oid)? {
            self.tell_of_patch(&pusher, Cause::Patch, &loaded.review.summary);
        }
        Ok(())
    }

    pub(crate) async fn approve(
        &mut self,
        (actor, credential): (&Actor, &Credential),
        loaded: &mut Loaded,
        commit: Option<&str>,
        seen: Option<&Branch>,
    ) -> ApiResult<()> {
        let review = &loaded.review;
        let Patch { head, pusher, base, .. } = open_patch(review, commit)?.clone();
        // The person may have read an earlier commit, or the diff to another base.
        let was_revised = review.versions.iter().any(|other| other.head != head);
        if commit.is_none() && was_revised && pusher.person() != actor.name.person() {
            return Err(conflict(format!(
                "the patch has changed since it was opened: {pusher} pushed {head}. If you have reviewed that \
                 commit, add --commit with its id"
            )));
        }
        if seen.map_or(review.was_retargeted(), |seen| *seen != base) {
            return Err(conflict(format!(
                "the base of the patch is {base} now. If you have reviewed the diff to that branch, add --base \
                 with its name"
            )));
        }
        self.load_refs().await?;
        if self.add(actor, loaded, Action::Approve { head, credential: credential.clone() })? {
            self.tell_of_patch(actor, Cause::Approval, &loaded.review.summary);
        }
        Ok(())
    }
}
