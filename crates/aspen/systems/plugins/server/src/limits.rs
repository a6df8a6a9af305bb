//! Limits of running plugins.

use core::time::Duration;

use aspen_api::limits::MAX_VALUE_BYTES;
use net_wasm::limits::MAX_WASM_DATA_BYTES;

/// Units of fuel of one call of a plugin, and the most that a manifest can ask for. A unit is about an
/// instruction.
pub const PLUGIN_FUEL: u64 = 500_000_000;
/// Memory of an instance, and the most that a manifest can ask for. While the host works for it, that takes up
/// to 64 MiB more.
pub const PLUGIN_MEMORY_BYTES: u64 = 128 << 20;
/// Time of one call, its calls to the host included, and the most that a manifest can ask for.
pub const PLUGIN_CALL_TIME: Duration = Duration::from_secs(30);
/// Maximum size in bytes of the module of a job. Compiling it takes about 2 s for each MiB, in a child process
/// with limits.
pub const MAX_JOB_MODULE_BYTES: usize = 4 << 20;
/// Instances of a plugin on a node, and the most that a manifest can ask for.
pub const PLUGIN_INSTANCES: u32 = 4;
/// Maximum number of requests of a plugin that wait for an instance on a node. More are refused.
pub const MAX_PLUGIN_QUEUE: usize = 256;
/// Maximum number of timers of a plugin, and its subscriptions.
pub const MAX_PLUGIN_TIMERS: usize = 16;
/// Maximum number of changes of timers and subscriptions that one call asks for; about 500 bytes each.
pub const MAX_PLUGIN_REGISTRATIONS: usize = 4 * MAX_PLUGIN_TIMERS;
/// Maximum size in bytes of a text that a plugin gives to the host, such as a pattern of events or the hash of
/// a blob.
pub const MAX_PLUGIN_TEXT_BYTES: usize = 1 << 10;
/// Maximum number of values in JSON that a plugin gives to the host; up to 100 bytes each beside their text.
/// The largest batch has about 1,500.
pub const MAX_PLUGIN_JSON_VALUES: usize = 4_096;
/// Maximum size of a timer's name in bytes.
pub const MAX_TIMER_NAME_BYTES: usize = 64;
/// Shortest time of a timer.
pub const MIN_TIMER_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time of a timer.
pub const MAX_TIMER_INTERVAL: Duration = Duration::from_secs(86_400);
/// Maximum size in bytes of a key's value that an event includes.
pub const MAX_EVENT_VALUE_BYTES: usize = 4 << 10;
/// Maximum number of changes of a batch of a plugin.
pub const MAX_PLUGIN_BATCH: usize = 100;
/// Maximum number of random bytes that a plugin gets at once.
pub const MAX_PLUGIN_RANDOM_BYTES: usize = 4_096;
/// Maximum time for which one operation waits for a lock. The host waits 5 s for its answer.
pub const MAX_PLUGIN_LOCK_WAIT: Duration = Duration::from_secs(3);

// A query covers all prefixes of a plugin.
const _: () =
    assert!(aspen_plugin_api::limits::MAX_PLUGIN_LIST <= aspen_sql::limits::MAX_KEY_QUERY_PREFIXES);
// The host can hand any value to a module.
const _: () = assert!(MAX_VALUE_BYTES < MAX_WASM_DATA_BYTES);
