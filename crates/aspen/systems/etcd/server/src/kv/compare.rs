//! Evaluates the comparisons of etcd transactions.
//!
//! An absent key has no value, so that a comparison with its value is false; every other field of it is 0.

use core::cmp::Ordering;

use aspen_api::kv::{Compare as Condition, CompareTarget as Target, RangeTarget, Relation};
use aspen_api::{Key, KeyRange, LeaseId, Revision};

use crate::proto::{Compare, CompareResult, CompareTarget, KeyValue};
use crate::span::Span;
use crate::status::{Code, Status};

/// The relation and the field of a comparison.
fn parts(compare: &Compare) -> Result<(CompareResult, CompareTarget), Status> {
    let unknown = |_| Status::new(Code::InvalidArgument, "etcdserver: unknown comparison");
    let result = CompareResult::try_from(compare.result).map_err(unknown)?;
    Ok((result, CompareTarget::try_from(compare.target).map_err(unknown)?))
}

/// The number on the request's side of a comparison.
fn number(compare: &Compare, target: CompareTarget) -> i64 {
    let named = match target {
        CompareTarget::Version => compare.version,
        CompareTarget::Create => compare.create_revision,
        CompareTarget::Mod => compare.mod_revision,
        CompareTarget::Lease => compare.lease,
        CompareTarget::Value => None,
    };
    named.unwrap_or(0)
}

/// Converts a comparison to the store's conditions. `None` if the store does not support it.
pub(super) fn conditions(compare: &Compare) -> Result<Option<Vec<Condition>>, Status> {
    let (result, target) = parts(compare)?;
    let relation = match result {
        CompareResult::Equal => Relation::Equal,
        CompareResult::Greater => Relation::Greater,
        CompareResult::Less => Relation::Less,
        CompareResult::NotEqual => Relation::NotEqual,
    };
    let Ok(number) = u64::try_from(number(compare, target)) else { return Ok(None) };
    let key = Key::new(compare.key.clone())?;
    let value = compare.value.clone().unwrap_or_default();
    let version = number;
    let revision = Revision(number);
    let lease_id = LeaseId(number);
    let Span::Ranges(ranges) = Span::new(&compare.key, &compare.range_end)? else {
        let target = match target {
            CompareTarget::Version => Target::Version { version },
            CompareTarget::Create => Target::CreateRevision { revision },
            CompareTarget::Mod => Target::ModRevision { revision },
            CompareTarget::Lease => Target::Lease { lease_id },
            CompareTarget::Value => Target::Value { value },
        };
        return Ok(Some(vec![Condition { key, relation, target }]));
    };
    let target = match target {
        CompareTarget::Version => RangeTarget::Version { version },
        CompareTarget::Create => RangeTarget::CreateRevision { revision },
        CompareTarget::Mod => RangeTarget::ModRevision { revision },
        CompareTarget::Lease => RangeTarget::Lease { lease_id },
        CompareTarget::Value => RangeTarget::Value { value },
    };
    let mut all: Vec<_> =
        ranges.iter().map(|range| of_range(&key, range, relation, target.clone())).collect();
    // In etcd, an empty range counts as one absent key.
    if !holds(compare, &[])? {
        let [range] = &ranges[..] else { return Ok(None) };
        all.push(of_range(&key, range, Relation::Greater, RangeTarget::Count { count: 0 }));
    }
    Ok(Some(all))
}

/// The store's comparison of a part of the range that begins at `key`.
pub(super) fn of_range(
    key: &Key,
    range: &KeyRange,
    relation: Relation,
    target: RangeTarget,
) -> Condition {
    Condition { key: key.clone(), relation, target: Target::Range { range: range.clone(), target } }
}

/// Whether a comparison holds. `found` are all keys of the comparison.
pub(super) fn holds(compare: &Compare, found: &[KeyValue]) -> Result<bool, Status> {
    let (result, target) = parts(compare)?;
    let absent = KeyValue::default();
    let found = match found {
        [] if target == CompareTarget::Value => return Ok(false),
        [] => core::slice::from_ref(&absent),
        found => found,
    };
    let wanted = number(compare, target);
    let order = |kv: &KeyValue| match target {
        CompareTarget::Version => kv.version.cmp(&wanted),
        CompareTarget::Create => kv.create_revision.cmp(&wanted),
        CompareTarget::Mod => kv.mod_revision.cmp(&wanted),
        CompareTarget::Lease => kv.lease.cmp(&wanted),
        CompareTarget::Value => kv.value.cmp(compare.value.as_ref().unwrap_or(&absent.value)),
    };
    Ok(found.iter().map(order).all(|order| match result {
        CompareResult::Equal => order == Ordering::Equal,
        CompareResult::Greater => order == Ordering::Greater,
        CompareResult::Less => order == Ordering::Less,
        CompareResult::NotEqual => order != Ordering::Equal,
    }))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn compare(result: CompareResult, target: CompareTarget) -> Compare {
        let key = "k".into();
        Compare { result: result as i32, target: target as i32, key, ..Compare::default() }
    }

    #[test]
    fn an_absent_key_has_no_value_and_zeros() {
        for result in [CompareResult::Equal, CompareResult::NotEqual, CompareResult::Less] {
            assert!(!holds(&compare(result, CompareTarget::Value), &[]).unwrap());
        }
        for target in [CompareTarget::Version, CompareTarget::Mod, CompareTarget::Lease] {
            assert!(holds(&compare(CompareResult::Equal, target), &[]).unwrap());
            assert!(!holds(&compare(CompareResult::Greater, target), &[]).unwrap());
        }
    }

    #[test]
    fn a_range_holds_if_all_of_its_keys_do() {
        let versions = |all: &[i64]| -> Vec<_> {
            all.iter()
                .map(|version| KeyValue { version: *version, ..KeyValue::default() })
                .collect()
        };
        let mut above = compare(CompareResult::Greater, CompareTarget::Version);
        above.version = Some(1);
        assert!(holds(&above, &versions(&[2, 3])).unwrap());
        assert!(!holds(&above, &versions(&[2, 1])).unwrap());
    }
}
