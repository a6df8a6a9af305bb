//! Limits of jobs and workers that clients know too.

use core::time::Duration;

use aspen_api::limits::MAX_VALUE_BYTES;

/// Maximum number of unfinished jobs per cluster. Each has about three rows beside its values.
pub const MAX_OPEN_JOBS: usize = 500_000;
/// Maximum number of types that have jobs; about 200 bytes each.
pub const MAX_JOB_TYPES: usize = 1_000;
/// Maximum number of listed job types, including the reserves and the type `shell`, which is never refused.
pub const MAX_LISTED_JOB_TYPES: usize = with_reserves(MAX_JOB_TYPES) + 1;
/// Maximum size in bytes of the name of a team. Each unfinished job has a copy.
pub const MAX_TEAM_BYTES: usize = 160;
/// Maximum size in bytes of the name of a type, and of a tag.
pub const MAX_JOB_NAME_BYTES: usize = 80;
/// Maximum number of tags per job.
pub const MAX_JOB_TAGS: usize = 8;
/// Maximum size in bytes of an idempotency key, of an order key and of a limit key.
pub const MAX_JOB_KEY_BYTES: usize = 256;
/// Maximum size in bytes of a job's data, its file and its result in the store. `aspen-worker` stores larger
/// ones as blobs.
pub const MAX_JOB_VALUE_BYTES: usize = MAX_VALUE_BYTES;
/// Maximum size in bytes of an error, of a message about progress, and of the reason for a cancellation.
pub const MAX_JOB_TEXT_BYTES: usize = 1 << 10;
/// Maximum number of jobs of one request that submits or takes them.
pub const MAX_JOBS_PER_REQUEST: usize = 64;
/// Maximum size in bytes of the data and files of such a request.
pub const MAX_JOB_REQUEST_BYTES: usize = 4 << 20;
/// Maximum number of jobs that the jobs of one request wait for.
pub const MAX_JOB_DEPENDENCIES: usize = 100;
/// Maximum number of retries of one hook's deliveries that run at the same time. The hook's other calls are
/// free for new events.
pub const MAX_RUNNING_HOOK_RETRIES: u32 = 4;
/// Maximum number of jobs that a rate allows each second. Below a microsecond, the time between two starts
/// cannot be counted.
pub const MAX_JOBS_PER_SECOND: u64 = 1_000_000;
/// Bytes of one page of a job's log. A page has a row of about 100 bytes, which names its blob.
pub const JOB_LOG_PAGE_BYTES: usize = 8 << 10;
/// Maximum number of pages of a job's log that are kept, the newest ones: 4 MiB.
pub const MAX_JOB_LOG_PAGES: u64 = 512;
/// Maximum size in bytes of a log in one request or answer.
pub const MAX_JOB_LOG_PART_BYTES: usize = 256 << 10;
/// Maximum number of jobs of one page of a list.
pub const MAX_LISTED_JOBS: usize = 500;
/// Maximum number of workers that the leader knows; about 500 bytes each, and 60 more for each type.
pub const MAX_WORKERS: usize = 10_000;
/// Maximum number of types that one worker takes.
pub const MAX_WORKER_TYPES: usize = 128;
/// Maximum number of jobs that one worker runs at the same time.
pub const MAX_WORKER_SLOTS: usize = 1_000;
/// Maximum size in bytes of the name of a worker, and of the description of its sandbox.
pub const MAX_WORKER_NAME_BYTES: usize = 128;
/// Shortest time without a heartbeat after which a worker loses its jobs.
pub const MIN_JOB_LEASE: Duration = Duration::from_secs(1);
/// Maximum time without a heartbeat after which a worker loses its jobs.
pub const MAX_JOB_LEASE: Duration = Duration::from_secs(3_600);
/// Maximum wait time of a request about jobs. The caller then asks again.
pub const MAX_JOB_WAIT: Duration = Duration::from_secs(20);

/// A shared limit together with the reserves for administrators and hooks.
pub const fn with_reserves(limit: usize) -> usize {
    limit + limit / 5 + limit / 2
}

const _: () = assert!(2 * MAX_JOB_VALUE_BYTES < MAX_JOB_REQUEST_BYTES);
