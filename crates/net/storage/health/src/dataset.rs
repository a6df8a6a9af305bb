//! The [`Dataset`] trait: each kind of replicated data lists its units and their holders.

use core::pin::Pin;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// A page of units, or why they cannot be listed.
pub type Listing<'a> = Pin<Box<dyn Future<Output = Result<Page, String>> + Send + 'a>>;

/// One kind of replicated data, as the whole mesh has it.
pub trait Dataset: Send + Sync {
    /// Its name in faults, such as `logs`.
    fn name(&self) -> &'static str;

    /// Lists the units after the cursor of an earlier page. A unit that exists during the whole listing is in
    /// exactly one page.
    fn list(&self, after: Option<Vec<u8>>) -> Listing<'_>;

    /// Whether a node must hand its copies over before it is removed. Not so for data that a change of the
    /// members moves by itself.
    fn needs_handover(&self) -> bool {
        true
    }
}

/// Some units of a dataset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The units. A page may be empty although more follow.
    pub units: Vec<Unit>,
    /// Ids of the nodes that did not tell what they have.
    pub silent: Vec<u64>,
    /// What the page has cost beside its units, counted in units.
    pub effort: u64,
    /// Where the next page begins, if there is one.
    pub next: Option<Vec<u8>>,
}

/// A node that answers, and has a sound copy or shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Holder {
    /// Its node id.
    pub node: u64,
    /// The number of its shard; `None` for a whole copy.
    pub shard: Option<u32>,
}

impl Holder {
    /// A node with a whole copy.
    pub fn whole(node: u64) -> Self {
        Self { node, shard: None }
    }
}

/// An erasure code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Code {
    /// Shards that restore the data.
    pub data: usize,
    /// All shards.
    pub total: usize,
}

/// Data that is replicated as a whole: a log, a blob, a store of rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unit {
    /// What users call such a thing, such as `log` or `object`.
    pub kind: &'static str,
    /// What users call it. Several units may have one name, such as the files of a repository.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// The nodes that have it now.
    pub holders: Vec<Holder>,
    /// The whole copies that it should have, as far as there are nodes for them.
    pub wanted: usize,
    /// The code of its shards. All shards stand in for the wanted copies.
    pub code: Option<Code>,
    /// Ids of the nodes that decide about its changes. Empty if it never changes, and any node may have it.
    pub members: Vec<u64>,
    /// The members that must have it for a change.
    pub quorum: usize,
    /// Whether it lacks a leader, whatever its holders are.
    pub is_leaderless: bool,
    /// The fewest nodes that its owner allows it to be on; 0 for no such demand.
    pub fewest_nodes: usize,
    /// For a thing that runs and stores nothing: the nodes that can run it. It then has no holders.
    pub hosts: Vec<u64>,
}

/// The state of a unit, the worst last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// It has all its copies.
    Sound,
    /// It lacks copies.
    Short,
    /// It can be read, and takes no changes.
    Stopped,
    /// It cannot be read, and a silent node may have it.
    Unreachable,
    /// No node has a good copy.
    Lost,
}

impl Unit {
    /// The whole copies and the different shards on the nodes that are not `gone`.
    fn parts(&self, gone: &[u64]) -> (usize, usize) {
        let left = || self.holders.iter().filter(|holder| !gone.contains(&holder.node));
        let shards: BTreeSet<u32> = left().filter_map(|holder| holder.shard).collect();
        (left().filter(|holder| holder.shard.is_none()).count(), shards.len())
    }

    /// How many further holders may fail until it cannot be read; `None` if it cannot be read already.
    pub(crate) fn margin(&self, gone: &[u64]) -> Option<usize> {
        let (whole, shards) = self.parts(gone);
        whole.checked_sub(1).max(self.code.and_then(|code| (whole + shards).checked_sub(code.data)))
    }

    /// Whether it lacks copies, if there are only so many nodes.
    pub(crate) fn is_short(&self, gone: &[u64], nodes: usize) -> bool {
        let (whole, shards) = self.parts(gone);
        whole < self.wanted.min(nodes) && self.code.is_none_or(|code| whole + shards < code.total)
    }

    /// How many more holders would give it all its copies, or all its shards.
    pub(crate) fn lacking(&self) -> usize {
        let (whole, shards) = self.parts(&[]);
        self.code
            .filter(|_| shards > 0)
            .map_or(self.wanted, |code| code.total)
            .saturating_sub(whole + shards)
    }

    /// Whether it lacks more copies than an upload may leave to the repair: a minority.
    pub(crate) fn lacks_most(&self, gone: &[u64], nodes: usize) -> bool {
        self.is_short(gone, nodes) && self.parts(gone).0 <= self.wanted.min(nodes) / 2
    }

    pub(crate) fn has_quorum(&self, gone: &[u64]) -> bool {
        let votes = |it: &&Holder| self.members.contains(&it.node) && !gone.contains(&it.node);
        self.holders.iter().filter(votes).count() >= self.quorum
    }

    /// Whether one of these nodes may have it.
    pub(crate) fn may_be_on(&self, nodes: &[u64]) -> bool {
        nodes.iter().any(|node| self.members.is_empty() || self.members.contains(node))
    }

    /// Its state, if these nodes have not told what they have.
    pub fn condition(&self, silent: &[u64]) -> Condition {
        match self.margin(&[]) {
            _ if !self.hosts.is_empty() => Condition::Sound,
            None if self.may_be_on(silent) => Condition::Unreachable,
            None => Condition::Lost,
            Some(_) if self.is_leaderless || !self.has_quorum(&[]) => Condition::Stopped,
            Some(_) if self.is_short(&[], usize::MAX) => Condition::Short,
            Some(_) => Condition::Sound,
        }
    }
}

/// What a node that is being removed has yet to give to others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Handover {
    /// Logs, blobs and daemons.
    pub left: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Why it cannot continue until an operator acts.
    pub problem: Option<String>,
}

impl Handover {
    /// The sum with the handover of another part of the node.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let left = self.left + other.left;
        let bytes = self.bytes + other.bytes;
        Self { left, bytes, problem: self.problem.or(other.problem) }
    }
}
