//! The table of all known nodes and their announcements, including this node.
//!
//! Invariants:
//! - The table keeps the newest generation of each topic of each node.
//! - A forgotten node leaves a tombstone for as long as an old announcement could pass as new.
//! - The digests match the table's contents.
//! - The table is bounded.

use core::cmp::Ordering;
use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use net_mesh_core::limits::MAX_ROUTES;
use net_types::limits::MAX_CLOCK_SKEW;
use net_types::{EntityId, Instant, NodeId, TokenBucket, mix};
use net_wire::Topic;

use crate::limits::{
    GUARANTEED_ANNOUNCED_BYTES, MAX_ANNOUNCED_BYTES, MAX_ANNOUNCED_TOTAL_BYTES, MAX_COPIES,
    MAX_TOPICS_PER_NODE,
};
use crate::links::has_changed;
use crate::message::BUCKETS;
use crate::own::longest_lifetime;
use crate::{Presence, Signed};

/// How a neighbour says that it reaches a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Copy {
    pub(crate) via: NodeId,
    /// The generation of the presence that came this way.
    pub(crate) generation: u64,
    pub(crate) hops: u8,
    pub(crate) time_us: u32,
}

/// A node of the mesh.
#[derive(Clone, Debug)]
pub struct Known {
    /// Its identity.
    pub entity: EntityId,
    /// What it says of itself.
    pub presence: Presence,
    /// Neighbours that lead to it, best first; itself if it is one.
    pub next_hops: Vec<NodeId>,
    /// Sessions between this node and it by the best way; 0 for this node itself.
    pub hops: u8,
    /// Time there by the best way, in microseconds, and more where neighbours stand badly.
    pub time_us: u32,
    /// When something new was heard of it.
    pub heard_at: Instant,
    pub(crate) expires: Instant,
    pub(crate) announcements: BTreeMap<Topic, Signed>,
    pub(crate) copies: Vec<Copy>,
    pub(crate) pace: TokenBucket,
    /// When it may be dialled as another neighbour.
    pub(crate) retry_at: Instant,
}

impl Known {
    fn new(now: Instant, entity: EntityId) -> Self {
        Self {
            entity,
            presence: Presence::default(),
            next_hops: Vec::new(),
            hops: 0,
            time_us: 0,
            heard_at: now,
            expires: now,
            announcements: BTreeMap::new(),
            copies: Vec::new(),
            pace: TokenBucket::default(),
            retry_at: Instant::ZERO,
        }
    }

    /// The generation of its presence.
    pub(crate) fn generation(&self) -> u64 {
        self.announcements.get(&Topic::PRESENCE).map_or(0, |signed| signed.generation)
    }

    /// What it announces about a topic.
    pub fn announcement(&self, topic: Topic) -> Option<Bytes> {
        self.announcements.get(&topic).map(Signed::body)
    }

    /// Whether it offers anything to others, such as a service. Programs that only use the mesh do not.
    pub(crate) fn offers(&self) -> bool {
        self.announcement(Topic::OFFER).is_some_and(|offer| !offer.is_empty())
    }

    /// Takes a neighbour's copy of the presence; false if its way is what it was. Ways that the last two
    /// generations did not take are gone.
    pub(crate) fn take_copy(&mut self, copy: Copy, before: u64) -> bool {
        let count = self.copies.len();
        let earlier = self.copies.iter().find(|known| known.via == copy.via).copied();
        self.copies.retain(|known| known.via != copy.via && known.generation >= before);
        self.copies.push(copy);
        let time = |copy: Copy| Duration::from_micros(copy.time_us.into());
        let is_same =
            |earlier: Copy| earlier.hops == copy.hops && !has_changed(time(earlier), time(copy));
        self.copies.len() != count || !earlier.is_some_and(is_same)
    }
}

/// How an announcement compares with what is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Age {
    /// Nothing as new is known.
    New,
    /// It is known to the byte.
    Known,
    /// A newer one is known, or another identity has the node's id.
    Old,
}

/// The tombstone of a departed node.
#[derive(Debug)]
struct Tombstone {
    /// The newest generation that was heard.
    generation: u64,
    /// When it no longer matters.
    until: Instant,
    /// For the node itself, should it come back with an earlier clock.
    goodbye: Option<Signed>,
}

/// The table of known nodes, including this node.
#[derive(Debug)]
pub(crate) struct Nodes {
    nodes: BTreeMap<NodeId, Known>,
    digests: [u64; BUCKETS],
    /// Bytes of all announcements beside presences.
    bytes: usize,
    forgotten: BTreeMap<NodeId, Tombstone>,
}

impl Default for Nodes {
    fn default() -> Self {
        let nodes = BTreeMap::new();
        let forgotten = BTreeMap::new();
        Self { nodes, digests: [0; BUCKETS], bytes: 0, forgotten }
    }
}

fn bucket_of(node: NodeId) -> usize {
    (node.0 >> 58) as usize
}

/// Bytes that count for the node's quota and for the whole table's.
fn bytes_of<'a>(announcements: impl IntoIterator<Item = &'a Signed>) -> usize {
    let others = announcements.into_iter().filter(|signed| signed.topic != Topic::PRESENCE);
    others.map(|signed| signed.as_bytes().len()).sum()
}

/// A number for what is kept: two nodes that know the same have the same sum of it.
pub(crate) fn digest(signed: &Signed) -> u64 {
    // Presences are renewed all the time; which nodes there are is what neighbours compare.
    let signature = signed.as_bytes().first_chunk().filter(|_| signed.topic != Topic::PRESENCE);
    let version = signature.map_or(0, |bytes| u64::from_le_bytes(*bytes));
    let x = signed.entity.node_id().0 ^ u64::from(signed.topic.0).rotate_left(32) ^ version;
    mix(x)
}

impl Nodes {
    pub(crate) fn get(&self, node: NodeId) -> Option<&Known> {
        self.nodes.get(&node)
    }

    pub(crate) fn get_mut(&mut self, node: NodeId) -> Option<&mut Known> {
        self.nodes.get_mut(&node)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeId, &Known)> {
        self.nodes.iter().map(|(id, node)| (*id, node))
    }

    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn digests(&self) -> &[u64; BUCKETS] {
        &self.digests
    }

    /// Nodes of a bucket from a node on.
    pub(crate) fn of_bucket(
        &self,
        bucket: usize,
        from: NodeId,
    ) -> impl Iterator<Item = (NodeId, &Known)> {
        let first = NodeId((bucket as u64) << 58);
        let last = NodeId(first.0 | (u64::MAX >> 6));
        let nodes = self.nodes.range(first.max(from)..).map(|(id, node)| (*id, node));
        nodes.take_while(move |(id, _)| *id <= last)
    }

    /// The first nodes behind an id, around the end.
    pub(crate) fn from(&self, id: NodeId) -> impl Iterator<Item = (NodeId, &Known)> {
        self.nodes.range(id..).chain(self.nodes.range(..id)).map(|(id, node)| (*id, node))
    }

    /// Compares an announcement with what is known. Of two that a node signed under one generation, all keep
    /// the same one, whichever they hear first.
    pub(crate) fn age(&self, now: Instant, signed: &Signed) -> Age {
        let id = signed.entity.node_id();
        let Some(node) = self.nodes.get(&id) else {
            let is_old =
                |former: &Tombstone| former.until > now && signed.generation <= former.generation;
            return if self.forgotten.get(&id).is_some_and(is_old) { Age::Old } else { Age::New };
        };
        if node.entity != signed.entity {
            return Age::Old;
        }
        match node.announcements.get(&signed.topic) {
            Some(known) => match signed.order().cmp(&known.order()) {
                Ordering::Less => Age::Old,
                Ordering::Equal => Age::Known,
                Ordering::Greater => Age::New,
            },
            None => Age::New,
        }
    }

    /// Whether there is space for an announcement: a node comes with its presence.
    pub(crate) fn has_space_for(&self, signed: &Signed) -> bool {
        match self.nodes.get(&signed.entity.node_id()) {
            Some(_) if signed.topic == Topic::PRESENCE => true,
            Some(node) => {
                let others = node.announcements.values();
                let others = others.filter(|s| ![Topic::PRESENCE, signed.topic].contains(&s.topic));
                let before = bytes_of(node.announcements.values());
                let len = signed.as_bytes().len();
                let after = bytes_of(others.clone()) + len;
                let is_full = self.bytes - before + after > MAX_ANNOUNCED_TOTAL_BYTES;
                let quota = if is_full { GUARANTEED_ANNOUNCED_BYTES } else { MAX_ANNOUNCED_BYTES };
                // The presence and this one come to them.
                others.count() + 2 <= MAX_TOPICS_PER_NODE && after <= quota
            }
            None => signed.topic == Topic::PRESENCE && self.nodes.len() < MAX_ROUTES,
        }
    }

    /// Keeps an announcement in place of an older one.
    pub(crate) fn keep(&mut self, now: Instant, signed: Signed) -> &mut Known {
        let id = signed.entity.node_id();
        let longest = longest_lifetime(self.nodes.len());
        let node = self.nodes.entry(id).or_insert_with(|| Known::new(now, signed.entity));
        let digests = &mut self.digests[bucket_of(id)];
        *digests ^= digest(&signed);
        node.heard_at = now;
        if signed.topic == Topic::PRESENCE {
            node.expires = now + signed.lifetime.min(longest);
        }
        self.bytes += bytes_of([&signed]);
        if let Some(older) = node.announcements.insert(signed.topic, signed) {
            *digests ^= digest(&older);
            self.bytes -= bytes_of([&older]);
        }
        node
    }

    /// Forgets the nodes that are no longer heard of, but for `own`.
    pub(crate) fn expire(&mut self, now: Instant, own: NodeId) -> Vec<NodeId> {
        let is_over = |(id, node): &(&NodeId, &Known)| node.expires <= now && **id != own;
        let over: Vec<NodeId> = self.nodes.iter().filter(is_over).map(|(id, _)| *id).collect();
        over.iter().for_each(|id| self.remove(now, *id, None));
        self.forgotten.retain(|_, former| former.until > now);
        over
    }

    /// Forgets a node that is no longer heard of, or that announces that it leaves.
    pub(crate) fn remove(&mut self, now: Instant, id: NodeId, goodbye: Option<Signed>) {
        let Some(node) = self.nodes.remove(&id) else { return };
        node.announcements.values().for_each(|s| self.digests[bucket_of(id)] ^= digest(s));
        self.bytes -= bytes_of(node.announcements.values());
        let lifetime = node.announcements.get(&Topic::PRESENCE).map(|s| s.lifetime);
        let until = now + lifetime.unwrap_or(Duration::ZERO) + MAX_CLOCK_SKEW * 2;
        let generation = goodbye.as_ref().map_or(node.generation(), |signed| signed.generation);
        if self.forgotten.len() < MAX_ROUTES {
            self.forgotten.insert(id, Tombstone { generation, until, goodbye });
        }
    }

    /// What a node said when it left.
    pub(crate) fn goodbye(&self, id: NodeId) -> Option<&Signed> {
        self.forgotten.get(&id)?.goodbye.as_ref()
    }

    /// Asserts the bounds.
    pub(crate) fn check_bounds(&self) {
        assert!(self.nodes.len() <= MAX_ROUTES && self.forgotten.len() <= MAX_ROUTES);
    }

    /// Asserts the module's invariants, which takes longer with each node.
    pub(crate) fn check_invariants(&self) {
        self.check_bounds();
        let mut digests = [0; BUCKETS];
        for (id, node) in &self.nodes {
            assert!(node.announcements.len() <= MAX_TOPICS_PER_NODE);
            assert!(node.copies.len() <= MAX_COPIES);
            assert_eq!(node.entity.node_id(), *id);
            node.announcements.values().for_each(|s| digests[bucket_of(*id)] ^= digest(s));
        }
        assert_eq!(digests, self.digests);
        let announced = self.nodes.values().map(|node| bytes_of(node.announcements.values()));
        assert_eq!(announced.sum::<usize>(), self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use net_types::limits::MAX_ANNOUNCEMENT_BYTES;

    use super::*;

    #[test]
    fn behind_the_last_id_of_a_bucket_it_has_no_more_nodes() {
        let mut nodes = Nodes::default();
        for id in [u64::MAX >> 6, 1 << 58] {
            let mut bytes = vec![0; 108];
            bytes[66..74].copy_from_slice(&id.to_le_bytes());
            nodes.keep(Instant::ZERO, Signed::decode(&bytes).unwrap());
        }
        let count = |from| nodes.of_bucket(0, NodeId(from)).count();
        assert_eq!([0, u64::MAX >> 6, 1 << 58].map(count), [1, 1, 0]);
    }

    #[test]
    fn a_node_that_announces_much_has_a_bound_and_may_still_say_where_it_is() {
        let mut nodes = Nodes::default();
        let now = Instant::ZERO;
        // Not signed: the caller checks that.
        let signed = |topic: u16, len: usize| {
            let mut bytes = vec![0; 108 + len];
            bytes[64..66].copy_from_slice(&topic.to_le_bytes());
            Signed::decode(&bytes).unwrap()
        };
        nodes.keep(now, signed(0, MAX_ANNOUNCEMENT_BYTES));
        assert!(nodes.has_space_for(&signed(1, MAX_ANNOUNCEMENT_BYTES)));
        nodes.keep(now, signed(1, MAX_ANNOUNCEMENT_BYTES));
        assert!(!nodes.has_space_for(&signed(2, MAX_ANNOUNCEMENT_BYTES)));
        assert!([0, 1].iter().all(|topic| nodes.has_space_for(&signed(*topic, 1_000))));
        nodes.check_invariants();
        // In a full table each node has a small quota.
        nodes.bytes = MAX_ANNOUNCED_TOTAL_BYTES + MAX_ANNOUNCED_BYTES;
        assert!(!nodes.has_space_for(&signed(1, MAX_ANNOUNCEMENT_BYTES)));
        assert!(nodes.has_space_for(&signed(1, GUARANTEED_ANNOUNCED_BYTES - 108)));
        assert!(!nodes.has_space_for(&signed(1, GUARANTEED_ANNOUNCED_BYTES)));
    }
}
