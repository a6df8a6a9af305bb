//! The web console's page for a key that does not exist: finds its deletion, and offers to restore it.

use aspen_api::kv::{Change, ChangeKind, Item, ReadChanges};
use aspen_api::{ApiError, ErrorCode, Key, Revision};
use aspen_console_ui::text::when;
use aspen_console_ui::{PageResult, Visit, empty};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use maud::html;

use super::{edit, folder_link, history, key_link, shown_value, with_command};
use crate::limits::MAX_DELETION_READS;
use crate::values::in_folders;

enum Search {
    /// The deletion, and the key's last version.
    Found(Box<(Change, Item)>),
    /// The revisions up to this one are not searched yet.
    Stopped(u64),
    Nothing,
}

/// The store reads changes only forwards. So this goes back in windows, which adapt to what one read covers.
async fn search(visit: &Visit, key: &Key, mut last: u64) -> Result<Search, ApiError> {
    let mut window = 64;
    let mut reads = 0;
    while reads < MAX_DELETION_READS {
        if last == 0 || window == 0 {
            return Ok(Search::Nothing);
        }
        let from = last.saturating_sub(window) + 1;
        let read = ReadChanges {
            should_include_previous: true,
            ..ReadChanges::since(key, Revision(from))
        };
        let page = match visit.ask(read).await {
            Err(error) if error.code == ErrorCode::Compacted => {
                window /= 2;
                continue;
            }
            page => page?,
        };
        reads += 1;
        if page.up_to.0 < last.min(page.revision.0) {
            window = (window / 4).max(1);
            continue;
        }
        let ends = page
            .changes
            .into_iter()
            .zip(page.previous)
            .filter(|(it, _)| it.kind != ChangeKind::Set);
        if let Some(found) = ends.rev().find_map(|(change, item)| Some((change, item?))) {
            return Ok(Search::Found(Box::new(found)));
        }
        last = from - 1;
        window = (window * 8).min(8_192);
    }
    Ok(Search::Stopped(last))
}

pub(super) async fn show(visit: &Visit, key: &Key, newest: Revision) -> PageResult {
    let page = in_folders("Keys", key.as_bytes(), folder_link);
    let last = visit.query.optional("before")?.unwrap_or(newest.0).min(newest.0);
    let (change, item) = match search(visit, key, last).await? {
        Search::Found(found) => *found,
        missing => {
            let main = html! { @if let Search::Stopped(last) = missing {
                (empty("There is no such key", "This page has searched only a part of the history for its deletion.", &[]))
                a.button href={ (key_link("key", key, None)) "&before=" (last) } { "Search older changes" }
            } @else {
                (empty("There is no such key", "The history that the cluster keeps has no version of it.", &[]))
            } };
            return Ok((StatusCode::NOT_FOUND, page.content(main)).into_response());
        }
    };
    let is_deleted = change.kind != ChangeKind::Expired;
    // The last revision with the key outlasts compactions longest. An expired key vanishes before its removal.
    let revision =
        if is_deleted { Revision(change.revision.0.saturating_sub(1)) } else { item.mod_revision };
    let history = history(visit, key, item.clone()).await;
    let page = page.actions(html! {
        @if edit::may_set(visit, key) && edit::fits(&item) { a.button.primary href=(key_link("edit", key, Some(revision))) { "Restore" } }
        a.button href=(key_link("download", key, Some(revision))) { "Download" }
    });
    with_command(page, "get", key.as_bytes(), &["--revision", &revision.to_string()]).show(html! {
        p.notice {
            "This key " @if is_deleted { "was deleted " } @else { "expired " } (when(change.committed_at_ms, visit.now_ms()))
            ". This was its last value."
        }
        (shown_value(&item))
        h2 { "History" }
        (history)
    })
}
