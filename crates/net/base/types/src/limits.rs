//! Limits that several crates share. Each other limit is in `limits.rs` of the crate that enforces it.
//!
//! Invariants: no limit depends on a build feature; limits that depend on each other are tied by `const`
//! assertions, so that a change which breaks a relation does not compile.

use core::time::Duration;

/// Maximum number of addresses per peer; a dial tries them all at once, so this bounds packets per attempt.
pub const MAX_PEER_ADDRS: usize = 8;
/// Maximum number of peers in a mesh ticket; at 8 IPv6 addresses each the text stays under 6 KiB.
pub const MAX_TICKET_PEERS: usize = 16;
/// Authentication tag of both AEAD suites.
pub const TAG_BYTES: usize = 16;
/// Maximum size of a Net packet, header and tag included; with a routing header a datagram is 8,210 bytes.
pub const MAX_PACKET_BYTES: usize = 8_192;
/// Datagram size every path starts with: fits IPv6's 1,280-byte minimum MTU.
pub const BASE_DATAGRAM_BYTES: usize = 1_232;
/// Maximum size of a message; longer ones are an error, never truncated.
pub const MAX_MESSAGE_BYTES: usize = 16 << 20;
/// Maximum number of established sessions.
pub const MAX_SESSIONS: usize = 65_536;
/// Silence after which a session sends a heartbeat.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// Silence after which a session is closed.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(15);

const _: () = assert!(SESSION_TIMEOUT.as_millis() > 3 * HEARTBEAT_INTERVAL.as_millis());

/// Maximum number of streams the peer may have opened: one for each channel of `MAX_CHANNELS_PER_PEER`, and as
/// many others.
pub const MAX_PEER_STREAMS: usize = 2_048;
/// Maximum total size in bytes of the windows of all streams that the peer has opened: what it can make a
/// session hold of messages that are not read.
pub const MAX_PEER_WINDOW_BYTES: usize = 256 << 20;
/// Window of a stream before its OPEN block is read.
pub const DEFAULT_STREAM_WINDOW_BYTES: u32 = 64 << 10;
/// Maximum number of bytes queued for sending on one session before a send is refused.
pub const MAX_SESSION_QUEUE_BYTES: usize = 64 << 20;
/// What a message in memory costs beside its bytes. It counts in the window of its stream, so that a reader who
/// pauses holds no more than the window, however short the messages are.
pub const MESSAGE_OVERHEAD_BYTES: usize = 64;

const _: () =
    assert!(MAX_PEER_STREAMS * DEFAULT_STREAM_WINDOW_BYTES as usize <= MAX_PEER_WINDOW_BYTES);

/// Maximum number of bytes of keys and values in one command; it must fit one append to a follower with space
/// to spare.
pub const MAX_COMMAND_BYTES: usize = 8 << 20;

const _: () = assert!(MAX_COMMAND_BYTES + MAX_RPC_HEADERS_BYTES < MAX_UNARY_BODY_BYTES);

/// Maximum size in bytes of the body of a unary call or reply.
///
/// The client protocol of the cluster carries messages up to 16 MiB in one call, so the limit is
/// the transport's message minus space for the frame around the body.
pub const MAX_UNARY_BODY_BYTES: usize = MAX_MESSAGE_BYTES - RPC_FRAME_ALLOWANCE_BYTES;
/// Space for the frame, headers included, around a unary body.
pub const RPC_FRAME_ALLOWANCE_BYTES: usize = 32 << 10;
/// Maximum total size in bytes of all headers of a call.
pub const MAX_RPC_HEADERS_BYTES: usize = 16 << 10;
/// Maximum number of calls one service works on; about 2 KiB each if its handler waits.
pub const MAX_IN_FLIGHT_PER_SERVICE: usize = 32_768;
/// Free slots that a service must have for each open call of a caller: a few callers that take all that they
/// get keep no further one out.
pub const FREE_SLOTS_PER_CALL: usize = 8;
/// Maximum number of calls one caller has open at this node.
pub const MAX_IN_FLIGHT_PER_CALLER: usize = 1_024;
/// Deadline of a call that names none.
pub const DEFAULT_CALL_DEADLINE: Duration = Duration::from_secs(30);

/// Maximum size of one event in bytes. One that no packet holds travels alone, in parts.
pub const MAX_CHANNEL_EVENT_BYTES: usize = 1 << 20;

/// Maximum time that the first offer of a node waits for a part that takes long, such as the search for what
/// its machine has. Until then, others keep what the node said before it started again.
pub const MAX_OFFER_WAIT: Duration = Duration::from_secs(10);

/// Maximum number of bytes of what a node announces about one topic: what a machine with five models, twenty
/// tools and twenty services offers takes a quarter of that.
pub const MAX_ANNOUNCEMENT_BYTES: usize = 8 << 10;
/// Maximum difference between two machines' clocks that announcements tolerate.
pub const MAX_CLOCK_SKEW: Duration = Duration::from_secs(600);

/// Maximum size of a module in bytes. Compiling takes about 2 s of processor time for each MiB.
pub const MAX_WASM_MODULE_BYTES: usize = 50 << 20;
/// Maximum size in bytes of one message that a module logs; the rest is dropped.
pub const MAX_WASM_LOG_BYTES: usize = 8 << 10;
