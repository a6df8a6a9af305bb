//! The Merkle tree of a blob. Each node lists its children, data pieces or other nodes, in byte order.
//!
//! Invariants: the same content has the same tree; a node is no larger than a piece, so the depth grows with
//! the logarithm of the size; a blob with one piece has no node.

use net_wire::schema::Wire;
use net_wire::{DecodeError, numbers, record};

use crate::BlobHash;
use crate::limits::MAX_BLOB_CHILDREN;

numbers! {
    /// The kind of a node's children.
    pub enum NodeKind {
        /// The bytes of a blob, one after the other.
        Data = 1 as "data",
        /// Two children: a list of files, and their contents one after the other.
        Folder = 2 as "folder",
    }
}

record! {
    /// A part of a blob: a piece of data, or a node with all that is below it.
    #[derive(Copy, serde::Serialize, serde::Deserialize)]
    pub struct Part {
        /// Its name.
        pub hash: BlobHash,
        /// Bytes of data below it.
        pub bytes: u64,
        /// Whether it is a node.
        pub is_node: bool,
    }

    /// A node of a tree.
    pub struct Node {
        /// What its children are.
        pub kind: NodeKind,
        /// In the order of their bytes.
        pub children: Vec<Part> [MAX_BLOB_CHILDREN],
    }
}

impl Node {
    /// Reads a node.
    pub(crate) fn decode(bytes: bytes::Bytes) -> Result<Self, DecodeError> {
        let node = Self::from_bytes(bytes)?;
        let total = node.children.iter().try_fold(0_u64, |sum, child| sum.checked_add(child.bytes));
        let is_folder = node.kind == NodeKind::Folder;
        let has_empty = !is_folder && node.children.iter().any(|child| child.bytes == 0);
        if total.is_none()
            || has_empty
            || node.children.is_empty()
            || (is_folder && node.children.len() != 2)
        {
            return Err(DecodeError::BadValue("node of a blob"));
        }
        Ok(node)
    }

    /// Bytes of data below it.
    pub(crate) fn bytes(&self) -> u64 {
        self.children.iter().map(|child| child.bytes).sum()
    }

    /// The node as a child, and its bytes.
    pub(crate) fn seal(self) -> (Part, bytes::Bytes) {
        let total = self.bytes();
        let bytes = self.to_bytes();
        (Part { hash: BlobHash::of(&bytes, true), bytes: total, is_node: true }, bytes)
    }
}

/// Builds the tree of a blob from its pieces. Memory is one node for each level.
#[derive(Default)]
pub(crate) struct Builder {
    levels: Vec<Vec<Part>>,
}

impl Builder {
    /// Adds the next piece. Returns nodes that are complete; they are to be stored.
    pub(crate) fn add(&mut self, child: Part) -> Vec<(Part, bytes::Bytes)> {
        let mut next = child;
        let mut complete = Vec::new();
        for level in 0.. {
            if self.levels.len() == level {
                self.levels.push(Vec::new());
            }
            self.levels[level].push(next);
            if self.levels[level].len() < MAX_BLOB_CHILDREN {
                break;
            }
            let children = std::mem::take(&mut self.levels[level]);
            let sealed = Node { kind: NodeKind::Data, children }.seal();
            next = sealed.0;
            complete.push(sealed);
        }
        complete
    }

    /// The root, and the last nodes to be stored. `None` if nothing was added.
    pub(crate) fn finish(self) -> (Option<Part>, Vec<(Part, bytes::Bytes)>) {
        let mut rest = None::<Part>;
        let mut complete = Vec::new();
        let top = self.levels.len();
        for (level, mut children) in self.levels.into_iter().enumerate() {
            children.extend(rest.take());
            rest = match children[..] {
                [] => None,
                // An only child needs no node above it, unless others follow there.
                [only] if level + 1 == top || only.is_node => Some(only),
                _ => {
                    let sealed = Node { kind: NodeKind::Data, children }.seal();
                    let child = sealed.0;
                    complete.push(sealed);
                    Some(child)
                }
            };
        }
        (rest, complete)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    fn leaves(child: Part, nodes: &HashMap<BlobHash, bytes::Bytes>, found: &mut Vec<Part>) {
        if !child.is_node {
            return found.push(child);
        }
        let node = Node::decode(nodes[&child.hash].clone()).unwrap();
        assert_eq!(node.bytes(), child.bytes);
        node.children.iter().for_each(|child| leaves(*child, nodes, found));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(20))]
        #[test]
        fn a_tree_has_all_pieces_in_order(
            count in prop_oneof![0..4_usize, MAX_BLOB_CHILDREN - 1..MAX_BLOB_CHILDREN + 3, 0..40_000_usize],
        ) {
            let piece = |number: usize| Part {
                hash: BlobHash::of(&number.to_le_bytes(), false),
                bytes: number as u64 + 1,
                is_node: false,
            };
            let mut builder = Builder::default();
            let mut nodes = HashMap::new();
            let mut store = |new: Vec<(Part, bytes::Bytes)>| {
                nodes.extend(new.into_iter().map(|(child, bytes)| (child.hash, bytes)));
            };
            (0..count).for_each(|number| store(builder.add(piece(number))));
            let (root, rest) = builder.finish();
            store(rest);
            let mut found = Vec::new();
            root.into_iter().for_each(|root| leaves(root, &nodes, &mut found));
            prop_assert_eq!(found, (0..count).map(piece).collect::<Vec<_>>());
        }
    }
}
