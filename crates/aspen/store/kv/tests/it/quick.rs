//! What a node does at once reads nothing from a medium and takes nothing out of a queue.

use std::convert::Infallible;

use aspen_api::kv::{BatchRead, Consistency, Lifetime, Order, ReadKey, WriteOperation};
use aspen_api::lease::LeaseGrant;
use aspen_api::{ClientId, LeaseId, RequestId, Revision};
use aspen_kv::{
    Command, MemoryRows, MemoryTables, Proposal, Query, ReadTables, TableId, View, quick_cost,
};

use crate::store::{Store, key, put, write};

fn cost(store: &Store, command: Command, request_id: Option<RequestId>) -> Option<usize> {
    let proposal = Proposal {
        wall: None,
        log_time_ms: store.now_ms,
        request_id,
        reach: None,
        quota: None,
        command,
    };
    quick_cost(&store.tables, &store.header(), &proposal)
}

#[test]
fn what_may_take_the_head_out_of_a_queue_is_done_apart() {
    let mut store = Store::default();
    let lease_id = LeaseId(7);
    store.grant(7, 60);
    store.set("plain", "v");
    store.set_ttl("passing", "v", 60_000);
    store.set_ttl("later", "v", 90_000);
    store.set_leased("leased", "v", 7);
    let delete = |k| write(vec![WriteOperation::Delete { key: key(k) }]);
    let brief = Lifetime::Ttl { ttl_ms: 5 };
    assert_eq!(cost(&store, delete("plain"), None), Some(1));
    assert_eq!(cost(&store, delete("later"), None), Some(1));
    assert_eq!(cost(&store, put("plain", "w", brief), None), Some(1));
    let request = LeaseGrant { lease_id: None, ttl_seconds: 1 };
    for apart in [
        delete("passing"),
        put("passing", "w", Lifetime::Forever {}),
        delete("leased"),
        put("plain", "w", Lifetime::Lease { lease_id }),
        Command::KeepAlive { leases: vec![lease_id] },
        Command::LeaseGrant { request },
    ] {
        assert_eq!(cost(&store, apart.clone(), None), None, "{apart:?}");
    }
}

#[test]
fn a_client_that_moves_among_the_others_by_age_is_answered_apart() {
    let mut store = Store::default();
    let id = |counter| Some(RequestId { client: ClientId([1; 16]), counter, since: Revision(0) });
    let set = || put("k", "v", Lifetime::Forever {});
    assert_eq!(cost(&store, set(), id(1)), None, "its first write");
    store.apply_named(set(), id(1));
    assert_eq!(cost(&store, set(), id(2)), Some(1));
    store.now_ms += 60_000;
    assert_eq!(cost(&store, set(), id(2)), None);
}

/// Tables of which only the live keys are in memory.
struct Cold(MemoryTables);

impl ReadTables for Cold {
    type Error = Infallible;
    type Slice<'a> = &'a [u8];
    type Rows<'a> = MemoryRows<'a>;

    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<&[u8]>, Infallible> {
        self.0.get(table, key)
    }

    fn is_resident(&self, table: TableId, _: &[u8]) -> bool {
        table == TableId::Live
    }

    fn range(
        &self,
        table: TableId,
        from: &[u8],
        to: Option<&[u8]>,
        order: Order,
    ) -> Result<MemoryRows<'_>, Infallible> {
        self.0.range(table, from, to, order)
    }
}

#[test]
fn a_read_waits_apart_for_a_lease_that_is_not_in_memory() {
    let mut store = Store::default();
    store.grant(7, 60);
    store.set("plain", "v");
    store.set_leased("leased", "v", 7);
    let cold = Cold(store.tables.clone());
    let is_quick = |k| ReadKey::newest(key(k)).is_quick(&View::open(&cold, 0).unwrap());
    assert_eq!(["plain", "leased", "absent"].map(is_quick), [true, false, true]);
    assert!(ReadKey::newest(key("leased")).is_quick(&store.view()));
    let is_batch_quick = |keys: &[&str], revision| {
        let keys = keys.iter().map(|name| key(name)).collect();
        BatchRead { keys, consistency: Consistency::Stale, revision }
            .is_quick(&View::open(&cold, 0).unwrap())
    };
    assert!(is_batch_quick(&["plain", "absent"], None));
    assert!(!is_batch_quick(&["plain", "leased"], None));
    assert!(!is_batch_quick(&["plain"; 100], None));
    assert!(!is_batch_quick(&["plain"], Some(store.header().applied_revision)));
}
