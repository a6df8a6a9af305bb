//! The decisions on small topologies.

use net_types::NodeId;

use super::*;

const GIB: u64 = 1 << 30;

/// Nodes 0, 1 and so on, each with its zone, its machine and its used GiB of 100.
fn topology(nodes: &[(&str, &str, u64)]) -> Topology {
    let node = |(id, (zone, machine, used)): (u64, &(&str, &str, u64))| {
        let location =
            Location { zone: Some((*zone).to_owned()), machine: Some((*machine).to_owned()) };
        let load = Load {
            used_bytes: used * GIB,
            free_bytes: (100 - used) * GIB,
            capacity_bytes: 100 * GIB,
        };
        (NodeId(id), Candidate { location, standing: Standing::Steady, load: Some(load) })
    };
    Topology { nodes: (0..).zip(nodes).map(node).collect() }
}

fn ids<const N: usize>(ids: [u64; N]) -> [NodeId; N] {
    ids.map(NodeId)
}

fn moved(from: u64, to: u64) -> Option<Move> {
    Some(Move { from: NodeId(from), to: NodeId(to) })
}

#[test]
fn zones_count_before_machines_and_machines_before_free_space() {
    let mut all = topology(&[("a", "1", 0), ("a", "1", 0), ("a", "2", 70), ("b", "3", 80)]);
    for key in 0..50_u8 {
        assert_eq!(all.complete(&[key], &ids([0]), 9), ids([0, 3, 2, 1]));
    }
    all.nodes.get_mut(&NodeId(3)).unwrap().standing = Standing::Full;
    all.nodes.get_mut(&NodeId(2)).unwrap().standing = Standing::Closed;
    assert_eq!(all.complete(b"", &ids([0]), 9), ids([0, 1, 3]));
}

#[test]
fn nodes_get_copies_in_proportion_to_their_free_space() {
    let all = topology(&[("a", "1", 25), ("a", "2", 75)]);
    let is_first = |key: &u32| all.next(&key.to_le_bytes(), &[], |_| true) == Some(NodeId(0));
    assert!((2_850..3_150).contains(&(0..4_000).filter(is_first).count()));
}

#[test]
fn equal_nodes_are_chosen_by_their_ranks() {
    let all = topology(&[("a", "1", 0); 5]);
    let mut ranked = ids([0, 1, 2, 3, 4]);
    sort_by_rank(&mut ranked, b"key");
    assert_eq!(all.complete(b"key", &[], 5), ranked);
}

#[test]
fn a_crowded_copy_moves_or_is_given_up_first() {
    let all = topology(&[("a", "1", 9), ("a", "2", 5), ("b", "3", 50), ("c", "4", 0)]);
    assert_eq!(all.spread(b"", &ids([0, 1, 2]), 1), moved(0, 3));
    assert_eq!(all.spread(b"", &ids([1, 2, 3]), 1), None);
    assert_eq!(all.spread(b"", &ids([0, 1, 2]), 90 * GIB), None, "it would fill the disk");
    let four = ids([0, 1, 2, 3]);
    assert_eq!(all.surplus(&four, &four, |_| 0), Some(NodeId(0)));
    assert_eq!(all.surplus(&four, &four, |node| u64::from(node.0 == 0)), Some(NodeId(1)));
}

#[test]
fn a_move_for_even_disks_needs_a_clear_gain_and_keeps_the_zones() {
    let all = topology(&[("a", "1", 50), ("b", "2", 50), ("b", "3", 0), ("a", "4", 40)]);
    let holders = ids([0, 1]);
    assert_eq!(all.balance(&holders, NodeId(1), GIB), moved(1, 2));
    assert_eq!(all.balance(&holders, NodeId(0), GIB), moved(0, 3));
    assert_eq!(all.balance(&holders, NodeId(0), 8 * GIB), None);
    assert!(all.is_overloaded(NodeId(3)) && !all.is_overloaded(NodeId(2)));
}
