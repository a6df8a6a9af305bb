//! Limits of documents in a member.

use core::time::Duration;

/// Maximum estimated memory in MiB of one document while Automerge loads it, unless `--document-memory-mib`
/// sets it. A loaded document needs less.
pub const DEFAULT_DOCUMENT_MIB: u32 = 256;
/// Deletions may exceed the limits of a document by one part in so many.
pub const DELETION_RESERVE: u64 = 16;
/// Percentage of a limit at which the log and health warn.
pub const WARNING_PERCENT: u64 = 80;
/// The estimate for one operation, such as a character of a text.
pub const OPERATION_MEMORY: u64 = 128;
/// The estimate for one change, without its operations.
pub const CHANGE_MEMORY: u64 = 512;
/// The estimate for an empty document.
pub const EMPTY_DOCUMENT_MEMORY: u64 = 128 << 10;
/// Maximum estimated memory in MiB of all loaded documents and running imports, unless `--document-cache-mib`
/// sets it. A team may use half of it.
pub const DEFAULT_CACHE_MIB: u32 = 1_280;
/// Minimum number of full documents that fit into the cache. A team's half must hold a document and its copy.
pub const MIN_CACHED_DOCUMENTS: u64 = 5;
/// Maximum memory in MiB for messages, sync states and waiting changes, unless `--document-sync-mib` sets it.
/// A team may use half of what others leave.
pub const DEFAULT_SYNC_MIB: u32 = 512;
/// The charge for each document that a connection has asked for.
pub const SESSION_MEMORY: u64 = 16 << 10;
/// Maximum number of threads on which Automerge works for one team.
pub const THREADS_PER_TEAM: usize = 4;
/// Time without use after which a document leaves memory, even if editors are connected.
pub const DOCUMENT_IDLE_TIME: Duration = Duration::from_secs(60);
/// Maximum nesting depth of objects and lists in JSON.
pub const MAX_JSON_DEPTH: usize = 100;
/// Maximum number of insertions and deletions that one exact comparison finds. Its memory is 4 bytes times the
/// square.
pub const MAX_DIFF_EDITS: usize = 2_048;
/// Maximum number of steps of all exact comparisons of one request. Each takes a few nanoseconds.
pub const MAX_DIFF_STEPS: usize = 32 << 20;
/// Maximum count of operation numbers that a history may skip. An edit of an old version skips those of newer
/// versions.
pub const MAX_SKIPPED_OPERATIONS: u64 = 1 << 24;
/// Maximum number of marks in a commit whose order is checked one by one. For more, loading is faster.
pub const MAX_CHECKED_MARKS: usize = 256;
/// Maximum number of searches of the history for one commit. Each edit of an old version may need one.
pub const MAX_ANCESTOR_SEARCHES: usize = 32;
/// Maximum number of names of marks for which a restore finds out how they expand. Each reads a whole text.
pub const MAX_PROBED_MARKS: usize = 32;

/// Number of changes up to which the time of each version of a document is recorded.
pub const EXACTLY_DATED_CHANGES: u64 = 100;
/// Time between two recorded versions of a longer history.
pub const VERSION_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of heads in the recorded versions of a document, at 40 bytes each. Old versions are thinned.
pub const MAX_DATED_HEADS: usize = 500;

/// Time for which `doc ls` shows a refusal, and health a nearly full document that no longer changes.
pub const ALERT_LIFETIME: Duration = Duration::from_secs(86_400);
/// Time in which a member logs the same warning only once.
pub const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of warnings in that time. Metrics count further refusals too.
pub const MAX_WARNINGS: usize = 30;
/// Maximum number of nearly full documents that health counts. Each costs its name.
pub const MAX_FULL_DOCUMENTS: usize = 1_000;

/// Maximum size in bytes of a segment in a row. A larger segment is a blob.
pub const MAX_INLINE_SEGMENT_BYTES: usize = 256 << 10;
/// Segments at which the leader replaces them with a snapshot in the background.
pub const COMPACTION_SEGMENTS: u64 = 400;
/// Number of segments at which a change waits for a snapshot. One transaction must be able to delete them all.
pub const MAX_SEGMENTS: u64 = 980;
/// Time for which a staged piece of an import is kept.
pub const PIECE_LIFETIME: Duration = Duration::from_secs(600);
/// Maximum number of imports of one team that a member has under way to the leader.
pub const MAX_FORWARDED_IMPORTS: usize = 64;

/// Time between two pings of a client.
pub const SOCKET_PING_INTERVAL: Duration = Duration::from_secs(20);
/// Time after which a client that sends nothing, or reads less than 64 KiB, is disconnected.
pub const SOCKET_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time in which a client must finish a message.
pub const SOCKET_MESSAGE_TIME: Duration = Duration::from_secs(300);
/// Maximum size in bytes of an oversized message that the node skips, to reject only its document. More end the
/// connection.
pub const MAX_SKIPPED_MESSAGE_BYTES: u64 = 1 << 30;
/// Maximum number of messages that wait for one client, or for one of its documents.
pub const SOCKET_QUEUE: usize = 16;
/// Time between two checks of an idle client's token. Each message is checked too.
pub const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum size in bytes of a peer id or a session id.
pub const MAX_PEER_ID_BYTES: usize = 256;
/// Maximum number of Bloom filters in a sync message. Automerge sends one.
pub const MAX_BLOOM_FILTERS: usize = 4;
/// Maximum number of probes of a Bloom filter. Automerge uses 7, and allocates memory for each.
pub const MAX_BLOOM_PROBES: u64 = 32;

/// Maximum size of an ephemeral message in bytes.
pub const MAX_EPHEMERAL_BYTES: usize = 8 << 10;
/// Maximum number of ephemeral messages of one connection in a second. Further ones are dropped.
pub const MAX_EPHEMERAL_PER_SECOND: u32 = 100;
/// Maximum number of ephemeral messages that wait on their way between members. The oldest are dropped.
pub const MAX_RELAYED_EPHEMERAL: usize = 512;
/// Maximum number of ephemeral messages that wait for the editors of one document. The oldest are dropped.
pub const MAX_QUEUED_EPHEMERAL: usize = 128;

/// Maximum time by which a caller's "now" may lie ahead of the cluster's clock.
pub(crate) const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(60);
