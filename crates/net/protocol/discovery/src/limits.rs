//! Limits of discovery and routes.

use core::time::Duration;

/// Maximum number of neighbours whose word on how they reach a node is kept, at 24 bytes each; each time that
/// one speaks, all are compared.
pub const MAX_COPIES: usize = 16;
/// Time between two judgements of the ways to all nodes, at about 2 us for each: a neighbour that comes and
/// goes all the time causes no more. Meanwhile the next hops that are left serve.
pub const REROUTE_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which a full table of nodes is shared out again, which takes about a tenth of a second.
pub const EVICTION_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum total size in bytes of everything that one node announces beside its presence, signatures included.
pub const MAX_ANNOUNCED_BYTES: usize = 16 << 10;
/// Maximum total size in bytes of everything that nodes announce beside their presences. Nodes can be invented
/// by all who know the mesh secret: beyond this, each has [`GUARANTEED_ANNOUNCED_BYTES`].
pub const MAX_ANNOUNCED_TOTAL_BYTES: usize = 256 << 20;
/// Bytes that there is always space for, at 128 MiB for [`MAX_ROUTES`](net_mesh_core::limits::MAX_ROUTES)
/// nodes.
pub const GUARANTEED_ANNOUNCED_BYTES: usize = 2 << 10;
/// Maximum number of topics that one node announces something about.
pub const MAX_TOPICS_PER_NODE: usize = 16;
/// Maximum number of neighbours in a presence, nearest first; 10 bytes each.
pub const MAX_NAMED_NEIGHBOURS: usize = 12;
/// Number of neighbours that a node whose sessions may rest names in its presence. It keeps these even
/// if their sessions are idle.
pub const KEPT_NEIGHBOURS: usize = 8;
/// Time without use after which any other session closes, if both ends may rest. A new session costs about as
/// many bytes as an hour of an idle one, but each session also gets a copy of most announcements.
pub const SURPLUS_SESSION_TIMEOUT: Duration = Duration::from_secs(180);
/// Time between two searches for such sessions, at about 2 us for each node of the mesh.
pub const SURPLUS_CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum number of addresses that a node gives of itself.
pub const MAX_OWN_ADDRS: usize = 4;
/// Maximum number of neighbours that announcements are passed to, nearest first. The others get them from
/// theirs.
pub const MAX_GOSSIP_NEIGHBOURS: usize = 32;
/// Neighbours below which a node looks for more. Random graphs of this degree stay connected when a fifth of
/// their nodes vanish, and a thousand nodes are four hops apart.
pub const MIN_NEIGHBOURS: usize = 6;
/// Time between two dials for more neighbours, so that a large mesh does not fill the tables of a home router.
pub const NEIGHBOUR_DIAL_INTERVAL: Duration = Duration::from_secs(1);
/// Time before a node is dialled again that did not become a neighbour.
pub const NEIGHBOUR_RETRY_AFTER: Duration = Duration::from_secs(60);
/// Time after a session through relays came up until both ends try to reach each other without them again;
/// each failure doubles it, up to [`HOLE_PUNCH_MAX_INTERVAL`].
pub const HOLE_PUNCH_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum to which [`HOLE_PUNCH_INTERVAL`] doubles.
pub const HOLE_PUNCH_MAX_INTERVAL: Duration = Duration::from_secs(300);
/// Time between two checks of a session through relays for a quicker one, at four small packets each way.
pub const RACE_INTERVAL: Duration = Duration::from_secs(5);
/// The same after the session changed its relay: it does not swing between two that its own traffic fills.
pub const RACE_PAUSE: Duration = Duration::from_secs(30);
/// Time in which peers must be lost for it to look like a network that was cut.
pub const PARTITION_WINDOW: Duration = Duration::from_secs(5);
/// Time after that in which a quarter of the known nodes must turn out to be out of reach: those that are heard
/// of all the same are, at rest, within [`PRESENCE_MAX_INTERVAL`]. Each look takes about 2 us for a node.
pub const PARTITION_SUSPICION: Duration = Duration::from_secs(180);
/// Time after which nodes that went out of reach together count as gone.
pub const PARTITION_MEMORY: Duration = Duration::from_secs(24 * 3_600);
/// Maximum number of neighbours that vanished whose addresses are kept: each half of a mesh that was cut finds
/// the other by them.
pub const MAX_FORMER_NEIGHBOURS: usize = 16;
/// Time between two dials of former neighbours, whatever became of them.
pub const FORMER_DIAL_INTERVAL: Duration = Duration::from_secs(20);
/// Time between two announcements of a node's presence while its neighbours change.
pub const PRESENCE_MIN_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum time between two announcements of a node's presence while nothing changes: each announcement doubles
/// the time up to this. Above [`SMALL_MESH_NODES`] it grows with the root of their number, and so does what
/// each node hears at rest.
pub const PRESENCE_MAX_INTERVAL: Duration = Duration::from_secs(120);
/// The largest mesh that counts as small for [`PRESENCE_MAX_INTERVAL`].
pub const SMALL_MESH_NODES: usize = 100;
/// Longer intervals in large meshes, for each node that is known: however many nodes have other neighbours all
/// the time, that costs each about 250 kbit/s.
pub const PRESENCE_INTERVAL_PER_NODE: Duration = Duration::from_millis(50);
/// Maximum number of announcements that a node names when it asks a neighbour for others; 8 bytes each.
pub const MAX_NAMED_ANNOUNCEMENTS: usize = 1_000;
/// Intervals after which a node that is no longer heard of is forgotten.
pub const PRESENCE_LIFETIME_INTERVALS: u32 = 3;
/// Time that a presence counts at least: nodes beyond a cut are known until the sessions with them have ended
/// and the others have said so, also when something changed just before. A node that died counts as long.
pub const PRESENCE_MIN_LIFETIME: Duration = Duration::from_secs(60);
/// Time for which announcements wait for others to leave with, and for a copy by a shorter way.
pub const FORWARD_DELAY: Duration = Duration::from_millis(50);
/// Announcements of one node that are taken at once, and the time in which another one may follow.
pub const ANNOUNCEMENT_BURST: u32 = 8;
/// Time between announcements once [`ANNOUNCEMENT_BURST`] is used up.
pub const ANNOUNCEMENT_INTERVAL: Duration = Duration::from_millis(500);
/// Time between two other messages of a neighbour, in the long run. One that asks for what this node knows
/// costs up to 2 us for each node of the mesh, and the sending of what the neighbour lacks.
pub const QUESTION_INTERVAL: Duration = Duration::from_millis(100);
/// Such messages that may come at once.
pub const QUESTION_BURST: u32 = 64;
/// Maximum number of signatures that a node checks per second for nodes that it knows, at about 50 us each: a
/// tenth of a core. As many are for new ones, so that a flood of these silences none.
pub const ANNOUNCEMENT_CHECKS_PER_SEC: u32 = 2_000;
/// Bytes under way on the stream that carries announcements between two neighbours.
pub const DISCOVERY_WINDOW_BYTES: u32 = 256 << 10;

const _: () = assert!(MIN_NEIGHBOURS <= KEPT_NEIGHBOURS && KEPT_NEIGHBOURS <= MAX_NAMED_NEIGHBOURS);
const _: () = assert!(
    2 * net_mesh_core::limits::NEED_CHECK_INTERVAL.as_secs() < SURPLUS_SESSION_TIMEOUT.as_secs()
);
