//! Limits of locks, queues, counters and the service registry.

use core::time::Duration;

use aspen_api::limits::{MAX_BATCH_OPERATIONS, MAX_REPLACED_BYTES};
use net_types::limits::MAX_COMMAND_BYTES;

/// Maximum number of locks, queues and the like of one kind that are in use at a node; about 2 KiB each beside
/// their state.
pub const MAX_ACTIVE_OBJECTS: usize = 100_000;
/// Number of objects in use at which requests of teams are rejected. A team may use as many as stay free of
/// these.
pub const MAX_TEAM_OBJECTS: usize = MAX_ACTIVE_OBJECTS / 5 * 4;
/// Maximum number of operations that wait for one object; about 500 bytes each.
pub const MAX_WAITING_OPERATIONS: usize = 1_024;
/// Maximum number of operations on one object that one transaction carries out.
pub const MAX_GROUPED_OPERATIONS: usize = 128;
/// Number of changed rows at which a transaction takes no further operation. One operation changes at most 300.
pub const MAX_GROUPED_ROWS: usize = 600;
/// Size in bytes of the changed rows at which a transaction takes no further operation. One operation changes
/// at most 3.5 MiB.
pub const MAX_GROUPED_BYTES: usize = 4 << 20;
/// Size in bytes of the replaced or deleted values at which a transaction takes no further operation. One
/// operation frees at most 8 MiB.
pub const MAX_GROUPED_FREED_BYTES: usize = 16 << 20;
/// Maximum number of answers of one kind that a node remembers for requests that are repeated; 100 bytes to
/// 4 KiB each.
pub const MAX_REMEMBERED_ANSWERS: usize = 4_096;
/// Maximum number of participants per barrier. Its record has at most 260 KiB.
pub const MAX_BARRIER_PARTICIPANTS: usize = 1_000;
/// Time after which a round of a barrier ends although some of its participants have not left.
pub const MAX_BARRIER_ROUND: Duration = Duration::from_secs(24 * 3_600);

const _: () = assert!(MAX_BARRIER_PARTICIPANTS < MAX_WAITING_OPERATIONS);
const _: () = assert!(MAX_GROUPED_ROWS + 300 + 3 < MAX_BATCH_OPERATIONS);
const _: () = assert!(MAX_GROUPED_BYTES + (7 << 19) < MAX_COMMAND_BYTES);
const _: () = assert!(MAX_GROUPED_FREED_BYTES + (8 << 20) < MAX_REPLACED_BYTES);

/// Maximum number of items of a queue, dead letters included. While a queue is in use, the leader holds about
/// 250 bytes for each, and 800 with the longest names and errors: 250 to 800 MB for a full queue. Payloads stay
/// in the store.
pub const MAX_QUEUE_ITEMS: usize = 1_000_000;
/// Maximum number of items of a queue that consumers hold at the same time.
pub const MAX_QUEUE_IN_FLIGHT: usize = 10_000;
/// Time for which a queue remembers deduplication ids.
pub const QUEUE_DEDUPLICATION: Duration = Duration::from_secs(300);
/// Maximum number of deduplication ids that a queue remembers. While the queue is in use, the leader holds up
/// to 300 bytes for each: 300 MB.
pub const MAX_QUEUE_DEDUPLICATION_IDS: usize = 1_000_000;
/// Maximum lifetime of an item, and maximum delay.
pub const MAX_QUEUE_LIFE: Duration = Duration::from_secs(7 * 86_400);

/// Maximum size in bytes of the name of a service, and of the id of an instance.
pub const MAX_REGISTRY_NAME_BYTES: usize = 256;
/// Maximum number of instances per service: 240 MB of disk at worst.
pub const MAX_SERVICE_INSTANCES: u32 = 10_000;
/// Size in bytes of instances after which an answer ends early.
pub const MAX_SERVICE_RESULT_BYTES: usize = 4 << 20;
