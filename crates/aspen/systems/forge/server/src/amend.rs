//! Edits titles, descriptions and comments. An edit replaces the stored row, so a pasted password leaves the
//! store.

use aspen_api::codec::Wire;
use aspen_api::{ApiError, ErrorCode};
use aspen_forge::limits::MAX_REVIEW_BYTES;
use aspen_forge::{Action, Branch, Change, ChangeId, Correction, Holder};
use aspen_table::Hex;

use crate::edit::Edit;
use crate::person::Actor;
use crate::reviews::Loaded;
use crate::rows::CHANGES;
use crate::steps::checked_title;
use crate::{ApiResult, conflict, invalid, not_found, too_large, unavailable};

/// A person who wants to change what somebody wrote.
#[derive(Clone, Copy)]
pub(crate) struct Editor<'a> {
    pub(crate) actor: &'a Actor,
    /// Whether that person administers the repository.
    pub(crate) is_admin: bool,
}

/// The changes to a review. Absent fields keep their values.
pub(crate) struct Amendment<'a> {
    pub(crate) title: Option<&'a str>,
    pub(crate) text: Option<&'a str>,
    pub(crate) base: Option<&'a Branch>,
}

impl Editor<'_> {
    fn ensure_may_change(self, author: &Holder) -> ApiResult<()> {
        if self.is_admin || self.actor.name.person() == author.person() {
            return Ok(());
        }
        let text = format!("only {author} and administrators of the repository may change that");
        Err(ApiError::new(ErrorCode::Forbidden, text))
    }
}

impl Edit {
    /// Returns whether the base has changed. The refs are loaded if the amendment has a base.
    pub(crate) async fn amend(
        &mut self,
        editor: Editor<'_>,
        loaded: &mut Loaded,
        new: &Amendment<'_>,
    ) -> ApiResult<bool> {
        let review = &loaded.review;
        let title = new.title.map_or_else(|| Ok(review.summary.title.clone()), checked_title)?;
        let text = new.text.unwrap_or(&review.text).to_owned();
        let old_base = review.summary.patch.as_ref().map(|patch| &patch.base);
        let base = new.base.filter(|base| Some(*base) != old_base);
        let has_new_texts = title != review.summary.title || text != review.text;
        if has_new_texts || base.is_some() {
            editor.ensure_may_change(&review.summary.author)?;
        }
        if has_new_texts {
            let mut change = self.stored(loaded, review.first).await?;
            if let Action::OpenIssue { title: own_title, text: own_text }
            | Action::OpenPatch { title: own_title, text: own_text, .. } = &mut change.action
            {
                (*own_title, *own_text) = (title.clone(), text.clone());
            }
            let growth = text.len().saturating_sub(review.text.len());
            (loaded.review.summary.title, loaded.review.text) = (title, text);
            self.replace(editor, loaded, change, growth)?;
        }
        match base {
            Some(base) => self.retarget(editor.actor, loaded, base).map(|()| true),
            None => Ok(false),
        }
    }

    /// Replaces the text of a comment, or removes it.
    pub(crate) async fn edit_comment(
        &mut self,
        editor: Editor<'_>,
        loaded: &mut Loaded,
        position: u64,
        new: Option<&str>,
    ) -> ApiResult<()> {
        let kind = loaded.review.summary.kind().name();
        let number = loaded.review.summary.number;
        let found = (1..).zip(loaded.review.comments()).find(|(own, _)| *own == position);
        let (_, entry) = found.ok_or_else(|| {
            not_found(format!(
                "{kind} {number} has no comment {position}; see \"aspen repo {kind} show {number}\""
            ))
        })?;
        editor.ensure_may_change(&entry.author)?;
        let mut change = self.stored(loaded, entry.id).await?;
        let Action::Comment { text, .. } = &mut change.action else { return Err(damaged()) };
        match new {
            Some(new) if new.trim().is_empty() => return Err(invalid("the comment is empty")),
            _ if text == new.unwrap_or_default() => return Ok(()),
            _ if text.is_empty() => {
                return Err(conflict(format!("comment {position} was removed")));
            }
            Some(_) => {}
            None => loaded.review.summary.comment_count -= 1,
        }
        let new = new.unwrap_or_default();
        let growth = new.len().saturating_sub(text.len());
        new.clone_into(text);
        self.replace(editor, loaded, change, growth)
    }

    async fn stored(&self, loaded: &Loaded, id: ChangeId) -> ApiResult<Change> {
        let key = (self.row.repo.id, Hex(loaded.review.summary.number), id.to_string());
        let change = self.get(&CHANGES, key).await?.ok_or_else(damaged)?.change;
        let count = change.correction.as_ref().map_or(0, |known| known.count);
        let correction = Correction { of: id, editor: change.author.clone(), count };
        Ok(Change { correction: Some(correction), ..change })
    }

    /// Stores a change of [`Edit::stored`] with its new texts, and the summary.
    fn replace(
        &mut self,
        editor: Editor<'_>,
        loaded: &Loaded,
        mut change: Change,
        growth: usize,
    ) -> ApiResult<()> {
        if growth > 0 && loaded.size.1 + growth >= MAX_REVIEW_BYTES * 80 / 100 {
            return Err(too_large("the texts are too long together; shorten some"));
        }
        if let Some(correction) = &mut change.correction {
            (correction.editor, correction.count) =
                (editor.actor.name.clone(), correction.count + 1);
        }
        change.signer = self.forge.site.mesh.entity_id();
        change.check()?;
        self.set_change(change, &loaded.review.summary);
        Ok(())
    }
}

fn damaged() -> ApiError {
    unavailable("a row of the review is damaged")
}
