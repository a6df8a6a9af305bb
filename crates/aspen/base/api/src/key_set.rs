//! A set of keys, stored as sorted ranges.
//!
//! A log entry carries a key set to say which keys its caller may touch. This is needed when only the store
//! knows the affected keys, as with leases. The set alone decides: versions may reserve different prefixes, and
//! replicas must still agree.
//!
//! Invariant: the ranges ascend, are not empty and do not touch. So equal sets compare equal, and a lookup is
//! one binary search.

use bytes::Bytes;

use crate::codec::{Bounded, DecodeError, Input, Wire};
use crate::limits::{MAX_KEY_SET_RANGES, MAX_TOKEN_CAPABILITIES};
use crate::{KeyRange, Prefix, RESERVED_PREFIXES};

// Each reserved prefix can split a range that a capability gives.
const _: () = assert!(MAX_TOKEN_CAPABILITIES + RESERVED_PREFIXES.len() <= MAX_KEY_SET_RANGES);

/// A set of keys: all that start with some prefixes, and with none of others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeySet(Vec<KeyRange>);

impl KeySet {
    /// The keys that start with any of the prefixes.
    pub fn under(prefixes: impl IntoIterator<Item = Prefix>) -> Self {
        Self::of(prefixes.into_iter().map(KeyRange::from).collect())
    }

    /// The keys that are in any of the ranges.
    pub fn of(mut ranges: Vec<KeyRange>) -> Self {
        ranges.retain(KeyRange::holds_any);
        ranges.sort();
        let mut all: Vec<KeyRange> = Vec::with_capacity(ranges.len());
        for range in ranges {
            match all.last_mut() {
                Some(last) if last.end().is_none_or(|end| end >= range.start()) => {
                    last.end = last.end.take().zip(range.end).map(|(a, b)| a.max(b));
                }
                _ => all.push(range),
            }
        }
        Self(all)
    }

    /// The keys that are no service's own.
    pub fn unreserved() -> Self {
        let reserved = RESERVED_PREFIXES.map(|prefix| {
            Prefix::new(prefix.as_bytes()).expect("reserved prefixes are shorter than keys")
        });
        Self::under(reserved).complement()
    }

    /// Its ranges, in ascending order.
    pub fn into_ranges(self) -> Vec<KeyRange> {
        self.0
    }

    /// All other keys.
    pub fn complement(&self) -> Self {
        let mut all = Vec::with_capacity(self.0.len() + 1);
        let mut start = Some(Bytes::new());
        for range in &self.0 {
            let before = start.map(|start| KeyRange { start, end: Some(range.start.clone()) });
            all.extend(before.filter(KeyRange::holds_any));
            start = range.end.clone();
        }
        all.extend(start.map(|start| KeyRange { start, end: None }));
        Self(all)
    }

    /// The keys that are in both.
    pub fn and(&self, other: &Self) -> Self {
        let common = |a: &KeyRange, b: &KeyRange| KeyRange {
            start: a.start.clone().max(b.start.clone()),
            end: match (&a.end, &b.end) {
                (Some(a), Some(b)) => Some(a.clone().min(b.clone())),
                (end, None) | (None, end) => end.clone(),
            },
        };
        let all = self.0.iter().flat_map(|a| other.0.iter().map(move |b| common(a, b)));
        Self(all.filter(KeyRange::holds_any).collect())
    }

    /// Whether it holds no key.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether it holds every key of another set.
    pub fn includes(&self, other: &Self) -> bool {
        // Ranges do not touch, so one of them has to hold the whole of the other.
        let holds = |range: &KeyRange| {
            let around = self.around(range.start());
            around.is_some_and(|own| {
                own.end().is_none_or(|end| range.end().is_some_and(|other| other <= end))
            })
        };
        other.0.iter().all(holds)
    }

    /// The range of the set that holds `key`: it holds every key from there to the range's end.
    pub fn around(&self, key: &[u8]) -> Option<&KeyRange> {
        let after = self.0.partition_point(|range| range.start() <= key);
        self.0[..after].last().filter(|range| range.contains(key))
    }
}

impl KeyRange {
    /// The parts of the range that a user sees, in ascending order: all but the reserved prefixes. A range
    /// that lies within one reserved prefix asks for its keys, and stays whole.
    pub fn visible_parts(self) -> Vec<Self> {
        let mut reserved = RESERVED_PREFIXES.iter().map(|prefix| prefix.as_bytes());
        match reserved.find(|prefix| self.reaches(prefix)) {
            Some(prefix) if !self.is_within(prefix) => {
                KeySet(vec![self]).and(&KeySet::unreserved()).0
            }
            _ => vec![self],
        }
    }
}

impl Wire for KeySet {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put_bounded(out);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        let ranges = Vec::<KeyRange>::take_bounded(input, "key set", MAX_KEY_SET_RANGES)?;
        let are_apart =
            ranges.windows(2).all(|two| two[0].end().is_some_and(|end| end < two[1].start()));
        if are_apart && ranges.iter().all(KeyRange::holds_any) {
            Ok(Self(ranges))
        } else {
            Err(DecodeError::BadValue("key set"))
        }
    }

    fn check(&self) -> Result<(), DecodeError> {
        self.0.check_bounded("key set", MAX_KEY_SET_RANGES)
    }

    fn size_hint(&self) -> usize {
        self.0.bounded_hint()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn under(prefixes: &[&str]) -> KeySet {
        KeySet::under(prefixes.iter().map(|text| text.parse().unwrap()))
    }

    #[test]
    fn ranges_that_meet_are_one() {
        assert_eq!(under(&["b", "a/", "a/x", "a0"]).0.len(), 2, "a/ ends where a0 begins");
        assert_eq!(under(&["a", "b"]), under(&["b", "a", "ab"]));
        assert_eq!(under(&["", "x"]).0, [KeyRange::ALL]);
        assert!(under(&[]).is_empty() && under(&[""]).complement().is_empty());
    }

    #[test]
    fn reserved_keys_are_left_out() {
        let own = under(&[""]).and(&KeySet::unreserved());
        assert_eq!(own, KeySet::unreserved());
        assert!(own.around(b"dns").is_some() && own.around(b"dns:x").is_none());
        assert!(own.around(b"dns;").is_some() && own.around(b"\xff").is_some());
        assert!(under(&["_sys:a", "dns:"]).and(&KeySet::unreserved()).is_empty());
    }

    #[test]
    fn a_range_shows_reserved_keys_only_if_it_names_no_others() {
        let range = |prefix: &str| KeyRange::from(prefix.parse::<Prefix>().unwrap());
        assert_eq!(KeyRange::ALL.visible_parts(), KeySet::unreserved().0);
        for whole in RESERVED_PREFIXES.into_iter().chain(["app/", "_sys:etcd:"]) {
            assert_eq!(range(whole).visible_parts(), [range(whole)]);
        }
        let parts = KeySet(range("dn").visible_parts());
        assert!(parts.around(b"dns").is_some() && parts.around(b"dns;").is_some());
        assert!(parts.around(b"dns:x").is_none() && parts.around(b"do").is_none());
    }

    #[test]
    fn the_encoding_is_pinned_and_has_one_form() {
        let set = under(&["a", "c/"]);
        let bytes = [2, 1, b'a', 1, 1, b'b', 2, b'c', b'/', 1, 2, b'c', b'0'];
        assert_eq!(set.to_bytes()[..], bytes);
        assert_eq!(KeySet::from_bytes(set.to_bytes()), Ok(set));
        for wrong in [&[1, 1, b'b', 1, 1, b'a'][..], &[2, 1, b'a', 1, 1, b'b', 1, b'b', 0]] {
            assert!(KeySet::from_bytes(Bytes::copy_from_slice(wrong)).is_err(), "{wrong:?}");
        }
    }

    fn bytes(most: usize) -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(proptest::sample::select(vec![0, 1, 0xfe, 0xff]), 0..=most)
    }

    proptest! {
        #[test]
        fn a_set_holds_what_its_prefixes_say(
            one in proptest::collection::vec(bytes(2), 0..5),
            two in proptest::collection::vec(bytes(2), 0..5),
            key in bytes(4),
        ) {
            let set = |all: &[Vec<u8>]| {
                KeySet::under(all.iter().map(|prefix| Prefix::new(prefix.clone()).unwrap()))
            };
            let holds = |all: &[Vec<u8>]| all.iter().any(|prefix| key.starts_with(prefix));
            let a = set(&one);
            let b = set(&two);
            prop_assert_eq!(a.around(&key).is_some(), holds(&one));
            let not_b = b.complement();
            prop_assert_eq!(not_b.around(&key).is_some(), !holds(&two));
            prop_assert!(a.includes(&a) && KeySet::under([Prefix::ALL]).includes(&a));
            prop_assert_eq!(a.includes(&b), a.and(&b) == b);
            let rest = a.and(&not_b);
            prop_assert_eq!(rest.around(&key).is_some(), holds(&one) && !holds(&two));
            prop_assert_eq!(KeySet::from_bytes(rest.to_bytes()), Ok(rest));
        }
    }
}
