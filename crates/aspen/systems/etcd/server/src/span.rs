//! Converts the key range of an etcd request to ranges of the store.
//!
//! Keys under a reserved prefix belong to services of Aspen. A range shows them only if all of it lies under
//! such a prefix, so a client that reads or deletes "everything" gets only its own keys.

use aspen_api::{Key, KeyRange};
use bytes::Bytes;

use crate::status::Status;

/// The keys of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Span {
    /// One key.
    Key(Key),
    /// Ascending ranges that do not overlap. An empty list contains no key.
    Ranges(Vec<KeyRange>),
}

/// A range as requests write it: without an end, one key; with the end `\0`, every key from `key` on.
pub(crate) fn bounds(key: &Bytes, end: &Bytes) -> Result<KeyRange, Status> {
    let end = match &end[..] {
        [] => KeyRange::from(&Key::new(key.clone())?).end().map(Bytes::copy_from_slice),
        [0] => None,
        _ => Some(end.clone()),
    };
    Ok(KeyRange::new(key.clone(), end)?)
}

impl Span {
    /// The keys of a request with the fields `key` and `range_end`.
    pub(crate) fn new(key: &Bytes, end: &Bytes) -> Result<Self, Status> {
        if key.is_empty() {
            return Err(Status::EMPTY_KEY);
        }
        if end.is_empty() {
            return Ok(Self::Key(Key::new(key.clone())?));
        }
        let range = bounds(key, end)?;
        Ok(Self::Ranges(match range.end() {
            Some(end) if end <= range.start() => Vec::new(),
            _ => range.visible_parts(),
        }))
    }

    /// Whether it contains a key.
    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(one) => one.as_bytes() == key,
            Self::Ranges(ranges) => ranges.iter().any(|range| range.contains(key)),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use aspen_api::{Prefix, RESERVED_PREFIXES};

    use super::*;

    fn span(key: &'static str, end: &'static str) -> Span {
        Span::new(&Bytes::from(key), &Bytes::from(end)).unwrap()
    }

    #[test]
    fn requests_name_a_key_a_range_or_everything_from_a_key_on() {
        assert_eq!(span("a", ""), Span::Key("a".parse().unwrap()));
        let Span::Ranges(ranges) = span("app/", "app0") else { panic!() };
        assert_eq!(ranges, [KeyRange::from(Prefix::new("app/").unwrap())]);
        assert_eq!(span("b", "a"), Span::Ranges(Vec::new()));
        assert!(span("x", "\0").contains(b"z") && !span("x", "\0").contains(b"a"));
        assert_eq!(Span::new(&Bytes::new(), &Bytes::new()), Err(Status::EMPTY_KEY));
    }

    #[test]
    fn everything_is_everything_but_the_keys_of_services() {
        let all = span("\0", "\0");
        for key in ["\u{1}", "_", "_sys", "a", "dn", "dns;", "plugins", "plugins0", "zzz"] {
            assert!(all.contains(key.as_bytes()), "{key}");
        }
        for prefix in RESERVED_PREFIXES {
            assert!(!all.contains(format!("{prefix}x").as_bytes()), "{prefix}");
        }
        let Span::Ranges(ranges) = span("_sys:etcd:", "_sys:etcd;") else { panic!() };
        assert_eq!(ranges.len(), 1, "a range of a service's own keys is as it was asked for");
    }
}
