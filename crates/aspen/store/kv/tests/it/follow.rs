//! Changes that are waited for.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use aspen_api::kv::{ChangesResult, Compact, ReadChanges, WriteOperation};
use aspen_api::limits::{MAX_BATCH_OPERATIONS, MAX_CHANGES};
use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, Prefix, Revision};
use aspen_kv::{MemoryStore, ReplicatedState, Store};

fn poll<T>(future: Pin<&mut impl Future<Output = T>>) -> Option<T> {
    match future.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => Some(value),
        Poll::Pending => None,
    }
}

fn now<T>(future: impl Future<Output = T>) -> T {
    poll(pin!(future)).expect("the store in memory waits for nothing")
}

fn watch(store: &Store<Arc<MemoryStore>>, from: u64) -> impl Future<Output = FollowResult> + '_ {
    let prefix: Prefix = "app/".parse().unwrap();
    let request = ReadChanges { wait_ms: 1_000, ..ReadChanges::since(prefix, Revision(from)) };
    store.changes(request)
}

type FollowResult = Result<ChangesResult, ApiError>;

#[test]
fn a_request_for_changes_ends_with_the_first_one_or_with_its_time() {
    let store = Store(Arc::new(MemoryStore::new()));
    let set = |key: &str| now(store.set(key.parse::<Key>().unwrap(), "v")).unwrap().revision;
    set("app/a");
    assert_eq!(
        now(watch(&store, 1)).unwrap().changes.len(),
        1,
        "what has happened is told at once"
    );
    let mut waiting = pin!(watch(&store, 2));
    assert!(poll(waiting.as_mut()).is_none());
    set("other");
    assert!(poll(waiting.as_mut()).is_none(), "another key");
    let revision = set("app/b");
    let seen = poll(waiting).unwrap().unwrap();
    assert_eq!((seen.changes.len(), seen.changes[0].revision), (1, revision));
    let mut waiting = pin!(watch(&store, revision.0 + 1));
    assert!(poll(waiting.as_mut()).is_none());
    let newest = set("other");
    store.0.advance_ms(1_000);
    let seen = poll(waiting).unwrap().unwrap();
    assert_eq!(
        (seen.changes.len(), seen.up_to),
        (0, newest),
        "it tells how far the store has come"
    );
    assert!(store.0.watchers().is_empty());
}

#[test]
fn a_watch_from_a_later_revision_sees_nothing_older() {
    let store = Store(Arc::new(MemoryStore::new()));
    let mut waiting = pin!(watch(&store, 3));
    for n in 1..=3 {
        assert!(poll(waiting.as_mut()).is_none(), "revision {n} is not written yet");
        now(store.set("app/a".parse::<Key>().unwrap(), n.to_string())).unwrap();
    }
    let seen = poll(waiting).unwrap().unwrap();
    assert_eq!(seen.changes.iter().map(|change| change.revision.0).collect::<Vec<_>>(), [3]);
}

#[test]
fn a_watch_finds_its_key_behind_any_number_of_other_changes() {
    let store = Store(Arc::new(MemoryStore::new()));
    let mut waiting = pin!(watch(&store, 1));
    assert!(poll(waiting.as_mut()).is_none());
    // More than one look at the changes passes.
    for batch in 0..=MAX_CHANGES / MAX_BATCH_OPERATIONS {
        let set = |n| WriteOperation::set(format!("other/{batch}/{n}").parse().unwrap(), "v");
        now(store.write((0..MAX_BATCH_OPERATIONS).map(set).collect())).unwrap();
    }
    now(store.set("app/a".parse::<Key>().unwrap(), "v")).unwrap();
    assert_eq!(poll(waiting).unwrap().unwrap().changes.len(), 1);
}

#[test]
fn a_watch_that_has_missed_nothing_survives_a_compaction() {
    // What follows the compaction before the watch runs again: nothing, its change, or the end of its time.
    for (is_changed, is_late) in [(false, false), (true, false), (false, true)] {
        let store = Store(Arc::new(MemoryStore::new()));
        let set = |key: &str| now(store.set(key.parse::<Key>().unwrap(), "v")).unwrap().revision;
        let mut waiting = pin!(watch(&store, 1));
        assert!(poll(waiting.as_mut()).is_none());
        let revision = [set("other"), set("other"), set("other")][2];
        now(store.0.mutate(None, None, Compact { revision })).unwrap();
        let changed = is_changed.then(|| set("app/a"));
        store.0.advance_ms(if is_late { 1_000 } else { 0 });
        let seen = poll(waiting).unwrap().unwrap();
        assert_eq!(seen.changes.first().map(|change| change.revision), changed);
        assert!(seen.up_to > revision, "the caller continues at a revision that is kept");
    }
}

#[test]
fn a_watch_is_told_if_its_change_was_compacted_before_it_was_read() {
    let store = Store(Arc::new(MemoryStore::new()));
    let set = |key: &str| now(store.set(key.parse::<Key>().unwrap(), "v")).unwrap().revision;
    let mut waiting = pin!(watch(&store, 1));
    assert!(poll(waiting.as_mut()).is_none());
    let revision = [set("other"), set("app/a"), set("other")][2];
    now(store.0.mutate(None, None, Compact { revision })).unwrap();
    assert_eq!(poll(waiting).unwrap().unwrap_err().code, ErrorCode::Compacted);
}
