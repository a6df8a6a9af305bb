//! [`CapabilitySet`]: the immutable set of a node's tags and metadata, and its builder.
//!
//! Invariants: a set never changes; equal sets have equal bytes, in both encodings and on every machine; the
//! typed views are read from the tags once, when first asked for, and agree with them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use net_wire::DecodeError;

use crate::limits::{MAX_METADATA_ENTRIES, MAX_TAGS};
use crate::schema;
use crate::table::{Rows, Table};
use crate::tag::{BadTag, Key, SERVICE, TOOL, Tag, check_key, general};
use crate::typed::{Field, Hardware, Limits, Model, Software, Tool};

/// Why a set cannot be built.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadSet {
    /// What was given as a tag is none.
    #[error("{text:?}: {error}")]
    Tag {
        /// What was given.
        text: String,
        /// What is wrong with it.
        error: BadTag,
    },
    /// There is too much in it.
    #[error("the set is too large: {0}")]
    TooLarge(#[from] DecodeError),
}

/// What a node can do: tags, and metadata that means something to applications alone.
#[derive(Debug, Clone, Default)]
pub struct CapabilitySet {
    pub(crate) tags: Table,
    pub(crate) metadata: Table,
    views: OnceLock<Box<Views>>,
}

#[derive(Debug, Clone)]
struct Views {
    hardware: Hardware,
    software: Software,
    models: Vec<Model>,
    tools: Vec<Tool>,
    limits: Limits,
}

impl PartialEq for CapabilitySet {
    fn eq(&self, other: &Self) -> bool {
        self.tags == other.tags && self.metadata == other.metadata
    }
}

impl Eq for CapabilitySet {}

impl CapabilitySet {
    /// A builder of a set.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// A builder that has what this set has.
    pub fn to_builder(&self) -> Builder {
        let owned = |tag: Tag<'_>| (tag.key.to_owned(), tag.value.map(str::to_owned));
        let pairs = self.metadata().map(|(key, value)| (key.to_owned(), value.to_owned()));
        Builder { tags: self.tags().map(owned).collect(), metadata: pairs.collect(), error: None }
    }

    /// Seals rows; both are within their counts.
    pub(crate) fn seal(tags: Rows, metadata: Rows) -> Self {
        Self { tags: tags.seal(), metadata: metadata.seal(), views: OnceLock::new() }
    }

    /// All tags, by key, then value.
    pub fn tags(&self) -> impl ExactSizeIterator<Item = Tag<'_>> {
        self.tags.rows()
    }

    /// All metadata, by key.
    pub fn metadata(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        self.metadata.rows().map(|row| (row.key, row.value.unwrap_or_default()))
    }

    /// Whether it has the tag; one whose key leaves out the numbers of items may be of any item.
    pub fn has(&self, tag: Tag<'_>) -> bool {
        self.tags.find(&Key::new(tag.key)).any(|row| row.value == tag.value)
    }

    /// Whether it has a tag of the key; see [`CapabilitySet::has`] for keys of items.
    pub fn has_key(&self, key: &str) -> bool {
        self.tags.find(&Key::new(key)).next().is_some()
    }

    /// The values of a key; see [`CapabilitySet::has`] for keys of items.
    pub fn values<'a>(&'a self, key: &str) -> impl Iterator<Item = &'a str> {
        let rows: Vec<_> = self.tags.find(&Key::new(key)).collect();
        rows.into_iter().filter_map(|row| row.value)
    }

    /// The first value of a key.
    pub(crate) fn value(&self, key: &str) -> Option<&str> {
        self.tags.find(&Key::new(key)).find_map(|row| row.value)
    }

    /// The metadata of a key.
    pub fn metadata_value(&self, key: &str) -> Option<&str> {
        self.metadata.find(&Key::exact(key)).next()?.value
    }

    /// Bytes of memory that it holds, without what the views take once they are read.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.tags.bytes() + self.metadata.bytes()
    }

    /// The machine.
    pub fn hardware(&self) -> &Hardware {
        &self.views().hardware
    }

    /// What is installed.
    pub fn software(&self) -> &Software {
        &self.views().software
    }

    /// Models that are there to be asked.
    pub fn models(&self) -> &[Model] {
        &self.views().models
    }

    /// Tools and what they are like. Which of them run, their tags say ([`Builder::tool_runs`]).
    pub fn tools(&self) -> &[Tool] {
        &self.views().tools
    }

    /// How much the node takes on.
    pub fn limits(&self) -> &Limits {
        &self.views().limits
    }

    #[inline]
    fn views(&self) -> &Views {
        self.views.get_or_init(|| {
            Box::new(Views {
                hardware: Hardware::read("hardware", self),
                software: Software::read("software", self),
                models: Field::read("software.model", self),
                tools: Field::read("software.tool", self),
                limits: Limits::read("hardware.limits", self),
            })
        })
    }
}

/// Collects what a set shall have. The first thing that cannot be meant is told by [`Builder::build`].
#[derive(Debug, Clone, Default)]
pub struct Builder {
    tags: BTreeSet<(String, Option<String>)>,
    metadata: BTreeMap<String, String>,
    error: Option<BadSet>,
}

impl Builder {
    /// Adds a tag of a user, in place of those that it replaces ([`Tag::replaces`]). `hardware.` and
    /// `software.` may be left out before keys of the schema.
    pub fn tag(mut self, text: &str) -> Self {
        match Tag::parse_user(text) {
            Ok(tag) => {
                let key = schema::full(tag.key);
                if schema::has_one_value(&key) {
                    self.tags.retain(|(other, _)| *other != key);
                }
                self.put(&key, tag.value);
            }
            Err(error) => self.fail(text, error),
        }
        self
    }

    /// Adds any tag. Those of [`crate::RESERVED`] must be true: others send work by them.
    pub fn own_tag(mut self, tag: Tag<'_>) -> Self {
        self.put(tag.key, tag.value);
        self
    }

    /// Adds a service that the node answers.
    pub fn serves(self, service: &str) -> Self {
        self.own_tag(Tag { key: SERVICE, value: Some(service) })
    }

    /// Adds a tool that the node runs.
    pub fn tool_runs(self, tool: &str) -> Self {
        self.own_tag(Tag { key: TOOL, value: Some(tool) })
    }

    /// Takes a tag out.
    pub fn without(mut self, tag: Tag<'_>) -> Self {
        self.tags.remove(&(tag.key.to_owned(), tag.value.map(str::to_owned)));
        self
    }

    /// Takes out the tags of a key and of all keys below it, of each item if the key names none.
    pub fn without_key(mut self, key: &str) -> Self {
        let key = schema::full(key);
        let is_below = |tag: &str| {
            tag.strip_prefix(&*key).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        self.tags.retain(|(tag, _)| !is_below(tag) && !is_below(&general(tag)));
        self
    }

    /// Sets a pair of metadata. Its key has the characters of tags' keys.
    pub fn metadata(mut self, key: &str, value: &str) -> Self {
        match check_key(key) {
            Ok(()) => _ = self.metadata.insert(key.to_owned(), value.to_owned()),
            Err(error) => self.fail(key, error),
        }
        self
    }

    /// Sets the machine. This and the like replace what the schema has for that part, and leave all else.
    pub fn hardware(self, hardware: &Hardware) -> Self {
        self.part("hardware", hardware)
    }

    /// Sets what is installed.
    pub fn software(self, software: &Software) -> Self {
        self.part("software", software)
    }

    /// Sets the models.
    pub fn models(self, models: &[Model]) -> Self {
        self.part("software.model", &models.to_vec())
    }

    /// Sets the tools.
    pub fn tools(self, tools: &[Tool]) -> Self {
        self.part("software.tool", &tools.to_vec())
    }

    /// Sets how much the node takes on.
    pub fn limits(self, limits: &Limits) -> Self {
        self.part("hardware.limits", limits)
    }

    fn part<T: Field>(mut self, key: &str, part: &T) -> Self {
        self.tags.retain(|(tag, _)| schema::part_of(tag) != Some(key));
        part.write(key, &mut self);
        self
    }

    pub(crate) fn put(&mut self, key: &str, value: Option<&str>) {
        let tag = Tag { key, value };
        match tag.check() {
            Ok(()) => _ = self.tags.insert((key.to_owned(), value.map(str::to_owned))),
            Err(error) => self.fail(&tag.to_string(), error),
        }
    }

    pub(crate) fn fail(&mut self, text: &str, error: BadTag) {
        self.error.get_or_insert(BadSet::Tag { text: text.to_owned(), error });
    }

    /// Seals the set.
    pub fn build(self) -> Result<CapabilitySet, BadSet> {
        if let Some(error) = self.error {
            return Err(error);
        }
        net_wire::within("tags", self.tags.len(), MAX_TAGS)?;
        net_wire::within("metadata", self.metadata.len(), MAX_METADATA_ENTRIES)?;
        let mut tags = Rows::default();
        let mut metadata = Rows::default();
        for (key, value) in &self.tags {
            tags.push(Tag { key, value: value.as_deref() })?;
        }
        for (key, value) in &self.metadata {
            metadata.push(Tag { key, value: Some(value) })?;
        }
        Ok(CapabilitySet::seal(tags, metadata))
    }
}
