//! Limits of pipelines and their runs.

/// Maximum size of `.aspen/ci.json` in bytes. The store has the file of each unfinished run.
pub const MAX_PIPELINE_BYTES: usize = 1 << 20;
/// Maximum number of jobs per pipeline. Each takes about 200 bytes in the row of a run, which is written at
/// each change.
pub const MAX_PIPELINE_JOBS: usize = 64;
/// Maximum size in bytes of the name of a pipeline, a stage, a job, a pool or a cache.
pub const MAX_PIPELINE_NAME_BYTES: usize = 64;
/// Maximum number of items of a list or a map in the file, such as patterns or variables.
pub const MAX_PIPELINE_LIST: usize = 100;
/// Maximum size in bytes of a path or a pattern in the file.
pub const MAX_PIPELINE_PATH_BYTES: usize = 255;
/// Maximum size in bytes of the arguments of a job, and of each `env`. The store has a copy for each job.
pub const MAX_PIPELINE_VALUES_BYTES: usize = 32 << 10;
/// Maximum timeout of a run or a job, in seconds: a day.
pub const MAX_PIPELINE_TIMEOUT_SECONDS: u64 = 86_400;
/// Maximum number of retries per job.
pub const MAX_PIPELINE_RETRIES: u64 = 10;
/// Maximum number of errors of a file that are listed; 1 KiB each.
pub const MAX_PIPELINE_ERRORS: usize = 100;
/// Maximum size in bytes of an error or a note.
pub const MAX_RUN_NOTE_BYTES: usize = 1 << 10;
/// Maximum number of runs in one page of a list; up to 2 KiB each, and usually 200 bytes.
pub const MAX_RUN_PAGE: usize = 500;
/// Maximum size in bytes of a log in one answer.
pub const MAX_RUN_LOG_PART_BYTES: usize = 256 << 10;
/// Maximum size in bytes of an artifact in one answer.
pub const MAX_ARTIFACT_PART_BYTES: usize = 4 << 20;
/// Maximum wait time of a request about a run, in milliseconds. The caller then asks again.
pub const MAX_RUN_WAIT_MS: u64 = 20_000;
/// Maximum number of caches of a repository, of each of the three levels of trust. Each is a blob as large as a
/// worker allows.
pub const MAX_PIPELINE_CACHES: usize = 16;
/// Time after which a run fails if no worker has taken any of its jobs, in milliseconds: a day.
pub const MAX_QUEUE_MS: u64 = 86_400_000;
