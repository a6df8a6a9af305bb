//! The two histories have separate limits.

use aspen_api::kv::{HashKeys, Lifetime, ReadChanges, ReadKey, ScanKeys, WriteOperation};
use aspen_api::{ApiError, KeyRange, Revision};
use aspen_kv::limits::{HELD_HISTORY_FACTOR, SYSTEM_HISTORY_AGE};
use aspen_kv::{HistoryPolicy, Holds, maintenance, may_be_due};

use crate::store::{Store, key, put, write};

const AGE_MS: u64 = SYSTEM_HISTORY_AGE.as_millis() as u64;
const ROW: &str = "_sys:row";

/// Applies what a leader would propose, until nothing is due.
fn maintain(store: &mut Store, policy: &HistoryPolicy, holds: &Holds) {
    while let Some(command) = maintenance(&store.view(), store.now_ms, policy, holds).unwrap() {
        store.apply(command);
    }
}

fn holding(revision: u64) -> Holds {
    Holds { revisions: vec![Revision(revision)], is_incomplete: false }
}

/// The oldest revision at which a key can be read, as the error of an older read states it.
fn oldest(store: &Store, name: &str) -> u64 {
    let read = ReadKey { revision: Some(Revision(0)), ..ReadKey::newest(key(name)) };
    let error = store.view().read(&read).err().map(ApiError::from);
    error.map_or(0, |error| error.oldest_kept().unwrap().0)
}

#[test]
fn writes_of_systems_count_against_no_limit_of_users() {
    let policy =
        HistoryPolicy { revisions: 3, bytes: 500, system_bytes: 5_000, ..HistoryPolicy::default() };
    let mut store = Store::default();
    let first = store.set("k", "1");
    store.set("k", "2");
    for _ in 0..100 {
        store.set(ROW, &"v".repeat(200));
        maintain(&mut store, &policy, &Holds::default());
        assert!(store.header().systems.bytes <= policy.system_bytes);
        assert!(!may_be_due(&store.header(), &policy));
    }
    assert_eq!(store.value_at("k", first), Some("1".into()));
    assert!(oldest(&store, ROW) > first);

    // A range with both kinds fails, unless the reader asks for users' keys only.
    let all = ScanKeys { revision: Some(Revision(first)), ..ScanKeys::newest(KeyRange::ALL) };
    assert!(store.view().scan(&all).is_err());
    assert!(store.view().changes(&ReadChanges::since(KeyRange::ALL, Revision(first))).is_err());
    let visible = ReadChanges::visible(KeyRange::ALL, Revision(first));
    assert_eq!(store.view().changes(&visible).unwrap().changes.len(), 2);
    assert_eq!(store.view().changes(&visible.probe()).unwrap().changes, []);
}

#[test]
fn the_limit_of_revisions_counts_only_changes_of_users_keys() {
    let policy = HistoryPolicy { revisions: 3, ..HistoryPolicy::default() };
    let mut store = Store::default();
    let mut written = Vec::new();
    for _ in 0..7 {
        assert!(!may_be_due(&store.header(), &policy));
        written.push(store.set("k", "v"));
        store.set(ROW, "a");
        store.set(ROW, "b");
    }
    assert!(may_be_due(&store.header(), &policy));
    maintain(&mut store, &policy, &holding(written[1]));
    assert_eq!(oldest(&store, "k"), written[1]);
    store.set("k", "v");
    store.set("k", "v");
    maintain(&mut store, &policy, &Holds::default());
    assert_eq!((oldest(&store, "k"), store.header().users.revisions()), (written[5], 3));
    assert_eq!(oldest(&store, ROW), 0);
}

#[test]
fn old_versions_of_systems_last_ten_minutes_even_without_automatic_compaction() {
    let policy = HistoryPolicy { is_automatic: false, ..HistoryPolicy::default() };
    let mut store = Store::default();
    let first = store.set(ROW, "1");
    store.set("k", "1");
    store.now_ms = 2 * AGE_MS;
    let second = store.set(ROW, "2");
    store.set("k", "2");
    store.now_ms = 3 * AGE_MS - 1;
    maintain(&mut store, &policy, &Holds::default());
    assert_eq!(store.value_at(ROW, first), Some("1".into()), "the age counts from its replacement");

    store.now_ms = 4 * AGE_MS;
    maintain(&mut store, &policy, &Holds { revisions: Vec::new(), is_incomplete: true });
    maintain(&mut store, &policy, &holding(first));
    assert_eq!(oldest(&store, ROW), first);
    // This hold is older than the history of systems, so it can only be for users' keys.
    maintain(&mut store, &policy, &holding(0));
    assert_eq!((oldest(&store, ROW), store.header().systems.bytes), (second, 0));
    assert_eq!(store.value_at(ROW, second), Some("2".into()));
    assert_eq!((oldest(&store, "k"), store.header().users.versions), (0, 1));
}

#[test]
fn a_hold_gives_way_to_the_disk() {
    let policy = HistoryPolicy { bytes: 1_000, system_bytes: 1_000, ..HistoryPolicy::default() };
    for name in ["k", ROW] {
        let mut store = Store::default();
        while store.header().history_bytes() <= HELD_HISTORY_FACTOR * policy.bytes {
            maintain(&mut store, &policy, &holding(0));
            assert_eq!(oldest(&store, name), 0);
            store.apply(put(name, vec![0; 300], Lifetime::Forever {}));
        }
        maintain(&mut store, &policy, &holding(0));
        assert!(store.header().history_bytes() <= policy.bytes);
    }
}

#[test]
fn a_page_of_changes_has_both_parts_of_a_revision() {
    let mut store = Store::default();
    let set = |name| WriteOperation::set(key(name), "v");
    store.set(ROW, "v");
    store.apply(write(vec![set(ROW), set("k")]));
    store.set("k", "v");
    assert_eq!(
        store.changes(0),
        ["1 _sys:row set v", "2 k set v", "2 _sys:row set v", "3 k set v"]
    );
    let read = ReadChanges { limit: Some(1), ..ReadChanges::since(KeyRange::ALL, Revision(2)) };
    let page = store.view().changes(&read).unwrap();
    assert_eq!((page.changes.len(), page.up_to), (2, Revision(2)));
}

#[test]
fn a_revision_keeps_its_hash_when_a_secret_is_replaced() {
    let mut store = Store::default();
    let revision = Some(Revision(store.set("__secrets:password", "old")));
    let request = HashKeys { range: KeyRange::ALL, after: None, revision };
    let before = store.view().hash(&request).unwrap();
    store.set("__secrets:password", "new");
    assert_eq!(store.view().hash(&request).unwrap().hash, before.hash);
}
