//! Older revisions and compaction.

use std::time::Duration;

use aspen_api::codec::Wire;
use aspen_api::kv::{
    Compact, Lifetime, ReadChanges, ReadKey, ScanKeys, Transact, TransactionOperation,
    WriteOperation,
};
use aspen_api::limits::{
    EXPIRED_PER_ENTRY, MAX_BATCH_OPERATIONS, MAX_DELETED_KEYS, MAX_SCAN_LIMIT,
};
use aspen_api::{ErrorCode, KeyRange, Prefix, Revision};
use aspen_kv::{Command, HistoryKind, HistoryPolicy, Holds, ReadError, Reply, maintenance};

use crate::store::{Store, key, keys_of, outcomes, refusal, write};

fn compact(store: &mut Store, revision: u64) -> Reply {
    store.apply(Command::Compact { request: Compact { revision: Revision(revision) } })
}

#[test]
fn an_answer_has_space_for_a_page_and_all_changes_of_the_largest_entry() {
    let mut store = Store::default();
    let living = |lifetime: Lifetime| {
        move |k: String| WriteOperation::Set {
            key: key(&k),
            value: "v".into(),
            lifetime: lifetime.clone(),
        }
    };
    let forever = living(Lifetime::Forever {});
    let brief = living(Lifetime::Ttl { ttl_ms: 1 });
    let names = |prefix: &'static str, count| (0..count).map(move |n| format!("{prefix}{n:04}"));
    store.apply(write(names("a", EXPIRED_PER_ENTRY).map(&brief).collect()));
    store.apply(write(names("b", MAX_BATCH_OPERATIONS).map(&brief).collect()));
    let from = Revision(store.revision + 1);
    for _ in 1..10 {
        store.apply(write(names("c", MAX_DELETED_KEYS).map(&forever).collect()));
    }
    store.apply(write(names("d", MAX_BATCH_OPERATIONS - 1).map(&forever).collect()));
    // It removes what has ended, notes the end of what it sets again, and deletes a range.
    store.now_ms += 1;
    let sets = names("b", MAX_BATCH_OPERATIONS - 1).map(&forever);
    let mut request = Transact::always(sets.collect::<Vec<_>>());
    let range = "c".parse::<Prefix>().unwrap().into();
    request.then.push(TransactionOperation::DeleteRange { range, should_return_previous: false });
    outcomes(store.apply(Command::Transact { request }));
    let range = KeyRange::ALL;
    let limit = Some(MAX_SCAN_LIMIT);
    let read = ReadChanges { limit, ..ReadChanges::since(range, from) };
    let found = store.view().changes(&read).unwrap();
    assert_eq!(found.up_to.0, store.revision);
    assert!(found.changes.len() > 13_000 && found.check().is_ok(), "{}", found.changes.len());
}

#[test]
fn every_revision_stays_readable_until_it_is_compacted() {
    let mut store = Store::default();
    let first = store.set("k", "1");
    let second = store.set("k", "2");
    store.delete("k");
    let deleted = store.revision;
    let third = store.set("k", "3");
    let at = |store: &Store, revision| store.value_at("k", revision);
    assert_eq!(at(&store, 0), None);
    assert_eq!(at(&store, first), Some("1".into()));
    assert_eq!(at(&store, second), Some("2".into()));
    assert_eq!(at(&store, deleted), None);
    assert_eq!(at(&store, third), Some("3".into()));

    compact(&mut store, second);
    assert_eq!(at(&store, second), Some("2".into()));
    let read = ReadKey { revision: Some(Revision(first)), ..ReadKey::newest(key("k")) };
    let refused = store.view().read(&read);
    assert!(matches!(refused, Err(ReadError::Compacted { oldest }) if oldest.0 == second));
    let future = Revision(store.revision + 1);
    let read = ReadKey { revision: Some(future), ..read };
    assert!(matches!(store.view().read(&read), Err(ReadError::NotReached { .. })));
}

#[test]
fn a_paged_scan_shows_one_revision_whatever_is_written() {
    let mut store = Store::default();
    for k in ["a", "b", "c", "d"] {
        store.set(k, "old");
    }
    let first = store.scan("", 2, None);
    store.set("b", "new");
    store.delete("c");
    store.set("c5", "new");
    store.set("d", "new");
    let second = store.scan("", 10, first.continuation_token.clone());
    assert_eq!(keys_of(&second), ["c", "d"]);
    assert!(second.entries.iter().all(|entry| entry.item.value == "old"));
    assert_eq!(second.revision, first.revision);
    assert_eq!(keys_of(&store.scan("", 10, None)), ["a", "b", "c5", "d"]);

    let revision = store.revision;
    compact(&mut store, revision);
    let scan =
        ScanKeys { continuation_token: first.continuation_token, ..ScanKeys::newest(Prefix::ALL) };
    assert!(matches!(store.view().scan(&scan), Err(ReadError::Compacted { .. })));
}

#[test]
fn a_full_page_of_an_old_revision_is_the_last_one_if_nothing_follows() {
    let mut store = Store::default();
    for value in ["1", "2"] {
        store.set("a", value);
        store.set("b", value);
    }
    let revision = Some(Revision(store.revision));
    store.set("c", "1");
    let scan = ScanKeys { limit: Some(2), revision, ..ScanKeys::newest(Prefix::ALL) };
    let page = store.view().scan(&scan).unwrap();
    assert_eq!(keys_of(&page), ["a", "b"]);
    store.delete("c");
    let revision = Some(Revision(store.revision - 1));
    let all = store.view().scan(&ScanKeys { limit: Some(3), revision, ..scan.clone() }).unwrap();
    assert_eq!((keys_of(&all), all.is_truncated()), (vec!["a", "b", "c"], false));
    let scan = ScanKeys { range: "b".parse::<Prefix>().unwrap().into(), limit: Some(1), ..scan };
    assert!(!store.view().scan(&scan).unwrap().is_truncated());
}

#[test]
fn scans_of_old_revisions_pass_by_keys_with_long_histories() {
    let mut store = Store::default();
    store.set("a", "0");
    let pinned = store.set("hot", "0");
    for n in 1..300 {
        store.set("hot", &n.to_string());
        store.set("a", &n.to_string());
    }
    let scan = ScanKeys { revision: Some(Revision(pinned)), ..ScanKeys::newest(Prefix::ALL) };
    let page = store.view().scan(&scan).unwrap();
    assert_eq!(keys_of(&page), ["a", "hot"]);
    assert!(page.entries.iter().all(|entry| entry.item.value == "0"));
}

#[test]
fn compaction_sweeps_superseded_versions_in_bounded_steps() {
    let mut store = Store::default();
    for n in 0..2_500 {
        store.set(&format!("k{}", n % 10), &n.to_string());
    }
    assert_eq!(store.header().history_count(), 2_490);
    let oldest = store.revision - 100;
    compact(&mut store, oldest);
    assert_eq!(store.header().history_count(), 2_490, "the command itself only moves the limit");
    let mut ticks = 1;
    while store.tick() {
        ticks += 1;
    }
    assert_eq!(ticks, 5, "an entry and its version count apart");
    assert_eq!(store.header().history_count(), 101);
    assert_eq!(store.value_at("k0", oldest), Some("2390".into()));
    let revision = store.revision;
    compact(&mut store, revision);
    while store.tick() {}
    assert_eq!((store.header().history_count(), store.header().history_bytes()), (0, 0));
}

#[test]
fn a_compaction_during_a_sweep_is_swept_as_well() {
    let mut store = Store::default();
    for n in 0..3_000 {
        store.set(&format!("k{}", n % 3), "v");
    }
    compact(&mut store, 2_000);
    assert!(store.tick());
    let revision = store.revision;
    compact(&mut store, revision);
    while store.tick() {}
    assert_eq!(store.header().history_count(), 0);
}

#[test]
fn compacting_backwards_is_no_error_and_forwards_is() {
    let mut store = Store::default();
    store.set("k", "1");
    store.set("k", "2");
    compact(&mut store, 2);
    let Reply::Compact { result } = compact(&mut store, 1) else { panic!("refused") };
    assert_eq!(result.oldest_revision, Revision(2));
    let beyond = store.revision + 2;
    assert_eq!(refusal(compact(&mut store, beyond)), ErrorCode::InvalidRequest);
}

#[test]
fn changes_are_told_in_order_from_any_revision_that_is_kept() {
    let mut store = Store::default();
    store.set("a", "1");
    store.delete("a");
    store.delete("a");
    store.now_ms = 10;
    store.set_ttl("b", "1", 5);
    store.now_ms = 20;
    store.set("b", "2");
    store.set("a", "2");
    let all = ["1 a set", "2 a deleted", "4 b set", "5 b expired", "5 b set 2", "6 a set 2"];
    let told = store.changes(0);
    assert_eq!(told.iter().map(|t| t.trim_end_matches(" 1")).collect::<Vec<_>>(), all);
    assert_eq!(store.changes(5), all[3..]);
    assert_eq!(store.changes(7), [] as [&str; 0]);
}

#[test]
fn a_value_that_a_later_step_of_its_transaction_replaced_is_no_change() {
    let mut store = Store::default();
    let set = |name, value: &'static str| WriteOperation::set(key(name), value);
    let delete = |name| WriteOperation::Delete { key: key(name) };
    store.apply(write(vec![
        set("a", "1"),
        set("b", "1"),
        delete("a"),
        set("a", "2"),
        set("c", "1"),
        delete("c"),
        set("b", "2"),
    ]));
    assert_eq!(store.changes(0), ["1 b set 2", "1 a deleted", "1 a set 2", "1 c deleted"]);
}

#[test]
fn a_compaction_at_a_deletion_leaves_it_to_be_watched() {
    let mut store = Store::default();
    for value in ["1", "2", "3"] {
        store.set("k", value);
    }
    store.delete("k");
    store.set("k", "4");
    compact(&mut store, 4);
    while store.tick() {}
    assert_eq!(store.changes(4), ["4 k deleted", "5 k set 4"]);
    assert_eq!(store.value_at("k", 4), None);

    let again = vec![WriteOperation::Delete { key: key("k") }, WriteOperation::set(key("k"), "5")];
    store.apply(write(again));
    let recreated = store.revision;
    compact(&mut store, recreated);
    while store.tick() {}
    assert_eq!(store.value_at("k", recreated), Some("5".into()));
    assert_eq!(store.item("k").unwrap().version, 1);
    assert_eq!(store.changes(recreated).len(), 2);
}

#[test]
fn history_is_compacted_by_age() {
    let mut store = Store::default();
    for n in 0..100 {
        store.now_ms = n * 1_000;
        store.set("k", &n.to_string());
    }
    let due = |age| {
        let policy =
            HistoryPolicy { age: Some(Duration::from_secs(age)), ..HistoryPolicy::default() };
        maintenance(&store.view(), store.now_ms, &policy, &Holds::default()).unwrap()
    };
    assert_eq!(due(90), None, "an eighth more may pile up");
    // Of the last 40 seconds: entries after that of second 59.
    assert_eq!(due(40), Some(Command::Trim { history: HistoryKind::Users, through: Revision(60) }));
}

#[test]
fn a_page_of_changes_ends_before_its_previous_values_are_too_many() {
    const LARGE: usize = 900 << 10;
    let mut store = Store::default();
    let names: Vec<_> = (0..16).map(|n| format!("k{n:02}")).collect();
    for name in &names {
        store.set(name, &"v".repeat(LARGE));
    }
    let before = store.revision;
    assert!(names[..8].iter().all(|name| store.delete(name)));
    let at_once = names[8..].iter().map(|name| WriteOperation::Delete { key: key(name) }).collect();
    store.apply(write(at_once));
    let since = ReadChanges::since(KeyRange::ALL, Revision(before + 1));
    let mut read = ReadChanges { should_include_previous: true, ..since };
    let mut seen = 0;
    let mut pages = 0;
    while read.from.0 <= store.revision {
        let page = store.view().changes(&read).unwrap();
        assert_eq!(page.previous.iter().flatten().count(), page.changes.len());
        (seen, pages) = (seen + page.changes.len(), pages + 1);
        read.from = Revision(page.up_to.0 + 1);
    }
    assert_eq!((seen, pages), (16, 2));
}
