//! Keys, prefixes, revisions and lease ids: the values that requests are made of.

use core::fmt::{self, Write};
use core::str::FromStr;

use bytes::Bytes;
use thiserror::Error;

use crate::codec::{Bounded, DecodeError, Input, Wire};
use crate::limits::{GENERATED_LEASE_ID_BASE, MAX_KEY_BYTES, MAX_LEASE_ID, MAX_SERVICE_KEY_BYTES};
use crate::{RESERVED_PREFIXES, is_reserved_key};

/// Why bytes are not a key or a prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum KeyError {
    /// A key has at least one byte.
    #[error("the key is empty; keys have 1 to {MAX_KEY_BYTES} bytes")]
    Empty,
    /// It is longer than the limit.
    #[error("the key has {0} bytes; keys have 1 to {MAX_KEY_BYTES} bytes")]
    TooLong(usize),
}

/// A key: 1 to 1,024 bytes, whatever they are, ordered as bytes. Cloning shares them. Keys under a reserved
/// prefix may have 1,280: services put names of their own there, some of which have 1,024 bytes alone.
///
/// Shown as text, with `\xNN` for each byte that is no printable text.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(Bytes);

/// The start of keys: 0 to 1,024 bytes, or 1,280 for keys of services. The empty prefix names every key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Prefix(Bytes);

fn checked(bytes: Bytes) -> Result<Bytes, KeyError> {
    if bytes.len() > MAX_SERVICE_KEY_BYTES {
        return Err(KeyError::TooLong(bytes.len()));
    }
    Ok(bytes)
}

/// The same, and only services have the longest ones.
fn of_its_owner(bytes: Bytes) -> Result<Bytes, KeyError> {
    match bytes.len() {
        len if len > MAX_KEY_BYTES && !is_reserved_key(&bytes) => Err(KeyError::TooLong(len)),
        _ => checked(bytes),
    }
}

impl Key {
    /// Checks bytes to be a key.
    pub fn new(bytes: impl Into<Bytes>) -> Result<Self, KeyError> {
        let bytes = of_its_owner(bytes.into())?;
        if bytes.is_empty() { Err(KeyError::Empty) } else { Ok(Self(bytes)) }
    }
}

impl Prefix {
    /// The prefix of every key.
    pub const ALL: Self = Self(Bytes::new());

    /// Checks bytes to be a prefix.
    pub fn new(bytes: impl Into<Bytes>) -> Result<Self, KeyError> {
        of_its_owner(bytes.into()).map(Self)
    }

    /// Whether `key` starts with this.
    pub fn contains(&self, key: &Key) -> bool {
        key.0.starts_with(&self.0)
    }
}

/// Writes bytes as text, escaping what is none.
fn show(bytes: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                c if c.is_control() => {
                    let mut utf8 = [0; 4];
                    c.encode_utf8(&mut utf8).bytes().try_for_each(|b| write!(f, "\\x{b:02x}"))?;
                }
                c => f.write_char(c)?,
            }
        }
        chunk.invalid().iter().try_for_each(|byte| write!(f, "\\x{byte:02x}"))?;
    }
    Ok(())
}

macro_rules! text_bytes {
    ($name:ident) => {
        impl $name {
            /// The bytes.
            pub fn as_bytes(&self) -> &[u8] {
                &self.0
            }

            /// The text, if it is all text.
            pub fn as_text(&self) -> Option<&str> {
                core::str::from_utf8(&self.0).ok()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                show(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "\"{self}\"")
            }
        }

        impl AsRef<[u8]> for $name {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }

        impl FromStr for $name {
            type Err = KeyError;

            fn from_str(text: &str) -> Result<Self, KeyError> {
                Self::new(Bytes::copy_from_slice(text.as_bytes()))
            }
        }

        impl TryFrom<&str> for $name {
            type Error = KeyError;

            fn try_from(text: &str) -> Result<Self, KeyError> {
                text.parse()
            }
        }

        impl TryFrom<String> for $name {
            type Error = KeyError;

            fn try_from(text: String) -> Result<Self, KeyError> {
                Self::new(text)
            }
        }

        impl Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                self.0.put_bounded(out);
            }

            fn take(input: &mut Input) -> Result<Self, DecodeError> {
                let bytes = Bytes::take_bounded(input, "key", MAX_SERVICE_KEY_BYTES)?;
                Self::new(bytes).map_err(|_| DecodeError::BadValue("key"))
            }

            fn size_hint(&self) -> usize {
                self.0.len() + 2
            }
        }
    };
}

text_bytes!(Key);
text_bytes!(Prefix);

/// The keys with `start <= key`, and `key < end` if there is an `end`.
///
/// `start` has up to 1,280 bytes and `end` one more, so that a range can end after the longest key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct KeyRange {
    pub(crate) start: Bytes,
    pub(crate) end: Option<Bytes>,
}

impl KeyRange {
    /// Every key.
    pub const ALL: Self = Self { start: Bytes::new(), end: None };

    /// The keys from `start` up to `end`, which is not part of it; without an `end`, up to the last.
    pub fn new(start: impl Into<Bytes>, end: Option<Bytes>) -> Result<Self, KeyError> {
        let start = checked(start.into())?;
        match end.as_ref().map_or(0, Bytes::len) {
            len if len > MAX_SERVICE_KEY_BYTES + 1 => Err(KeyError::TooLong(len)),
            _ => Ok(Self { start, end }),
        }
    }

    /// The first key that can be in it.
    pub fn start(&self) -> &[u8] {
        &self.start
    }

    /// The first key above it.
    pub fn end(&self) -> Option<&[u8]> {
        self.end.as_deref()
    }

    /// Whether any key can be in it.
    pub(crate) fn holds_any(&self) -> bool {
        self.end().is_none_or(|end| end > self.start())
    }

    /// Whether it holds `key`.
    pub fn contains(&self, key: &[u8]) -> bool {
        *key >= *self.start && self.end().is_none_or(|end| key < end)
    }

    /// Its form.
    pub fn extent(&self) -> Extent {
        let Some(end) = &self.end else {
            return if self.start.is_empty() {
                Extent::Prefix(Bytes::new())
            } else {
                Extent::Other(self.clone())
            };
        };
        if end.len() == self.start.len() + 1
            && end.last() == Some(&0)
            && end.starts_with(&self.start)
        {
            return Extent::Key(self.start.clone());
        }
        if prefix_end(&self.start).as_deref() == Some(end) {
            Extent::Prefix(self.start.clone())
        } else {
            Extent::Other(self.clone())
        }
    }

    /// Whether all its keys start with `prefix`.
    pub fn is_within(&self, prefix: &[u8]) -> bool {
        self.start.starts_with(prefix)
            && prefix_end(prefix).is_none_or(|last| self.end().is_some_and(|end| *end <= *last))
    }

    /// Whether it can hold a key that starts with `prefix`.
    pub fn reaches(&self, prefix: &[u8]) -> bool {
        self.end().is_none_or(|end| end > prefix)
            && (*self.start < *prefix || self.start.starts_with(prefix))
    }

    /// Whether it lies within one reserved prefix, and so holds no key of users.
    pub fn is_reserved(&self) -> bool {
        RESERVED_PREFIXES.iter().any(|prefix| self.is_within(prefix.as_bytes()))
    }
}

/// The form of a range.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Extent {
    /// One key.
    Key(Bytes),
    /// All keys that start with these bytes.
    Prefix(Bytes),
    /// Another range.
    Other(KeyRange),
}

impl fmt::Display for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_char('"')?;
        show(&self.start, f)?;
        f.write_str("\"..")?;
        let Some(end) = &self.end else { return Ok(()) };
        f.write_char('"')?;
        show(end, f)?;
        f.write_char('"')
    }
}

/// The smallest byte string above all that start with `prefix`, if there is one.
fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|b| *b != 0xff)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end)
}

impl From<&Prefix> for KeyRange {
    fn from(prefix: &Prefix) -> Self {
        Self { start: prefix.0.clone(), end: prefix_end(&prefix.0).map(Into::into) }
    }
}

impl From<Prefix> for KeyRange {
    fn from(prefix: Prefix) -> Self {
        Self::from(&prefix)
    }
}

impl From<&Key> for KeyRange {
    /// The key alone.
    fn from(key: &Key) -> Self {
        Self { start: key.0.clone(), end: Some([&key.0[..], &[0]].concat().into()) }
    }
}

impl Wire for KeyRange {
    fn put(&self, out: &mut Vec<u8>) {
        self.start.put_bounded(out);
        self.end.put_bounded(out);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        let start = Bytes::take_bounded(input, "key", MAX_SERVICE_KEY_BYTES)?;
        let end = Option::take_bounded(input, "key", MAX_SERVICE_KEY_BYTES + 1)?;
        Ok(Self { start, end })
    }

    fn size_hint(&self) -> usize {
        self.start.len() + self.end.as_ref().map_or(0, Bytes::len) + 5
    }
}

macro_rules! number {
    ($(#[$meta:meta])* $name:ident) => {
        $(#[$meta])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self.0)
            }
        }

        impl FromStr for $name {
            type Err = core::num::ParseIntError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                text.parse().map(Self)
            }
        }

        impl Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                self.0.put(out);
            }

            fn take(input: &mut Input) -> Result<Self, DecodeError> {
                u64::take(input).map(Self)
            }
        }
    };
}

number! {
    /// A point in the store's history: the index of a log entry. Revision 0 is the empty store.
    Revision
}
number! {
    /// A lease: 1 to 2^63 - 1. Clients may choose any; generated ids are below 2^53, so that JSON
    /// readers keep them exact.
    LeaseId
}
number! {
    /// A member's number in the consensus group, chosen by the operator or derived by the node.
    MemberId
}

impl LeaseId {
    /// The id that the log entry at `revision` generates, unless a client chose it before.
    pub fn generated(revision: Revision) -> Self {
        Self(GENERATED_LEASE_ID_BASE | (revision.0 & (GENERATED_LEASE_ID_BASE - 1)))
    }

    /// Whether a lease can have this id.
    pub fn is_valid(self) -> bool {
        (1..=MAX_LEASE_ID).contains(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_bytes_of_bounded_length_in_byte_order() {
        assert_eq!(Key::new(""), Err(KeyError::Empty));
        assert_eq!(Key::new(vec![b'k'; MAX_KEY_BYTES + 1]), Err(KeyError::TooLong(1_025)));
        assert_eq!(Key::new(vec![b'k'; MAX_KEY_BYTES]).unwrap().as_bytes().len(), MAX_KEY_BYTES);
        let of_service = |len: usize| Key::new([b"_system:", &vec![b'k'; len - 8][..]].concat());
        assert!(of_service(MAX_SERVICE_KEY_BYTES).is_ok());
        assert_eq!(of_service(MAX_SERVICE_KEY_BYTES + 1), Err(KeyError::TooLong(1_281)));
        assert!(Key::new("a").unwrap() < Key::new("a\0").unwrap());
        assert!(Prefix::ALL.contains(&Key::new("x").unwrap()));
        assert!(!Prefix::new("xy").unwrap().contains(&Key::new("x").unwrap()));
    }

    #[test]
    fn what_is_no_text_is_shown_escaped() {
        let shown = |bytes: &'static [u8]| Key::new(bytes).unwrap().to_string();
        assert_eq!(shown("ключ a".as_bytes()), "ключ a");
        assert_eq!(shown(b"a\0\xff\n\\"), r"a\x00\xff\x0a\");
        assert_eq!(format!("{:?}", Key::new("a").unwrap()), "\"a\"");
    }

    #[test]
    fn a_range_knows_what_it_holds() {
        let range = |from: &'static str, to: Option<&'static str>| {
            KeyRange::new(from, to.map(Bytes::from)).unwrap()
        };
        let prefix = KeyRange::from("app/".parse::<Prefix>().unwrap());
        assert_eq!(prefix, range("app/", Some("app0")));
        assert!(prefix.contains(b"app/x") && !prefix.contains(b"app0"));
        assert!(
            prefix.is_within(b"app") && prefix.is_within(b"app/") && !prefix.is_within(b"app/x")
        );
        assert!(prefix.reaches(b"app/x") && prefix.reaches(b"a") && !prefix.reaches(b"apq"));
        assert!(!range("app/", None).is_within(b"app/"));
        assert!(range("b", None).reaches(b"zz") && !range("b", None).reaches(b"a"));
        assert!(KeyRange::ALL.is_within(b"") && !KeyRange::ALL.is_within(b"a"));
        let last = KeyRange::from(Prefix::new(vec![0xff, 0xff]).unwrap());
        assert_eq!(last.end(), None);
        let one = KeyRange::from(&Key::new("k").unwrap());
        assert!(one.contains(b"k") && !one.contains(b"k\0") && one.is_within(b"k"));
    }

    #[test]
    fn generated_lease_ids_are_small_enough_for_json() {
        for revision in [0, 1, 7, u64::MAX] {
            let id = LeaseId::generated(Revision(revision));
            assert!(id.is_valid() && id.0 < 1 << 53);
        }
        assert!(LeaseId(i64::MAX as u64).is_valid());
        assert!(!LeaseId(0).is_valid() && !LeaseId(1 << 63).is_valid());
    }
}
