//! Events from the history of the store: changes of keys, and jobs that finish.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use aspen_api::kv::{Change, ChangeKind, ChangesResult, ReadChanges};
use aspen_api::limits::MAX_WATCH_WAIT;
use aspen_api::{ErrorCode, HOOK_JOBS, Key, KeyRange, KeyValueStore, Over, Prefix, Revision};
use aspen_blobs::large::Reference;
use aspen_hooks::{EventType, Pattern};
use aspen_jobs::{JobStatus, Tag};
use aspen_jobs_server::{finished_job, finished_jobs};
use serde_json::{Value, json};

use crate::event::{Event, LAST_LINK, Origin, add_value, text_or_base64};
use crate::feed::{Feed, Page, damaged};
use crate::rows::SourcePosition;
use crate::{ApiResult, invalid};

/// Changes that are read at once.
const PAGE: u32 = 256;
/// Time between two steps past the changes of other keys.
const CATCH_UP: Duration = Duration::from_millis(250);
/// Revisions without an event after which the cursor is stored, so that it stays within the history that is
/// kept. It exceeds the number of hooks, so that their saves cannot cause each other without end.
const IDLE_REVISIONS: u64 = 1_000;

const _: () = assert!(IDLE_REVISIONS > 2 * aspen_hooks::limits::MAX_HOOKS as u64);

/// The type, the subject and the data of an event.
pub(super) type Found = (EventType, Vec<u8>, Value);

pub(super) async fn follow_keys(feed: Feed, keys: &Pattern) -> ApiResult<Infallible> {
    let start = keys.start().to_owned();
    let range = if keys.is_prefix() {
        Prefix::new(start).map(KeyRange::from)
    } else {
        Key::new(start).map(|key| KeyRange::from(&key))
    };
    follow(feed, range.map_err(|error| invalid(error.to_string()))?, of_key).await
}

pub(super) async fn follow_jobs(feed: Feed, types: &Pattern) -> ApiResult<Infallible> {
    follow(feed, finished_jobs(), |change| of_job(change, types)).await
}

fn of_key(change: &Change) -> Option<Found> {
    if Over::Key(&change.key).reserved_prefix().is_some() {
        return None;
    }
    let kind = match change.kind {
        ChangeKind::Set => EventType::WriteCommitted,
        ChangeKind::Deleted | ChangeKind::Revoked => EventType::DeleteCommitted,
        ChangeKind::Expired => EventType::TtlExpired,
    };
    let key = change.key.as_bytes();
    let mut data = json!({ "key": text_or_base64(key), "revision": change.revision.0 });
    if let Some(item) = &change.item {
        data["is_create"] = (item.version == 1).into();
        match Reference::of(&item.value) {
            Some(large) => data["size_bytes"] = large.bytes.into(),
            None => add_value(&mut data, &item.value),
        }
    }
    Some((kind, key.to_vec(), data))
}

fn of_job(change: &Change, types: &Pattern) -> Option<Found> {
    let job = finished_job(change)?;
    let job_type = job.id.job_type.as_str();
    let tags: Vec<&str> = job.options.tags.iter().map(Tag::as_str).collect();
    // The deliveries of hooks count only if the pattern asks for them.
    let is_hidden = job_type.starts_with(HOOK_JOBS) && !types.start().starts_with(HOOK_JOBS);
    if !types.matches(job_type) || is_hidden || tags.contains(&LAST_LINK) {
        return None;
    }
    let kind = match job.status {
        JobStatus::Completed => EventType::JobCompleted,
        JobStatus::Failed => EventType::JobFailed,
        JobStatus::Cancelled => EventType::JobCancelled,
        JobStatus::Pending
        | JobStatus::Waiting
        | JobStatus::Scheduled
        | JobStatus::Retrying
        | JobStatus::Running => return None,
    };
    let id = job.id.to_string();
    let data = json!({
        "job_id": id, "job_type": job_type, "attempts": job.attempts, "error": job.error, "tags": tags,
    });
    Some((kind, id.into_bytes(), data))
}

/// Reports the events that `find` sees in each change of a range.
pub(super) async fn follow<F: IntoIterator<Item = Found>>(
    mut feed: Feed,
    range: KeyRange,
    find: impl Fn(&Change) -> F,
) -> ApiResult<Infallible> {
    let SourcePosition::History { revision } = feed.cursor.position else { return Err(damaged()) };
    let mut reached = revision.unwrap_or(feed.revision);
    feed.range = range.clone();
    let mut saved = reached;
    let mut may_wait = false;
    loop {
        let before = (feed.cursor.event_count, feed.cursor.gap_count);
        let mut has_gap = false;
        let from = Revision(reached.0 + 1);
        match next_page(&feed.site.store, &range, from, may_wait).await {
            Ok(page) => {
                // A full page means that the hook is behind.
                if page.changes.len() >= PAGE as usize {
                    hold(&feed.site.store, &range, from).await;
                }
                feed.page = Some(Page { after: reached, last: page.up_to });
                if let Err(error) = feed.submit(events(&page.changes, &find)).await {
                    // The next attempt begins at the stored cursor, and the failure may outlast the history.
                    hold(&feed.site.store, &range, Revision(saved.0 + 1)).await;
                    return Err(error);
                }
                reached = reached.max(page.up_to);
            }
            Err(error) if error.code == ErrorCode::Compacted => {
                let oldest = error.oldest_kept().ok_or(error)?;
                reached = Revision(oldest.0.saturating_sub(1));
                feed.note_gap(&gap(&range, from, reached, feed.site.era().await?));
                has_gap = true;
            }
            Err(error) => return Err(error),
        }
        if has_gap
            || before != (feed.cursor.event_count, feed.cursor.gap_count)
            || reached.0 >= saved.0 + IDLE_REVISIONS
            || is_compacted_after(&feed.site.store, &range, saved).await
        {
            feed.save(SourcePosition::History { revision: Some(reached) }).await?;
            saved = reached;
        }
        feed.health.set_problem(None);
        may_wait = true;
    }
}

/// Why the changes of some revisions cannot be read.
fn gap(range: &KeyRange, from: Revision, to: Revision, era: Revision) -> String {
    if from < era {
        "the cluster was restored; any events that the hook had not read at the time of the backup are lost"
            .to_owned()
    } else {
        // That setting is only for users' keys.
        let advice =
            if range.is_reserved() { "" } else { ". Keep more history with --history-revisions" };
        format!(
            "the revisions {from} to {to} were compacted before the hook had read them; any events in them are \
             lost{advice}"
        )
    }
}

/// The events of whole revisions.
fn events<F: IntoIterator<Item = Found>>(
    changes: &[Change],
    find: &impl Fn(&Change) -> F,
) -> Vec<Event> {
    let revisions = changes.chunk_by(|one, next| one.revision == next.revision);
    let mut all = Vec::new();
    for (index, change) in revisions.flat_map(|changes| changes.iter().enumerate()) {
        for (part, (kind, subject, data)) in find(change).into_iter().enumerate() {
            let part = if part == 0 { String::new() } else { format!("-{part}") };
            all.push(Event {
                kind,
                origin: Origin::Cluster,
                position: format!("{}-{index}{part}", change.revision),
                subject: Some(subject),
                time_ms: change.committed_at_ms,
                data,
            });
        }
    }
    all
}

/// The next changes of a range. While only other keys change, it returns empty pages: the stored cursor must
/// stay ahead of the compaction of a busy store, since the next leader continues there.
async fn next_page(
    store: &impl KeyValueStore,
    range: &KeyRange,
    from: Revision,
    may_wait: bool,
) -> ApiResult<ChangesResult> {
    let read = ReadChanges { limit: Some(PAGE), ..ReadChanges::visible(range.clone(), from) };
    if !may_wait {
        return store.changes(read).await;
    }
    let wait_ms = MAX_WATCH_WAIT.as_millis() as u64;
    let others = async {
        let any =
            ReadChanges { limit: Some(1), wait_ms, ..ReadChanges::since(KeyRange::ALL, from) };
        // The next read reports an error.
        let _ = store.changes(any).await;
        tokio::time::sleep(CATCH_UP).await;
    };
    let mut waiting = pin!(store.changes(ReadChanges { wait_ms, ..read.clone() }));
    tokio::select! {
        page = &mut waiting => return page,
        () = others => {}
    }
    // The waiting read may hold a slot among the node's reads, so it is polled as well.
    let page = tokio::select! {
        page = &mut waiting => return page,
        page = store.changes(read) => page,
    };
    match page {
        // The compaction has ended the wait, which knows whether the range changed before it.
        Err(error) if error.code == ErrorCode::Compacted => waiting.await,
        page => page,
    }
}

/// Keeps the leader from compacting the changes since a revision for a minute. Returns whether they are still
/// kept.
pub(crate) async fn hold(store: &impl KeyValueStore, range: &KeyRange, from: Revision) -> bool {
    let probe = ReadChanges::visible(range.clone(), from).probe();
    store.changes(ReadChanges { should_hold: true, ..probe }).await.is_ok()
}

/// Whether the changes after a stored cursor are compacted.
pub(crate) async fn is_compacted_after(
    store: &impl KeyValueStore,
    range: &KeyRange,
    cursor: Revision,
) -> bool {
    let probe = ReadChanges::visible(range.clone(), Revision(cursor.0 + 1)).probe();
    store.changes(probe).await.is_err_and(|error| error.code == ErrorCode::Compacted)
}
