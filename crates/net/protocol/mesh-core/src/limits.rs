//! Limits of handshakes, dials, relays and all sessions of a node.

use core::time::Duration;

use net_session::limits::{HANDSHAKE_TIMEOUT, MAX_HELD_BYTES, MAX_REASSEMBLY_BYTES};
use net_types::limits::{MAX_PEER_WINDOW_BYTES, MAX_SESSION_QUEUE_BYTES};

/// Maximum number of datagrams per socket call; larger batches are chunked.
pub const MAX_BATCH_SIZE: usize = 64;
/// First wait before an Init is repeated; attempt `n` waits `n` times this.
pub const HANDSHAKE_RETRY_STEP: Duration = Duration::from_millis(100);
/// Longest wait between two Inits.
pub const HANDSHAKE_RETRY_MAX: Duration = Duration::from_secs(5);
/// Maximum number of Inits from one source address that are processed per second without a cookie.
pub const HANDSHAKES_PER_SOURCE_PER_SEC: u32 = 10;
/// Maximum number of Inits from one source address that a cookie proved, per second: many nodes may share one,
/// and get their part though others there flood. It is half of what a node works on.
pub const HANDSHAKES_PER_PROVED_SOURCE_PER_SEC: u32 = 500;
/// Maximum number of Inits processed per second by a node without a cookie, and as many with one.
pub const HANDSHAKES_PER_NODE_PER_SEC: u32 = 1_000;
/// Maximum number of packets that a node passes on for each of its neighbours per second; each is up to a
/// microsecond of work.
pub const RELAYED_PACKETS_PER_SEC: u64 = 400_000;
/// Bytes of those.
pub const RELAYED_BYTES_PER_SEC: u64 = 1 << 30;
/// Time by which a neighbour may be ahead of that pace.
pub const RELAY_BURST: Duration = Duration::from_millis(20);
/// Maximum number of source addresses the pacer tracks; 40 bytes each.
pub const MAX_PACER_SOURCES: usize = 4_096;
/// Maximum number of sessions that answered an Init and wait for confirmation; about 4 KiB each. All that the
/// pace admits have a slot, so that a flood of them keeps no peer out.
pub const MAX_PROVISIONAL_SESSIONS: usize = 12_288;
/// How long a node waits for its own dial before it answers an Init of the same peer.
pub const HANDSHAKE_YIELD: Duration = Duration::from_millis(300);
/// Maximum number of handshake packets that wait to be sent; about 300 bytes each.
pub const MAX_HANDSHAKE_OUTBOX: usize = 4_096;
/// Maximum number of draining sessions per peer.
pub const MAX_DRAINING_PER_PEER: usize = 2;
/// Maximum number of provisional sessions per identity.
pub const MAX_PROVISIONAL_PER_PEER: usize = 2;
/// Maximum number of dials under way.
pub const MAX_INITIATIONS: usize = 1_024;
/// Inits that show one secret before a dial tries the other one, while the mesh changes its secret.
pub const INITS_PER_SECRET: u32 = 2;

// With and without a cookie, and a second's worth at once.
const _: () = assert!(
    2 * HANDSHAKES_PER_NODE_PER_SEC as u64 * (HANDSHAKE_TIMEOUT.as_secs() + 1)
        <= MAX_PROVISIONAL_SESSIONS as u64
);

/// Lateness of a timer from which on a node was stopped, and not its peers silent.
pub const SUSPEND_THRESHOLD: Duration = Duration::from_secs(1);
/// Time between two checks which sessions the protocols wait on, if sessions may rest; about 1 us for each.
pub const NEED_CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum number of bytes that all sessions of a node hold together: messages to send, to be acknowledged, to
/// be read, and incomplete messages. Beyond the limit, the session with the most bytes is closed, and sessions
/// with peers of the address book last.
pub const MAX_NODE_MEMORY_BYTES: usize = 1 << 30;
/// Maximum number of events of one session, messages among them, in a batch of packets. The peer sends again
/// what comes above it.
pub const MAX_SESSION_EVENTS: usize = 16_384;

// One session alone stays below the node's budget.
const _: () = assert!(
    MAX_PEER_WINDOW_BYTES + MAX_REASSEMBLY_BYTES + MAX_HELD_BYTES + 2 * MAX_SESSION_QUEUE_BYTES
        < MAX_NODE_MEMORY_BYTES
);

/// Maximum number of addresses that a node may begin to send to at once: fifty peers with all of their
/// addresses.
pub const DIALLED_ADDRS_BURST: u32 = 500;
/// Addresses that it may begin with each second in the long run, so that others in the same house get through.
pub const DIALLED_ADDRS_PER_SEC: u32 = 20;
/// Maximum number of addresses that are in use at the same time, unless the node's settings say otherwise; 50
/// bytes each. Small routers keep 1,024 for all machines behind them.
pub const MAX_DIALLED_ADDRS: usize = 1_000;
/// Time for which a NAT remembers an address (RFC 4787, 4.3), and a dial sends to it before.
pub const DIALLED_ADDR_MEMORY: Duration =
    Duration::from_secs(120).saturating_add(HANDSHAKE_TIMEOUT);
/// Maximum number of dials that wait for the rate limit; about 200 bytes each.
pub const MAX_WAITING_DIALS: usize = 8_192;
/// Time after which a dial that waits is given up: five thousand peers that do not answer have had theirs.
pub const DIAL_QUEUE_TIMEOUT: Duration = Duration::from_secs(600);

/// Maximum number of neighbours that are kept as next hops of one destination, so that the loss of one needs no
/// search.
pub const MAX_NEXT_HOPS: usize = 4;
/// Maximum number of nodes that a node knows a route to, at about 300 bytes each.
pub const MAX_ROUTES: usize = 65_536;
/// Packets that a relay remembers to have passed on, at 4 bytes each: 20 ms of the pace of one neighbour, and
/// more than a circle of relays takes.
pub const RELAYED_MEMORY: usize = 8_192;
/// Bytes of a lookup's query, and so the most of its answer. It fits the smallest MTU.
pub const LOOKUP_QUERY_BYTES: usize = 512;
