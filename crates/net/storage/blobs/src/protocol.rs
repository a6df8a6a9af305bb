//! The RPC messages for blobs. All methods belong to typed services of the mesh.
//!
//! Values are MessagePack, in which structs have the names of their fields. A new field needs
//! `#[serde(default, skip_serializing_if = ..)]`, so that nodes of different versions understand each other;
//! anything else needs a new method. Tests pin the messages.

use std::collections::BTreeMap;

use bytes::Bytes;
use net_node::NodeId;
use serde::{Deserialize, Serialize};

use crate::layout::{Holder, Layout, margin};
use crate::record::Record;
use crate::{BlobError, BlobHash, Policy, Pressure, ScrubStatus, Shard};

/// The service of nodes that store things for the mesh, by which others find them.
pub(crate) const STORAGE: &str = "net.storage";
/// Its method that stores a copy of a blob. Nodes that offer `blobs` instead do not know these messages.
pub(crate) const HOLD: &str = "hold-blob";
/// The service that answers all else. Only nodes that know this one call it.
pub(crate) const BLOBS: &str = "net.blobs";

/// Records in one answer.
pub(crate) const PAGE: usize = 256;

/// An answer.
pub(crate) type BlobResult<T> = Result<T, BlobError>;

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Store a piece.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Put {
    pub(crate) is_node: bool,
    pub(crate) bytes: Bytes,
    /// The team that the piece counts for. If the caller has a team, it gets a part of that team's quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) team: Option<String>,
}

/// Send a piece of a blob.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Get {
    pub(crate) blob: BlobHash,
    pub(crate) piece: BlobHash,
    /// Whether the node is to get it from others if it does not have it.
    pub(crate) is_routed: bool,
    /// The shard to send in place of a piece of data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) shard: Option<Shard>,
}

/// What a node has of a blob: a shard, or else whole pieces.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Holding {
    pub(crate) shard: Option<Shard>,
}

impl Holding {
    pub(crate) fn is_valid(&self) -> bool {
        self.shard.is_none_or(|shard| shard.check().is_ok())
    }
}

/// Give a copy or a shard up.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Leave {
    /// The blob with all names that the caller knows.
    pub(crate) record: Record,
    /// What must be complete afterwards.
    pub(crate) layout: Layout,
    /// Node ids of the holders.
    pub(crate) others: Vec<u64>,
    /// The shard to keep instead. The node has its pieces already.
    pub(crate) into: Option<Shard>,
}

/// Set or remove the policy of a prefix.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SetPolicy {
    pub(crate) prefix: String,
    pub(crate) policy: Option<Policy>,
    /// Whether the nodes may be too few for it yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_eventual: bool,
}

/// Keep a blob by a name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Keep {
    pub(crate) blob: BlobHash,
    pub(crate) name: String,
    /// Nodes that are to store it; 0 for three, or all if there are fewer.
    pub(crate) replicas: usize,
    /// Whether the caller stores the blob for a system, and so means a reserved name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_for_system: bool,
    /// Whether the nodes may be fewer than `replicas` yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_eventual: bool,
    /// The team that copies count for, as in [`Put`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) team: Option<String>,
}

/// An upload begins, continues or ends.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Upload {
    /// A random number of the sender.
    pub(crate) id: u64,
    pub(crate) is_over: bool,
}

/// Store a copy of a blob.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StoreCopy {
    pub(crate) record: Record,
    /// Node ids of the nodes with a whole copy.
    pub(crate) from: Vec<u64>,
    /// Whether also a node that is almost full is to do it.
    pub(crate) is_urgent: bool,
    /// Whether no copy is missing. The node then checks the pieces that it has, and copies slowly.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_move: bool,
    /// The bytes of a copy that may as well stay on its old node. The new node judges its free space itself,
    /// since several nodes may choose it between two surveys.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) optional_bytes: Option<u64>,
}

/// How far a node is with a copy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Bytes that were copied since the last step. Also a sign that the node still works.
    Copied(u64),
    /// The end: node ids of the nodes that store the blob.
    Held(Vec<u64>),
}

/// Release a blob.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Release {
    pub(crate) blob: BlobHash,
    /// The name to release, or all.
    pub(crate) name: Option<String>,
    /// Only names that were given before this time, Unix milliseconds.
    pub(crate) before_ms: Option<u64>,
    /// When, Unix milliseconds.
    pub(crate) now_ms: u64,
}

/// Remove what nothing keeps.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Collect {
    /// Pieces that were stored in the last milliseconds stay: they may belong to a blob that is being sent.
    pub(crate) age_ms: u64,
    /// Whether only to count.
    pub(crate) is_dry: bool,
}

/// What a collection removed, or would remove.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Collected {
    /// Pieces.
    pub pieces: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// What a node stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Blobs that it keeps.
    pub blobs: u64,
    /// Bytes of their pieces or shards on the disk, after compression. Pieces that blobs share count for each.
    pub bytes: u64,
    /// The sizes of these blobs before compression. A shard counts its part, and a cold blob nothing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub plain_bytes: u64,
    /// Bytes that are free for blobs.
    pub free_bytes: u64,
    /// Bytes of its disk, or of the part that blobs may use.
    pub disk_bytes: u64,
    /// How full that is.
    pub pressure: Pressure,
    /// Copies and shards that it has given up since it started.
    pub moved_blobs: u64,
    /// Their bytes.
    pub moved_bytes: u64,
    /// Blobs that it is moving or encoding, or is about to.
    #[serde(default, skip_serializing_if = "is_default")]
    pub moving_blobs: u64,
    /// Bytes of all its pieces on the disk, also of those that wait for a collection.
    #[serde(default, skip_serializing_if = "is_default")]
    pub piece_bytes: u64,
    /// Bytes of the pieces that it has read from other nodes and caches.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cache_bytes: u64,
    /// Copies and shards that are missing of the blobs that this node repairs, as of its last look. Each blob
    /// counts on one node. `None` if nodes have come or gone since a look that found none missing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub missing_copies: Option<u64>,
    /// Whether it may end soon, so that it gets copies only if no other node can.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_passing: bool,
    /// A digest of the policies that it knows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub policies: u64,
    /// Whether some team has used its disk quota, or was refused in the last two hours.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_full_quota: bool,
    /// Blobs whose copy on this node is damaged, and not repaired yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub damaged_blobs: u64,
    /// Whether it cannot use the cold tier, so that its scrub cannot check cold blobs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_cold_fault: bool,
    /// Its scrub.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scrub: ScrubStatus,
}

/// A blob that is kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobInfo {
    /// Its hash.
    pub hash: BlobHash,
    /// Bytes of its data.
    pub bytes: u64,
    /// Whether it is a folder.
    pub is_folder: bool,
    /// The names that keep it, each with the number of nodes that are to store the blob.
    pub names: BTreeMap<String, usize>,
    /// Node ids of the nodes that have a sound copy or shard, as far as they know.
    pub nodes: Vec<u64>,
    /// The shards of those nodes that have no whole copy, by node id.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shards: Vec<(u64, Shard)>,
    /// Node ids of the nodes whose copy is damaged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damaged: Vec<u64>,
    /// When each name was last given, Unix milliseconds.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub named_ms: BTreeMap<String, u64>,
    /// The team that has stored it, if a quota limits that team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// The location of its data, if a holder has it in the cold tier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cold: Option<String>,
}

impl BlobInfo {
    /// The nodes that have stored the blob.
    pub fn holders(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().copied().map(NodeId)
    }

    /// Whether these nodes have a copy, or enough shards.
    pub fn is_readable(&self) -> bool {
        let shard = |node: NodeId| self.shards.iter().find(|(id, _)| *id == node.0).map(|it| it.1);
        let holders = self.holders().map(|node| Holder { node, shard: shard(node) });
        margin(&holders.collect::<Vec<_>>()).is_some()
    }
}

/// Blobs of all nodes, a part of them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Listed {
    pub(crate) blobs: Vec<BlobInfo>,
    /// Where the next part begins, if there is one.
    pub(crate) next: Option<BlobHash>,
    /// Node ids of those that do not answer.
    pub(crate) silent: Vec<u64>,
}

/// What each node answers, by node id.
pub(crate) type NodeResults<T> = Vec<(u64, BlobResult<T>)>;
