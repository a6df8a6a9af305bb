//! Access control for blobs: decides which requests of other nodes this node accepts.

use std::sync::Arc;

use net_node::NodeId;

/// The rights of a node to this node's blobs. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// Nothing.
    Nothing,
    /// Read blobs whose hash it knows.
    Read,
    /// Store blobs.
    Write,
    /// List and release the blobs of others.
    Manage,
    /// Store copies for this node, and be asked by it.
    Member,
}

/// Tells all members.
pub type Members = Arc<dyn Fn() -> Vec<NodeId> + Send + Sync>;
/// Says what a node may do.
pub type Admission = Arc<dyn Fn(NodeId) -> Access + Send + Sync>;
/// Says whether a name belongs to a system of the members, which gives and releases it.
pub type Reserved = Arc<dyn Fn(&str) -> bool + Send + Sync>;
