//! An inverted index over the capability sets of all nodes.
//!
//! Each node has a slot, a small number. Each key and each value maps to the slots of the nodes that have it. A
//! query combines these sets of slots, and so examines few capability sets.
//!
//! Invariants:
//! - [`CapabilityIndex::find`] returns exactly the nodes that [`Predicate::matches`] accepts.
//! - A full index rejects new nodes and keeps the existing nodes.
//! - A node is never found by a capability that it has withdrawn.
//! - The same calls in the same order give the same results.

use core::ops::Bound;
use std::collections::BTreeMap;
use std::sync::Arc;

use net_types::NodeId;

use crate::limits::{MAX_INDEX_BYTES, MAX_INDEXED_NODES};
use crate::predicate::{Clause, OneItem, Predicate, Range, Source, Test, number};
use crate::set::CapabilitySet;
use crate::slots::{Bits, Slots};
use crate::tag::{Tag, general};

/// Bytes of a row: its slot, in a list that has grown to twice that.
const ROW_BYTES: usize = 4;
/// Bytes of a value or a key beside its text: its part of a tree, and an allocation each.
const VALUE_BYTES: usize = 160;
/// Bytes of a key of tags: it has a tree of values, whose first node has space for eleven.
const KEY_BYTES: usize = 800;
/// How often a set must fit into what is left, so that few large ones do not keep out many small ones.
const HEADROOM_FACTOR: usize = 256;
/// Time to look at a set that is not in the cache, in units of a step through an index.
const LOOKUP_STEPS: usize = 16;

/// A value by its order: numbers first, by size, then texts.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Value(u64, Box<str>);

/// The rank of texts.
const TEXTS: u64 = u64::MAX;

/// The rank of a number; it is below [`TEXTS`].
fn position(number: f64) -> u64 {
    // Zero has no sign here; the bits of other numbers are in their order but for the negative ones.
    let bits = (number + 0.0).to_bits();
    if bits >> 63 == 1 { !bits } else { bits | 1 << 63 }
}

impl Value {
    fn new(text: &str) -> Self {
        Self(number(text).map_or(TEXTS, position), text.into())
    }

    /// The first one of all that have this rank or a later one.
    fn first(position: u64) -> Self {
        Self(position, Box::default())
    }
}

/// What nodes say with one key.
#[derive(Debug, Default)]
struct KeyEntries {
    by: Slots,
    values: BTreeMap<Value, Slots>,
}

impl KeyEntries {
    fn numbers(&self, (low, high): &Range<f64>) -> impl Iterator<Item = &Slots> {
        let low = match low {
            Bound::Included(number) => position(*number),
            Bound::Excluded(number) => position(*number) + 1,
            Bound::Unbounded => 0,
        };
        let high = match high {
            Bound::Included(number) => position(*number) + 1,
            Bound::Excluded(number) => position(*number),
            Bound::Unbounded => TEXTS,
        };
        let range = (low < high).then(|| self.values.range(Value::first(low)..Value::first(high)));
        range.into_iter().flatten().map(|(_, slots)| slots)
    }
}

/// The capability sets of the nodes of a mesh.
#[derive(Debug)]
pub struct CapabilityIndex {
    slot_of: BTreeMap<NodeId, u16>,
    /// By slot; a free slot has an empty set.
    nodes: Vec<(NodeId, Arc<CapabilitySet>)>,
    free: Vec<u16>,
    taken: Bits,
    tags: BTreeMap<Box<str>, KeyEntries>,
    metadata: BTreeMap<Box<str>, Slots>,
    bytes: usize,
    max_bytes: usize,
    refused: u64,
}

impl Default for CapabilityIndex {
    fn default() -> Self {
        Self::new(MAX_INDEX_BYTES)
    }
}

impl CapabilityIndex {
    /// An empty one that holds about so many bytes at most, the sets in it included.
    pub fn new(max_bytes: usize) -> Self {
        Self {
            slot_of: BTreeMap::new(),
            nodes: Vec::new(),
            free: Vec::new(),
            taken: Bits::default(),
            tags: BTreeMap::new(),
            metadata: BTreeMap::new(),
            bytes: 0,
            max_bytes,
            refused: 0,
        }
    }

    /// Nodes in it.
    pub fn len(&self) -> usize {
        self.slot_of.len()
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.slot_of.is_empty()
    }

    /// Bytes of memory that it holds, about, with the sets.
    pub fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// Number of sets that were rejected because the index was full.
    pub fn refused(&self) -> u64 {
        self.refused
    }

    /// The set of a node.
    pub fn get(&self, node: NodeId) -> Option<&Arc<CapabilitySet>> {
        Some(&self.nodes[usize::from(*self.slot_of.get(&node)?)].1)
    }

    /// Sets what a node can do. False if the index is full; the node is then there without a tag, or not at
    /// all if it was not.
    pub fn put(&mut self, node: NodeId, set: Arc<CapabilitySet>) -> bool {
        let rows = set.tags().len() + set.metadata().len();
        let most = 2 * set.memory_bytes() + rows * (ROW_BYTES + KEY_BYTES + VALUE_BYTES);
        let position = self.slot_of.get(&node).copied();
        let is_full = position.is_none() && self.slot_of.len() >= MAX_INDEXED_NODES;
        if is_full || most * HEADROOM_FACTOR > self.max_bytes.saturating_sub(self.bytes) {
            self.refused += 1;
            if let Some(position) = position {
                self.change(position, Arc::default());
            }
            return false;
        }
        let position = position.unwrap_or_else(|| self.take_slot(node));
        self.change(position, set);
        true
    }

    /// Forgets a node. False if it was not there.
    pub fn remove(&mut self, node: NodeId) -> bool {
        let Some(position) = self.slot_of.remove(&node) else { return false };
        self.change(position, Arc::default());
        self.taken.remove(position);
        self.free.push(position);
        true
    }

    fn take_slot(&mut self, node: NodeId) -> u16 {
        let position = self.free.pop().unwrap_or_else(|| {
            self.nodes.push((node, Arc::default()));
            self.bytes += self.nodes[0].1.memory_bytes();
            (self.nodes.len() - 1) as u16
        });
        self.nodes[usize::from(position)].0 = node;
        self.slot_of.insert(node, position);
        self.taken.insert(position);
        position
    }

    /// Puts a set at a slot and changes the rows that differ.
    fn change(&mut self, position: u16, new: Arc<CapabilitySet>) {
        let old = core::mem::replace(&mut self.nodes[usize::from(position)].1, new.clone());
        self.bytes = self.bytes + new.memory_bytes() - old.memory_bytes();
        let changes = new.changes_since(&old);
        for tag in changes.removed {
            self.remove_tag(position, tag, &new);
        }
        for tag in changes.added {
            self.add_tag(position, tag);
        }
        for change in changes.metadata {
            match (change.old, change.new) {
                (None, _) => {
                    let slots = entry(&mut self.metadata, change.key, VALUE_BYTES, &mut self.bytes);
                    self.bytes += ROW_BYTES * usize::from(slots.insert(position));
                }
                (Some(_), None) => {
                    let Some(slots) = self.metadata.get_mut(change.key) else { continue };
                    slots.remove(position);
                    self.bytes -= ROW_BYTES;
                    if slots.len() == 0 {
                        self.metadata.remove(change.key);
                        self.bytes -= VALUE_BYTES + change.key.len();
                    }
                }
                (Some(_), Some(_)) => {}
            }
        }
    }

    fn add_tag(&mut self, position: u16, tag: Tag<'_>) {
        let said = entry(&mut self.tags, &general(tag.key), KEY_BYTES, &mut self.bytes);
        self.bytes += ROW_BYTES * usize::from(said.by.insert(position));
        if let Some(text) = tag.value {
            let slots = said.values.entry(Value::new(text)).or_insert_with(|| {
                self.bytes += VALUE_BYTES + text.len();
                Slots::default()
            });
            self.bytes += ROW_BYTES * usize::from(slots.insert(position));
        }
    }

    /// Removes what a tag said, unless another item of the new set says it too.
    fn remove_tag(&mut self, position: u16, tag: Tag<'_>, new: &CapabilitySet) {
        let key = general(tag.key);
        let Some(said) = self.tags.get_mut(&*key) else { return };
        if let Some(text) = tag.value
            && !new.has(Tag { key: &key, value: tag.value })
        {
            let value = Value::new(text);
            if let Some(slots) = said.values.get_mut(&value) {
                self.bytes -= ROW_BYTES * usize::from(slots.remove(position));
                if slots.len() == 0 {
                    said.values.remove(&value);
                    self.bytes -= VALUE_BYTES + text.len();
                }
            }
        }
        if !new.has_key(&key) {
            self.bytes -= ROW_BYTES * usize::from(said.by.remove(position));
        }
        if said.by.len() == 0 && said.values.is_empty() {
            self.tags.remove(&*key);
            self.bytes -= KEY_BYTES + key.len();
        }
    }

    /// The nodes whose sets satisfy a predicate, in no order that means anything.
    pub fn find(&self, predicate: &Predicate) -> Vec<NodeId> {
        let found = self.select(predicate);
        let mut nodes = Vec::with_capacity(found.count());
        nodes.extend(found.iter().map(|position| self.nodes[usize::from(position)].0));
        nodes
    }

    /// How many nodes satisfy a predicate.
    pub fn count(&self, predicate: &Predicate) -> usize {
        self.select(predicate).count()
    }

    /// All values of a key, numbers first, and how many nodes say each. It is without the numbers of items.
    pub fn values(&self, key: &str) -> impl Iterator<Item = (&str, usize)> {
        let said = self.tags.get(key).into_iter();
        said.flat_map(|said| said.values.iter().map(|(value, slots)| (&*value.1, slots.len())))
    }

    fn set(&self, position: u16) -> &CapabilitySet {
        &self.nodes[usize::from(position)].1
    }

    fn select(&self, predicate: &Predicate) -> Bits {
        match predicate {
            Predicate::Clause(clause) => self.select_clause(clause),
            Predicate::All(list) => self.select_all(list),
            Predicate::Any(list) => {
                let mut found = Bits::default();
                list.iter().for_each(|predicate| found.add(&self.select(predicate)));
                found
            }
            Predicate::Not(predicate) => {
                let mut found = self.taken.clone();
                found.drop_all(&self.select(predicate));
                found
            }
            Predicate::Item(OneItem { of, .. }) => {
                let mut found = self.with_items(of).unwrap_or_else(|| self.taken.clone());
                self.retain_matching(&mut found, |set| predicate.matches(set));
                found
            }
        }
    }

    /// Nodes whose items satisfy this together, if it says what they have and not what they lack.
    fn with_items(&self, predicate: &Predicate) -> Option<Bits> {
        match predicate {
            Predicate::Clause(clause) => Some(self.select_clause(clause)),
            Predicate::All(list) => {
                let parts = list.iter().filter_map(|part| self.with_items(part));
                parts.reduce(|mut found, part| {
                    found.keep(&part);
                    found
                })
            }
            Predicate::Any(list) => list.iter().try_fold(Bits::default(), |mut found, part| {
                found.add(&self.with_items(part)?);
                Some(found)
            }),
            Predicate::Not(_) | Predicate::Item(_) => None,
        }
    }

    /// Leaves the nodes whose sets pass.
    fn retain_matching(&self, found: &mut Bits, passes: impl Fn(&CapabilitySet) -> bool) {
        let slot_of: Vec<_> = found.iter().collect();
        for position in slot_of.into_iter().filter(|position| !passes(self.set(*position))) {
            found.remove(position);
        }
    }

    /// The rarest first; when few nodes are left, their sets tell sooner than the index.
    fn select_all(&self, list: &[Predicate]) -> Bits {
        let mut plan: Vec<_> = list.iter().map(|part| (self.estimate(part), part)).collect();
        plan.sort_by_key(|(estimate, _)| *estimate);
        let mut plan = plan.into_iter();
        let Some((_, rarest)) = plan.next() else { return self.taken.clone() };
        let mut found = self.select(rarest);
        for (Estimate { steps, .. }, predicate) in plan {
            let count = found.count();
            if count == 0 {
                break;
            }
            if count * LOOKUP_STEPS < steps {
                self.retain_matching(&mut found, |set| predicate.matches(set));
            } else {
                found.keep(&self.select(predicate));
            }
        }
        found
    }

    fn select_clause(&self, clause: &Clause) -> Bits {
        let mut found = Bits::default();
        let look = |slots: &Slots, found: &mut Bits| {
            slots.add_to(found);
            self.retain_matching(found, |set| clause.matches(set, None));
        };
        if clause.source == Source::Metadata {
            if let Some(slots) = self.metadata.get(&*clause.key.text) {
                look(slots, &mut found);
            }
            return found;
        }
        let Some(said) = self.tags.get(&*general(&clause.key.text)) else { return found };
        if clause.key.names_item() {
            look(&said.by, &mut found);
            return found;
        }
        match &clause.test {
            Test::Exists => said.by.add_to(&mut found),
            Test::Is(text) => {
                if let Some(slots) = said.values.get(&Value::new(text)) {
                    slots.add_to(&mut found);
                }
            }
            Test::Number(range) => said.numbers(range).for_each(|slots| slots.add_to(&mut found)),
            Test::Prefix(_) | Test::Contains(_) | Test::Pattern(_) | Test::Version(_) => {
                let values = said.values.iter();
                let accepted = values.filter(|(value, _)| clause.test.accepts(Some(&value.1)));
                accepted.for_each(|(_, slots)| slots.add_to(&mut found));
            }
        }
        found
    }

    fn estimate(&self, predicate: &Predicate) -> Estimate {
        let all = self.len();
        let parts = |list: &[Predicate]| -> Vec<_> {
            list.iter().map(|part| self.estimate(part)).collect()
        };
        match predicate {
            Predicate::Clause(clause) => self.estimate_clause(clause),
            Predicate::All(list) => {
                let parts = parts(list);
                let matches = parts.iter().map(|part| part.matches).min().unwrap_or(all);
                Estimate { matches, steps: parts.iter().map(|part| part.steps).sum() }
            }
            Predicate::Any(list) => {
                let parts = parts(list);
                let matches: usize = parts.iter().map(|part| part.matches).sum();
                let steps = parts.iter().map(|part| part.steps).sum();
                Estimate { matches: matches.min(all), steps }
            }
            Predicate::Not(predicate) => {
                let Estimate { matches, steps } = self.estimate(predicate);
                Estimate { matches: all - matches.min(all), steps }
            }
            Predicate::Item(OneItem { of, .. }) => {
                let Estimate { matches, steps } = self.estimate(of);
                Estimate { matches, steps: steps + matches * LOOKUP_STEPS }
            }
        }
    }

    fn estimate_clause(&self, clause: &Clause) -> Estimate {
        let looked = |count: usize| Estimate { matches: count, steps: count * LOOKUP_STEPS };
        if clause.source == Source::Metadata {
            return looked(self.metadata.get(&*clause.key.text).map_or(0, Slots::len));
        }
        let Some(said) = self.tags.get(&*general(&clause.key.text)) else { return looked(0) };
        if clause.key.names_item() {
            return looked(said.by.len());
        }
        let matches = match &clause.test {
            Test::Is(text) => said.values.get(&Value::new(text)).map_or(0, Slots::len),
            Test::Exists => return Estimate { matches: said.by.len(), steps: 0 },
            Test::Prefix(_) | Test::Contains(_) | Test::Version(_) | Test::Number(_) => {
                return Estimate { matches: said.by.len(), steps: said.values.len() };
            }
            // Each value takes about as long as a look at a set.
            Test::Pattern(_) => return looked(said.values.len().max(said.by.len())),
        };
        Estimate { matches, steps: 0 }
    }
}

/// What a predicate will cost, at most: nodes that satisfy it, then steps through the index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Estimate {
    matches: usize,
    steps: usize,
}

/// The entry of a key. A new one is counted in `bytes`.
fn entry<'a, T: Default>(
    map: &'a mut BTreeMap<Box<str>, T>,
    key: &str,
    entry_bytes: usize,
    bytes: &mut usize,
) -> &'a mut T {
    if !map.contains_key(key) {
        *bytes += entry_bytes + key.len();
        map.insert(key.into(), T::default());
    }
    map.get_mut(key).expect("it was there or is now")
}
