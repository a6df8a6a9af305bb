//! Limits of jobs and workers.
//!
//! Teams share the limits on unfinished jobs, types, workers and waiting requests: see
//! [`JobQuota`](crate::JobQuota). With the reserves for administrators and hooks, the leader holds up to 1.7
//! times these limits.

use core::time::Duration;

use aspen_api::limits::{MAX_BATCH_OPERATIONS, MAX_SERVICE_KEY_BYTES};
use aspen_jobs::limits::{
    JOB_LOG_PAGE_BYTES, MAX_JOB_DEPENDENCIES, MAX_JOB_KEY_BYTES, MAX_JOB_LOG_PAGES,
    MAX_JOB_NAME_BYTES, MAX_JOB_REQUEST_BYTES, MAX_JOB_TEXT_BYTES, MAX_TEAM_BYTES,
};
use net_types::limits::MAX_COMMAND_BYTES;

/// Ready jobs of one type and team that the leader keeps in memory, about 600 bytes each. Jobs with one limit
/// key count as one, and a quarter as many of them stay. A type also keeps so many jobs of each other status.
pub const JOB_HEAD_JOBS: usize = 128;
/// Maximum number of unfinished jobs of one type, so that one backlog leaves capacity for the other types.
pub const MAX_OPEN_JOBS_OF_TYPE: u64 = 250_000;
/// Size in bytes of the rows of unfinished jobs, without their data, above which no job is submitted.
pub const MAX_OPEN_JOB_BYTES: usize = 256 << 20;
/// Bytes of all jobs that are kept, with their values and logs, unless the node has another setting.
pub const DEFAULT_JOB_STORAGE_BYTES: usize = 8 << 30;
/// Schedules get one of so many parts of the job storage on top of it, and so do the answers that are kept
/// for repeated requests.
pub const JOB_EXTRA_PARTS: usize = 4;
/// Bytes that each unfinished job reserves, so that it can run and end in a full quota: for its error, its
/// progress, the name of its worker and the end of its log, or for a small result.
pub const JOB_RESERVE_BYTES: usize = 5 << 10;
/// Bytes that every log keeps. Twice as many come out of the reserve, since a stored page goes as a whole.
pub const MIN_JOB_LOG_BYTES: usize = 1 << 10;
/// Maximum number of bytes that one value in a blob counts, whatever its reference says. No worker loads a
/// larger one.
pub const MAX_COUNTED_JOB_BLOB_BYTES: u32 = 256 << 20;
/// Maximum size in bytes of such a key together with its team.
pub const MAX_SCOPED_JOB_KEY_BYTES: usize = MAX_JOB_KEY_BYTES + MAX_TEAM_BYTES + 16;
/// Maximum size in bytes of the data, or of the file, of a job that a node runs itself. It holds both in memory
/// for each slot.
pub const MAX_NODE_JOB_VALUE_BYTES: u64 = 16 << 20;
/// Number of examined keys at which a transaction takes no further request, about 2 ms; and rows that a request
/// to cancel many jobs looks at.
pub const MAX_SEARCHED_OPEN_JOBS: usize = 10_000;
/// Size in bytes of a running job's output at which the leader stores its full pages in a blob.
pub const MAX_LIVE_JOB_LOG_BYTES: usize = 64 << 10;
/// Time after which the next report stores them even if they are fewer.
pub const MAX_LIVE_JOB_LOG_TIME: Duration = Duration::from_secs(10);
/// Maximum number of bytes of output that all teams have in the leader's memory. Output above a quota is stored
/// at once.
pub const MAX_LIVE_JOB_LOGS_BYTES: usize = 64 << 20;
/// Maximum number of bytes of output that get no blob. The rows that hold and name a blob would cost Raft as
/// much.
pub const MAX_INLINE_JOB_LOG_BYTES: usize = 256;
/// Maximum number of pieces per page: its blobs, and the bytes between them.
pub const MAX_JOB_LOG_PIECES: usize = 2 * (JOB_LOG_PAGE_BYTES / MAX_INLINE_JOB_LOG_BYTES + 2);
/// Maximum number of rows of each status that one page of a list looks at; about 10 ms of work.
pub const MAX_SEARCHED_JOBS: u32 = 1_000;
/// Maximum number of requests that wait for the leader's next transaction. Their bytes count against the limits
/// of the node's server.
pub const MAX_WAITING_JOB_REQUESTS: usize = 16_384;
/// Number of rows of one transaction at which no further request is added. One request changes at most 570.
pub const MAX_JOB_TURN_ROWS: usize = 400;
/// Size in bytes of these rows at which no further request is added.
pub const MAX_JOB_TURN_BYTES: usize = 2 << 20;
/// Number of rows of one transaction at which no further job leaves the leader's memory.
pub const MAX_JOB_PARKING_ROWS: usize = MAX_BATCH_OPERATIONS - 2 * MAX_JOB_DEPENDENCIES - 16;
/// Number of deleted bytes at which a transaction takes no further request. One request deletes at most 10 MiB.
pub const MAX_JOB_TURN_FREED_BYTES: u64 = 16 << 20;

const _: () = assert!(2 * MAX_JOB_TEXT_BYTES + 2 * MIN_JOB_LOG_BYTES + 512 < JOB_RESERVE_BYTES);
const _: () = assert!(MAX_JOB_TURN_ROWS + MAX_JOB_LOG_PAGES as usize + 64 <= MAX_BATCH_OPERATIONS);
const _: () = assert!(MAX_JOB_TURN_BYTES + MAX_JOB_REQUEST_BYTES + (1 << 20) < MAX_COMMAND_BYTES);
const _: () =
    assert!(2 * (MAX_JOB_NAME_BYTES + MAX_SCOPED_JOB_KEY_BYTES) + 64 < MAX_SERVICE_KEY_BYTES);
