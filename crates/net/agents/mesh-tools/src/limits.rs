//! Limits of tools on the mesh.

use core::time::Duration;

/// Time between two checks of what tools the nodes of a mesh offer; without a change it costs microseconds.
pub const MESH_TOOLS_INTERVAL: Duration = Duration::from_secs(1);
/// Time for a node to tell all its tools.
pub const MESH_TOOLS_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for which the first list of a mesh's tools waits for nodes that are slow. It has their tools later.
pub const MESH_TOOLS_FIRST_LIST_WAIT: Duration = Duration::from_secs(3);
/// Maximum number of nodes that are asked for their tools at the same time; a part of an answer has up to
/// 16 MiB.
pub const MAX_MESH_TOOLS_ASKED: usize = 32;
/// Bytes of descriptors in one such part, unless the first one has more.
pub const TOOL_PAGE_BYTES: usize = 1 << 20;
/// Maximum number of bytes of descriptors that are kept of one node: about 8,000 tools. The rest is left out.
pub const MAX_NODE_TOOLS_BYTES: usize = 4 << 20;
/// Maximum size in bytes of the descriptors that are kept for all nodes of a mesh. Further nodes are left out
/// until there is capacity.
pub const MAX_MESH_TOOLS_BYTES: usize = 256 << 20;
