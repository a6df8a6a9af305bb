//! Limits of the key-value store.

use core::time::Duration;

use aspen_api::limits::{
    ENDED_PER_ENTRY, EXPIRED_PER_ENTRY, MAX_BATCH_OPERATIONS, MAX_DELETED_KEYS, MAX_KEY_SET_RANGES,
    MAX_SCAN_LIMIT, MAX_SERVICE_KEY_BYTES, MAX_TRANSACTION_READ_KEYS, MAX_VALUE_BYTES,
};
use net_types::limits::MAX_UNARY_BODY_BYTES;

/// Maximum number of bytes of what one transaction notes of its changes: 2,000 of the longest keys have space.
pub const MAX_CHANGES_BYTES: usize = 2_800 << 10;
/// Maximum number of bytes of keys and values that one transaction returns; it must fit one reply.
pub const MAX_TRANSACTION_READ_BYTES: usize = 14 << 20;
/// Maximum number of keys that the range comparisons of one transaction visit together; about 10 ms of work on
/// every member.
pub const MAX_COMPARED_KEYS: usize = 20_000;
/// Maximum total size in bytes of the compared keys and their values. Each member may read them from its disk.
pub const MAX_COMPARED_BYTES: usize = 32 << 20;
/// Maximum number of bytes of values that one batch read returns; it must fit one reply.
pub const MAX_BATCH_READ_BYTES: usize = 8 << 20;
/// Size in bytes of keys and values after which a scan's page ends early; the last entry may exceed it.
pub const MAX_SCAN_PAGE_BYTES: usize = 4 << 20;
/// Maximum number of leases at the same time; about 100 bytes of disk each, and 20 for each prefix of their
/// owner's token.
pub const MAX_LEASES: u64 = 1_000_000;
/// Maximum number of leases of all teams; the rest is for administrators. A team may have half of what others
/// leave.
pub const MAX_TEAM_LEASES: u64 = MAX_LEASES / 5 * 4;
/// Bytes that each step of a small change may add in a full quota. A team needs such changes to work its data
/// off.
pub const FULL_QUOTA_STEP_BYTES: u64 = 512;
/// The recorded replies of teams have one of so many parts of the limit of their rows, on top of it.
pub const REPLY_QUOTA_PARTS: u64 = 4;
/// Rows that such a change may create for each row that it deletes: a system may leave an event and a reply.
pub const FULL_QUOTA_NEW_ROWS: u64 = 3;
/// Bytes that a row counts beside its key and value: its entries in indexes, filters and the list of changes.
pub const ROW_OVERHEAD_BYTES: u64 = 64;
/// Maximum number of bytes of what a lease knows of its owner: the ranges of the longest token.
pub const MAX_LEASE_OWNER_BYTES: usize = MAX_KEY_SET_RANGES * (2 * MAX_SERVICE_KEY_BYTES + 8) + 2;
/// Maximum number of leases on which one entry judges the rights of a caller: at most 4,000 looks at their
/// keys, 10 ms.
pub const MAX_JUDGED_LEASES: usize = 64;
/// Maximum number of keys per lease; about 100 bytes of disk each beside the keys.
pub const MAX_LEASE_KEYS: u64 = 1_000_000;
/// Log time a client's answers are remembered after its last write.
pub const DEDUP_WINDOW_AGE: Duration = Duration::from_secs(600);
/// Maximum number of clients whose answers are remembered. Each takes about 100 bytes of disk, and up to 128
/// answers of about 40 bytes. Beyond this number, the client that was silent longest is forgotten, and its
/// repeated writes are refused.
pub const MAX_DEDUP_CLIENTS: u64 = 65_536;
/// Latest log time, Unix milliseconds: beyond any clock, and so far from the end of the integers that
/// every deadline after it has a place.
pub const MAX_LOG_TIME_MS: u64 = u64::MAX / 2;
/// Maximum size of a recorded answer in bytes; a larger one is recorded without the values that it read.
pub const MAX_RECORDED_REPLY_BYTES: usize = 80 << 10;
/// What an expired row of this many bytes costs of an entry's budget; larger ones cost as much more.
/// Rows go to the history, so this bounds the bytes that an entry moves, to 8 MiB for a tick.
pub const REMOVED_ROW_BYTES: usize = 8 << 10;
/// What the keys of an ended lease cost of [`ENDED_PER_ENTRY`] beside themselves: one for so many bytes of the
/// key, and one for so many of its row. An entry moves 8 MiB for them, and notes 432 KB of changes.
pub const ENDED_KEY_BYTES: usize = 128;
/// See [`ENDED_KEY_BYTES`].
pub const ENDED_ROW_BYTES: usize = 2_800;
/// Maximum number of expired keys and compacted versions that one maintenance entry removes, about 5 ms.
pub const REMOVED_PER_TICK: usize = 1_000;
/// Interval at which an idle leader stamps log time while anything has a deadline. If no member is left
/// that has heard a leader, no time counts between the last stamp and the next leader, so lives are longer
/// by at most this and the time without a leader.
pub const STAMP_INTERVAL: Duration = Duration::from_secs(10);
/// Changes of users' keys, counted in revisions, that stay readable unless an operator says otherwise; twice as
/// many may pile up before a compaction.
pub const KEPT_REVISIONS: u64 = 100_000;
/// Size in bytes of the history of users' keys above which compaction starts earlier, unless an operator says
/// otherwise.
pub const MAX_HISTORY_BYTES: u64 = 1 << 30;
/// Log time for which old versions of systems' rows stay readable. Locks and queues find the replies to
/// repeated requests there, so it is no shorter than [`DEDUP_WINDOW_AGE`].
pub const SYSTEM_HISTORY_AGE: Duration = Duration::from_secs(600);
/// Size in bytes of the history of systems' rows above which compaction starts earlier.
pub const MAX_SYSTEM_HISTORY_BYTES: u64 = 1 << 30;
/// A history may exceed its age by one of so many parts, so that compactions are rare.
pub const HISTORY_AGE_SLACK_PARTS: u32 = 8;
/// Times the bytes of history that may pile up while scans need it.
pub const HELD_HISTORY_FACTOR: u64 = 4;
/// Bytes of one snapshot chunk; a row larger than this has a chunk of its own.
pub const SNAPSHOT_CHUNK_BYTES: usize = 256 << 10;
/// Maximum size in bytes of a snapshot chunk; a receiver holds one in memory. The largest row names the changes
/// of an entry.
pub const MAX_SNAPSHOT_CHUNK_BYTES: usize = SNAPSHOT_CHUNK_BYTES + (3 << 20);

const _: () = assert!(MAX_VALUE_BYTES + 4 * MAX_SERVICE_KEY_BYTES < MAX_SNAPSHOT_CHUNK_BYTES);
const _: () = assert!(SYSTEM_HISTORY_AGE.as_secs() >= DEDUP_WINDOW_AGE.as_secs());
const _: () = assert!(MAX_BATCH_READ_BYTES + MAX_VALUE_BYTES < MAX_UNARY_BODY_BYTES);
const _: () = assert!(
    MAX_TRANSACTION_READ_BYTES + 64 * (MAX_TRANSACTION_READ_KEYS + MAX_BATCH_OPERATIONS)
        < MAX_UNARY_BODY_BYTES
);
// The page limit, the entry that may exceed it and 64 bytes of metadata for each entry.
const _: () = assert!(
    MAX_SCAN_PAGE_BYTES + MAX_VALUE_BYTES + MAX_SERVICE_KEY_BYTES + 64 * (MAX_SCAN_LIMIT as usize)
        < MAX_UNARY_BODY_BYTES
);
// What an entry notes of its changes is one row, which a snapshot takes. Each change is a key and 16 bytes.
const _: () = assert!(
    MAX_CHANGES_BYTES
        + EXPIRED_PER_ENTRY * (MAX_SERVICE_KEY_BYTES + 16)
        + ENDED_PER_ENTRY * (ENDED_KEY_BYTES + 16)
        + 2 * MAX_SERVICE_KEY_BYTES
        < MAX_SNAPSHOT_CHUNK_BYTES
);
const _: () = assert!(
    (MAX_BATCH_OPERATIONS + MAX_DELETED_KEYS + EXPIRED_PER_ENTRY) * (MAX_SERVICE_KEY_BYTES + 16)
        < MAX_CHANGES_BYTES
);

/// Maximum number of requests that wait at a node for a change of keys; about 300 bytes each beside their
/// range.
pub const MAX_WATCHERS: usize = 100_000;
/// Maximum number of watched ranges that are neither a key nor a prefix. Each change is compared with all of
/// them.
pub const MAX_RANGE_WATCHES: usize = 1_000;
/// Size in bytes of the unsent pages of a watch stream from which on further pages are dropped, and read again
/// later. One page may exceed it, and as much again may be on its way to the client.
pub const MAX_UNSENT_WATCH_BYTES: usize = 2 << 20;
/// Maximum number of commands, and of pages, that a watch stream handles before other tasks run.
pub const WATCH_STEPS_PER_TURN: usize = 256;
