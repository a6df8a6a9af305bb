//! Limits of the node that runs hooks.

use core::time::Duration;

use aspen_hooks::limits::MAX_HOOKS;
use aspen_jobs::limits::{MAX_OPEN_JOBS, MAX_RUNNING_HOOK_RETRIES};

/// Maximum size in bytes of a value, or of an event of a log, that an event includes. Each unfinished job
/// stores its event.
pub const MAX_EVENT_VALUE_BYTES: usize = 4 << 10;
/// Number of unfinished jobs of a hook's type at which the hook's URLs refuse requests.
pub const MAX_HOOK_URL_BACKLOG: u64 = 1_000;
/// Maximum number of blobs that one hook watches. Its cursor has 32 bytes for each, and is written again after
/// every change.
pub const MAX_WATCHED_BLOBS: usize = 10_000;
/// Maximum number of calls of one hook's URL or plugin at the same time; a connection each. Only slow calls
/// reach this limit.
pub const MAX_HOOK_CALLS: u32 = 64;
/// Maximum number of concurrent calls that are not slow, so that a backlog does not flood a healthy receiver.
pub const MAX_QUICK_HOOK_CALLS: usize = 8;
/// Time after which a call is slow, and lets the call of another key begin.
pub const SLOW_HOOK_CALL_TIME: Duration = Duration::from_secs(1);
/// Maximum time for which a hook that waits for capacity keeps the store from compacting the changes that it
/// has not read. The history may then grow to four times its limit on bytes, unless the disk is almost full.
pub const MAX_HOOK_HISTORY_HOLD: Duration = Duration::from_secs(86_400);
/// Time for which a hook may read no events before the health of the node reports it.
pub const MAX_QUIET_HOOK_WAIT: Duration = Duration::from_secs(30);
/// Maximum time for one call of a URL or a plugin, from the DNS query to the status of the response.
pub const MAX_HOOK_CALL_TIME: Duration = Duration::from_secs(30);
/// Maximum number of bytes that are read of a response to find its status.
pub const MAX_WEBHOOK_RESPONSE_BYTES: usize = 32 << 10;
/// Maximum number of addresses of a host that one call tries.
pub const MAX_WEBHOOK_ADDRESSES: usize = 8;
/// Maximum number of requests to the URLs of one hook that a node accepts at once. After that it accepts one
/// each second.
pub const MAX_HOOK_URL_BURST: u32 = 60;
/// Maximum pause that a receiver can ask for with `Retry-After`.
pub const MAX_WEBHOOK_RETRY_AFTER: Duration = Duration::from_secs(6 * 3_600);

const _: () = assert!((MAX_RUNNING_HOOK_RETRIES as usize) < MAX_QUICK_HOOK_CALLS);
// Stuck hooks leave each other hook its least quota.
const _: () = assert!(MAX_OPEN_JOBS / 5 + MAX_HOOKS * (MAX_OPEN_JOBS / 500) <= MAX_OPEN_JOBS / 2);
