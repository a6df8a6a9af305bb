//! Limits of calls.

use net_types::limits::{MAX_IN_FLIGHT_PER_CALLER, MAX_PEER_WINDOW_BYTES, MAX_UNARY_BODY_BYTES};

/// Maximum size of a service name in bytes.
pub const MAX_SERVICE_NAME_BYTES: usize = 96;
/// Maximum number of calls a node has open as caller; about 200 bytes each.
pub const MAX_PENDING_CALLS: usize = 65_536;
/// Maximum number of calls of one caller that a node has taken and not answered; about 300 bytes each. Those
/// above [`MAX_IN_FLIGHT_PER_CALLER`] wait for others to be answered at once.
pub const MAX_OPEN_PER_CALLER: usize = 16_384;
/// Maximum number of bytes of requests that a node works on for all callers; further calls are refused before
/// their handlers run.
pub const MAX_WORKING_BYTES: usize = 1 << 30;
/// Bytes that must stay free for each byte that the caller of a request has taken: alone it gets a
/// quarter of all, and with others so much less that further callers find some.
pub const FREE_BYTES_PER_BYTE: usize = 3;
/// Maximum number of services per node.
pub const MAX_SERVICES: usize = 1_024;
/// Window of the streams that carry unary calls: two bodies of 1 MiB and their acknowledgements.
pub const RPC_STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// Maximum number of calls of a node to itself that wait for its next turn; those beyond are refused.
pub const MAX_WAITING_OWN_CALLS: usize = 64;
/// Maximum total size in bytes of the replies that wait for the callers of all sessions to take others first.
/// Beyond it the session with the most is closed.
pub const MAX_WAITING_REPLY_BYTES: usize = 512 << 20;
/// Waiting replies of one session from which on its calls are refused. Those that are worked on may
/// add to them.
pub const REFUSE_CALLS_ABOVE_REPLY_BYTES: usize = 16 << 20;

const _: () = assert!(MAX_UNARY_BODY_BYTES < MAX_WORKING_BYTES / (1 + FREE_BYTES_PER_BYTE));

/// Chunks of a request that may be under way, and of a response unless its caller names another number. Their
/// bytes are bounded by the window of the call's stream, so this only holds back who sends many short ones.
pub const CALL_WINDOW_CHUNKS: u32 = 1_024;
/// Window of the stream of a call with streamed requests or responses, at its start. A window that limits its
/// call grows.
pub const CALL_STREAM_WINDOW_BYTES: u32 = 128 << 10;
/// Bytes of chunks that a node sends itself and has not taken, for each side of a call. One chunk may be above
/// it.
pub const OWN_CALL_WINDOW_BYTES: usize = 1 << 20;
/// Bytes of short chunks that pass between an application and its node at a time. The last of them may be
/// longer.
pub const CALL_BATCH_BYTES: usize = 64 << 10;
/// Maximum number of calls of one session that are remembered because their cancel came before them; 100 bytes
/// each. Of more that come late, the first begin all the same.
pub const MAX_EARLY_CANCELS: usize = 1_024;

// A caller may have all of its calls as streams, and others beside them.
const _: () = assert!(
    MAX_IN_FLIGHT_PER_CALLER * CALL_STREAM_WINDOW_BYTES as usize <= MAX_PEER_WINDOW_BYTES / 2
);
