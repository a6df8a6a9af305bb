//! A node's record of one stored blob, with the names that keep the blob alive.
//!
//! Invariant: two nodes that merge each other's records end up with the same names, in any order: for each name
//! the newest change wins.

use std::collections::BTreeMap;

use bytes::Bytes;
use net_wire::schema::Wire;
use net_wire::{DecodeError, record};
use serde::{Deserialize, Serialize};

use crate::cold::Cold;
use crate::limits::{MAX_BLOB_NAME_BYTES, MAX_BLOB_NAMES, MAX_BLOB_REPLICAS, MAX_BLOB_TEAM_BYTES};
use crate::protocol::is_default;
use crate::{BlobError, BlobHash, Shard};

/// A name that keeps a blob, or that did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Name {
    /// Nodes that are to store the blob; 0 once the name was released.
    pub(crate) replicas: usize,
    /// When that was said, Unix milliseconds.
    pub(crate) changed_ms: u64,
}

/// The stored facts about one blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) hash: BlobHash,
    /// Bytes of its data.
    pub(crate) bytes: u64,
    pub(crate) is_folder: bool,
    /// Whether the blob is a single piece, and its root so no node.
    #[serde(default)]
    pub(crate) is_data: bool,
    pub(crate) names: BTreeMap<String, Name>,
    /// The team that its copies count for: the team that has given it its first name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) team: Option<String>,
    /// Whether the node that has this record lacks pieces of the blob, or cannot read them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_damaged: bool,
    /// The shard that this node has in place of the pieces of data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) shard: Option<Shard>,
    /// Bytes of its different pieces or shards on this node, after compression.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) stored_bytes: u64,
    /// The upload that this node has in place of the pieces of data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cold: Option<Cold>,
}

record! {
    /// A [`Name`] on disk.
    pub struct StoredName {
        /// The name.
        pub name: String [MAX_BLOB_NAME_BYTES],
        /// Its copies.
        pub replicas: u32,
        /// When they were set.
        pub changed_ms: u64,
    }

    /// A [`Record`] on disk. Its key has the hash.
    pub struct StoredRecord {
        /// Bytes of its data.
        pub bytes: u64,
        /// Whether it is a folder.
        pub is_folder: bool,
        /// Whether it is a single piece.
        pub is_data: bool,
        /// Whether this copy is damaged.
        pub is_damaged: bool,
        /// Its names, in order.
        pub names: Vec<StoredName> [MAX_BLOB_NAMES],
        /// Its team.
        pub team: Option<String> [MAX_BLOB_TEAM_BYTES],
        /// This node's shard.
        pub shard: Option<Shard>,
        /// Bytes of its pieces on this node.
        pub stored_bytes: u64,
        /// This node's upload to the cold tier.
        pub cold: Option<Cold> = None,
    }
}

impl Record {
    /// The record of a file with these names, before a node has looked at its pieces.
    pub(crate) fn new(hash: BlobHash, bytes: u64, names: BTreeMap<String, Name>) -> Self {
        let (is_folder, is_data, is_damaged, team, shard, stored_bytes, cold) = Default::default();
        Self { hash, bytes, is_folder, is_data, names, team, is_damaged, shard, stored_bytes, cold }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let Self { bytes, is_folder, is_data, is_damaged, shard, stored_bytes, .. } = *self;
        let stored = |(name, state): (&String, &Name)| StoredName {
            name: name.clone(),
            replicas: state.replicas as u32,
            changed_ms: state.changed_ms,
        };
        let names = self.names.iter().map(stored).collect();
        let team = self.team.clone();
        let cold = self.cold.clone();
        StoredRecord {
            bytes,
            is_folder,
            is_data,
            is_damaged,
            names,
            team,
            shard,
            stored_bytes,
            cold,
        }
        .to_bytes()
    }

    pub(crate) fn decode(hash: BlobHash, value: Bytes) -> Result<Self, DecodeError> {
        let StoredRecord {
            bytes,
            is_folder,
            is_data,
            is_damaged,
            names,
            team,
            shard,
            stored_bytes,
            cold,
        } = Wire::from_bytes(value)?;
        let name = |StoredName { name, replicas, changed_ms }| {
            (name, Name { replicas: replicas as usize, changed_ms })
        };
        let names = names.into_iter().map(name).collect();
        Ok(Self {
            hash,
            bytes,
            is_folder,
            is_data,
            names,
            team,
            is_damaged,
            shard,
            stored_bytes,
            cold,
        })
    }

    /// A hash of all that holders compare. The team, the tier and the bytes on disk may differ between them.
    pub(crate) fn digest(&self) -> u64 {
        let compared = Self { team: None, stored_bytes: 0, cold: None, ..self.clone() }.encode();
        xxhash_rust::xxh3::xxh3_64(&[&self.hash.0, &compared[..]].concat())
    }

    /// The part of the blob's data that this node keeps, before compression.
    pub(crate) fn plain_bytes(&self) -> u64 {
        if self.cold.is_some() {
            return 0;
        }
        self.bytes / self.shard.map_or(1, |shard| u64::from(shard.code.data).max(1))
    }

    /// About the bytes that a whole copy takes.
    pub(crate) fn whole_bytes(&self) -> u64 {
        self.stored_bytes.saturating_mul(self.shard.map_or(1, |shard| shard.code.data.into()))
    }

    /// Whether the node that has this record counts as a holder of the blob.
    pub(crate) fn is_copy(&self) -> bool {
        self.wanted() > 0 && !self.is_damaged
    }

    /// Nodes that are to store the blob; 0 if nothing keeps it.
    pub(crate) fn wanted(&self) -> usize {
        self.names.values().map(|name| name.replicas).max().unwrap_or(0)
    }

    /// Takes over the names of another record. Returns whether that changed anything.
    pub(crate) fn merge(&mut self, other: &Self) -> bool {
        let before = self.names.clone();
        for (name, theirs) in &other.names {
            let ours = self.names.entry(name.clone()).or_insert(*theirs);
            if (theirs.changed_ms, theirs.replicas) > (ours.changed_ms, ours.replicas) {
                *ours = *theirs;
            }
        }
        self.names != before
    }

    /// Forgets names that were released before a time, and the oldest ones beyond what a record has space for.
    /// A node that was away for longer brings them back.
    pub(crate) fn forget_released(&mut self, before_ms: u64) {
        let mut released: Vec<(u64, String)> = Vec::new();
        for (name, state) in self.names.iter().filter(|(_, state)| state.replicas == 0) {
            released.push((state.changed_ms, name.clone()));
        }
        released.sort_unstable();
        let live = self.names.len() - released.len();
        let excess = self.names.len().saturating_sub(MAX_BLOB_NAMES).min(released.len());
        for (at, (changed_ms, name)) in released.into_iter().enumerate() {
            // Without any name the record would say nothing of its release.
            let is_last = live == 0 && self.names.len() == 1;
            if !is_last && (at < excess || changed_ms < before_ms) {
                self.names.remove(&name);
            }
        }
    }

    /// Whether the record is within its limits. Others may send anything.
    pub(crate) fn check(&self) -> Result<(), BlobError> {
        if self.names.len() > MAX_BLOB_NAMES {
            return Err(BlobError::Invalid(format!("a blob has {MAX_BLOB_NAMES} names at most")));
        }
        if self.names.values().any(|name| name.replicas > MAX_BLOB_REPLICAS) {
            return Err(BlobError::Invalid(format!(
                "a blob has 1 to {MAX_BLOB_REPLICAS} replicas"
            )));
        }
        if self.names.keys().any(|name| name.is_empty() || name.len() > MAX_BLOB_NAME_BYTES) {
            return Err(BlobError::Invalid(format!("names have 1 to {MAX_BLOB_NAME_BYTES} bytes")));
        }
        if self.team.as_ref().is_some_and(|team| team.len() > MAX_BLOB_TEAM_BYTES) {
            let text = format!("the name of a team has {MAX_BLOB_TEAM_BYTES} bytes at most");
            return Err(BlobError::Invalid(text));
        }
        if self.cold.as_ref().is_some_and(|cold| cold.check().is_err() || self.shard.is_some()) {
            return Err(BlobError::Malformed(self.hash));
        }
        self.shard.map_or(Ok(()), Shard::check)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn record(names: BTreeMap<String, Name>) -> Record {
        Record::new(BlobHash([0; 32]), 0, names)
    }

    #[test]
    fn a_stored_record_is_pinned() {
        let names = BTreeMap::from([("n".to_owned(), Name { replicas: 3, changed_ms: 5 })]);
        let shard = Some(Shard { code: crate::Erasure { data: 4, parity: 2 }, index: 5 });
        let team = Some("t".to_owned());
        let record =
            Record { bytes: 9, is_data: true, team, shard, stored_bytes: 7, ..record(names) };
        assert_eq!(record.encode()[..], [9, 0, 1, 0, 1, 1, b'n', 3, 5, 1, 1, b't', 1, 4, 2, 5, 7]);
        assert_eq!(Record::decode(record.hash, record.encode()), Ok(record));
    }

    fn names() -> impl Strategy<Value = BTreeMap<String, Name>> {
        let name = (0..4_usize, 0..4_u64);
        let name = name.prop_map(|(replicas, changed_ms)| Name { replicas, changed_ms });
        proptest::collection::btree_map("[abc]", name, 0..4)
    }

    proptest! {
        #[test]
        fn the_order_of_merges_does_not_matter(one in names(), two in names(), three in names()) {
            let merged = |parts: [&BTreeMap<String, Name>; 3]| {
                let mut all = record(parts[0].clone());
                for part in &parts[1..] {
                    all.merge(&record((*part).clone()));
                }
                all
            };
            let first = merged([&one, &two, &three]);
            prop_assert_eq!(&first, &merged([&three, &one, &two]));
            prop_assert_eq!(&first, &merged([&two, &three, &one]));
        }
    }
}
