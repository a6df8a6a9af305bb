//! Limits of load balancing and retries.

use core::time::Duration;

/// Failures in a row after which a provider gets no calls for a while.
pub const EJECT_AFTER_FAILURES: u32 = 5;
/// Initial time for which a failing provider gets no calls. Each failed probe doubles it.
pub const EJECT_TIME: Duration = Duration::from_secs(1);
/// Maximum time for which a failing provider gets no calls: one call of a minute or two goes to a provider that
/// is broken for good.
pub const MAX_EJECT_TIME: Duration = Duration::from_secs(30);
/// Time after which a probe that has not ended allows another probe.
pub const PROBE_TIME: Duration = Duration::from_secs(30);
/// Time between two probes while all providers fail: their common cause is noticed to be gone soon.
pub const COMMON_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which the latency of a provider that gets no calls counts.
pub const LATENCY_MEMORY: Duration = Duration::from_secs(5);
/// First attempts that earn one further attempt, so that calls of a service that fails entirely cost it a tenth
/// more than when it is well.
pub const CALLS_PER_RETRY: u32 = 10;
/// Time between two further attempts that calls need not earn, for services that are called rarely.
pub const FREE_RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of further attempts that are saved up.
pub const MAX_SAVED_RETRIES: u32 = 10;
/// Maximum number of providers of one service whose answers are remembered, at about 100 bytes each.
pub const MAX_REMEMBERED_PROVIDERS: usize = 4_096;
/// Maximum number of attempts per call.
pub const MAX_CALL_ATTEMPTS: u32 = 8;
/// Time before a call is made again that may have been worked on; each attempt doubles it.
pub const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Maximum pause before a retry.
pub const MAX_RETRY_PAUSE: Duration = Duration::from_secs(1);
