//! Chooses which replica of a healthy log should move to which node. A pure function, without clock or network.
//!
//! Invariants:
//! - Fault tolerance comes first, then closeness to readers, then even disk usage.
//! - No move undoes a move with a higher priority, so rebalancing terminates.

use net_node::NodeId;
use net_placement::{Move, Topology};

use crate::limits::LOG_SEGMENT_BYTES;
use crate::loads::{HOT_BYTES, WARM_BYTES};

/// A node must read so many times as much as the move copies, and as the node that gives its replica up.
const CLEAR_GAIN: u64 = 2;

/// Why a replica moves, the best reason first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MoveReason {
    /// It shares a zone or a machine with another replica.
    Crowded,
    /// The log is often read through the other node.
    Readers,
    /// The other node has clearly fewer bytes of logs.
    Uneven,
}

/// A log, as its leader knows it.
pub(crate) struct Subject<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) members: &'a [NodeId],
    pub(crate) leader: NodeId,
    /// The bytes of its events, and of one usual segment.
    pub(crate) weight: u64,
    /// The bytes of it that were read lately through a node.
    pub(crate) reads: &'a dyn Fn(NodeId) -> u64,
}

/// The best move of one replica, if there is one.
pub(crate) fn improve(topology: &Topology, log: &Subject<'_>) -> Option<(MoveReason, Move)> {
    if let Some(change) = topology.spread(log.key, log.members, log.weight) {
        return Some((MoveReason::Crowded, change));
    }
    // A move of the leader's replica costs an election.
    let mut sources = log.members.to_vec();
    sources.sort_by_key(|node| (*node == log.leader, (log.reads)(*node)));
    if let Some(change) = towards_readers(topology, log, &sources) {
        return Some((MoveReason::Readers, change));
    }
    let cold = sources.into_iter().filter(|from| (log.reads)(*from) < WARM_BYTES);
    let moves = cold.filter_map(|from| topology.balance(log.members, from, log.weight));
    let fill = |change: &Move| {
        let load = topology.nodes.get(&change.from).and_then(|node| node.load).unwrap_or_default();
        load.used_bytes as f64 / load.capacity_bytes.max(1) as f64
    };
    moves.min_by(|a, b| fill(b).total_cmp(&fill(a))).map(|change| (MoveReason::Uneven, change))
}

fn towards_readers(topology: &Topology, log: &Subject<'_>, sources: &[NodeId]) -> Option<Move> {
    let copied = log.weight.saturating_sub(LOG_SEGMENT_BYTES);
    let least = HOT_BYTES.max(copied.saturating_mul(CLEAR_GAIN));
    let readers = topology.nodes.keys().map(|node| ((log.reads)(*node), *node));
    let moves = readers.filter(|(reads, _)| *reads >= least).filter_map(|(reads, to)| {
        let colder = sources.iter().filter(|from| (log.reads)(**from) <= reads / CLEAR_GAIN);
        let mut moves = colder.map(|from| Move { from: *from, to });
        Some((reads, moves.find(|change| topology.allows(log.members, *change, log.weight))?))
    });
    moves.max_by_key(|(reads, _)| *reads).map(|(_, change)| change)
}

#[cfg(test)]
mod tests {
    use net_placement::{Candidate, Load, Location};

    use super::*;

    const CAPACITY: u64 = 100 << 30;

    /// Nodes 0, 1 and so on, each with its zone and its number of empty logs.
    fn topology(nodes: &[(&str, u64)]) -> Topology {
        let node = |(id, (zone, logs)): (u64, &(&str, u64))| {
            let location = Location { zone: Some((*zone).to_owned()), machine: None };
            let used_bytes = logs * LOG_SEGMENT_BYTES;
            let load = Some(Load {
                used_bytes,
                free_bytes: CAPACITY - used_bytes,
                capacity_bytes: CAPACITY,
            });
            (NodeId(id), Candidate { location, load, ..Candidate::default() })
        };
        Topology { nodes: (0..).zip(nodes).map(node).collect() }
    }

    /// The move of an empty log, whose first member leads.
    fn decide(all: &Topology, members: &[u64], reads: &[u64]) -> Option<(MoveReason, u64, u64)> {
        let members: Vec<NodeId> = members.iter().copied().map(NodeId).collect();
        let reads = &|node: NodeId| reads.get(node.0 as usize).copied().unwrap_or(0);
        let leader = members[0];
        let weight = LOG_SEGMENT_BYTES;
        let log = Subject { key: b"x", members: &members, leader, weight, reads };
        improve(all, &log).map(|(why, change)| (why, change.from.0, change.to.0))
    }

    #[test]
    fn zones_count_before_readers() {
        let all = topology(&[("a", 1), ("a", 2), ("b", 1), ("c", 1)]);
        assert_eq!(decide(&all, &[0, 1, 2], &[]), Some((MoveReason::Crowded, 1, 3)));
        assert_eq!(decide(&all, &[0, 2, 3], &[]), None);
        assert_eq!(decide(&all, &[0, 2, 3], &[0, HOT_BYTES]), Some((MoveReason::Readers, 0, 1)));
        assert_eq!(decide(&all, &[0, 2, 3], &[HOT_BYTES, HOT_BYTES + 9]), None, "no clear gain");
    }

    #[test]
    fn readers_get_the_coldest_follower_and_keep_it() {
        let all = topology(&[("a", 1), ("a", 1), ("a", 1), ("a", 50)]);
        let reads = [0, WARM_BYTES, 0, HOT_BYTES];
        assert_eq!(decide(&all, &[0, 1, 2], &reads), Some((MoveReason::Readers, 2, 3)));
        assert_eq!(decide(&all, &[0, 1, 3], &[0, 0, 0, WARM_BYTES]), None);
        assert_eq!(decide(&all, &[0, 1, 3], &[]), Some((MoveReason::Uneven, 3, 2)));
    }

    #[test]
    fn a_new_node_gets_its_share_and_no_replica_moves_twice() {
        let mut all = topology(&[("a", 100), ("a", 100), ("a", 100), ("a", 0)]);
        let mut logs = vec![[0, 1, 2]; 100];
        for log in &mut logs {
            if let Some((_, from, to)) = decide(&all, log, &[]) {
                log[from as usize] = to;
                all.note_removed(NodeId(from), LOG_SEGMENT_BYTES);
                all.note_added(NodeId(to), LOG_SEGMENT_BYTES);
            }
        }
        assert!((65..=75).contains(&logs.iter().filter(|log| log.contains(&3)).count()));
        assert!(logs.iter().all(|log| decide(&all, log, &[]).is_none()));
    }
}
