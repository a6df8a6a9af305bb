//! Limits that the cluster's services and clients share.

use core::time::Duration;

use net_types::limits::MAX_IN_FLIGHT_PER_CALLER;

/// Maximum size of a key in bytes; a key has at least one.
pub const MAX_KEY_BYTES: usize = 1_024;
/// Maximum size in bytes of a key of a service: a name of 1,024 bytes, such as that of an S3 object, with what
/// is before it.
pub const MAX_SERVICE_KEY_BYTES: usize = 1_280;
/// Maximum size of a value in bytes: 1.5 MiB, as in etcd. Kubernetes allows objects up to this size.
pub const MAX_VALUE_BYTES: usize = 1_536 << 10;
/// Maximum number of keys of a batch read, and operations or comparisons of one transaction branch: 5 ms of
/// work.
pub const MAX_BATCH_OPERATIONS: usize = 1_000;
/// Maximum number of operations in a transaction that repeats a transaction of another cluster, and notes the
/// origin of each key.
pub const MAX_IMPORT_OPERATIONS: usize = 2 * (MAX_BATCH_OPERATIONS + MAX_DELETED_KEYS) + 8;
/// Maximum number of keys that the range deletions of one transaction remove together: 5 ms of work.
pub const MAX_DELETED_KEYS: usize = 1_000;
/// Maximum number of bytes of values that one transaction replaces or deletes. They go to the history through
/// the memory of every member at once, and again when the log is replayed.
pub const MAX_REPLACED_BYTES: usize = 32 << 20;
/// Maximum number of keys that the range reads of one transaction return together.
pub const MAX_TRANSACTION_READ_KEYS: usize = 10_000;
/// Entries of a scan's page when the request names no limit.
pub const DEFAULT_SCAN_LIMIT: u32 = 1_000;
/// Maximum number of entries of a scan's page.
pub const MAX_SCAN_LIMIT: u32 = 10_000;
/// Maximum number of changes in one answer: a page, plus the changes of one more entry. A step may end a value
/// and set another, or delete a range.
pub const MAX_CHANGES: usize = MAX_SCAN_LIMIT as usize
    + 2 * MAX_IMPORT_OPERATIONS
    + MAX_DELETED_KEYS
    + EXPIRED_PER_ENTRY
    + ENDED_PER_ENTRY;
/// Maximum size of a continuation token in bytes: a key and its frame.
pub const MAX_CONTINUATION_TOKEN_BYTES: usize = MAX_SERVICE_KEY_BYTES + 32;
/// Maximum lifetime of a key or a lease, and of an extension: ten years.
pub const MAX_TIME_TO_LIVE: Duration = Duration::from_secs(3_650 * 86_400);
/// Maximum number of leases or keys in one answer about leases; longer lists are cut and say so.
pub const MAX_LEASE_LIST: usize = 1_000;
/// Maximum number of leases that one entry renews: 5 ms of work.
pub const MAX_KEPT_ALIVE: usize = 1_000;
/// Generated lease ids begin here and stay below twice as much: JSON readers that hold numbers as
/// doubles keep them exact.
pub const GENERATED_LEASE_ID_BASE: u64 = 1 << 52;
/// Largest lease id that a client may choose: what a signed integer holds.
pub const MAX_LEASE_ID: u64 = i64::MAX as u64;
/// Answers remembered per client, so that a repeated write is answered instead of applied again.
pub const DEDUP_WINDOW_REQUESTS: u64 = 128;
/// Maximum number of expired keys that one ordinary log entry removes beside its own work, about 0.2 ms.
pub const EXPIRED_PER_ENTRY: usize = 64;
/// Maximum number of keys of ended leases that one log entry deletes, so that watchers see them go at one
/// revision; about 15 ms. The keys of a larger lease go in several steps.
pub const ENDED_PER_ENTRY: usize = 3_000;
/// Maximum size in bytes of a capability token in a request.
pub const MAX_TOKEN_BYTES: usize = 8 << 10;
/// Maximum number of capabilities per token.
pub const MAX_TOKEN_CAPABILITIES: usize = 32;
/// Maximum number of ranges of the set of keys over which a token gives a right; about 20 bytes each in an
/// entry that touches a lease.
pub const MAX_KEY_SET_RANGES: usize = 128;
/// Maximum size of an error's message in bytes.
pub const MAX_ERROR_MESSAGE_BYTES: usize = 1 << 10;
/// Maximum size in bytes of a text answer, such as a page of metrics.
pub const MAX_TEXT_ANSWER_BYTES: usize = 1 << 20;
/// Maximum number of voters per cluster.
pub const MAX_VOTERS: usize = 100;
/// Maximum number of members and learners of a cluster.
pub const MAX_CLUSTER_PEERS: usize = 1_000;
/// Maximum number of agents. Each agent gets the whole list at each change, with about 100 bytes for each.
pub const MAX_AGENTS: usize = 500;
/// Maximum number of keys that sign tokens, in one page of their list; about 45 bytes each.
pub const MAX_LISTED_TOKEN_KEYS: usize = 500;
/// Maximum number of keys that one credential depends on: the key behind its creator, and the keys that have
/// signed tokens on the way. Each costs a read of the store for each use.
pub const MAX_SPONSORS: usize = 16;
/// Maximum number of kinds of credentials in the answer to the revocation of a key.
pub const MAX_CREDENTIAL_KINDS: usize = 32;
/// Maximum number of credentials of each kind that this answer names; it counts the others.
pub const MAX_NAMED_CREDENTIALS: usize = 50;
/// Maximum size in bytes of the name of a credential, or of its kind. Longer names are cut.
pub const MAX_CREDENTIAL_NAME_BYTES: usize = 256;
/// Maximum size in bytes of the name of a machine.
pub const MAX_MACHINE_NAME_BYTES: usize = 64;
/// Maximum number of reasons that a node gives for its health.
pub const MAX_HEALTH_REASONS: usize = 64;
/// Maximum size in bytes of one health reason.
pub const MAX_HEALTH_REASON_BYTES: usize = 256;
/// Deadline of a client's request that names none.
pub const DEFAULT_REQUEST_DEADLINE: Duration = Duration::from_secs(30);
/// Maximum wait time of a request for a change of keys. An idle watch gets an empty page this often.
pub const MAX_WATCH_WAIT: Duration = Duration::from_secs(60);
/// Maximum number of watches of one client at a member; about 1 KiB each beside their tokens and pages.
pub const MAX_WATCHES_PER_CLIENT: usize = 4_096;
/// Maximum size in bytes of the request that starts a watch: a token, the ends of a range, and some numbers.
pub const MAX_WATCH_REQUEST_BYTES: usize = MAX_TOKEN_BYTES + 4 * MAX_SERVICE_KEY_BYTES;
/// Bytes of pages that a member pushes ahead of a watcher. A client holds that much for a slow watcher, and one
/// more page.
pub const WATCH_WINDOW_BYTES: u32 = 64 << 10;
/// Bytes that a page counts in that window beside its encoding, so that the window also bounds their number.
pub const WATCH_PAGE_OVERHEAD_BYTES: u32 = 128;
/// Maximum number of requests of one client that wait at a node for something, in addition to its requests in
/// flight. Programs with more use several clients.
pub const MAX_WAITS_PER_CLIENT: usize = 800;
/// Maximum number of requests of one client that a node works on at the same time, and that a client sends.
/// Programs share one client among their tasks, so it bounds their pace; the answers of all of them must be
/// remembered until the last is known.
pub const MAX_REQUESTS_PER_CLIENT: usize = 100;

const _: () = assert!((MAX_REQUESTS_PER_CLIENT as u64) < DEDUP_WINDOW_REQUESTS);
const _: () = assert!(MAX_REQUESTS_PER_CLIENT < MAX_IN_FLIGHT_PER_CALLER);
const _: () = assert!(MAX_WAITS_PER_CLIENT < MAX_IN_FLIGHT_PER_CALLER);

/// Maximum size of a row's key in bytes: a key of the store, escaped, with what stands around it.
pub const MAX_TREE_KEY_BYTES: usize = 2 * MAX_SERVICE_KEY_BYTES + 32;
/// Maximum size in bytes of the prefix in a right over named things, such as logs or repositories. It is part
/// of a token.
pub const MAX_SCOPE_PREFIX_BYTES: usize = 256;
/// Maximum size in bytes of a team's name in the store. Each entry of the team's writes has it.
pub const MAX_TEAM_BYTES: usize = 256;
/// Maximum number of rows of usage that one member reports, the largest first; up to 350 bytes each.
pub const MAX_QUOTA_ROWS: usize = 4_096;
