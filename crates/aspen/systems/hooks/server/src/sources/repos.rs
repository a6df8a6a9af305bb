//! Events of repositories: pushes, reviews and runs. The forge leaves them in the history of the store.

use std::convert::Infallible;

use aspen_api::kv::Change;
use aspen_forge::{NEWS, Notice, Oid, RefName, ReviewAction, ReviewKind};
use aspen_hooks::{EventType, Pattern};
use serde_json::{Value, json};

use super::history::{self, Found};
use crate::feed::Feed;
use crate::{ApiResult, invalid};

pub(super) async fn follow(feed: Feed, names: &Pattern) -> ApiResult<Infallible> {
    let keys = NEWS.scan().starting_with(names.start()).range()?;
    let keys = keys.ok_or_else(|| invalid("no repository can have such a name"))?;
    history::follow(feed, keys, |change| of_change(change, names)).await
}

fn of_change(change: &Change, names: &Pattern) -> Vec<Found> {
    let row = NEWS.change(&change.key, change.item.clone()).and_then(|(_, row)| row);
    let Some(news) = row.map(|row| row.value).filter(|news| names.matches(news.repo.as_str()))
    else {
        return Vec::new();
    };
    let found = |notice| {
        let (kind, mut data) = of_notice(notice);
        data["repo"] = news.repo.as_str().into();
        (kind, news.repo.as_str().as_bytes().to_vec(), data)
    };
    news.notices.iter().map(found).collect()
}

fn of_notice(notice: &Notice) -> (EventType, Value) {
    let id = |id: &Option<Oid>| id.map(|id| id.to_string());
    match notice {
        Notice::Pushed { actor, ref_name, before, after } => (
            EventType::Pushed,
            json!({
                "actor": actor.as_str(), "ref": ref_name.as_str(), "before": id(before), "after": id(after),
            }),
        ),
        Notice::Reviewed { actor, deed, review, text } => {
            let mut data = json!({
                "actor": actor.as_str(), "kind": review.kind().name(), "number": review.number,
                "title": review.title, "author": review.author.as_str(),
            });
            if let Some(patch) = &review.patch {
                (data["base"], data["branch"]) =
                    (patch.base.as_str().into(), patch.branch.as_str().into());
                data["head"] = patch.head.to_string().into();
            }
            if let Some(text) = text {
                data["text"] = text.as_str().into();
            }
            (of_deed(*deed, review.kind()), data)
        }
        Notice::RunFinished { actor, number, status, ref_name, commit, patch } => (
            EventType::RunFinished,
            json!({
                "actor": actor.as_str(), "number": number, "status": status,
                // A receiver that deploys a branch must not take the run of a patch for one of that branch.
                "ref": patch.map_or_else(|| ref_name.clone(), RefName::of_patch).as_str(),
                "base": patch.and_then(|_| ref_name.branch()).map(|base| base.to_string()),
                "commit": commit.to_string(), "patch": patch,
            }),
        ),
    }
}

fn of_deed(deed: ReviewAction, kind: ReviewKind) -> EventType {
    match (deed, kind) {
        (ReviewAction::Opened, ReviewKind::Issue) => EventType::IssueOpened,
        (ReviewAction::Closed, ReviewKind::Issue) => EventType::IssueClosed,
        (ReviewAction::Opened, ReviewKind::Patch) => EventType::PatchOpened,
        (ReviewAction::Closed, ReviewKind::Patch) => EventType::PatchClosed,
        (ReviewAction::Updated, _) => EventType::PatchUpdated,
        (ReviewAction::Approved, _) => EventType::PatchApproved,
        (ReviewAction::Merged, _) => EventType::PatchMerged,
        (ReviewAction::Commented, _) => EventType::Commented,
    }
}
