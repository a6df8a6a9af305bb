//! Keys of rows: a pattern such as `_ci:run/{}/{}`, filled with the parts of a [`RowKey`].
//!
//! Invariant: two different row keys never give the same key. Only the last part may contain the text that
//! separates the parts.

use core::cmp::Ordering;
use core::fmt;
use core::str::FromStr;
use std::io::Write;

use aspen_api::{ApiError, ErrorCode, Key, KeyRange, Prefix};
use bytes::Bytes;

use crate::table::too_long;

/// A name that can be a part of a [`RowKey`]. Its text must parse back to the same name.
pub trait KeyPart: fmt::Display + FromStr + Clone + Send + Sync + 'static {
    /// Appends the name to a key.
    fn write_part(&self, key: &mut Vec<u8>) {
        // Writing to memory cannot fail.
        let _ = write!(key, "{self}");
    }

    /// The name in a part of a key, if it is valid.
    fn parse_part(part: &[u8]) -> Option<Self> {
        str::from_utf8(part).ok()?.parse().ok()
    }
}

impl KeyPart for String {}

/// A name of any bytes, such as that of a lock.
impl KeyPart for Key {
    fn write_part(&self, key: &mut Vec<u8>) {
        key.extend_from_slice(self.as_bytes());
    }

    fn parse_part(part: &[u8]) -> Option<Self> {
        Self::new(Bytes::copy_from_slice(part)).ok()
    }
}

/// The key of a row: one [`KeyPart`], a tuple of two to four, or [`Only`] for a table with a single row.
pub trait RowKey: Clone + Send + Sync + 'static {
    /// The number of its parts.
    const PARTS: usize;

    /// Adds its parts to a key, in their order.
    fn write_parts(&self, key: &mut KeyWriter);

    /// The key with these parts, if they are valid.
    fn parse(parts: &[&[u8]]) -> Option<Self>;
}

/// A row key whose first parts are `Start`.
pub trait StartsWith<Start: RowKey>: RowKey {}

impl<A: KeyPart> RowKey for A {
    const PARTS: usize = 1;

    fn write_parts(&self, key: &mut KeyWriter) {
        key.part(self);
    }

    fn parse(parts: &[&[u8]]) -> Option<Self> {
        let [only] = parts else { return None };
        Self::parse_part(only)
    }
}

/// The key of a table with a single row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Only;

impl RowKey for Only {
    const PARTS: usize = 0;

    fn write_parts(&self, _: &mut KeyWriter) {}

    fn parse(parts: &[&[u8]]) -> Option<Self> {
        parts.is_empty().then_some(Self)
    }
}

macro_rules! tuples {
    ($($count:literal: $($part:ident $value:ident),*;)*) => {$(
        impl<$($part: KeyPart),*> RowKey for ($($part,)*) {
            const PARTS: usize = $count;

            fn write_parts(&self, key: &mut KeyWriter) {
                let ($($value,)*) = self;
                $(key.part($value);)*
            }

            fn parse(parts: &[&[u8]]) -> Option<Self> {
                let [$($value),*] = parts else { return None };
                Some(($($part::parse_part($value)?,)*))
            }
        }

        impl<$($part: KeyPart),*> StartsWith<A> for ($($part,)*) {}
    )*};
}

tuples! {
    2: A a, B b;
    3: A a, B b, C c;
    4: A a, B b, C c, D d;
}

impl<A: KeyPart, B: KeyPart, C: KeyPart> StartsWith<(A, B)> for (A, B, C) {}
impl<A: KeyPart, B: KeyPart, C: KeyPart, D: KeyPart> StartsWith<(A, B)> for (A, B, C, D) {}
impl<A: KeyPart, B: KeyPart, C: KeyPart, D: KeyPart> StartsWith<(A, B, C)> for (A, B, C, D) {}

/// A number in a key, as 16 hexadecimal digits, so that rows are in the order of their numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hex(pub u64);

impl KeyPart for Hex {}

impl fmt::Display for Hex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for Hex {
    type Err = core::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

/// A key that is being filled with its parts.
pub struct KeyWriter {
    bytes: Vec<u8>,
    /// The pattern from the next `{}` on.
    rest: &'static str,
    error: Option<ApiError>,
}

impl KeyWriter {
    fn part(&mut self, part: &impl KeyPart) {
        let start = self.bytes.len();
        part.write_part(&mut self.bytes);
        let length = self.bytes.len() - start;
        let separator;
        (separator, self.rest) = before_part(self.rest.get(2..).unwrap_or_default());
        self.bytes.extend_from_slice(separator.as_bytes());
        if !separator.is_empty() && find(&self.bytes[start..], separator) != Some(length) {
            let text = format!("the name {:?} must not contain {separator:?}", part.to_string());
            self.error.get_or_insert(ApiError::new(ErrorCode::InvalidRequest, text));
        }
    }
}

/// Splits a pattern before its first `{}`.
fn before_part(pattern: &str) -> (&str, &str) {
    pattern.split_at(find(pattern.as_bytes(), "{}").unwrap_or(pattern.len()))
}

/// The first position of a separator, which is not empty.
fn find(bytes: &[u8], separator: &str) -> Option<usize> {
    let (first, rest) = separator.as_bytes().split_first()?;
    (0..bytes.len()).find(|at| bytes[*at] == *first && bytes[at + 1..].starts_with(rest))
}

/// A key with `{}` for each part.
#[derive(Clone, Copy)]
pub(crate) struct Pattern(pub(crate) &'static str);

impl Pattern {
    /// The text before the first part.
    pub(crate) fn prefix(self) -> &'static str {
        before_part(self.0).0
    }

    /// Whether it has so many parts, with text between them and none after the last.
    pub(crate) fn fits(self, parts: usize) -> bool {
        let is_open = parts == 0 || self.0.ends_with("{}");
        self.0.matches("{}").count() == parts && !self.0.contains("{}{}") && is_open
    }

    /// The key with these parts. With fewer parts, the start of all keys that have them.
    pub(crate) fn fill(self, parts: &impl RowKey) -> Result<Vec<u8>, ApiError> {
        self.write(|key| parts.write_parts(key))
    }

    /// The keys with these first parts, which a caller has named. `INVALID_REQUEST` if there are too many.
    pub(crate) fn range(self, parts: &[Key]) -> Result<KeyRange, ApiError> {
        let most = self.0.matches("{}").count();
        let start = self.write(|key| parts.iter().take(most).for_each(|part| key.part(part)))?;
        match parts.len().cmp(&most) {
            Ordering::Less => Prefix::new(start).map(KeyRange::from).map_err(too_long),
            Ordering::Equal => {
                let end = [&start[..], &[0]].concat();
                KeyRange::new(start, Some(Bytes::from(end))).map_err(too_long)
            }
            Ordering::Greater => {
                let text = format!("too many parts of a key: the keys of this table have {most}");
                Err(ApiError::new(ErrorCode::InvalidRequest, text))
            }
        }
    }

    fn write(self, parts: impl FnOnce(&mut KeyWriter)) -> Result<Vec<u8>, ApiError> {
        let (prefix, rest) = before_part(self.0);
        let mut key = KeyWriter { bytes: Vec::with_capacity(64), rest, error: None };
        key.bytes.extend_from_slice(prefix.as_bytes());
        parts(&mut key);
        key.error.map_or(Ok(key.bytes), Err)
    }

    /// The parts of a key.
    pub(crate) fn split(self, key: &[u8]) -> Option<Vec<&[u8]>> {
        let (prefix, mut pattern) = before_part(self.0);
        let mut rest = key.strip_prefix(prefix.as_bytes())?;
        let mut parts = Vec::new();
        while let Some(after) = pattern.get(2..) {
            let separator;
            (separator, pattern) = before_part(after);
            let end = if separator.is_empty() { rest.len() } else { find(rest, separator)? };
            parts.push(&rest[..end]);
            rest = &rest[end + separator.len()..];
        }
        rest.is_empty().then_some(parts)
    }
}
