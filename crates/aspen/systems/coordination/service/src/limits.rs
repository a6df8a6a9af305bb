//! Limits of locks, queues, counters and the service registry.

use core::time::Duration;

use aspen_api::limits::{MAX_BATCH_OPERATIONS, MAX_REPLACED_BYTES, MAX_VALUE_BYTES};
use net_types::limits::MAX_COMMAND_BYTES;

/// Locks, queues and the like of one kind that are in use at a node; about 2 KiB each beside their state.
pub const MAX_ACTIVE_OBJECTS: usize = 100_000;
/// How many of them may be in use before teams are refused. A team may use as many as stay free of these.
pub const MAX_TEAM_OBJECTS: usize = MAX_ACTIVE_OBJECTS / 5 * 4;
/// Operations that wait for one of them; about 500 bytes each.
pub const MAX_WAITING_OPERATIONS: usize = 1_024;
/// Operations on one of them that one transaction carries out.
pub const MAX_GROUPED_OPERATIONS: usize = 128;
/// Rows that they may change before no further operation is added. One operation changes at most 300.
pub const MAX_GROUPED_ROWS: usize = 600;
/// Bytes of these rows before no further operation is added. One operation changes at most 3.5 MiB.
pub const MAX_GROUPED_BYTES: usize = 4 << 20;
/// Bytes of values that they may replace or delete before no further operation is added. One operation frees at
/// most 8 MiB.
pub const MAX_GROUPED_FREED_BYTES: usize = 16 << 20;
/// Answers of one kind that a node remembers for requests that are repeated; 100 bytes to 4 KiB each.
pub const MAX_REMEMBERED_ANSWERS: usize = 4_096;
/// Bytes of the name that a holder, a candidate or a consumer gives itself.
pub const MAX_HOLDER_BYTES: usize = 256;
/// Bytes of what a holder tells others, such as its address.
pub const MAX_HOLDER_NOTE_BYTES: usize = 1 << 10;
/// Longest time for which a lock or the like is held without a renewal.
pub const MAX_HOLD: Duration = Duration::from_secs(3_600);
/// Longest wait for a lock and the like.
pub const MAX_COORDINATION_WAIT: Duration = Duration::from_secs(300);
/// Holders of a read-write lock that read at the same time. Its record has at most 170 KiB.
pub const MAX_LOCK_READERS: usize = 128;
/// Holders of a semaphore. Its record has at most 80 KiB.
pub const MAX_SEMAPHORE_HOLDERS: usize = 256;
/// Tokens that a rate limiter holds, and that it gets in one interval.
pub const MAX_RATE_TOKENS: u64 = 1_000_000_000;
/// Longest interval in which a rate limiter gets new tokens.
pub const MAX_RATE_INTERVAL: Duration = Duration::from_secs(24 * 3_600);
/// Participants of a barrier. Its record has at most 260 KiB.
pub const MAX_BARRIER_PARTICIPANTS: usize = 1_000;
/// Time after which a round of a barrier ends although some of its participants have not left.
pub const MAX_BARRIER_ROUND: Duration = Duration::from_secs(24 * 3_600);

const _: () = assert!(MAX_BARRIER_PARTICIPANTS < MAX_WAITING_OPERATIONS);
const _: () = assert!(MAX_GROUPED_ROWS + 300 + 3 < MAX_BATCH_OPERATIONS);
const _: () = assert!(MAX_GROUPED_BYTES + (7 << 19) < MAX_COMMAND_BYTES);
const _: () = assert!(MAX_GROUPED_FREED_BYTES + (8 << 20) < MAX_REPLACED_BYTES);

/// Items of a queue, dead letters included. While a queue is in use, the leader holds about 250 bytes for each,
/// and 800 with the longest names and errors: 250 to 800 MB for a full queue. Payloads stay in the store.
pub const MAX_QUEUE_ITEMS: usize = 1_000_000;
/// Items of a queue that consumers hold at the same time.
pub const MAX_QUEUE_IN_FLIGHT: usize = 10_000;
/// Items that one request adds, delivers or lists.
pub const MAX_QUEUE_BATCH: usize = 100;
/// Bytes of the payloads that one request adds, delivers or lists. One payload is always delivered.
pub const MAX_QUEUE_BATCH_BYTES: usize = 3 << 20;
/// Bytes of the name of a group, and of a deduplication id.
pub const MAX_QUEUE_LABEL_BYTES: usize = 128;
/// Bytes of the error that a consumer reports about an item.
pub const MAX_QUEUE_ERROR_BYTES: usize = 256;
/// Time for which a queue remembers deduplication ids.
pub const QUEUE_DEDUPLICATION: Duration = Duration::from_secs(300);
/// Deduplication ids that a queue remembers. While the queue is in use, the leader holds up to 300 bytes for
/// each: 300 MB.
pub const MAX_QUEUE_DEDUPLICATION_IDS: usize = 1_000_000;
/// Longest life of an item, and longest delay.
pub const MAX_QUEUE_LIFE: Duration = Duration::from_secs(7 * 86_400);

const _: () = assert!(MAX_VALUE_BYTES <= MAX_QUEUE_BATCH_BYTES);

/// Bytes of the name of a service, and of the id of an instance.
pub const MAX_REGISTRY_NAME_BYTES: usize = 256;
/// Bytes of the address of an instance.
pub const MAX_SERVICE_ADDRESS_BYTES: usize = 512;
/// Tags of an instance, and pairs of its metadata. An instance has 24 KiB at most.
pub const MAX_SERVICE_LABELS: usize = 32;
/// Bytes of a tag, of the name of a pair, and of a version.
pub const MAX_SERVICE_LABEL_BYTES: usize = 128;
/// Bytes of the value of a pair.
pub const MAX_SERVICE_METADATA_BYTES: usize = 512;
/// Instances of a service: 240 MB of disk at worst.
pub const MAX_SERVICE_INSTANCES: u32 = 10_000;
/// Instances or services in one answer.
pub const MAX_SERVICE_RESULTS: usize = 1_000;
/// Bytes of instances after which an answer ends early.
pub const MAX_SERVICE_RESULT_BYTES: usize = 4 << 20;
/// Longest life of an instance without a heartbeat.
pub const MAX_SERVICE_LIFE: Duration = Duration::from_secs(86_400);
