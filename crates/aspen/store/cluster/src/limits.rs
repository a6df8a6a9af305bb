//! Limits of members and their clients.

use core::time::Duration;

use aspen_api::limits::MAX_REQUESTS_PER_CLIENT;
use net_types::limits::{
    FREE_SLOTS_PER_CALL, MAX_IN_FLIGHT_PER_CALLER, MAX_IN_FLIGHT_PER_SERVICE, MAX_SESSIONS,
    MAX_UNARY_BODY_BYTES,
};
use net_wire::limits::MAX_ENTRY_BYTES;

/// Time for which keepalives wait for others, to be renewed by one entry.
pub const KEEPALIVE_BATCH_WINDOW: Duration = Duration::from_millis(50);
/// Time without a further page after which a scan no longer keeps its revision from compaction.
pub const SCAN_HOLD: Duration = Duration::from_secs(60);
/// Maximum number of reads that scan or wait for the disk at the same time; each holds a page of 6 MiB at most.
/// Requests from the mesh have so many, and the pool has as many again.
pub const MAX_READS_APART: usize = 8;
/// Maximum number of scans whose revisions are kept at the same time; the oldest gives way.
pub const MAX_HELD_SCANS: usize = 1_024;
/// Maximum number of verified tokens that a node remembers, so that it checks their signatures once.
pub const MAX_REMEMBERED_TOKENS: usize = 1_024;
/// Maximum number of senders in consensus that a node does not know and asks other members about.
pub const MAX_SENDERS_IN_QUESTION: usize = 64;
/// Maximum number of voters that a new node remembers from its join.
pub const MAX_WITNESSES: usize = 16;
/// Maximum number of clients that a node serves unless its settings say otherwise; about 100 bytes each beside
/// their sessions.
pub const DEFAULT_MAX_CLIENTS: usize = 200;
/// Maximum total size in bytes of all requests that a node works on at the same time; they are in memory until
/// they are answered.
pub const MAX_REQUEST_BYTES: usize = 256 << 20;
/// Maximum total size in bytes of the running requests of one client, so that it cannot keep all other clients
/// out.
pub const MAX_REQUEST_BYTES_PER_CLIENT: usize = MAX_REQUEST_BYTES / 2;
/// Maximum number of watch streams of one identity; each may hold 4 MiB of pages. A client has one stream, but
/// several clients may share a node of the mesh.
pub const MAX_WATCH_STREAMS_PER_CLIENT: usize = 16;

const _: () = assert!(DEFAULT_MAX_CLIENTS < MAX_SESSIONS);
const _: () = assert!(MAX_UNARY_BODY_BYTES < MAX_REQUEST_BYTES_PER_CLIENT);
// All clients with all of their requests leave a member as many slots as it may take, for forwarded requests.
const _: () = assert!(
    DEFAULT_MAX_CLIENTS * MAX_REQUESTS_PER_CLIENT + FREE_SLOTS_PER_CALL * MAX_IN_FLIGHT_PER_CALLER
        < MAX_IN_FLIGHT_PER_SERVICE
);

/// Maximum number of additions to a tree that are not merged yet; a read looks at each of them. Writers are
/// slowed down before, and a checkpoint beyond it waits for a merge.
pub const MAX_UNMERGED_RUNS: usize = 32;
/// Maximum size in bytes of a snapshot, history included: what a node that is new or far behind receives, and
/// writes to its disk twice, as a file and as its state. Disks without that space refuse it; 1 TiB takes hours
/// to send.
pub const MAX_SNAPSHOT_BYTES: u64 = 1 << 40;
/// Time before a snapshot is tried again that could not be written: each try reads the state.
pub const SNAPSHOT_RETRY: Duration = Duration::from_secs(60);
/// Maximum memory for rows that the state's file does not hold yet; applying waits for a checkpoint beyond it.
/// A checkpoint that is being written counts. One entry may go beyond it by its own size and by the values that
/// it replaces, [`MAX_REPLACED_BYTES`](aspen_api::limits::MAX_REPLACED_BYTES).
pub const MAX_STATE_MEMORY_BYTES: usize = 128 << 20;
/// Bytes of one part of a snapshot's transfer.
pub const SNAPSHOT_PART_BYTES: usize = 1 << 20;
/// Maximum size in bytes of a message between members; entries are sent in groups that stay below it.
pub const MAX_RAFT_MESSAGE_BYTES: usize = 10 << 20;
/// Maximum number of entries per append.
pub const MAX_APPEND_ENTRIES: usize = 4_096;
/// Maximum number of appends under way to one follower before the first of them is answered.
pub const MAX_PIPELINED_APPENDS: usize = 16;
/// Time in which a learner that is promoted must have what the log holds at its beginning. Under load some
/// entries are always on their way, however many.
pub const PROMOTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Time between two changes of the voters, unless forced.
pub const MEMBERSHIP_COOLDOWN: Duration = Duration::from_secs(300);
/// Time for a change of the members.
pub const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(30);
/// Time between two greetings of a voter by another member; each is one call. In the largest cluster
/// a member makes 50 a second and a voter answers 500.
pub const GREETING_INTERVAL: Duration = Duration::from_secs(2);
/// Time between two comparisons of the members' states; each reads all keys of each member once.
pub const COMPARE_INTERVAL: Duration = Duration::from_secs(600);
/// After this long without a new entry, while others store some, a follower is named.
pub const STALLED_AFTER: Duration = Duration::from_secs(10);
/// Distance from the other members' clocks at which a clock counts as wrong.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(2);
/// Time between two notes of the agreed time in a member's folder. Each note writes and syncs a small file.
pub const CLOCK_NOTE_INTERVAL: Duration = Duration::from_secs(60);
/// Time for which a node that hears no member distrusts a forward jump of its own clock.
pub const CLOCK_JUMP_DISTRUST: Duration = Duration::from_secs(24 * 3_600);
/// Time for which the reading of a member's clock counts.
pub const CLOCK_READING_LIFE: Duration = Duration::from_secs(10);
/// Difference between two members' clocks from which on no lease is trusted.
pub const CLOCK_DRIFT_ALERT: Duration = Duration::from_millis(500);
/// Part of an elapsed time by which the monotonic clocks of two machines may differ: one hundredth, ten times
/// what they do. A member that tells how far a leader's clock has come leaves it out.
pub const CLOCK_RATE_MARGIN: u32 = 100;
/// The least time for which a voter refuses other candidates after it has heard its leader, whatever its
/// settings.
pub const MIN_VOTE_PROMISE: Duration = Duration::from_millis(150);
/// Time for which a quorum's answer lets the leader read alone. It is a little below [`MIN_VOTE_PROMISE`], and
/// no setting, since voters may have other timeouts than their leader, or restart with shorter ones.
pub const READ_LEASE: Duration = Duration::from_millis(140);
/// Time for which the answer to a change waits until the member that the client asked has applied the change
/// too.
pub const APPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// The history of users' keys takes at most one of so many parts of the free space on the leader's disk.
/// Otherwise a writer that only replaces its own data could fill a small disk.
pub const HISTORY_DISK_PARTS: u64 = 8;
/// The same for the history of systems' rows, such as the log of a job.
pub const SYSTEM_HISTORY_DISK_PARTS: u64 = 16;
/// Bytes of each history that are kept while the data disk is almost full.
pub const LOW_DISK_HISTORY_BYTES: u64 = 1 << 20;
/// Bytes of a command, or of an append, that a node still takes when its reserve is nearly used up: enough
/// for the deletion of a range and for a compaction, of which the last piece holds thousands.
pub const SPENT_DISK_COMMAND_BYTES: usize = 4 << 10;

// The largest entry fits a message, and so does a part.
const _: () = assert!(MAX_ENTRY_BYTES < MAX_RAFT_MESSAGE_BYTES);
const _: () = assert!(SNAPSHOT_PART_BYTES + (64 << 10) < MAX_RAFT_MESSAGE_BYTES);
const _: () = assert!(MAX_RAFT_MESSAGE_BYTES < MAX_UNARY_BODY_BYTES);

const _: () = assert!(aspen_api::limits::MAX_TREE_KEY_BYTES <= net_lsm::limits::MAX_TREE_KEY_BYTES);
/// Time for which the audit keeps a line, of about 150 bytes. A team's lines count for its quota of the store.
pub const AUDIT_LIFE: Duration = Duration::from_secs(400 * 86_400);
