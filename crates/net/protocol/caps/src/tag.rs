//! Tags, which describe the capabilities of a node.
//!
//! A tag is a key, alone or with a value: `hardware.gpu`, `hardware.memory_gb=64`, `region:eu`. The first `=`
//! or `:` of a text ends the key. Which of the two it is means nothing; a tag is written with `=` if its key
//! has a dot, and with `:` else. A key whose first part is an [`Axis`] is described by the schema; all others
//! belong to applications, except those of [`RESERVED`].
//!
//! Parts of a key that are numbers number the items of a list, as in `software.model.0.id`. A key that is asked
//! for without them names all items.
//!
//! Invariants: a tag has at most [`MAX_TAG_BYTES`]; keys have letters, digits and `._-/+@#`; values are not
//! empty and have no control characters.

use core::fmt;
use std::borrow::Cow;

use crate::limits::MAX_TAG_BYTES;
use crate::schema;

/// Keys of tags that the mesh sets for what really runs or is held here, and that no user sets: a service is
/// announced by being served.
pub const RESERVED: [&str; 6] = ["scope", "causal", "fork-of", "heat", SERVICE, TOOL];
/// The key of a service that a node answers: `nrpc:echo`.
pub const SERVICE: &str = "nrpc";
/// The key of a tool that a node runs: `ai-tool:web.search`.
pub const TOOL: &str = "ai-tool";

/// Why a text is no tag.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadTag {
    /// The key, a part of it between dots, or the value is empty.
    #[error("a tag is a key, or a key and a value, and neither is empty nor a part of the key")]
    Empty,
    /// It has more than [`MAX_TAG_BYTES`].
    #[error("a tag has at most {MAX_TAG_BYTES} bytes; this one has {0}")]
    TooLong(usize),
    /// It has a character that tags do not have.
    #[error(
        "a tag's key has letters, digits and ._-/+@# alone, its value no control characters; found {0:?}"
    )]
    Character(char),
    /// It is the name of a runtime or the like, and not one part of a key.
    #[error("a name has no dots, and is no number")]
    Name,
    /// Its key is one of [`RESERVED`].
    #[error("tags of {0:?} are set by the mesh itself")]
    Reserved(String),
}

/// The parts of what a node can do that have a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Axis {
    /// The machine.
    Hardware,
    /// What is installed, with models, tools and limits of service.
    Software,
    /// What is attached, as the application names it.
    Devices,
    /// Stores of data.
    Dataforts,
}

impl Axis {
    /// Every axis.
    pub const ALL: [Self; 4] = [Self::Hardware, Self::Software, Self::Devices, Self::Dataforts];

    /// The first part of its keys.
    pub fn name(self) -> &'static str {
        match self {
            Self::Hardware => "hardware",
            Self::Software => "software",
            Self::Devices => "devices",
            Self::Dataforts => "dataforts",
        }
    }
}

/// One tag, borrowed from its text or from the set that holds it. Ordered by key, then value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tag<'a> {
    /// What it tells about.
    pub key: &'a str,
    /// What it tells, if the key alone does not.
    pub value: Option<&'a str>,
}

impl<'a> Tag<'a> {
    /// Reads a tag as other nodes announce it.
    pub fn parse(text: &'a str) -> Result<Self, BadTag> {
        let (key, value) = match text.split_once(['=', ':']) {
            Some((key, value)) => (key, Some(value)),
            None => (text, None),
        };
        let tag = Self { key, value };
        tag.check().map(|()| tag)
    }

    /// Reads a tag that a user gives to a node; those of [`RESERVED`] are refused.
    pub fn parse_user(text: &'a str) -> Result<Self, BadTag> {
        let tag = Self::parse(text)?;
        if tag.is_reserved() { Err(BadTag::Reserved(tag.key.to_owned())) } else { Ok(tag) }
    }

    /// The axis of the key, if it has one.
    pub fn axis(&self) -> Option<Axis> {
        let first = self.key.split_once('.')?.0;
        Axis::ALL.into_iter().find(|axis| axis.name() == first)
    }

    /// Whether only the mesh itself sets it.
    pub fn is_reserved(&self) -> bool {
        RESERVED.contains(&self.key)
    }

    /// Whether a node that says this of itself no longer says `other`: their key is the same, and one for which
    /// the schema has a single value, such as the amount of memory.
    pub fn replaces(&self, other: Tag<'_>) -> bool {
        let key = schema::full(self.key);
        key == schema::full(other.key) && schema::has_one_value(&key)
    }

    /// Bytes of its text.
    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + self.value.map_or(0, |value| 1 + value.len())
    }

    /// Whether the invariants of this file hold.
    pub(crate) fn check(&self) -> Result<(), BadTag> {
        check_key(self.key)?;
        let value = self.value.unwrap_or("-");
        if value.is_empty() {
            return Err(BadTag::Empty);
        }
        if let Some(found) = value.chars().find(|c| c.is_control()) {
            return Err(BadTag::Character(found));
        }
        match self.bytes() {
            bytes if bytes > MAX_TAG_BYTES => Err(BadTag::TooLong(bytes)),
            _ => Ok(()),
        }
    }
}

impl fmt::Display for Tag<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(value) = self.value else { return f.write_str(self.key) };
        let separator = if self.key.contains('.') { '=' } else { ':' };
        write!(f, "{}{separator}{value}", self.key)
    }
}

/// Whether the character may stand in a key.
pub(crate) fn is_key_char(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '.' | '_' | '-' | '/' | '+' | '@' | '#')
}

/// Whether the text may be a key of tags or of metadata.
pub(crate) fn check_key(key: &str) -> Result<(), BadTag> {
    if key.split('.').any(str::is_empty) {
        return Err(BadTag::Empty);
    }
    if key.len() > MAX_TAG_BYTES {
        return Err(BadTag::TooLong(key.len()));
    }
    match key.chars().find(|c| !is_key_char(*c)) {
        Some(found) => Err(BadTag::Character(found)),
        None => Ok(()),
    }
}

/// Where a key has the number of an item, with the dot before it, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Number {
    at: u8,
    len: u8,
}

impl Number {
    const NONE: Self = Self { at: 0, len: 0 };
    /// No key has a dot at its end.
    const SEVERAL: Self = Self { at: u8::MAX, len: 0 };

    pub(crate) fn find(key: &str) -> Self {
        let mut found = Self::NONE;
        let mut at = 0;
        for part in key.split('.') {
            if at > 0 && part.bytes().all(|b| b.is_ascii_digit()) {
                if found != Self::NONE {
                    return Self::SEVERAL;
                }
                found = Self { at: (at - 1) as u8, len: (part.len() + 1) as u8 };
            }
            at += part.len() + 1;
        }
        found
    }

    /// Its digits, unless there are several numbers or none.
    #[inline]
    pub(crate) fn digits(self, key: &str) -> Option<&str> {
        let at = usize::from(self.at);
        let len = usize::from(self.len);
        key.get(at + 1..at + len)
    }

    /// The bytes before and behind it, unless there are several.
    #[inline]
    fn around(self, key: &str) -> Option<(&[u8], &[u8])> {
        let at = usize::from(self.at);
        let len = usize::from(self.len);
        let parts = || (&key.as_bytes()[..at], &key.as_bytes()[at + len..]);
        (self != Self::SEVERAL).then(parts)
    }
}

/// A key that is looked for, with the hash by which sets find it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Key<'a> {
    pub(crate) text: Cow<'a, str>,
    pub(crate) hash: u32,
    names_item: bool,
}

impl<'a> Key<'a> {
    pub(crate) fn new(text: impl Into<Cow<'a, str>>) -> Self {
        let text = text.into();
        let number = Number::find(&text);
        Self { hash: hash(&text, number), names_item: number != Number::NONE, text }
    }

    /// One that names no key but itself.
    pub(crate) fn exact(text: impl Into<Cow<'a, str>>) -> Self {
        Self { names_item: true, ..Self::new(text) }
    }

    /// Whether it names `key`: exactly, or as one of the items that it names all.
    #[inline]
    pub(crate) fn names(&self, key: &str, number: Number) -> bool {
        if self.names_item || number == Number::NONE {
            return *self.text == *key;
        }
        let text = self.text.as_bytes();
        match number.around(key) {
            Some((before, behind)) => text
                .split_at_checked(before.len())
                .is_some_and(|(start, end)| end == behind && start == before),
            None => *general(key) == *self.text,
        }
    }

    /// Whether it names one item of a list.
    pub(crate) fn names_item(&self) -> bool {
        self.names_item
    }
}

/// The key without the numbers of items.
pub(crate) fn general(key: &str) -> Cow<'_, str> {
    if Number::find(key) == Number::NONE {
        return Cow::Borrowed(key);
    }
    let is_name =
        |(at, part): &(usize, &str)| *at == 0 || part.bytes().any(|b| !b.is_ascii_digit());
    let parts: Vec<_> = key.split('.').enumerate().filter(is_name).map(|(_, part)| part).collect();
    Cow::Owned(parts.join("."))
}

/// FNV-1a of the key without the numbers of items, with its upper bits mixed. Keys that collide cost a
/// comparison each.
pub(crate) fn hash(key: &str, number: Number) -> u32 {
    let add = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    let fold = |before: &[u8], behind: &[u8]| {
        behind.iter().fold(before.iter().fold(0x811C_9DC5, add), add).wrapping_mul(0x9E37_79B1)
    };
    match number.around(key) {
        Some((before, behind)) => fold(before, behind),
        None => fold(general(key).as_bytes(), &[]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_separator_ends_the_key_and_either_is_read() {
        for (text, key, value, canonical) in [
            ("hardware.gpu", "hardware.gpu", None, "hardware.gpu"),
            (
                "hardware.gpu.vendor:nvidia",
                "hardware.gpu.vendor",
                Some("nvidia"),
                "hardware.gpu.vendor=nvidia",
            ),
            (
                "software.model.0.id=llama3:8b",
                "software.model.0.id",
                Some("llama3:8b"),
                "software.model.0.id=llama3:8b",
            ),
            ("region=eu", "region", Some("eu"), "region:eu"),
            ("scope:tenant:a=b", "scope", Some("tenant:a=b"), "scope:tenant:a=b"),
        ] {
            let tag = Tag::parse(text).unwrap();
            assert_eq!((tag.key, tag.value), (key, value));
            assert_eq!(tag.to_string(), canonical);
            assert_eq!(Tag::parse(canonical), Ok(tag));
        }
    }

    #[test]
    fn what_is_no_tag_is_refused_with_its_reason() {
        for (text, error) in [
            ("", BadTag::Empty),
            (":eu", BadTag::Empty),
            ("region:", BadTag::Empty),
            ("a..b:c", BadTag::Empty),
            ("a b", BadTag::Character(' ')),
            ("a:b\n", BadTag::Character('\n')),
        ] {
            assert_eq!(Tag::parse(text), Err(error), "{text:?}");
        }
        assert!(Tag::parse(&"a".repeat(MAX_TAG_BYTES)).is_ok());
        assert_eq!(
            Tag::parse(&"a".repeat(MAX_TAG_BYTES + 1)),
            Err(BadTag::TooLong(MAX_TAG_BYTES + 1))
        );
    }

    #[test]
    fn users_set_no_tag_of_the_mesh() {
        for key in RESERVED {
            let text = format!("{key}:x");
            assert!(Tag::parse(&text).is_ok_and(|tag| tag.is_reserved()));
            assert_eq!(Tag::parse_user(&text), Err(BadTag::Reserved(key.into())));
        }
        assert!(Tag::parse_user("scopes:x").is_ok());
    }

    #[test]
    fn a_key_without_numbers_names_all_items() {
        let names = |pattern: &str, key: &str| {
            let pattern = Key::new(pattern);
            assert_eq!(pattern.hash == Key::new(key).hash, general(&pattern.text) == general(key));
            pattern.names(key, Number::find(key))
        };
        for (pattern, key, expected) in [
            ("software.model.id", "software.model.id", true),
            ("software.model.id", "software.model.17.id", true),
            ("software.model.id", "software.model.17.version", false),
            ("software.model.id", "software.model.1.2.id", true),
            ("software.model", "software.model.17", true),
            ("software", "software.model.17", false),
            ("software.model.1.id", "software.model.1.id", true),
            ("software.model.1.id", "software.model.2.id", false),
            ("software.model.1.id", "software.model.id", false),
            ("8080", "8081", false),
        ] {
            assert_eq!(names(pattern, key), expected, "{pattern} {key}");
        }
        let longest = format!("a.{}", "1".repeat(MAX_TAG_BYTES - 2));
        assert!(names("a", &longest));
    }
}
