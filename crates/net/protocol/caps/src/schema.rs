//! The well-known capability keys, and the validation of a set against them.
//!
//! Invariants: the number of a key never changes its meaning. A key that is added later has the number 0: it
//! travels as text, so that nodes that do not know it read the set all the same.

use std::borrow::Cow;
use std::sync::LazyLock;

use crate::limits::METADATA_WARNING_BYTES;
use crate::set::CapabilitySet;
use crate::tag::{Axis, Key, Tag, general};
use crate::typed::{Accelerator, Gpu, Hardware, Limits, Model, Software, Tool, UNKNOWN};

/// The type of a key's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// There are none.
    Presence,
    /// A whole number, or `unknown`.
    Number,
    /// Any text.
    Text,
    /// Any texts, each in a tag of its own.
    Texts,
    /// A name is the last part of the key, and the value a version or none.
    Named,
}

/// Whether a part is there once, or numbered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    /// `prefix.field`
    One,
    /// `prefix.NUMBER.field`
    Item,
}

/// One key.
#[derive(Debug)]
pub(crate) struct Entry {
    /// Its number in the compact encoding, or 0.
    pub(crate) number: u64,
    /// The key of the typed part that sets it.
    pub(crate) part: &'static str,
    pub(crate) prefix: &'static str,
    pub(crate) field: &'static str,
    pub(crate) shape: Shape,
    pub(crate) kind: Kind,
}

/// Keys that say that a list has items, where another part sets the items.
const LISTS: &[Entry] = &[list(57, "software.model", "model"), list(64, "software.tool", "tool")];

const fn list(number: u64, part: &'static str, field: &'static str) -> Entry {
    Entry { number, part, prefix: "software", field, shape: Shape::One, kind: Kind::Presence }
}

/// All entries by the hash of their keys.
static KEYS: LazyLock<Vec<(u32, &Entry)>> = LazyLock::new(|| {
    let hashed =
        |entry: &'static Entry| (Key::new(format!("{}.{}", entry.prefix, entry.field)).hash, entry);
    let mut keys: Vec<_> = entries().map(hashed).collect();
    keys.sort_by_key(|(hash, _)| *hash);
    keys
});

/// Every key.
pub(crate) fn entries() -> impl Iterator<Item = &'static Entry> {
    let parts = [
        Hardware::KEYS,
        Gpu::KEYS,
        Accelerator::KEYS,
        Limits::KEYS,
        Software::KEYS,
        Model::KEYS,
        Tool::KEYS,
        LISTS,
    ];
    parts.into_iter().flatten()
}

impl Entry {
    /// Whether this is the entry's key, without the number of an item and without a name.
    fn is(&self, key: &str) -> bool {
        let field = key.strip_prefix(self.prefix).and_then(|rest| rest.strip_prefix('.'));
        field == Some(self.field)
    }
}

/// The entry of a key.
pub(crate) fn find(key: &str) -> Option<&'static Entry> {
    let key = general(key);
    let entry = |key: &str| {
        let hash = Key::new(key).hash;
        let first = KEYS.partition_point(|(other, _)| *other < hash);
        let equal = KEYS[first..].iter().take_while(|(other, _)| *other == hash);
        equal.map(|(_, entry)| *entry).find(|entry| entry.is(key))
    };
    let named = || entry(key.rsplit_once('.')?.0).filter(|entry| entry.kind == Kind::Named);
    entry(&key).or_else(named)
}

/// The key with its axis, if the schema has it there. The `memory_gb` of a GPU is its `vram_gb`.
pub(crate) fn full(key: &str) -> Cow<'_, str> {
    if let Some(device) = key.strip_suffix(".memory_gb") {
        let of_gpu = full(&format!("{device}.vram_gb")).into_owned();
        if find(&of_gpu).is_some_and(|entry| entry.field == "vram_gb") {
            return Cow::Owned(of_gpu);
        }
    }
    let with_axis = |axis: Axis| format!("{}.{key}", axis.name());
    let mut known = [Axis::Hardware, Axis::Software].map(with_axis).into_iter();
    known.find(|key| find(key).is_some()).map_or(Cow::Borrowed(key), Cow::Owned)
}

/// Whether the values of a key are versions.
pub(crate) fn has_versions(key: &str) -> bool {
    find(key).is_some_and(|entry| entry.kind == Kind::Named || entry.field.ends_with("version"))
}

/// Whether a node says one thing at most by this key, which is written with its axis. Keys that the schema does
/// not have may stand in several tags.
pub(crate) fn has_one_value(key: &str) -> bool {
    find(key).is_some_and(|entry| entry.kind != Kind::Texts)
}

/// The entry with a number.
pub(crate) fn by_number(number: u64) -> Option<&'static Entry> {
    static NUMBERS: LazyLock<Vec<Option<&Entry>>> = LazyLock::new(|| {
        let find = |number| entries().find(|entry| entry.number == number);
        (0..=entries().map(|entry| entry.number).max().unwrap_or(0)).map(find).collect()
    });
    *NUMBERS.get(usize::try_from(number).ok()?)?
}

/// The key of the typed part that sets this one.
pub(crate) fn part_of(key: &str) -> Option<&'static str> {
    Some(find(key)?.part)
}

/// Something about a tag or the metadata of a set.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Finding {
    /// The value is not what the key's values are.
    #[error("{tag}: {expected}")]
    WrongValue {
        /// The tag.
        tag: String,
        /// What would be right.
        expected: &'static str,
    },
    /// The key belongs to a list and has no number of an item.
    #[error("{0}: a number of an item is missing")]
    NoItem(String),
    /// The key has parts and does not begin with an axis.
    #[error("{0}: the first part of a key is hardware, software, devices or dataforts")]
    UnknownAxis(String),
    /// The schema does not have the key; a later version may.
    #[error("{0}: the key is not known")]
    UnknownKey(String),
    /// Every node of the mesh keeps the metadata.
    #[error("{0} bytes of metadata are much")]
    MuchMetadata(usize),
}

/// The errors and warnings of a set. Sets with errors remain usable, but a search that follows the schema does
/// not find their wrong entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// What is wrong.
    pub errors: Vec<Finding>,
    /// What may be.
    pub warnings: Vec<Finding>,
}

impl CapabilitySet {
    /// Compares the tags with the schema. The findings have the order of the tags.
    pub fn validate(&self) -> Report {
        let mut report = Report::default();
        for tag in self.tags().filter(|tag| tag.key.contains('.')) {
            if tag.axis().is_none() {
                report.errors.push(Finding::UnknownAxis(tag.to_string()));
            } else if let Some(entry) = find(tag.key) {
                report.errors.extend(judge(tag, entry));
            } else if matches!(tag.axis(), Some(Axis::Hardware | Axis::Software)) {
                report.warnings.push(Finding::UnknownKey(tag.to_string()));
            }
        }
        let bytes = self.metadata.text_bytes();
        if bytes > METADATA_WARNING_BYTES {
            report.warnings.push(Finding::MuchMetadata(bytes));
        }
        report
    }
}

fn judge(tag: Tag<'_>, entry: &Entry) -> Option<Finding> {
    let has_item = general(tag.key) != tag.key;
    if has_item != (entry.shape == Shape::Item) {
        return Some(Finding::NoItem(tag.to_string()));
    }
    let is_number = |text: &str| text == UNKNOWN || text.parse::<u64>().is_ok();
    let (is_right, expected) = match entry.kind {
        Kind::Presence => (tag.value.is_none(), "the key has no value"),
        Kind::Number => {
            (tag.value.is_some_and(is_number), "the value is a whole number or unknown")
        }
        Kind::Text | Kind::Texts => (tag.value.is_some(), "the key has a value"),
        Kind::Named => (tag.key.matches('.').count() == 2, "a name is missing"),
    };
    (!is_right).then(|| Finding::WrongValue { tag: tag.to_string(), expected })
}
