//! Which nodes can run a daemon, and why none can.

use std::collections::BTreeMap;

use net_node::caps::Predicate;
use net_node::{NodeId, sort_by_rank};

use crate::group::group_of;
use crate::node::{NATIVE, NodeWorld, native};
use crate::protocol::{HOSTS, NodeCapacity, TAKES};
use crate::record::Spec;

/// Daemons that a node may have more than another one before it is worse, if it has the events.
const NEARER: u64 = 4;

/// Sorts nodes that can run a daemon, the best first: nodes with fewer replicas of its group on their machine
/// and on themselves, then nodes with fewer daemons. Nodes that store the events have some daemons more, since
/// they need no network to read them. `rooms` has nothing of nodes that did not say what room they have.
pub(crate) fn order(
    daemon: &str,
    rooms: Vec<(NodeId, Option<NodeCapacity>)>,
    holders: &[NodeId],
    machine_of: impl Fn(NodeId) -> Option<String>,
) -> Vec<NodeId> {
    let machine = |node: NodeId| machine_of(node).ok_or(node);
    let mut siblings = BTreeMap::new();
    for (node, room) in &rooms {
        *siblings.entry(machine(*node)).or_insert(0) += room.map_or(0, |room| room.siblings);
    }
    let (group, index) = group_of(daemon);
    let mut ranks: Vec<NodeId> = rooms.iter().map(|(node, _)| *node).collect();
    sort_by_rank(&mut ranks, group.as_bytes());
    // Replicas that look for a place at the same time find different ones, on one machine after the other.
    let mut seen = BTreeMap::new();
    ranks.sort_by_cached_key(|node| {
        *seen.entry(machine(*node)).and_modify(|count| *count += 1).or_insert(0)
    });
    let first = index as usize % ranks.len().max(1);
    ranks.rotate_left(first);
    let rank = |node: &NodeId| ranks.iter().position(|ranked| ranked == node);
    let mut places: Vec<_> = rooms
        .into_iter()
        .map(|(node, room)| {
            let load = room.map(|room| (room.siblings, room.daemons / NEARER));
            let is_far = u64::from(!holders.contains(&node));
            let key = load.map_or((u64::MAX, 0, 0), |(own, daemons)| {
                (siblings[&machine(node)], own, daemons + is_far)
            });
            // How far a node has the state decides between standbys.
            (std::cmp::Reverse(room.and_then(|room| room.done)), key, rank(&node), node)
        })
        .collect();
    places.sort_unstable();
    places.into_iter().map(|(.., node)| node).collect()
}

impl NodeWorld {
    /// Nodes that have what runs a program.
    fn takers(&self, program: &str) -> Vec<NodeId> {
        let takes = match program.strip_prefix(NATIVE) {
            Some(kind) => native(kind),
            None => TAKES.to_owned(),
        };
        let mut nodes = self.node.providers(&format!("{HOSTS}.{takes}")).to_vec();
        nodes.retain(|node| self.logs.is_shared_with(*node));
        nodes
    }

    fn matching(&self, requires: &Predicate) -> Vec<NodeId> {
        self.node.find(requires).into_iter().map(|(node, _)| node).collect()
    }

    /// Nodes that can run a daemon now.
    pub(crate) fn able(&self, spec: &Spec) -> Vec<NodeId> {
        let mut nodes = self.takers(&spec.program);
        if !spec.requires.is_empty() {
            let Ok(requires) = spec.requires.parse() else { return Vec::new() };
            let matching = self.matching(&requires);
            nodes.retain(|node| matching.contains(node));
        }
        nodes
    }

    /// Why no node can run a daemon, if that is so.
    pub(crate) fn why_none(&self, spec: &Spec) -> Option<String> {
        if !self.able(spec).is_empty() {
            return None;
        }
        let takers = self.takers(&spec.program);
        let requires = spec.requires.parse::<Predicate>().ok().filter(|_| !takers.is_empty());
        let Some(requires) = requires else {
            return Some(match spec.program.strip_prefix(NATIVE) {
                Some(kind) => format!("no node has daemons of the type {kind:?}"),
                None => {
                    "no node runs WebAssembly modules. Build one with the feature `wasm`".to_owned()
                }
            });
        };
        let is_met =
            |part: &Predicate| self.matching(part).iter().any(|node| takers.contains(node));
        Some(unmet(&spec.requires, &requires, is_met))
    }
}

/// Says which requirements no node meets.
fn unmet(text: &str, requires: &Predicate, is_met: impl Fn(&Predicate) -> bool) -> String {
    let parts = match requires {
        Predicate::All(parts) => &parts[..],
        _ => &[],
    };
    let unmet: Vec<String> =
        parts.iter().filter(|part| !is_met(part)).map(|part| format!("`{part}`")).collect();
    let which = match unmet.is_empty() {
        true => format!("`{text}`"),
        false => unmet.join(" or "),
    };
    format!(
        "no node that runs daemons meets the requirement {which}. Change --require, or start a node that has this"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_spread_and_full_nodes_come_last() {
        let room = |daemons, siblings| Some(NodeCapacity { daemons, siblings, done: None });
        let nodes = || (1..=5).map(NodeId);
        let empty: Vec<_> = nodes().map(|node| (node, room(0, 0))).collect();
        let first = |name: &str| order(name, empty.clone(), &[], |_| None)[0];
        let found: std::collections::BTreeSet<NodeId> =
            ["resize", "resize/1", "resize/2", "resize/3", "resize/4"].map(first).into();
        assert_eq!(found.len(), 5);
        let rooms = vec![
            (NodeId(1), room(2, 1)),
            (NodeId(2), None),
            (NodeId(3), room(20, 0)),
            (NodeId(4), room(3, 0)),
            (NodeId(5), room(1, 0)),
        ];
        assert_eq!(
            order("resize/1", rooms.clone(), &[NodeId(4)], |_| None),
            [4, 5, 3, 1, 2].map(NodeId)
        );
        // Nodes 1 to 4 share a machine.
        let machine = |node: NodeId| Some((node.0 / 5).to_string());
        assert_eq!(order("resize/1", rooms, &[NodeId(4)], machine)[0], NodeId(5));
        let first_two =
            ["resize", "resize/1"].map(|name| order(name, empty.clone(), &[], machine)[0]);
        assert!(first_two.contains(&NodeId(5)));
    }

    #[test]
    fn the_requirement_that_no_node_meets_is_named() {
        let text = |requires: &str, met: &[&str]| {
            let is_met = |part: &Predicate| met.contains(&part.to_string().as_str());
            unmet(requires, &requires.parse().unwrap(), is_met)
        };
        assert!(text("region:mars", &[]).contains("requirement `region:mars`."));
        let both = "region:eu and zone:b";
        assert!(text(both, &["region = eu"]).contains("requirement `zone = b`."));
        assert!(
            text(both, &["region = eu", "zone = b"])
                .contains("requirement `region:eu and zone:b`.")
        );
    }
}
