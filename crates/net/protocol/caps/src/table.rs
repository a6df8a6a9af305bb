//! The compact storage of a capability set's key-value rows: one string, and the offset of each row.
//!
//! Invariants: rows are in order of key, then value, and none is there twice; the text has at most
//! [`MAX_TAGS_BYTES`]. Looking a key up takes a few steps among hashes and a comparison.

use net_wire::DecodeError;

use crate::limits::MAX_TAGS_BYTES;
use crate::tag::{Key, Number, Tag, hash};

/// Where a row is in the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Row {
    start: u16,
    key_end: u16,
    end: u16,
    number: Number,
}

impl Row {
    #[inline]
    fn key(self, text: &str) -> &str {
        &text[usize::from(self.start)..usize::from(self.key_end)]
    }

    #[inline]
    fn read(self, text: &str) -> Tag<'_> {
        let value = || &text[usize::from(self.key_end) + 1..usize::from(self.end)];
        Tag { key: self.key(text), value: (self.key_end < self.end).then(value) }
    }
}

/// Sealed rows.
#[derive(Debug, Clone, Default)]
pub(crate) struct Table {
    text: Box<str>,
    rows: Box<[Row]>,
    /// Hashes of the keys in their order, and beside each the row.
    hashes: Box<[u32]>,
    hashed: Box<[u16]>,
}

impl PartialEq for Table {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text && self.rows == other.rows
    }
}

impl Table {
    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Bytes of the rows' text.
    pub(crate) fn text_bytes(&self) -> usize {
        self.text.len()
    }

    /// Bytes that it holds.
    pub(crate) fn bytes(&self) -> usize {
        self.text.len() + self.rows.len() * (size_of::<Row>() + size_of::<u32>() + size_of::<u16>())
    }

    pub(crate) fn rows(&self) -> impl ExactSizeIterator<Item = Tag<'_>> {
        self.rows.iter().map(|row| row.read(&self.text))
    }

    /// The position of the first hash that is not below this one. It is near its fraction of all positions, as
    /// hashes are spread evenly; chosen ones cost a step each.
    #[inline]
    fn first(&self, hash: u32) -> usize {
        let mut at = ((u64::from(hash) * self.hashes.len() as u64) >> 32) as usize;
        while at > 0 && self.hashes[at - 1] >= hash {
            at -= 1;
        }
        while at < self.hashes.len() && self.hashes[at] < hash {
            at += 1;
        }
        at
    }

    /// Whether a value of the key passes, of one item if there is one.
    #[inline]
    pub(crate) fn any(
        &self,
        key: &Key<'_>,
        item: Option<&str>,
        passes: impl Fn(Option<&str>) -> bool,
    ) -> bool {
        let mut at = self.first(key.hash);
        while self.hashes.get(at) == Some(&key.hash) {
            let row = self.rows[usize::from(self.hashed[at])];
            let of = row.key(&self.text);
            if key.names(of, row.number)
                && item.is_none_or(|item| row.number.digits(of) == Some(item))
                && passes(row.read(&self.text).value)
            {
                return true;
            }
            at += 1;
        }
        false
    }

    /// The rows that the key names.
    #[inline]
    pub(crate) fn find<'a>(&'a self, key: &Key<'_>) -> impl Iterator<Item = Tag<'a>> {
        self.named(key).map(|row| row.read(&self.text))
    }

    /// The numbers of all items whose keys begin with `list`, which ends with a dot.
    pub(crate) fn items(&self, list: &str) -> impl Iterator<Item = &str> {
        let first = self.rows.partition_point(|row| row.key(&self.text) < list);
        let keys = self.rows[first..].iter().map(|row| (row.key(&self.text), row.number));
        let below = keys.take_while(move |(key, _)| key.starts_with(list));
        // All keys of an item follow each other.
        let mut last = None;
        below
            .filter_map(|(key, number)| number.digits(key))
            .filter(move |item| last.replace(*item) != Some(*item))
    }

    #[inline]
    fn named(&self, key: &Key<'_>) -> impl Iterator<Item = Row> {
        let mut at = self.first(key.hash);
        core::iter::from_fn(move || {
            while self.hashes.get(at) == Some(&key.hash) {
                let row = self.rows[usize::from(self.hashed[at])];
                at += 1;
                if key.names(row.key(&self.text), row.number) {
                    return Some(row);
                }
            }
            None
        })
    }
}

/// Rows that are being written, in order.
#[derive(Debug, Default)]
pub(crate) struct Rows {
    text: String,
    rows: Vec<Row>,
}

impl Rows {
    /// Adds a row, which must come after the last one.
    pub(crate) fn push(&mut self, row: Tag<'_>) -> Result<(), DecodeError> {
        let bytes = self.text.len() + row.bytes();
        net_wire::within("tags or metadata", bytes, MAX_TAGS_BYTES)?;
        if self.last().is_some_and(|last| last >= row) {
            return Err(DecodeError::BadValue("order of tags or metadata"));
        }
        let start = self.text.len() as u16;
        self.text.push_str(row.key);
        let key_end = self.text.len() as u16;
        if let Some(value) = row.value {
            self.text.push('=');
            self.text.push_str(value);
        }
        let end = self.text.len() as u16;
        let number = Number::find(row.key);
        self.rows.push(Row { start, key_end, end, number });
        Ok(())
    }

    pub(crate) fn last(&self) -> Option<Tag<'_>> {
        Some(self.rows.last()?.read(&self.text))
    }

    pub(crate) fn seal(self) -> Table {
        let hashes = self.rows.iter().map(|row| hash(row.key(&self.text), row.number));
        let mut hashed: Vec<(u32, u16)> = hashes.zip(0..).collect();
        hashed.sort_unstable();
        Table {
            hashes: hashed.iter().map(|(hash, _)| *hash).collect(),
            hashed: hashed.iter().map(|(_, at)| *at).collect(),
            text: self.text.into(),
            rows: self.rows.into(),
        }
    }
}
