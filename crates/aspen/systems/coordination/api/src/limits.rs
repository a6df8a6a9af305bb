//! Limits of locks, queues, counters and the service registry that clients know too.

use core::time::Duration;

use aspen_api::limits::MAX_VALUE_BYTES;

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
/// Items that one request adds, delivers or lists.
pub const MAX_QUEUE_BATCH: usize = 100;
/// Bytes of the payloads that one request adds, delivers or lists. One payload is always delivered.
pub const MAX_QUEUE_BATCH_BYTES: usize = 3 << 20;
/// Bytes of the name of a group, and of a deduplication id.
pub const MAX_QUEUE_LABEL_BYTES: usize = 128;
/// Bytes of the error that a consumer reports about an item.
pub const MAX_QUEUE_ERROR_BYTES: usize = 256;

const _: () = assert!(MAX_VALUE_BYTES <= MAX_QUEUE_BATCH_BYTES);
/// Names of locks, queues and the like in one answer.
pub const MAX_LISTED_OBJECTS: usize = 200;
/// Bytes of the address of an instance.
pub const MAX_SERVICE_ADDRESS_BYTES: usize = 512;
/// Tags of an instance, and pairs of its metadata. An instance has 24 KiB at most.
pub const MAX_SERVICE_LABELS: usize = 32;
/// Bytes of a tag, of the name of a pair, and of a version.
pub const MAX_SERVICE_LABEL_BYTES: usize = 128;
/// Bytes of the value of a pair.
pub const MAX_SERVICE_METADATA_BYTES: usize = 512;
/// Instances or services in one answer.
pub const MAX_SERVICE_RESULTS: usize = 1_000;
/// Longest life of an instance without a heartbeat.
pub const MAX_SERVICE_LIFE: Duration = Duration::from_secs(86_400);
