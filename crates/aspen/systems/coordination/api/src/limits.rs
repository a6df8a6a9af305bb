//! Limits of locks, queues, counters and the service registry that clients know too.

use core::time::Duration;

use aspen_api::limits::MAX_VALUE_BYTES;

/// Maximum size in bytes of the name that a holder, a candidate or a consumer gives itself.
pub const MAX_HOLDER_BYTES: usize = 256;
/// Maximum number of bytes of what a holder tells others, such as its address.
pub const MAX_HOLDER_NOTE_BYTES: usize = 1 << 10;
/// Maximum time for which a lock or the like is held without a renewal.
pub const MAX_HOLD: Duration = Duration::from_secs(3_600);
/// Maximum wait time for a lock and the like.
pub const MAX_COORDINATION_WAIT: Duration = Duration::from_secs(300);
/// Maximum number of holders of a read-write lock that read at the same time. Its record has at most 170 KiB.
pub const MAX_LOCK_READERS: usize = 128;
/// Maximum number of holders per semaphore. Its record has at most 80 KiB.
pub const MAX_SEMAPHORE_HOLDERS: usize = 256;
/// Maximum number of tokens that a rate limiter holds, and that it gets in one interval.
pub const MAX_RATE_TOKENS: u64 = 1_000_000_000;
/// Maximum interval in which a rate limiter gets new tokens.
pub const MAX_RATE_INTERVAL: Duration = Duration::from_secs(24 * 3_600);
/// Maximum number of items that one request adds, delivers or lists.
pub const MAX_QUEUE_BATCH: usize = 100;
/// Maximum size in bytes of the payloads that one request adds, delivers or lists. One payload is always
/// delivered.
pub const MAX_QUEUE_BATCH_BYTES: usize = 3 << 20;
/// Maximum size in bytes of the name of a group, and of a deduplication id.
pub const MAX_QUEUE_LABEL_BYTES: usize = 128;
/// Maximum size in bytes of the error that a consumer reports about an item.
pub const MAX_QUEUE_ERROR_BYTES: usize = 256;

const _: () = assert!(MAX_VALUE_BYTES <= MAX_QUEUE_BATCH_BYTES);
/// Maximum number of names of locks, queues and the like in one answer.
pub const MAX_LISTED_OBJECTS: usize = 200;
/// Maximum size in bytes of the address of an instance.
pub const MAX_SERVICE_ADDRESS_BYTES: usize = 512;
/// Maximum number of tags of an instance, and pairs of its metadata. An instance has 24 KiB at most.
pub const MAX_SERVICE_LABELS: usize = 32;
/// Maximum size in bytes of a tag, of the name of a pair, and of a version.
pub const MAX_SERVICE_LABEL_BYTES: usize = 128;
/// Maximum size in bytes of the value of a pair.
pub const MAX_SERVICE_METADATA_BYTES: usize = 512;
/// Maximum number of instances or services in one answer.
pub const MAX_SERVICE_RESULTS: usize = 1_000;
/// Maximum lifetime of an instance without a heartbeat.
pub const MAX_SERVICE_LIFE: Duration = Duration::from_secs(86_400);
