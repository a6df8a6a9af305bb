//! Limits of pipelines in a node.

use core::time::Duration;

/// Maximum number of unfinished runs per cluster. The leader has the file of each in memory, and waits for each
/// submitted job.
pub const MAX_ACTIVE_RUNS: usize = 500;
/// Maximum number of unfinished runs of a repository, so that it leaves space for the others. Further runs fail
/// at once.
pub const MAX_ACTIVE_RUNS_OF_REPO: usize = 48;
/// The part of [`MAX_ACTIVE_RUNS`] that only protected refs get, so that unreviewed commits stop no release.
pub const RESERVED_RUNS: usize = 100;
/// The part of [`MAX_ACTIVE_RUNS_OF_REPO`] that only protected refs get.
pub const RESERVED_RUNS_OF_REPO: usize = 16;
/// Maximum number of runs of a repository that are kept, with their logs and artifacts. A filtered list reads
/// them all.
pub const MAX_KEPT_RUNS: u64 = 500;
/// Maximum number of runs in a row in which a job fails before it starts without its cache. A run that a person
/// starts needs one.
pub const MAX_FAILURES_WITH_CACHE: usize = 2;
/// Time after which a cache is removed, unless a job writes it again.
pub const PIPELINE_CACHE_TIME: Duration = Duration::from_secs(14 * 86_400);
/// Maximum size in bytes of the files of a commit. Workers have them on their disk twice while they unpack.
pub const MAX_CHECKOUT_BYTES: u64 = 4 << 30;
/// Maximum size in bytes of the names of changed files that are compared with the triggers. A larger change
/// always starts a run.
pub const MAX_CHANGED_PATH_BYTES: usize = 128 << 10;
/// Maximum number of events that the leader handles at once; each runs one git process at a time.
pub const MAX_HANDLED_EVENTS: usize = 8;
/// Time for one attempt to handle an event. Other repositories get its permit afterwards.
pub const EVENT_ATTEMPT_TIME: Duration = Duration::from_secs(30);
/// Maximum number of runs whose files are stored at once; each takes one of the node's permits for fetches.
pub const MAX_ARCHIVING_RUNS: usize = 4;
/// Time for one attempt to store the files of a commit.
pub const ARCHIVE_ATTEMPT_TIME: Duration = Duration::from_secs(600);
/// Maximum number of attempts to read a commit or to store a blob, about five minutes with their pauses. The
/// run fails afterwards.
pub const MAX_PIPELINE_ATTEMPTS: u32 = 16;
