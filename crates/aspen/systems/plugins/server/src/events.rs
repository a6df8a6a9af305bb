//! Delivers changes of keys to the plugins that subscribe to them.
//!
//! The leader reads the changes of the store for each plugin that has subscribed, and hands them over one by
//! one. The history of the store is the queue, so a slow plugin loses nothing until that is compacted. How far
//! a plugin has come is written to the store, and the next leader continues there: around a change of leader
//! events may come twice.
//!
//! Invariant: a plugin that hears of events does not hear what such plugins write, itself included. So plugins
//! cannot trigger each other without end.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use aspen_api::kv::{
    Change, ChangeKind, ChangesResult, Compare, CompareTarget, Consistency, ReadChanges, Relation,
};
use aspen_api::{ApiError, ErrorCode, Key, KeyRange, KeyValueStore, Over, Prefix, Revision};
use aspen_table::Transactor;
use aspen_wasm_guest_sdk::{Data, Event, matches};
use serde_json::json;

use crate::catalog::{CURSORS, INSTALLED, PREFIX};
use crate::counts::count;
use crate::limits::MAX_EVENT_VALUE_BYTES;
use crate::running::{Purpose, Running, outcome};

const WRITTEN: &str = "hooks.kv.write_committed";
const DELETED: &str = "hooks.kv.delete_committed";
const EXPIRED: &str = "hooks.kv.ttl_expired";
const ELECTED: &str = "hooks.cluster.leader_elected";

/// Everything that plugins can hear of.
pub(crate) const TOPICS: [&str; 4] = [WRITTEN, DELETED, EXPIRED, ELECTED];

/// Changes of these keys are no events: the plugin service writes them, also because of events.
const INTERNAL_PREFIXES: [&str; 3] = [PREFIX, "_system:", "_sys:reply/"];

/// Pause after an error.
const PAUSE: Duration = Duration::from_millis(250);
/// Time that a read waits for changes.
const WAIT: Duration = Duration::from_secs(5);
/// Time after which the cursor of a plugin is written to the store.
const SAVE: Duration = Duration::from_secs(1);
/// Revisions after which it is written in any case.
const SAVED_REVISIONS: u64 = 10_000;

/// Tells a plugin of events for as long as it runs.
pub(crate) async fn run(running: Weak<Running>) {
    let parts = |running: Arc<Running>| {
        (running.context.site.node.member.clone(), running.registrations.subscribe())
    };
    let Some((member, mut registrations)) = running.upgrade().map(parts) else { return };
    loop {
        member.leadership(None).await;
        if registrations.wait_for(|all| !all.patterns.is_empty()).await.is_err() {
            return;
        }
        let Some(store) = running.upgrade().map(|it| it.context.site.node.store.clone()) else {
            return;
        };
        aspen_part::released(&store).await;
        let Some(running) = running.upgrade() else { return };
        if let Err(error) = lead(&running).await {
            tracing::warn!(plugin = running.context.name, %error, "cannot read events; retrying");
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Tells a plugin of events while this node leads.
async fn lead(running: &Arc<Running>) -> Result<(), ApiError> {
    let node = &running.context.site.node;
    let mut cursor = Cursor::read(running).await?;
    deliver(running, ELECTED, (cursor.reached, node.member.wall().0), json!({})).await;
    while node.member.is_leader() && !running.registrations.borrow().patterns.is_empty() {
        let read = ReadChanges {
            consistency: Consistency::Linearizable,
            wait_ms: WAIT.as_millis() as u64,
            ..ReadChanges::since(KeyRange::from(Prefix::ALL), Revision(cursor.reached.0 + 1))
        };
        let page = match next_page(&node.store, read).await {
            Ok(page) => page,
            Err(error) if error.code == ErrorCode::Compacted => {
                count(&running.counts().events_dropped);
                let text = "events were lost: the history of the store has been compacted";
                tracing::warn!(plugin = running.context.name, text);
                cursor.reached = node.store.get(cursor.key.clone()).await?.revision;
                continue;
            }
            Err(error) => return Err(error),
        };
        for change in &page.changes {
            let told = tell(running, change).await;
            cursor.has_news |= told.is_some();
            // An event that breaks the plugin must not meet it again after its next start.
            let is_failure = told == Some(false);
            let before = change.revision.0 - u64::from(!is_failure);
            cursor.reached = cursor.reached.max(Revision(before));
            cursor.save(running, is_failure).await?;
        }
        cursor.reached = page.up_to.max(cursor.reached);
        cursor.save(running, page.changes.is_empty()).await?;
    }
    cursor.save(running, true).await
}

/// The next changes. The history of systems' rows is short, so for older revisions a page has only users' keys.
async fn next_page(
    store: &impl KeyValueStore,
    read: ReadChanges,
) -> Result<ChangesResult, ApiError> {
    let oldest = match store.changes(read.clone()).await {
        Err(error) => error.oldest_kept().ok_or(error)?,
        page => return page,
    };
    let mut page =
        store.changes(ReadChanges { is_user_keys_only: true, wait_ms: 0, ..read }).await?;
    // The next page continues with both kinds of keys.
    page.changes.retain(|change| change.revision < oldest);
    page.up_to = page.up_to.min(Revision(oldest.0.saturating_sub(1)));
    Ok(page)
}

/// How far a plugin has come.
struct Cursor {
    key: Key,
    reached: Revision,
    saved_at: Instant,
    saved: Revision,
    /// Whether the plugin was told something since then.
    has_news: bool,
}

impl Cursor {
    /// Where the plugin continues: after the last event that it was told, or after it was installed.
    async fn read(running: &Running) -> Result<Self, ApiError> {
        let store = &running.context.site.own_store;
        let name = &running.context.name;
        let key = CURSORS.key(name)?;
        let installed = store.get(INSTALLED.key(name)?).await?;
        let installed = installed.item.map(|item| (item.create_revision, item.mod_revision));
        let (created, changed) = installed.unwrap_or_default();
        let saved = store.get(key.clone()).await?.item;
        let saved = saved.and_then(|item| CURSORS.row(&key, item).ok()).map(|row| row.value);
        // Events sent to an earlier plugin of this name do not count.
        let reached = saved.map_or(changed, |saved| Revision(saved).max(created));
        let saved_at = Instant::now();
        let has_news = saved.is_none();
        let mut cursor = Self { key, reached, saved_at, saved: reached, has_news };
        cursor.save(running, true).await?;
        Ok(cursor)
    }

    async fn save(&mut self, running: &Running, is_due: bool) -> Result<(), ApiError> {
        // Also without news, so that the cursor stays within the history that is kept.
        let is_old = self.reached.0 >= self.saved.0 + SAVED_REVISIONS;
        if !is_old && (!self.has_news || !(is_due || self.saved_at.elapsed() >= SAVE)) {
            return Ok(());
        }
        let txn = Transactor::new(running.context.site.own_store.clone()).begin();
        // It only moves forward, also if another node leads by now.
        txn.require(Compare {
            key: self.key.clone(),
            relation: Relation::Less,
            target: CompareTarget::Number { magnitude: self.reached.0, is_negative: false },
        });
        txn.set(&CURSORS, &running.context.name, &self.reached.0);
        txn.commit().await?;
        (self.saved_at, self.saved, self.has_news) = (Instant::now(), self.reached, false);
        Ok(())
    }
}

/// Tells a plugin of a change. Returns whether it could handle it; `None` if it is not to hear of it.
async fn tell(running: &Arc<Running>, change: &Change) -> Option<bool> {
    let key = change.key.as_bytes();
    let site = &running.context.site;
    let starts = |prefix: &str| key.starts_with(prefix.as_bytes());
    let is_heard = |prefixes: &Vec<String>| prefixes.iter().any(|prefix| starts(prefix));
    if INTERNAL_PREFIXES.iter().any(|own| starts(own))
        || site.hearing.read().is_ok_and(|all| is_heard(&all))
    {
        return None;
    }
    let topic = match change.kind {
        ChangeKind::Set => WRITTEN,
        ChangeKind::Deleted | ChangeKind::Revoked => DELETED,
        ChangeKind::Expired => EXPIRED,
    };
    let mut payload = json!({ "key": Data::from(key) });
    if let Some(item) = &change.item {
        payload["size"] = item.value.len().into();
        payload["is_create"] = (item.version == 1).into();
        let is_reserved = Over::Key(&change.key).reserved_prefix().is_some();
        if item.value.len() <= MAX_EVENT_VALUE_BYTES && !is_reserved {
            payload["value"] = json!(Data::from(&item.value[..]));
        }
    }
    deliver(running, topic, (change.revision, change.committed_at_ms), payload).await
}

/// Hands an event over, if the plugin has subscribed to it.
async fn deliver(
    running: &Arc<Running>,
    topic: &str,
    (revision, timestamp_ms): (Revision, u64),
    payload: serde_json::Value,
) -> Option<bool> {
    if !running.registrations.borrow().patterns.iter().any(|pattern| matches(pattern, topic)) {
        return None;
    }
    let node_id = running.context.site.node.member.id().0;
    let topic = topic.to_owned();
    let revision = Some(revision.0);
    let event = Event { topic, revision, timestamp_ms, node_id, payload };
    let input = serde_json::to_vec(&event).unwrap_or_default();
    let answer = running.call("plugin_on_hook_event", input, Purpose::Background).await;
    let done = answer.map_err(|error| error.to_string()).and_then(|answer| outcome(&answer));
    if let Err(error) = &done {
        count(&running.counts().events_failed);
        let plugin = &running.context.name;
        let topic = &event.topic;
        tracing::warn!(plugin, topic, "an event failed: {}", error.escape_debug());
        return Some(false);
    }
    count(&running.counts().events_delivered);
    Some(true)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use aspen_kv::{Command, HistoryKind, MemoryStore, ReplicatedState, Store};

    use super::*;

    #[tokio::test]
    async fn a_plugin_that_is_far_behind_misses_no_change_of_users_keys() {
        let store = Store(Arc::new(MemoryStore::new()));
        for key in ["a", "dns:old", "b", "dns:new"] {
            store.set(key.parse().unwrap(), "v").await.unwrap();
        }
        let trim = Command::Trim { history: HistoryKind::Systems, through: Revision(2) };
        store.0.propose(trim, None, None).await.unwrap();
        let mut from = Revision(1);
        for expected in [&["a"][..], &["b", "dns:new"]] {
            let page = next_page(&store, ReadChanges::since(KeyRange::ALL, from)).await.unwrap();
            let keys: Vec<_> = page.changes.iter().map(|it| it.key.as_text().unwrap()).collect();
            assert_eq!(keys, expected);
            from = Revision(page.up_to.0 + 1);
        }
    }
}
