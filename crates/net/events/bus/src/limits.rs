//! Limits of the event bus.

use core::time::Duration;

/// Maximum number of events that wait in one shard.
pub const BUS_RING_EVENTS: usize = 65_536;
/// Bytes of those; a shard holds as much again while its adapter has a batch.
pub const BUS_RING_BYTES: usize = 64 << 20;
/// Maximum number of bytes that a configuration may give to a shard; offsets within it are u32, and a shard
/// that drops its oldest events holds up to twice that.
pub const MAX_BUS_RING_BYTES: usize = 1 << 30;
/// Maximum size of one event in bytes.
pub const MAX_BUS_EVENT_BYTES: usize = 1 << 20;
/// Maximum number of shards per bus; each has a task, and its memory only while events wait.
pub const MAX_BUS_SHARDS: u16 = 1_024;
/// Events of one batch unless the configuration says otherwise.
pub const BUS_BATCH_EVENTS: usize = 10_000;
/// Maximum number of events of one batch that a configuration may ask for.
pub const MAX_BUS_BATCH_EVENTS: usize = 1_000_000;
/// Time that an event waits for others of its batch.
pub const BUS_BATCH_DELAY: Duration = Duration::from_millis(10);
/// Time for one call of an adapter.
pub const BUS_ADAPTER_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which a batch is offered again to an adapter that fails for the moment: a restart or a
/// failover of its server. Events wait in the shard meanwhile.
pub const BUS_RETRY_TIME: Duration = Duration::from_secs(30);
/// First wait before a batch is offered again; it doubles with each attempt.
pub const BUS_RETRY_STEP: Duration = Duration::from_millis(50);
/// Longest wait between two attempts.
pub const BUS_RETRY_MAX: Duration = Duration::from_secs(2);
/// Time for a shutdown; what is left then is counted as dropped.
pub const BUS_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// Time over which the load of the shards is judged.
pub const BUS_SCALING_WINDOW: Duration = Duration::from_secs(1);
/// Time between two changes of the number of shards.
pub const BUS_SCALING_COOLDOWN: Duration = Duration::from_secs(30);
/// Maximum number of events that one poll reads from one shard.
pub const MAX_BUS_POLL_EVENTS: usize = 10_000;
/// Maximum number of events of one shard that the memory adapter keeps for consumers.
pub const BUS_RETAINED_EVENTS: usize = 262_144;
/// Bytes of those.
pub const BUS_RETAINED_BYTES: usize = 64 << 20;
/// Maximum number of comparisons and connectives of one filter; each is tried for every event of a poll.
pub const MAX_BUS_FILTER_PARTS: usize = 256;
/// Maximum nesting depth of the connectives of a filter.
pub const MAX_BUS_FILTER_DEPTH: usize = 32;

const _: () = assert!(MAX_BUS_EVENT_BYTES <= BUS_RING_BYTES);
const _: () = assert!(2 * MAX_BUS_RING_BYTES < u32::MAX as usize);
const _: () = assert!(BUS_BATCH_EVENTS <= MAX_BUS_BATCH_EVENTS);
