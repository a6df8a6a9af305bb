//! [`Topology`]: the storage nodes with their locations and loads, and the placement decisions based on them.

use std::collections::{BTreeMap, BTreeSet};

use net_types::NodeId;

use crate::ranks::draw;

/// A move must leave its target so much emptier than its source was, so that nothing moves back.
const CLEAR_GAIN: f64 = 1.1;
/// Bytes by which a source must be above its target, or else a twentieth of a smaller capacity.
const LEAST_GAP_BYTES: u64 = 16 << 20;
/// Percent of its capacity that the target of a move keeps free.
const FREE_PERCENT: u64 = 15;

/// Where a node runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Location {
    /// Machines that may fail together, such as a data centre. All nodes without a zone count as one zone.
    pub zone: Option<String>,
    /// Its machine. A node without one counts as a machine of its own.
    pub machine: Option<String>,
}

/// Whether a node gets new copies, the most willing first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// It does.
    #[default]
    Steady,
    /// It may end soon, so it gets copies only if no steady node can. Its copies move to steady nodes.
    Passing,
    /// Its disk is almost full, so it gets copies only if no other node can.
    Full,
    /// It keeps its copies and gets no others: it is cordoned, or does not answer.
    Closed,
}

/// How much a node stores of one kind of data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Bytes of its copies.
    pub used_bytes: u64,
    /// Bytes that are free for further copies.
    pub free_bytes: u64,
    /// Free bytes, and the bytes that this kind of data has on the disk. A move does not change it.
    pub capacity_bytes: u64,
}

impl Load {
    /// The used part of the capacity, with so many bytes more.
    fn fill(self, more: u64) -> f64 {
        self.used_bytes.saturating_add(more) as f64 / self.capacity_bytes.max(1) as f64
    }

    /// Whether the node takes so many bytes of copies that are not missing elsewhere.
    pub fn has_space_for(self, bytes: u64) -> bool {
        self.free_bytes.saturating_sub(bytes) > self.capacity_bytes / 100 * FREE_PERCENT
    }
}

/// A node that stores things.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Candidate {
    /// Where it runs.
    pub location: Location,
    /// Whether it gets new copies.
    pub standing: Standing,
    /// How much it stores. A node that has not told yet is taken as average, and is no target of moves.
    pub load: Option<Load>,
}

/// How many copies one failure can take. Less is better, and the first field counts most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Risk {
    /// Copies on nodes that may end soon.
    pub passing: usize,
    /// Pairs of copies in the same zone.
    pub zone_pairs: usize,
    /// Pairs of copies on the same machine.
    pub machine_pairs: usize,
}

/// One copy changes its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    /// The node that has it.
    pub from: NodeId,
    /// The node that gets it.
    pub to: NodeId,
}

impl Move {
    /// The holders after the move.
    pub fn applied_to(self, holders: &[NodeId]) -> Vec<NodeId> {
        holders.iter().map(|node| if *node == self.from { self.to } else { *node }).collect()
    }
}

/// The nodes that store things, as one node sees them. A holder that is not listed shares no zone and no
/// machine with others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    /// The nodes.
    pub nodes: BTreeMap<NodeId, Candidate>,
}

impl Topology {
    /// What a further copy on a node adds to the risk of some holders.
    pub fn added_risk(&self, holders: &[NodeId], node: NodeId) -> Risk {
        let Some(own) = self.nodes.get(&node) else { return Risk::default() };
        let others = holders.iter().filter(|holder| **holder != node);
        let others = others.filter_map(|holder| Some(&self.nodes.get(holder)?.location));
        let in_zone = others.filter(|other| other.zone == own.location.zone);
        let on_machine = |other: &&Location| other.machine.is_some() && **other == own.location;
        Risk {
            passing: usize::from(own.standing == Standing::Passing),
            zone_pairs: in_zone.clone().count(),
            machine_pairs: in_zone.filter(on_machine).count(),
        }
    }

    /// The risk of copies on these nodes.
    pub fn risk(&self, holders: &[NodeId]) -> Risk {
        let added = (0..holders.len()).map(|at| self.added_risk(&holders[..at], holders[at]));
        added.fold(Risk::default(), |sum, added| Risk {
            passing: sum.passing + added.passing,
            zone_pairs: sum.zone_pairs + added.zone_pairs,
            machine_pairs: sum.machine_pairs + added.machine_pairs,
        })
    }

    fn load(&self, node: NodeId) -> Option<Load> {
        self.nodes.get(&node)?.load
    }

    /// The best `eligible` node for a further copy of the blob or the log that is called `key`. Equally
    /// safe nodes are chosen in proportion to their free space.
    pub fn next(
        &self,
        key: &[u8],
        holders: &[NodeId],
        eligible: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let known = || self.nodes.values().filter_map(|node| Some(node.load?.free_bytes));
        let average = known().fold(0, u64::saturating_add) / known().count().max(1) as u64;
        let open = self.nodes.iter().filter(|(id, node)| {
            node.standing != Standing::Closed && !holders.contains(id) && eligible(**id)
        });
        let costs = open.map(|(id, node)| {
            let free_bytes = node.load.map_or(average, |load| load.free_bytes);
            ((node.standing, self.added_risk(holders, *id)), draw(*id, key, free_bytes), *id)
        });
        costs.min_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1))).map(|(.., node)| node)
    }

    /// The holders and the best further nodes, `count` in all if there are so many.
    pub fn complete(&self, key: &[u8], holders: &[NodeId], count: usize) -> Vec<NodeId> {
        let mut all = holders.to_vec();
        while all.len() < count
            && let Some(next) = self.next(key, &all, |_| true)
        {
            all.push(next);
        }
        all
    }

    /// Which of `among` should give its copy up, if there are too many: the copy with the most risk, then the
    /// one with the fewest `reads`, then the one on the fullest disk.
    pub fn surplus(
        &self,
        holders: &[NodeId],
        among: &[NodeId],
        reads: impl Fn(NodeId) -> u64,
    ) -> Option<NodeId> {
        let fill = |node| self.load(node).map_or(0.0, |load| load.fill(0));
        among.iter().copied().max_by(|a, b| {
            let risks = self.added_risk(holders, *a).cmp(&self.added_risk(holders, *b));
            risks.then(reads(*b).cmp(&reads(*a))).then(fill(*a).total_cmp(&fill(*b)))
        })
    }

    /// Whether a node takes a copy of so many bytes that is not missing elsewhere.
    pub fn welcomes(&self, node: NodeId, bytes: u64) -> bool {
        self.nodes.get(&node).is_some_and(|node| {
            node.standing == Standing::Steady
                && node.load.is_some_and(|load| load.has_space_for(bytes))
        })
    }

    /// Whether a copy of so many bytes may move, for example towards its readers.
    pub fn allows(&self, holders: &[NodeId], change: Move, bytes: u64) -> bool {
        !holders.contains(&change.to)
            && self.welcomes(change.to, bytes)
            && self.risk(&change.applied_to(holders)) <= self.risk(holders)
    }

    /// A move that lowers the risk, if there is one.
    pub fn spread(&self, key: &[u8], holders: &[NodeId], bytes: u64) -> Option<Move> {
        let risk = self.risk(holders);
        if risk == Risk::default() {
            return None;
        }
        let moves = holders.iter().filter_map(|from| {
            let rest: Vec<NodeId> = holders.iter().copied().filter(|node| node != from).collect();
            let to = self.next(key, &rest, |to| to != *from && self.welcomes(to, bytes))?;
            let change = Move { from: *from, to };
            Some((self.risk(&change.applied_to(holders)), change))
        });
        let fill = |change: &Move| self.load(change.from).map_or(0.0, |load| load.fill(0));
        let best = moves.min_by(|a, b| a.0.cmp(&b.0).then(fill(&b.1).total_cmp(&fill(&a.1))));
        best.filter(|(after, _)| *after < risk).map(|(_, change)| change)
    }

    /// The nodes that are clearly emptier than `from`, even with so many bytes more, each with its fill then.
    fn emptier(&self, from: NodeId, bytes: u64) -> impl Iterator<Item = (NodeId, f64)> {
        let source = self.load(from).unwrap_or_default();
        let least_gap = LEAST_GAP_BYTES.min(source.capacity_bytes / 20) as f64;
        self.nodes.iter().filter_map(move |(id, node)| {
            let target = node.load.filter(|_| self.welcomes(*id, bytes))?;
            let gap_bytes = (source.fill(0) - target.fill(0)) * source.capacity_bytes.max(1) as f64;
            let is_clear = target.fill(bytes) * CLEAR_GAIN < source.fill(0);
            (is_clear && gap_bytes >= least_gap).then_some((*id, target.fill(bytes)))
        })
    }

    /// Whether some other node is clearly emptier than this one.
    pub fn is_overloaded(&self, node: NodeId) -> bool {
        self.emptier(node, 0).next().is_some()
    }

    /// A move of the copy on `from`, with so many bytes, that makes the disks more even.
    pub fn balance(&self, holders: &[NodeId], from: NodeId, bytes: u64) -> Option<Move> {
        let moves = self.emptier(from, bytes).map(|(to, fill)| (Move { from, to }, fill));
        let allowed = moves.filter(|(change, _)| self.allows(holders, *change, bytes));
        allowed.min_by(|a, b| a.1.total_cmp(&b.1)).map(|(change, _)| change)
    }

    /// Notes that a node has got a copy, until it tells its load again.
    pub fn note_added(&mut self, node: NodeId, bytes: u64) {
        if let Some(load) = self.nodes.get_mut(&node).and_then(|node| node.load.as_mut()) {
            load.used_bytes = load.used_bytes.saturating_add(bytes);
            load.free_bytes = load.free_bytes.saturating_sub(bytes);
        }
    }

    /// Notes that a node has given a copy up.
    pub fn note_removed(&mut self, node: NodeId, bytes: u64) {
        if let Some(load) = self.nodes.get_mut(&node).and_then(|node| node.load.as_mut()) {
            load.used_bytes = load.used_bytes.saturating_sub(bytes);
        }
    }

    /// How many of some holders are in each zone.
    pub fn zones_of(&self, holders: &[NodeId]) -> BTreeMap<Option<&str>, usize> {
        let mut zones = BTreeMap::new();
        for node in holders.iter().filter_map(|holder| self.nodes.get(holder)) {
            *zones.entry(node.location.zone.as_deref()).or_default() += 1;
        }
        zones
    }

    /// Some holders by what may fail at once: by their machines, and if `has_zones` also by their zones.
    pub fn domains(&self, holders: &[NodeId], has_zones: bool) -> Vec<Vec<NodeId>> {
        let mut domains = BTreeMap::<_, Vec<NodeId>>::new();
        for (id, node) in holders.iter().filter_map(|id| self.nodes.get_key_value(id)) {
            let Location { zone, machine } = &node.location;
            let machine = Some(machine.as_ref().ok_or(*id));
            for part in [machine].into_iter().chain(has_zones.then_some(None)) {
                domains.entry((zone, part)).or_default().push(*id);
            }
        }
        domains.into_values().collect()
    }

    /// On how many machines some holders are.
    pub fn count_machines(&self, holders: &[NodeId]) -> usize {
        self.domains(holders, false).len()
    }

    /// Whether all nodes of some zone are closed.
    pub fn lacks_zone(&self) -> bool {
        let open = self.nodes.values().filter(|node| node.standing != Standing::Closed);
        let open: BTreeSet<_> = open.map(|node| &node.location.zone).collect();
        self.nodes.values().any(|node| !open.contains(&node.location.zone))
    }
}
