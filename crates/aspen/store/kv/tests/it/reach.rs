//! Rights over the keys of a lease are judged when the entry that touches it is applied.

use aspen_api::kv::{Lifetime, Transact, WriteOperation};
use aspen_api::lease::{LeaseGrant, LeaseRevoke, LeaseTimeToLive};
use aspen_api::limits::MAX_LEASE_LIST;
use aspen_api::{ErrorCode, KeySet, LeaseId, Level, Prefix};
use aspen_kv::limits::MAX_JUDGED_LEASES;
use aspen_kv::{Command, Renewal, Reply};
use proptest::prelude::*;

use crate::store::{Store, key, put, refusal};

fn under(prefixes: &[&str]) -> Option<KeySet> {
    let prefixes = prefixes.iter().map(|text| text.parse::<Prefix>().unwrap());
    Some(KeySet::under(prefixes).and(&KeySet::unreserved()))
}

fn revoke(id: u64) -> Command {
    Command::LeaseRevoke { request: LeaseRevoke { lease_id: LeaseId(id) } }
}

fn attach(name: &str, id: u64) -> Command {
    put(name, "v", Lifetime::Lease { lease_id: LeaseId(id) })
}

fn renew(store: &mut Store, id: u64, reach: Option<KeySet>) -> Renewal {
    let leases = vec![LeaseId(id)];
    match store.apply_within(Command::KeepAlive { leases }, reach) {
        Reply::KeepAlive { mut renewals } => renewals.remove(0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_lease_is_as_far_as_all_of_its_keys() {
    let mut store = Store::default();
    store.grant(5, 10);
    store.apply(attach("app/a", 5));
    let own = || under(&["app/"]);
    store.now_ms = 1_000;
    assert_eq!(renew(&mut store, 5, own()), Renewal::Renewed { ttl_seconds: 10 });
    for foreign in ["other/x", "_sys:x"] {
        store.apply(attach(foreign, 5));
        store.now_ms += 1_000;
        let before = store.header().next_deadline_ms;
        assert_eq!(renew(&mut store, 5, own()), Renewal::OutOfReach {});
        assert_eq!(renew(&mut store, 6, own()), Renewal::Gone {}, "whatever the rights");
        assert_eq!(refusal(store.apply_within(revoke(5), own())), ErrorCode::Forbidden);
        assert_eq!(refusal(store.apply_within(revoke(6), own())), ErrorCode::NotFound);
        assert_eq!(refusal(store.apply_within(attach("app/b", 5), own())), ErrorCode::Forbidden);
        assert_eq!(store.value("app/b"), None);
        assert_eq!(store.header().next_deadline_ms, before, "nothing lives longer");
        assert!(store.delete(foreign));
    }
    store.apply(attach("_sys:x", 5));
    let everything = under(&[""]);
    assert_eq!(refusal(store.apply_within(revoke(5), everything)), ErrorCode::Forbidden);
    store.delete("_sys:x");
    assert!(matches!(store.apply_within(attach("app/b", 5), own()), Reply::Transact { .. }));
    assert!(matches!(store.apply_within(revoke(5), own()), Reply::LeaseRevoke { .. }));
    assert_eq!(store.value("app/a"), None);
}

#[test]
fn a_lease_without_keys_is_its_owners_alone() {
    let mut store = Store::default();
    let grant = |id| Command::LeaseGrant {
        request: LeaseGrant { lease_id: Some(LeaseId(id)), ttl_seconds: 10 },
    };
    let renewed = Renewal::Renewed { ttl_seconds: 10 };
    let own = || under(&["app/"]);
    let others = || under(&["other/"]);
    // From before there were owners.
    store.apply_within(grant(4), own());
    store.apply(Command::Step { level: Level::LEASE_OWNERS });
    assert_eq!(renew(&mut store, 4, others()), renewed);
    store.apply_within(grant(5), own());
    store.apply(grant(6));
    for (id, outsider) in [(5, others()), (5, under(&["app/x/"])), (6, own()), (6, under(&[""]))] {
        let attach = attach("other/x", id);
        assert_eq!(refusal(store.apply_within(attach, outsider.clone())), ErrorCode::Forbidden);
        assert_eq!(renew(&mut store, id, outsider.clone()), Renewal::OutOfReach {});
        assert_eq!(refusal(store.apply_within(revoke(id), outsider)), ErrorCode::Forbidden);
    }
    // Another token with the same rights, or with more.
    for owner in [own(), under(&["app/", "other/"]), None] {
        assert_eq!(renew(&mut store, 5, owner.clone()), renewed);
        assert!(matches!(store.apply_within(attach("app/a", 5), owner), Reply::Transact { .. }));
    }
    // Who may write all of its keys may renew it, and still hangs nothing on it.
    let part = under(&["app/a", "other/"]);
    assert_eq!(renew(&mut store, 5, part.clone()), renewed);
    assert_eq!(refusal(store.apply_within(attach("other/x", 5), part)), ErrorCode::Forbidden);
    assert!(matches!(store.apply_within(revoke(5), own()), Reply::LeaseRevoke { .. }));
}

#[test]
fn one_transaction_is_judged_on_a_bounded_number_of_leases() {
    let mut store = Store::default();
    let attach_to = |leases: std::ops::Range<u64>| {
        let set = |id| WriteOperation::Set {
            key: key(&format!("app/{id}")),
            value: "v".into(),
            lifetime: Lifetime::Lease { lease_id: LeaseId(id) },
        };
        Command::Transact { request: Transact::always(leases.map(set)) }
    };
    let most = MAX_JUDGED_LEASES as u64;
    (1..most + 2).for_each(|id| drop(store.grant(id, 10)));
    let own = || under(&["app/"]);
    assert!(matches!(store.apply_within(attach_to(1..most + 1), own()), Reply::Transact { .. }));
    assert_eq!(refusal(store.apply_within(attach_to(1..most + 2), own())), ErrorCode::TooLarge);
    assert!(matches!(store.apply(attach_to(1..most + 2)), Reply::Transact { .. }));
}

fn text() -> impl Strategy<Value = String> {
    "[abc]{1,3}"
}

proptest! {
    #[test]
    fn the_walk_finds_what_a_list_of_all_keys_shows(
        keys in proptest::collection::btree_set(text(), 0..12),
        others in proptest::collection::btree_set(text(), 0..4),
        prefixes in proptest::collection::vec("[abc]{0,2}", 0..5),
    ) {
        let mut store = Store::default();
        (4..7).for_each(|id| drop(store.grant(id, 10)));
        keys.iter().for_each(|name| drop(store.apply(attach(name, 5))));
        // Those of the leases beside it do not count.
        for name in others.difference(&keys) {
            store.apply(attach(name, 4));
            store.apply(attach(&format!("{name}x"), 6));
        }
        let request = LeaseTimeToLive { lease_id: LeaseId(5), should_include_keys: true };
        let listed = store.view().lease_time_to_live(&request).unwrap().keys;
        prop_assert!(listed.len() == keys.len() && listed.len() < MAX_LEASE_LIST);
        let holds = |name: &str| prefixes.iter().any(|prefix| name.starts_with(prefix));
        let expected = if listed.iter().all(|key| holds(key.as_text().unwrap())) {
            Renewal::Renewed { ttl_seconds: 10 }
        } else {
            Renewal::OutOfReach {}
        };
        let prefixes: Vec<_> = prefixes.iter().map(String::as_str).collect();
        prop_assert_eq!(renew(&mut store, 5, under(&prefixes)), expected);
    }
}
