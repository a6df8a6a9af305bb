//! Limits of logs.

use core::time::Duration;

/// Maximum number of bytes of entries in one message between members, beyond its first entry. With all messages
/// under way, the leader of a log has 16 MiB on the way to each member.
pub const MAX_REPLICATED_BYTES: usize = 1 << 20;
/// Maximum number of members per log.
pub const MAX_LOG_REPLICAS: usize = 16;
/// Maximum size in bytes of one event of a log, and of all events that are appended together. Larger data
/// belongs into blobs.
pub const MAX_LOG_EVENT_BYTES: usize = 8 << 20;
/// Maximum number of events that are appended together.
pub const MAX_LOG_BATCH_EVENTS: usize = 65_536;
/// Number of bytes up to which concurrent appends of one program share an entry, with one byte more for each
/// event.
pub const MAX_GROUPED_BYTES: usize = 64 << 10;
const _: () = assert!(MAX_GROUPED_BYTES <= MAX_LOG_BATCH_EVENTS);
/// Maximum number of logs that one node holds; each has a task and about 16 KiB of memory beside its newest
/// events, and 20 KiB on disk. A sleeping log holds no open file.
pub const MAX_LOGS: usize = 16_384;
/// Maximum number of sleeping logs that a node wakes at once for elections and for nodes that return. An append
/// shares the disk and the network with them.
pub const MAX_BACKGROUND_WAKEUPS: usize = 16;
/// Bytes of the newest events that a log keeps in memory.
pub const LOG_CACHE_BYTES: usize = 1 << 20;
/// Bytes of a log's first segment: one block. Larger segments follow as the log grows.
pub const FIRST_LOG_SEGMENT_BYTES: u64 = 4 << 10;
/// Bytes of a usual segment; old events are dropped by whole segments.
pub const LOG_SEGMENT_BYTES: u64 = 4 << 20;
/// Maximum size in bytes of a segment of a log that keeps much.
pub const MAX_LOG_SEGMENT_BYTES: u64 = 64 << 20;
/// Maximum number of appends that wait for one log.
pub const MAX_WAITING_APPENDS: usize = 4_096;
/// Maximum number of messages that wait for one member; beyond it they are dropped, and sent again later.
pub const MAX_WAITING_REPLICATION: usize = 1_024;
/// Maximum number of bytes of those messages.
pub const MAX_WAITING_REPLICATION_BYTES: usize = 32 << 20;
/// Maximum number of events that the log of notes keeps. `admin audit` checks the signatures of all of them in
/// about a second.
pub const MAX_NOTES: u64 = 20_000;
/// Maximum number of bytes of these events on each replica. A usual note has 200.
pub const MAX_NOTES_BYTES: u64 = 32 << 20;
/// Time between two signs of a log's leader. Three are missing before another member takes over.
pub const LOG_HEARTBEAT: Duration = Duration::from_millis(500);
/// Time between two heartbeats of a node to each node with which it shares a log.
pub const NODE_HEARTBEAT: Duration = Duration::from_secs(1);
/// Maximum number of runs of a node that its data folder remembers, with 60 bytes each. A peer that last met
/// the node before them cannot tell whether the folder is an old copy.
pub const MAX_REMEMBERED_RUNS: usize = 64;
/// Maximum number of peers whose last run a node remembers, with 80 bytes each. A busy node writes them once a
/// second.
pub const MAX_REMEMBERED_PEERS: usize = 1_024;
/// Maximum number of nodes that a node asks for their loads in one interval. In a larger mesh, the answers are
/// older.
pub const MAX_SURVEYED_NODES: usize = 16;
/// The same for nodes that it has asked before. Each question may need a new session.
pub const MAX_RESURVEYED_NODES: usize = 4;
/// Maximum number of logs whose reads a node counts, with 100 bytes each.
pub const MAX_COUNTED_LOGS: usize = 1_024;
/// Maximum number of logs whose reads a node tells with its load, with 40 bytes each.
pub const MAX_REPORTED_LOGS: usize = 256;
/// After an optional move, its leader and both nodes pause for a second for so many bytes.
pub const MOVE_BYTES_PER_SECOND: u64 = 16 << 20;
/// Maximum pause after a move, and so the longest time for which a leader can reserve a node.
pub const MAX_MOVE_PAUSE: Duration = Duration::from_secs(3_600);

/// Maximum number of consumer groups of one log.
pub const MAX_GROUPS: usize = 256;
/// Maximum size in bytes of a group's name.
pub const MAX_GROUP_NAME_BYTES: usize = 128;
/// Maximum size in bytes of the notes of a group. Each change of the group stores them again.
pub const MAX_GROUP_NOTES_BYTES: usize = 4 << 10;

/// Maximum number of different timeouts for the attempts of a borrowed event.
pub const MAX_ACK_TIMEOUTS: usize = 64;

/// Maximum number of consumers of one group.
pub const MAX_GROUP_MEMBERS: usize = 1_024;
/// Maximum number of events that a group has read and not finished, with about 200 bytes each.
pub const MAX_UNACKNOWLEDGED: usize = 16_384;
/// A group with so many dead letters takes no new events, until some are retried or dropped.
pub const MAX_DEAD_LETTERS: usize = 10_000;
/// Maximum size in bytes of the reason for a dead letter; the rest is cut off.
pub const MAX_REASON_BYTES: usize = 200;
/// Maximum number of rows of a group.
pub const MAX_GROUP_ROWS: usize = MAX_UNACKNOWLEDGED + MAX_DEAD_LETTERS;
// The snapshot of a group is one event.
const _: () = assert!(MAX_GROUP_ROWS * (MAX_REASON_BYTES + 64) < MAX_LOG_EVENT_BYTES);
/// Maximum number of events that a consumer gets at once.
pub const MAX_FETCH_EVENTS: usize = 2_048;
/// Maximum number of bytes of these events, beyond the last one.
pub const MAX_FETCH_BYTES: usize = 1 << 20;
/// Bytes of undelivered events that a group keeps in memory. Consumers read other events from the log.
pub const GROUP_CACHE_BYTES: usize = 4 << 20;
/// Maximum number of requests that wait for the groups of one log.
pub const MAX_WAITING_GROUP_REQUESTS: usize = 1_024;
/// After this silence, the events of a consumer go to the other consumers of its group.
pub const CONSUMER_LEASE: Duration = Duration::from_secs(10);
