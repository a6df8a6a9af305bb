//! Limits of queries in a node. `net-sql-wire` has those of one engine.

use core::time::Duration;

/// Maximum number of engines for queries and connections. A team gets at most half of the slots that others
/// leave free.
pub const MAX_ENGINES: usize = 32;
/// Maximum number of engines for steps over logs, shared in the same way. Further steps wait.
pub const MAX_STEP_ENGINES: usize = 6;
/// Maximum number of pages of tables on their way to all engines, shared in the same way. Each takes up to
/// 15 MiB with its copies.
pub const MAX_PAGES: usize = 6;
/// Maximum number of results of steps on their way to all engines, shared in the same way. Most have less than
/// 3 MiB.
pub const MAX_STEP_RESULTS: usize = 8;
/// Maximum number of open scans of one engine, and open statements. They hold no rows between two pages.
pub const MAX_CURSORS: usize = 64;
/// Maximum number of calls of one engine that wait for a permit.
pub const MAX_WAITING_CALLS: usize = 256;
/// Time for which an engine may compute without a look at its timers.
pub const ENGINE_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The same after a request to cancel.
pub const CANCEL_TIME: Duration = Duration::from_secs(2);
/// Time between two checks of an engine, and of its caller's token.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which a step reads no further events, so that waiting steps get an engine.
pub const STEP_TIME: Duration = Duration::from_secs(2);
/// Time in which a log must confirm its end, or give its next events. It covers an election.
pub const LOG_READ_TIMEOUT: Duration = Duration::from_secs(6);
