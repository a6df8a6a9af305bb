//! Limits of daemons.

use net_redex::limits::MAX_LOG_EVENT_BYTES;
use net_wasm::limits::{MAX_WASM_CALL_BYTES, MAX_WASM_DATA_BYTES};

/// Maximum size of a daemon's state in bytes. A node has two of them in memory while it saves one.
pub const MAX_DAEMON_STATE_BYTES: usize = MAX_WASM_CALL_BYTES;

// An event of a log fits, with what tells a module whose it is.
const _: () = assert!(MAX_LOG_EVENT_BYTES + 1_024 <= MAX_WASM_DATA_BYTES);

/// Maximum total size in bytes of all outputs of an event. They must fit into one record of the history.
pub const MAX_EVENT_OUTPUT_BYTES: usize = 3 << 20;
/// Maximum number of ancestors per fork. Each saved state repeats their proofs, at about 300 bytes each.
pub const MAX_ANCESTORS: usize = 16;
/// Maximum number of skipped events that a daemon remembers. Its host saves the state behind each, so only the
/// last few matter.
pub const MAX_SKIPS: usize = 64;
/// Maximum number of daemons that a node lists in one report, at about 200 bytes each. The others count, and
/// move later.
pub const MAX_REPORTED_DAEMONS: usize = 1_024;
/// Maximum number of entries of a node's avoid list, and distant nodes in its report.
pub const MAX_REPORTED_NODES: usize = 256;
/// Maximum number of inputs of a daemon whose distance counts for its placement.
pub const MAX_WEIGHED_INPUTS: usize = 4;
/// Maximum number of nodes that each node pings to learn whether it is slow.
pub const MAX_LANDMARKS: usize = 7;

/// Maximum number of attachments of clients to one node. A client has one for each of its kinds.
pub const MAX_ATTACHED_CLIENTS: usize = 1_024;
/// Maximum number of different kinds that they offer. The node announces each kind.
pub const MAX_REMOTE_KINDS: usize = 64;
/// Bytes of events in one call of such a client, beyond one event.
pub const MAX_REMOTE_STEP_BYTES: usize = 4 << 20;
/// Maximum size in bytes of its answer, which is one message. So this limits its state too.
pub const MAX_REMOTE_ANSWER_BYTES: usize = 15 << 20;
/// Maximum time of such a call, which holds a thread of the node. Clients have shorter timeouts.
pub const MAX_REMOTE_CALL_TIME: std::time::Duration = std::time::Duration::from_secs(3_600);
