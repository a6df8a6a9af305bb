//! Caches key ranges that contain no live row (*gaps*), so that scans skip tombstones.
//!
//! A deleted row leaves a tombstone until the files are merged, and a scan must step over each one. Queues are
//! read from one end for every log entry, and would cross the same tombstones each time. So a scan records the
//! empty range at its start.
//!
//! Invariants: no key in a gap has a row; gaps do not overlap.

use std::sync::{Mutex, PoisonError};

use aspen_api::kv::Order;
use imbl::OrdMap;
use net_types::lock;

use super::RowKey;

/// Maximum number of stretches that are remembered of a table.
const MAX_GAPS: usize = 1_024;

/// The first key of a stretch, and the first one behind it; `None` if that is the end of the table.
pub(super) type KeySpan = (RowKey, Option<RowKey>);

/// The stretches that are known of one table. A copy does not change with the original.
#[derive(Default)]
pub(super) struct Gaps(Mutex<OrdMap<RowKey, Option<RowKey>>>);

impl Clone for Gaps {
    fn clone(&self) -> Self {
        Self(Mutex::new(lock(&self.0).clone()))
    }
}

/// The key that follows at once.
pub(super) fn next_of(key: &[u8]) -> RowKey {
    RowKey::from(&[key, &[0]].concat()[..])
}

/// Whether a stretch that ends at `end` reaches beyond `key`.
fn reaches(end: Option<&RowKey>, key: &[u8]) -> bool {
    end.is_none_or(|end| **end > *key)
}

impl Gaps {
    /// A range without the stretch where a walk over it would begin; `None` if nothing is left.
    pub(super) fn shorten(&self, range: &KeySpan, order: Order) -> Option<KeySpan> {
        let (from, to) = range.clone();
        let gaps = lock(&self.0);
        match order {
            Order::Ascending => match gaps.get_prev(&from) {
                Some((_, end)) if reaches(end.as_ref(), &from) => Some((end.clone()?, to)),
                Some(_) | None => Some((from, to)),
            },
            Order::Descending => {
                let last = match &to {
                    Some(to) => gaps.range(..to.clone()).next_back(),
                    None => gaps.range::<_, RowKey>(..).next_back(),
                };
                match last {
                    Some((start, end)) if end.is_none() || (to.is_some() && *end >= to) => {
                        Some((from, Some(start.clone())))
                    }
                    Some(_) | None => Some((from, to)),
                }
            }
        }
    }

    /// Notes a stretch.
    pub(super) fn note(&self, (mut start, mut end): KeySpan) {
        let mut gaps = lock(&self.0);
        if gaps.len() >= MAX_GAPS {
            // The next walks find those again that still matter.
            gaps.clear();
        }
        if let Some((before, before_end)) = gaps.get_prev(&start)
            && reaches(before_end.as_ref(), &start)
        {
            start = before.clone();
        }
        while let Some((other, other_end)) = gaps.get_next(&start)
            && end.as_ref().is_none_or(|end| other <= end)
        {
            let other = other.clone();
            let other_end = other_end.clone();
            gaps.remove(&other);
            end = end.zip(other_end).map(|(end, other)| end.max(other));
        }
        gaps.insert(start, end);
    }

    /// Notes that a key has a row.
    pub(super) fn fill(&mut self, key: &[u8]) {
        let gaps = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        let Some((start, end)) = gaps.get_prev(key).filter(|(_, end)| reaches(end.as_ref(), key))
        else {
            return;
        };
        let start = start.clone();
        let end = end.clone();
        if *start < *key && gaps.len() < MAX_GAPS {
            gaps.insert(start, Some(key.into()))
        } else {
            gaps.remove(&start)
        };
        let next = next_of(key);
        if reaches(end.as_ref(), &next) {
            gaps.insert(next, end);
        }
    }

    /// Notes that a key has no row any more: what is empty on both sides of it is one stretch with it.
    pub(super) fn clear(&mut self, key: &[u8]) {
        let gaps = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        if gaps.is_empty() {
            return;
        }
        let before = gaps.get_prev(key).map(|(start, end)| (start.clone(), end.clone()));
        if before.as_ref().is_some_and(|(_, end)| reaches(end.as_ref(), key)) {
            // It had none.
            return;
        }
        let before = before.filter(|(_, end)| end.as_deref() == Some(key));
        let next = next_of(key);
        let behind = gaps.remove(&next);
        if before.is_some() || behind.is_some() {
            let start = before.map_or_else(|| key.into(), |(start, _)| start);
            gaps.insert(start, behind.unwrap_or(Some(next)));
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    type Key = Vec<u8>;

    fn within(rows: &BTreeSet<Key>, (from, to): &KeySpan) -> Vec<Key> {
        let is_within = |key: &&Key| ***key >= **from && to.as_ref().is_none_or(|to| ***key < **to);
        rows.iter().filter(is_within).cloned().collect()
    }

    fn key() -> impl Strategy<Value = Key> {
        prop::collection::vec(0..3u8, 0..4)
    }

    proptest! {
        #[test]
        fn a_shorter_range_has_the_same_rows(
            steps in prop::collection::vec((0..4u8, key(), prop::option::of(key())), 0..200)
        ) {
            let mut gaps = Gaps::default();
            let mut rows = BTreeSet::new();
            for (step, key, to) in steps {
                let order = match step {
                    0 => {
                        gaps.fill(&key);
                        rows.insert(key);
                        continue;
                    }
                    1 => {
                        gaps.clear(&key);
                        rows.remove(&key);
                        continue;
                    }
                    2 => Order::Ascending,
                    _ => Order::Descending,
                };
                if to.as_ref().is_some_and(|to| *to <= key) {
                    continue;
                }
                let range = (RowKey::from(&key[..]), to.map(|to| RowKey::from(&to[..])));
                let found = within(&rows, &range);
                let left = gaps.shorten(&range, order).map(|left| within(&rows, &left));
                prop_assert_eq!(&left.unwrap_or_default(), &found);
                let (from, to) = range;
                gaps.note(match order {
                    Order::Ascending => (from, found.first().map(|key| key[..].into()).or(to)),
                    Order::Descending => (found.last().map_or(from, |key| next_of(key)), to),
                });
            }
        }
    }
}
