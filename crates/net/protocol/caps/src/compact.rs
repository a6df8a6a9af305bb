//! The binary and the JSON encoding of capability sets.
//!
//! ```text
//! set   = 1, count, tags, count, pairs           the 1 is the version; all numbers are LEB128
//! tag   = 0, length, key, value | number of the key, [item | length, name], value
//! value = n << 2 | kind, bytes                   0: n bytes of text     1: the number n
//!                                                2: n bytes as lower-case hexadecimal     3: none
//! pair  = length, key, length, value             of metadata
//! ```
//!
//! JSON is `{"tags":[..],"metadata":{..}}` without blanks and without what is empty.
//!
//! Invariants: a set has one encoding of each kind, and other bytes are refused: each text has the shortest
//! form; no input allocates more than the limits of a set.

use core::fmt::Write;
use std::collections::BTreeMap;

use net_wire::{DecodeError, Reader, put_varint, within};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::limits::{
    MAX_METADATA_ENTRIES, MAX_SET_JSON_BYTES, MAX_TAG_BYTES, MAX_TAGS, MAX_TAGS_BYTES,
};
use crate::schema::{self, Entry, Kind, Shape};
use crate::set::{BadSet, CapabilitySet};
use crate::table::Rows;
use crate::tag::{SERVICE, TOOL, Tag, check_key};

const VERSION: u8 = 1;
/// Keys beside the schema that have a number.
const RESERVED_NUMBERS: [(u64, &str); 3] = [(70, SERVICE), (71, TOOL), (72, "scope")];

/// Another way to write a known key or a number would give one set two signatures.
const FORM: DecodeError = DecodeError::BadValue("form of a tag");

const TEXT: u64 = 0;
const NUMBER: u64 = 1;
const HEX: u64 = 2;
const NONE: u64 = 3;

impl CapabilitySet {
    /// The compact encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        put_varint(self.tags.len() as u64, &mut out);
        for tag in self.tags() {
            put_key(tag.key, &mut out);
            put_value(tag.value, &mut out);
        }
        put_varint(self.metadata.len() as u64, &mut out);
        for (key, value) in self.metadata() {
            put_text(key, &mut out);
            put_text(value, &mut out);
        }
        out
    }

    /// Reads the compact encoding.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut input = Reader::new(bytes);
        match input.u8()? {
            VERSION => {}
            version => return Err(DecodeError::UnknownVersion(version)),
        }
        let mut tags = Rows::default();
        let mut metadata = Rows::default();
        let mut key = String::new();
        let mut value = String::new();
        for _ in 0..input.count("tags", MAX_TAGS)? {
            take_key(&mut input, &mut key)?;
            let has_value = take_value(&mut input, &mut value)?;
            let tag = Tag { key: &key, value: has_value.then_some(&value) };
            tag.check().map_err(|_| DecodeError::BadValue("tag"))?;
            tags.push(tag)?;
        }
        for _ in 0..input.count("metadata", MAX_METADATA_ENTRIES)? {
            let key = take_text(&mut input, MAX_TAG_BYTES)?;
            let value = take_text(&mut input, MAX_TAGS_BYTES)?;
            check_key(key).map_err(|_| DecodeError::BadValue("key of metadata"))?;
            if metadata.last().is_some_and(|last| last.key == key) {
                return Err(DecodeError::BadValue("order of tags or metadata"));
            }
            metadata.push(Tag { key, value: Some(value) })?;
        }
        input.finish()?;
        Ok(Self::seal(tags, metadata))
    }

    /// The JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("texts and maps of texts have JSON")
    }

    /// Reads JSON, in any order and with any blanks.
    pub fn from_json(text: &str) -> Result<Self, serde_json::Error> {
        within("JSON of a set", text.len(), MAX_SET_JSON_BYTES)
            .map_err(serde::de::Error::custom)?;
        serde_json::from_str(text)
    }
}

fn put_text(text: &str, out: &mut Vec<u8>) {
    put_varint(text.len() as u64, out);
    out.extend_from_slice(text.as_bytes());
}

fn take_text<'a>(input: &mut Reader<'a>, limit: usize) -> Result<&'a str, DecodeError> {
    let count = input.count("text", limit)?;
    str::from_utf8(input.take(count)?).map_err(|_| DecodeError::BadValue("text"))
}

/// A number that prints as the same text.
fn number(text: &str) -> Option<u64> {
    let number: u64 = text.parse().ok()?;
    let is_plain =
        text.as_bytes()[0].is_ascii_digit() && (text.len() == 1 || !text.starts_with('0'));
    (is_plain && number >> 62 == 0).then_some(number)
}

/// What a known key has beside its entry's.
enum Rest<'a> {
    None,
    Item(u64),
    Name(&'a str),
}

/// What stands in `key` beside the entry's text, if that is all that it has.
fn rest<'a>(key: &'a str, entry: &Entry) -> Option<Rest<'a>> {
    let below = key.strip_prefix(entry.prefix)?.strip_prefix('.')?;
    match (entry.shape, entry.kind) {
        (Shape::Item, _) => {
            let (item, field) = below.split_once('.')?;
            (field == entry.field).then_some(Rest::Item(number(item)?))
        }
        (Shape::One, Kind::Named) => {
            Some(Rest::Name(below.strip_prefix(entry.field)?.strip_prefix('.')?))
        }
        (Shape::One, Kind::Presence | Kind::Number | Kind::Text | Kind::Texts) => {
            (below == entry.field).then_some(Rest::None)
        }
    }
}

/// The number of a key that has one, and what it has beside.
fn known(key: &str) -> Option<(u64, Rest<'_>)> {
    if let Some((number, _)) = RESERVED_NUMBERS.iter().find(|(_, reserved)| *reserved == key) {
        return Some((*number, Rest::None));
    }
    let entry = schema::find(key).filter(|entry| entry.number > 0)?;
    Some((entry.number, rest(key, entry)?))
}

fn put_key(key: &str, out: &mut Vec<u8>) {
    let Some((number, rest)) = known(key) else {
        put_varint(0, out);
        return put_text(key, out);
    };
    put_varint(number, out);
    match rest {
        Rest::None => {}
        Rest::Item(item) => put_varint(item, out),
        Rest::Name(name) => put_text(name, out),
    }
}

/// Reads a key into `key`.
fn take_key(input: &mut Reader<'_>, key: &mut String) -> Result<(), DecodeError> {
    key.clear();
    let number = input.varint()?;
    if number == 0 {
        key.push_str(take_text(input, MAX_TAG_BYTES)?);
        return if known(key).is_none() { Ok(()) } else { Err(FORM) };
    }
    if let Some((_, reserved)) = RESERVED_NUMBERS.iter().find(|(known, _)| *known == number) {
        key.push_str(reserved);
        return Ok(());
    }
    let unknown = DecodeError::UnknownTag { what: "key", value: number };
    let Entry { prefix, field, shape, kind, .. } = schema::by_number(number).ok_or(unknown)?;
    key.push_str(prefix);
    if *shape == Shape::Item {
        key.push('.');
        push_number(input.varint()?, key)?;
    }
    key.push('.');
    key.push_str(field);
    if *kind == Kind::Named {
        key.push('.');
        key.push_str(take_text(input, MAX_TAG_BYTES)?);
        // A name with dots or of digits alone makes another key.
        return if known(key).is_some_and(|(found, _)| found == number) {
            Ok(())
        } else {
            Err(FORM)
        };
    }
    Ok(())
}

/// Appends a number that [`number`] reads again.
fn push_number(value: u64, out: &mut String) -> Result<(), DecodeError> {
    let first = out.len();
    _ = write!(out, "{value}");
    if number(&out[first..]).is_some() { Ok(()) } else { Err(FORM) }
}

fn is_hex(text: &str) -> bool {
    let is_digit = |b: u8| b.is_ascii_digit() || (b'a'..=b'f').contains(&b);
    // Below four bytes nothing is won.
    text.len() >= 8 && text.len().is_multiple_of(2) && text.bytes().all(is_digit)
}

fn put_value(value: Option<&str>, out: &mut Vec<u8>) {
    let Some(text) = value else { return put_varint(NONE, out) };
    if let Some(number) = number(text) {
        put_varint(number << 2 | NUMBER, out);
    } else if is_hex(text) {
        put_varint((text.len() as u64 / 2) << 2 | HEX, out);
        let digit = |b: u8| if b <= b'9' { b - b'0' } else { b - b'a' + 10 };
        out.extend(text.as_bytes().chunks_exact(2).map(|b| digit(b[0]) << 4 | digit(b[1])));
    } else {
        put_varint((text.len() as u64) << 2 | TEXT, out);
        out.extend_from_slice(text.as_bytes());
    }
}

fn take_bytes<'a>(input: &mut Reader<'a>, count: u64) -> Result<&'a [u8], DecodeError> {
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    input.take(input.bounded("value", count, MAX_TAG_BYTES)?)
}

/// Reads a value into `value`; false if there is none.
fn take_value(input: &mut Reader<'_>, value: &mut String) -> Result<bool, DecodeError> {
    value.clear();
    let head = input.varint()?;
    match head & 3 {
        NUMBER => push_number(head >> 2, value)?,
        HEX => {
            let digit = |d: u8| char::from_digit(d.into(), 16).unwrap_or_default();
            value.extend(
                take_bytes(input, head >> 2)?.iter().flat_map(|b| [digit(b >> 4), digit(b & 15)]),
            );
            if number(value).is_some() || !is_hex(value) {
                return Err(FORM);
            }
        }
        TEXT => {
            let text = str::from_utf8(take_bytes(input, head >> 2)?)
                .map_err(|_| DecodeError::BadValue("text"))?;
            value.push_str(text);
            if number(value).is_some() || is_hex(value) {
                return Err(FORM);
            }
        }
        NONE.. => return if head == NONE { Ok(false) } else { Err(FORM) },
    }
    Ok(true)
}

/// The JSON's fields.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Json {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tags: Vec<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    metadata: BTreeMap<String, String>,
}

impl Serialize for CapabilitySet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
        let tags = self.tags().map(|tag| tag.to_string()).collect();
        Json { tags, metadata: self.metadata().map(owned).collect() }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for CapabilitySet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Json::deserialize(deserializer)?;
        let mut builder = Self::builder();
        for text in &json.tags {
            let tag = Tag::parse(text);
            let bad = |error| BadSet::Tag { text: text.clone(), error };
            builder = builder.own_tag(tag.map_err(bad).map_err(serde::de::Error::custom)?);
        }
        let pairs = json.metadata.iter();
        let builder = pairs.fold(builder, |builder, (key, value)| builder.metadata(key, value));
        builder.build().map_err(serde::de::Error::custom)
    }
}
