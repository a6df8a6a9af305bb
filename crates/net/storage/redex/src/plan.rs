//! Decides which nodes should hold the replicas of a log. A pure function of this node's view of the other
//! nodes.
//!
//! Invariants:
//! - A log loses a replica only if no node can replace a removed node.
//! - A growing log keeps an odd number of replicas, unless a cluster needs an even number for its fault
//!   tolerance.
//! - No replica is replaced while a third of the nodes is offline, because the network may be at fault.

use std::collections::BTreeMap;
use std::time::Duration;

use net_node::NodeId;
use net_placement::Topology;

/// The known state of a storage node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    /// It is there, and meant to stay.
    Steady,
    /// It is there, and may end soon.
    Passing,
    /// It keeps what it has, and gets nothing new. It may be away for a maintenance.
    Cordoned,
    /// It was not heard for so long.
    Gone(Duration),
    /// It does not belong to the others any more, or is being removed.
    Removed,
}

/// What to do about the replicas of something.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Plan {
    /// All is well, or nothing better can be had.
    Keep,
    /// These nodes are to have the replicas.
    Move(Vec<NodeId>),
    /// Replicas are missing, and it is too early or unsafe to replace them.
    Wait,
}

/// Decides for something that is ranked by `key`, has replicas on `members` and is to have `wanted`.
/// `grace_period` is the time after which a node counts as lost. Nodes that are `joining` already come first,
/// so that a change of the loads does not begin a copy again.
pub(crate) fn plan(
    key: &[u8],
    (members, joining): (&[NodeId], &[NodeId]),
    (wanted, may_be_even): (usize, bool),
    (nodes, topology): (&BTreeMap<NodeId, Presence>, &Topology),
    grace_period: Duration,
) -> Plan {
    let silence = |id: &NodeId| match nodes.get(id) {
        Some(Presence::Removed) => Some(Duration::MAX),
        Some(Presence::Gone(time)) => Some(*time),
        Some(Presence::Steady | Presence::Passing | Presence::Cordoned) => None,
        None => Some(Duration::ZERO),
    };
    let belonging = nodes.values().filter(|node| **node != Presence::Removed);
    let gone = belonging.clone().filter(|node| matches!(node, Presence::Gone(_))).count();
    let (lost, kept): (Vec<NodeId>, Vec<NodeId>) = members
        .iter()
        .copied()
        .partition(|id| silence(id).is_some_and(|time| time >= grace_period));
    let is_missing = members.iter().any(|id| silence(id).is_some());
    let is_transient = |id: &NodeId| nodes.get(id) == Some(&Presence::Passing);
    if lost.is_empty() && members.len() >= wanted && !members.iter().any(is_transient) {
        return if is_missing { Plan::Wait } else { Plan::Keep };
    }
    if !lost.is_empty() && gone * 3 >= belonging.count() {
        return Plan::Wait;
    }
    let is_fresh = |id| nodes.get(&id) == Some(&Presence::Steady) && !members.contains(&id);
    // Nodes that may end soon keep it only if there are no others.
    let (passing, mut best): (Vec<NodeId>, Vec<NodeId>) = kept.into_iter().partition(is_transient);
    best.extend(joining.iter().filter(|id| is_fresh(**id)));
    while best.len() < wanted.max(members.len())
        && let Some(next) = topology.next(key, &best, is_fresh)
    {
        best.push(next);
    }
    best.extend(passing);
    let mut size = wanted.max(members.len()).min(best.len());
    if !may_be_even && size > members.len() && size < wanted && size.is_multiple_of(2) {
        size -= 1;
    }
    best.truncate(size);
    if size < members.len() {
        // A node that was removed never answers again, so the log is no safer with it.
        let is_final = lost.iter().all(|id| nodes.get(id) == Some(&Presence::Removed));
        return if is_final && size > 0 { Plan::Move(best) } else { Plan::Wait };
    }
    if !best.iter().all(|id| members.contains(id)) {
        Plan::Move(best)
    } else if is_missing {
        Plan::Wait
    } else {
        Plan::Keep
    }
}

#[cfg(test)]
mod tests {
    use net_placement::{Candidate, Location};

    use super::*;

    const REPLACE_AFTER: Duration = Duration::from_secs(600);

    fn decide(members: &[u64], wanted: usize, nodes: &[(u64, Presence)]) -> Plan {
        decide_with(members, &[], wanted, nodes)
    }

    /// Nodes 1 to 9 are in one zone, 10 to 19 in the next, and so on.
    fn decide_with(
        members: &[u64],
        joining: &[u64],
        wanted: usize,
        nodes: &[(u64, Presence)],
    ) -> Plan {
        let [members, joining] =
            [members, joining].map(|ids| ids.iter().copied().map(NodeId).collect::<Vec<_>>());
        let candidate = |(id, _): &(u64, Presence)| {
            let location = Location { zone: Some((id / 10).to_string()), machine: None };
            (NodeId(*id), Candidate { location, ..Candidate::default() })
        };
        let topology = Topology { nodes: nodes.iter().map(candidate).collect() };
        let nodes = nodes.iter().map(|(id, presence)| (NodeId(*id), *presence)).collect();
        match plan(b"x", (&members, &joining), (wanted, false), (&nodes, &topology), REPLACE_AFTER)
        {
            Plan::Move(mut to) => {
                to.sort();
                Plan::Move(to)
            }
            plan => plan,
        }
    }

    fn moved(to: &[u64]) -> Plan {
        Plan::Move(to.iter().copied().map(NodeId).collect())
    }

    #[test]
    fn a_log_grows_when_nodes_come_that_stay() {
        use Presence::{Passing, Steady};
        assert_eq!(decide(&[1], 3, &[(1, Steady)]), Plan::Keep);
        assert_eq!(decide(&[1], 3, &[(1, Steady), (2, Steady)]), Plan::Keep);
        assert_eq!(decide(&[1], 3, &[(1, Steady), (2, Steady), (3, Passing)]), Plan::Keep);
        assert_eq!(decide(&[3], 3, &[(1, Steady), (3, Passing)]), moved(&[1]));
        assert_eq!(decide(&[1], 3, &[(1, Passing), (2, Steady), (3, Steady)]), moved(&[1, 2, 3]));
        assert_eq!(decide(&[1, 2], 3, &[(1, Steady), (2, Steady), (3, Steady)]), moved(&[1, 2, 3]));
        let four = [(1, Steady), (2, Steady), (3, Steady), (4, Steady)];
        assert_eq!(decide(&[1, 2, 3], 5, &four), Plan::Keep);
    }

    #[test]
    fn a_lost_node_is_replaced_unless_many_are_gone() {
        use Presence::{Gone, Steady};
        let lately = Gone(REPLACE_AFTER / 2);
        let long_ago = Gone(REPLACE_AFTER);
        let with = |three| [(1, Steady), (2, Steady), (3, three), (4, Steady)];
        assert_eq!(decide(&[1, 2, 3], 3, &with(lately)), Plan::Wait);
        assert_eq!(decide(&[1, 2, 3], 3, &with(long_ago)), moved(&[1, 2, 4]));
        assert_eq!(decide(&[1, 2, 3], 3, &with(long_ago)[..3]), Plan::Wait, "no other node");
        let many = [(1, Steady), (2, Steady), (3, long_ago), (4, Steady), (5, lately)];
        assert_eq!(decide(&[1, 2, 3], 3, &many), Plan::Wait, "two of five are gone");
        assert_eq!(decide(&[1, 2, 3], 3, &with(Steady)), Plan::Keep);
    }

    #[test]
    fn new_replicas_go_to_other_zones_unless_a_copy_has_begun() {
        let mut nodes = [1, 2, 3, 4, 10, 20, 21].map(|id| (id, Presence::Steady));
        assert_eq!(decide(&[1], 3, &nodes[..6]), moved(&[1, 10, 20]));
        nodes[5].1 = Presence::Gone(REPLACE_AFTER);
        assert_eq!(decide(&[1, 10, 20], 3, &nodes), moved(&[1, 10, 21]));
        assert_eq!(decide_with(&[1, 10, 20], &[2], 3, &nodes), moved(&[1, 2, 10]));
    }

    #[test]
    fn a_cordoned_node_keeps_what_it_has_and_gets_nothing() {
        use Presence::{Cordoned, Gone, Steady};
        let with = |three| [(1, Steady), (2, Steady), (3, Cordoned), (4, three)];
        assert_eq!(decide(&[1, 2, 3], 3, &with(Steady)), Plan::Keep);
        assert_eq!(decide(&[1, 2], 3, &with(Steady)), moved(&[1, 2, 4]));
        assert_eq!(decide(&[1, 2], 3, &with(Steady)[..3]), Plan::Keep);
        assert_eq!(decide(&[1, 2, 4], 3, &with(Gone(REPLACE_AFTER))), Plan::Wait, "no other node");
    }

    #[test]
    fn a_node_that_was_removed_is_replaced_at_once() {
        use Presence::{Gone, Removed, Steady};
        let nodes = [(1, Steady), (2, Steady), (3, Removed), (4, Steady)];
        assert_eq!(decide(&[1, 2, 3], 3, &nodes), moved(&[1, 2, 4]));
        assert_eq!(decide(&[1, 2, 3], 3, &nodes[..3]), moved(&[1, 2]), "no other node");
        assert_eq!(decide(&[3], 3, &nodes[2..3]), Plan::Wait, "no node at all");
        let nodes = [(1, Removed), (2, Removed), (3, Steady), (4, Steady), (5, Steady)];
        assert_eq!(decide(&[1, 2, 3], 3, &nodes), moved(&[3, 4, 5]), "they are no failure");
        let nodes = [(1, Removed), (2, Gone(REPLACE_AFTER / 2)), (3, Steady), (4, Steady)];
        assert_eq!(decide(&[1, 2, 3], 3, &nodes), Plan::Wait, "one of three is gone");
    }
}
