//! An order of nodes for each name (rendezvous hashing, Thaler and Ravishankar 1998).

use core::cmp::Reverse;

use net_types::NodeId;

fn rank(node: NodeId, name: &[u8]) -> [u8; 32] {
    *blake3::Hasher::new().update(&node.0.to_le_bytes()).update(name).finalize().as_bytes()
}

/// Orders nodes by their rank for a name. All nodes of the mesh agree without asking each other, and the order
/// of two nodes does not depend on the others.
pub fn sort_by_rank(nodes: &mut [NodeId], name: &[u8]) {
    nodes.sort_by_cached_key(|node| Reverse(rank(*node, name)));
}

/// A node's draw for a name. The lowest draw wins, so each node wins in proportion to its weight (Schindelhauer
/// and Schomaker 2005). With equal weights this is the order of [`sort_by_rank`].
pub(crate) fn draw(node: NodeId, name: &[u8], weight: u64) -> f64 {
    let [a, b, c, d, e, f, ..] = rank(node, name);
    let uniform = (u64::from_be_bytes([0, 0, a, b, c, d, e, f]) + 1) as f64 / (1_u64 << 48) as f64;
    -uniform.ln() / weight.max(1) as f64
}
