//! Limits of a running node.

use core::time::Duration;

/// Time that a node which shuts down gives its peers to acknowledge what they were sent.
pub const SHUTDOWN_LINGER: Duration = Duration::from_secs(1);
/// Time for which `while_alive` waits for a session with a peer that was offline. The dial itself continues.
pub const OFFLINE_PEER_WAIT: Duration = Duration::from_millis(250);
/// Maximum number of bytes of messages of all fire-and-forget streams of a node that their readers have not
/// taken. Further messages are dropped.
pub const MAX_UNREAD_UNRELIABLE_BYTES_PER_NODE: usize = 64 << 20;
/// Bytes of messages of reliable streams that their readers have not taken, from which on peers open no further
/// streams. Those of streams that have ended are in no session's memory any more.
pub const REFUSE_STREAMS_ABOVE_UNREAD_BYTES: usize = 512 << 20;

/// Time between two checks of a node that an answer is awaited from, if another one can give it too.
pub const PROVIDER_WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// Maximum nesting depth of a value of an application's type: lists, maps, structs, enums and options within
/// each other. Decoding takes about 1 KiB of the stack for each, several in a build without optimisations.
pub const MAX_VALUE_DEPTH: usize = 128;
/// Parts of such a value for each of its bytes: elements, fields, and those that they consist of.
pub const VALUE_PARTS_PER_BYTE: usize = 8;
/// Maximum size in bytes of a request that are decoded in the turn in which it came, in about 50 us. Those of a
/// longer one are decoded by a task of its own, so that packets do not wait for them.
pub const MAX_DECODED_AT_ONCE_BYTES: usize = 32 << 10;
/// Time after which gathered short chunks pass between an application and its node, although more are ready.
pub const CALL_BATCH_TIME: Duration = Duration::from_millis(1);
/// Maximum number of services that are counted by name, on each side; about 150 bytes each.
pub const MAX_COUNTED_SERVICES: usize = 1_024;
/// Maximum number of ended calls that wait for their observer; about 150 bytes each.
pub const MAX_WAITING_CALL_EVENTS: usize = 1_024;

/// Maximum size in bytes of the description of a method, as JSON. An announcement has space for about 100
/// described methods.
pub const MAX_DESCRIPTION_BYTES: usize = 256 << 10;
/// Maximum size in bytes of the version of a method. Each announcement carries it.
pub const MAX_VERSION_BYTES: usize = 32;

/// Time after which a claim has met those that others made at the same moment: two announcements, and their way
/// through the mesh.
pub const CLAIM_SETTLES_AFTER: Duration = Duration::from_secs(3);

/// Time after which a session that is to be kept is looked for again, at first.
pub const KEEP_SESSION_RETRY: Duration = Duration::from_secs(1);
/// The same after many failures: a peer that comes back is met within a minute.
pub const KEEP_SESSION_RETRY_MAX: Duration = Duration::from_secs(60);
/// Time between two checks of the addresses of the machine, of about 50 us each.
pub const NETWORKS_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Time between two multicast calls of a node on its local network, at first and after the machine's addresses
/// changed; each doubles it.
pub const LAN_BEACON_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum time between two multicast calls of a node on its local network.
pub const LAN_BEACON_MAX_INTERVAL: Duration = Duration::from_secs(60);
/// Time between two dials of a node that was heard on the local network and has no session.
pub const LAN_DIAL_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of nodes of the local network that are dialled in that time.
pub const MAX_LAN_NODES: usize = 256;

/// The largest mesh in which periodic checks ask all nodes in every round. Each asked node costs two heartbeats
/// a second.
pub const MAX_FULLY_POLLED_NODES: usize = net_discovery::limits::KEPT_NEIGHBOURS + 1;
/// Number of nodes that they ask in every round in a larger mesh.
pub const POLLED_NODES: usize = 2;

/// Time in which a node tries to reach another one that asks for it.
pub const REACH_TIME: Duration = Duration::from_secs(3);
/// Time between two such tries of a node, in the long run; each takes a socket and a few packets.
pub const REACH_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of tries that may be under way at once.
pub const REACH_BURST: u32 = 16;
/// Maximum number of neighbours that are asked for one proof before there is none.
pub const MAX_REACH_ASKED: usize = 3;
/// Maximum number of addresses that a lookup asks at once. Each takes a socket for up to a second.
pub const MAX_LOOKUP_ADDRS: usize = 64;
