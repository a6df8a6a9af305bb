//! Commands that tests try at random.

use aspen_api::kv::{
    Compact, Compare, CompareTarget, Lifetime, NumberRange, Order, RangeTarget, Relation, Transact,
    TransactionOperation, WriteOperation,
};
use aspen_api::lease::{LeaseGrant, LeaseRevoke};
use aspen_api::{Key, KeyRange, LeaseId, Revision};
use aspen_kv::{Command, HistoryKind};
use bytes::Bytes;
use proptest::prelude::*;

use crate::store::{key, write};

fn any_key() -> impl Strategy<Value = Key> {
    // The rows of systems lie before and between the keys of users.
    proptest::sample::select(&["_sys:a", "a", "a\0", "a\0b", "ab", "b", "dns:a", "β"]).prop_map(key)
}

fn any_value() -> impl Strategy<Value = Bytes> {
    prop_oneof![Just(""), Just("x"), Just("y"), Just("7"), Just("-2")].prop_map(Bytes::from)
}

fn any_lifetime() -> impl Strategy<Value = Lifetime> {
    prop_oneof![
        4 => Just(Lifetime::Forever {}),
        2 => (0u64..400).prop_map(|ttl_ms| Lifetime::Ttl { ttl_ms }),
        2 => (1u64..4).prop_map(|id| Lifetime::Lease { lease_id: LeaseId(id) }),
    ]
}

fn any_operation() -> impl Strategy<Value = WriteOperation> {
    prop_oneof![
        3 => (any_key(), any_value(), any_lifetime())
            .prop_map(|(key, value, lifetime)| WriteOperation::Set { key, value, lifetime }),
        1 => any_key().prop_map(|key| WriteOperation::Delete { key }),
    ]
}

fn any_range_target() -> impl Strategy<Value = CompareTarget> {
    let target = prop_oneof![
        (0u64..4).prop_map(|count| RangeTarget::Count { count }),
        any_value().prop_map(|value| RangeTarget::Value { value }),
        (0u64..4).prop_map(|version| RangeTarget::Version { version }),
        (0u64..40).prop_map(|r| RangeTarget::CreateRevision { revision: Revision(r) }),
        (0u64..40).prop_map(|r| RangeTarget::ModRevision { revision: Revision(r) }),
        (0u64..4).prop_map(|id| RangeTarget::Lease { lease_id: LeaseId(id) }),
    ];
    (any_range(), target).prop_map(|(range, target)| CompareTarget::Range { range, target })
}

fn any_compare() -> impl Strategy<Value = Compare> {
    let target = prop_oneof![
        any_value().prop_map(|value| CompareTarget::Value { value }),
        (0u64..4).prop_map(|version| CompareTarget::Version { version }),
        (0u64..40).prop_map(|r| CompareTarget::CreateRevision { revision: Revision(r) }),
        (0u64..40).prop_map(|r| CompareTarget::ModRevision { revision: Revision(r) }),
        any::<bool>().prop_map(|exists| CompareTarget::Exists { exists }),
        (0u64..4).prop_map(|id| CompareTarget::Lease { lease_id: LeaseId(id) }),
        (0u64..3, any::<bool>())
            .prop_map(|(magnitude, is_negative)| CompareTarget::Number { magnitude, is_negative }),
        any_range_target(),
    ];
    let relation = proptest::sample::select(Relation::ALL);
    (any_key(), relation, target).prop_map(|(key, relation, target)| Compare {
        key,
        relation,
        target,
    })
}

fn any_sum() -> impl Strategy<Value = TransactionOperation> {
    let amount = prop_oneof![0u64..4, Just(u64::MAX)];
    let range = proptest::sample::select(NumberRange::ALL);
    (any_key(), amount, any::<bool>(), range).prop_map(|(key, amount, is_subtraction, range)| {
        TransactionOperation::Add { key, amount, is_subtraction, range }
    })
}

fn any_range() -> impl Strategy<Value = KeyRange> {
    (any_key(), proptest::option::of(any_key())).prop_map(|(start, end)| {
        let end = end.map(|key| Bytes::copy_from_slice(key.as_bytes()));
        KeyRange::new(Bytes::copy_from_slice(start.as_bytes()), end).unwrap()
    })
}

fn any_range_step() -> impl Strategy<Value = TransactionOperation> {
    let order = proptest::sample::select(Order::ALL);
    (any_range(), order, 0u32..4, any::<bool>(), any::<bool>()).prop_map(
        |(range, order, limit, is_deletion, flag)| {
            if is_deletion {
                TransactionOperation::DeleteRange { range, should_return_previous: flag }
            } else {
                TransactionOperation::ReadRange { range, order, limit, is_keys_only: flag }
            }
        },
    )
}

fn any_steps() -> impl Strategy<Value = Vec<TransactionOperation>> {
    proptest::collection::vec(
        prop_oneof![
            (any_operation(), any::<bool>()).prop_map(|(operation, should_return_previous)| {
                TransactionOperation::Write { operation, should_return_previous }
            }),
            any_range_step(),
            any_key().prop_map(|key| TransactionOperation::Read { key }),
            any_sum(),
        ],
        0..5,
    )
}

/// A hundred keys that expire together: more than one entry removes.
fn crowd(ttl_ms: u64, value: Bytes) -> Command {
    let lifetime = Lifetime::Ttl { ttl_ms };
    let operations = (0..100)
        .map(|n| WriteOperation::Set {
            key: key(&format!("crowd{n:02}")),
            value: value.clone(),
            lifetime: lifetime.clone(),
        })
        .collect();
    write(operations)
}

/// A write of one key, if it has the expected value.
fn swap(key: Key, expected: Option<Bytes>, operation: WriteOperation) -> Command {
    let request = Transact {
        compares: vec![Compare::value(key.clone(), expected)],
        then: vec![operation.into()],
        otherwise: vec![TransactionOperation::Read { key }],
    };
    Command::Transact { request }
}

/// Any command, most of them on a few keys that sort close together.
pub(crate) fn any_command() -> impl Strategy<Value = Command> {
    let transact = (proptest::collection::vec(any_compare(), 0..3), any_steps(), any_steps())
        .prop_map(|(compares, then, otherwise)| Transact { compares, then, otherwise });
    let lease = || (1u64..4).prop_map(LeaseId);
    prop_oneof![
        8 => (any_key(), any_value(), any_lifetime()).prop_map(|(key, value, lifetime)| {
            write(vec![WriteOperation::Set { key, value, lifetime }])
        }),
        3 => any_key().prop_map(|key| write(vec![WriteOperation::Delete { key }])),
        3 => (any_key(), proptest::option::of(any_value()), any_value())
            .prop_map(|(key, expected, new_value)| {
                let set = WriteOperation::set(key.clone(), new_value);
                swap(key, expected, set)
            }),
        2 => (any_key(), any_value()).prop_map(|(key, expected)| {
            let delete = WriteOperation::Delete { key: key.clone() };
            swap(key, Some(expected), delete)
        }),
        2 => proptest::collection::vec(any_operation(), 0..6).prop_map(write),
        7 => transact.prop_map(|request| Command::Transact { request }),
        1 => (0u64..40).prop_map(|revision| {
            Command::Compact { request: Compact { revision: Revision(revision) } }
        }),
        2 => (proptest::sample::select(HistoryKind::ALL), 0u64..40)
            .prop_map(|(history, through)| Command::Trim { history, through: Revision(through) }),
        3 => (proptest::option::of(0u64..4), 1u64..3).prop_map(|(id, ttl_seconds)| {
            let request = LeaseGrant { lease_id: id.map(LeaseId), ttl_seconds };
            Command::LeaseGrant { request }
        }),
        1 => lease().prop_map(|lease_id| {
            Command::LeaseRevoke { request: LeaseRevoke { lease_id } }
        }),
        2 => proptest::collection::vec(lease(), 1..3).prop_map(|leases| Command::KeepAlive { leases }),
        2 => Just(Command::Tick {}),
        1 => (1u64..300, any_value()).prop_map(|(ttl_ms, value)| crowd(ttl_ms, value)),
    ]
}
