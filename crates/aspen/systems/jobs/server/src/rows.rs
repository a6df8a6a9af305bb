//! The tables in which the store keeps jobs, and the rows that one transaction of the job engine changes.
//!
//! A job's values, such as its data and its result, have separate rows. So the leader need not keep them in
//! memory, and blob garbage collection finds the blobs that hold large values.

use std::borrow::Cow;
use std::collections::BTreeMap;

use aspen_api::codec::Wire;
use aspen_api::kv::{Change, Lifetime, WriteOperation};
use aspen_api::{ApiError, Key, KeyRange, Prefix, RequestId, Scope, record};
use aspen_jobs::limits::{JOB_LOG_PAGE_BYTES, MAX_JOB_DEPENDENCIES};
use aspen_jobs::{Job, JobStatus, JobType, Policy, Rules, Team};
use aspen_table::requests::{Cell, ColumnType};
use aspen_table::{AnyTable, Column, Hex, Only, RowKey, Table};
use bytes::Bytes;

use crate::indexes::{ENTRIES, HEADS, LOADED, PARKED, Parking};
use crate::limits::{
    MAX_JOB_LOG_PIECES, MAX_JOB_PARKING_ROWS, MAX_JOB_TURN_BYTES, MAX_JOB_TURN_FREED_BYTES,
    MAX_JOB_TURN_ROWS, MAX_SEARCHED_OPEN_JOBS,
};
use crate::pages::{self, LogPiece};
use crate::rights::scoped;

/// The newest number of a job. Every transaction compares and writes it.
pub(crate) const HEAD: Table<Only, u64> = table("job_head", "_sys:job/head");
/// Unfinished jobs.
pub(crate) const OPEN: Jobs = job_table("open_jobs", "_sys:job/open/{}");
const COMPLETED: Jobs = job_table("completed_jobs", "_sys:job/done/completed/{}");
const FAILED: Jobs = job_table("failed_jobs", "_sys:job/done/failed/{}");
const CANCELLED: Jobs = job_table("cancelled_jobs", "_sys:job/done/cancelled/{}");
pub(crate) const DATA: Values = Table::raw("job_data", "_sys:job/data/{}");
pub(crate) const FILES: Values = Table::raw("job_files", "_sys:job/file/{}");
pub(crate) const RESULTS: Values = Table::raw("job_results", "_sys:job/result/{}");
/// The pages of logs, by job and page. The last page is in the job's [`Row`], and also here if it needs a blob.
pub(crate) const LOGS: Pages = Pages::with_codec(
    "job_logs",
    "_sys:job/log/{}/{}",
    |page| Ok(pages::encode(page)),
    pages::decode,
)
.blobs(LOG_BLOBS, |page| page.iter().filter_map(|piece| Some(piece.blob()?.0)).collect())
.known_as("job log")
.named_by(|(Hex(job), _)| format!("job number {job}"));
/// The name that keeps the blobs of logs.
pub(crate) const LOG_BLOBS: &str = "job-logs";
/// The numbers of jobs, by [`idempotency`].
pub(crate) const KEYS: Table<(JobType, String), u64> = table("job_keys", "_sys:job/key/{} {}");
/// Each type that has a job or a rule.
pub(crate) const TYPES: Table<JobType, Kept> =
    table::<JobType, Kept>("job_types", "_sys:job/type/{}")
        .key_columns(1)
        .columns(&[
            Column::text("type", |job_type, _| job_type.to_string()),
            Column::flag("is_paused", |_, row| row.rules.is_paused),
            Column::number("completed", |_, row| row.completed),
            Column::number("failed", |_, row| row.failed),
            Column::number("cancelled", |_, row| row.cancelled),
        ])
        .readers(Scope::Jobs, |job_type, _| job_type.as_str());
/// Each team that has a finished job, by [`team_name`].
pub(crate) const STORED: Table<String, Stored> = table("job_bytes", "_sys:job/bytes/{}");
/// The answers to requests that may be repeated, by [`request`].
pub(crate) const ANSWERS: Table<String, Bytes> = Table::raw("job_answers", "_sys:job/request/{}");

pub(crate) const TABLES: &[&dyn AnyTable] = &[
    &HEAD, &OPEN, &COMPLETED, &FAILED, &CANCELLED, &DATA, &FILES, &RESULTS, &LOGS, &KEYS, &TYPES,
    &STORED, &ANSWERS, &LOADED, &ENTRIES, &HEADS, &PARKED,
];

type Pages = Table<(Hex, Hex), Vec<LogPiece>>;
/// Jobs by their numbers.
pub(crate) type Jobs = Table<Hex, Row>;
/// Values by the numbers of their jobs. An empty value has no row.
pub(crate) type Values = Table<Hex, Bytes>;

const JOB_COLUMNS: &[Column<Hex, Row>] = &[
    Column::text("id", |_, row| row.job.id.to_string()),
    Column::text("type", |_, row| row.job.id.job_type.to_string()),
    Column::new("status", ColumnType::Text, |_, row, now| {
        Cell::text(row.job.clone().at(now.wall_ms).status.name().into())
    }),
    Column::number("attempts", |_, row| row.job.attempts.into()),
    Column::optional_text("worker", |_, row| row.job.worker.clone()),
    Column::date("created_ms", |_, row| Some(row.job.created_ms)),
    Column::date("started_ms", |_, row| row.job.started_ms),
    Column::date("finished_ms", |_, row| row.job.finished_ms),
    Column::number("log_bytes", |_, row| row.job.log_bytes),
    Column::optional_text("error", |_, row| row.job.error.clone()),
];

const fn job_table(name: &'static str, pattern: &'static str) -> Jobs {
    table::<Hex, Row>(name, pattern)
        .columns(JOB_COLUMNS)
        .in_union("jobs")
        .readers(Scope::Jobs, |_, row| row.job.id.job_type.as_str())
        .only_if(|caller, _, row| row.team.shows(caller, &row.job.id.job_type))
}

/// A table whose writes cannot fail. Requests are checked when they arrive, since one write that fails would
/// fail all requests of its turn.
pub(crate) const fn table<K, V: Wire>(name: &'static str, pattern: &'static str) -> Table<K, V> {
    let decode = |bytes| V::from_newer(bytes).map_err(|error| error.to_string());
    Table::with_codec(name, pattern, |value| Ok(value.to_bytes()), decode)
}

/// Time for which the answer to a request is kept, in case the request is repeated.
pub(crate) const KEEP_ANSWER_MS: u64 = 15 * 60_000;

record! {
    /// The attempt that runs.
    pub struct Lease {
        /// The id of its worker.
        pub worker: u64,
        /// The worker's request that got it.
        pub round: u64,
        /// Time without a heartbeat after which the worker counts as lost.
        pub lease_ms: u64,
        /// The policy of the job and of the worker together.
        pub policy: Policy,
        /// Bytes of the job's log before this attempt.
        pub log_start: u64,
        /// When the attempt is over whatever its worker says: after its timeout or its cancellation.
        pub ends_ms: Option<u64>,
        /// See [`Assignment::keeps_slot`](aspen_jobs::work::Assignment::keeps_place).
        pub keeps_slot: bool,
        /// The part of the job's `reserved_blob_bytes` that this attempt has reserved.
        pub reserved_blob_bytes: u64,
    }

    /// A job as it is stored.
    pub struct Row {
        /// What users see.
        pub job: Job,
        /// The numbers of the jobs that it still waits for.
        pub awaited: Vec<u64> [MAX_JOB_DEPENDENCIES],
        /// The attempt that runs.
        pub lease: Option<Lease>,
        /// The last attempt that its own worker has finished.
        pub finished_attempt: u32,
        /// Bytes of its data.
        pub data_bytes: u32,
        /// Bytes of its file.
        pub file_bytes: u32,
        /// Bytes of its result.
        pub result_bytes: u32,
        /// The end of the last page of its log, after `log_pieces`.
        pub log_tail: Bytes [JOB_LOG_PAGE_BYTES],
        /// When the delay before its next attempt began; 0 if its user has named a date.
        pub delayed_ms: u64,
        /// Whose quotas it uses. In a shared type, this team owns the job, and never changes.
        pub team: Team,
        /// The limit on crashes in the policy of its last attempt.
        pub max_crashes: u32,
        /// Bytes of the blobs that its data and its file refer to.
        pub input_blob_bytes: u32,
        /// Bytes of the blob that its result refers to.
        pub result_blob_bytes: u32,
        /// Bytes of other blobs that its attempts have stored, such as archives.
        pub reserved_blob_bytes: u64,
        /// The first byte of its log that is kept. The page with this byte begins with it.
        pub log_from: u64,
        /// Where it was parked last.
        pub parking: Parking,
        /// The last page of its log, up to the last piece in a blob.
        pub log_pieces: Vec<LogPiece> [MAX_JOB_LOG_PIECES] = Vec::new(),
    }

    /// What the finished jobs of a team take.
    pub struct Stored {
        /// The team.
        pub team: Team,
        /// Bytes of their rows, values and logs.
        pub bytes: u64,
    }

    /// A type, with the counts of its finished jobs that are kept.
    pub struct Kept {
        /// Completed ones.
        pub completed: u64,
        /// Failed ones.
        pub failed: u64,
        /// Cancelled ones.
        pub cancelled: u64,
        /// The team that has used the type first.
        pub team: Team,
        /// Its pause and its limits.
        pub rules: Rules,
        /// The earliest time at which its rate allows the next start, in microseconds.
        pub next_start_us: u64,
    }
}

impl Row {
    /// Its order key, in the form that is compared between jobs.
    pub(crate) fn order_key(&self) -> Option<Cow<'_, str>> {
        Some(scoped(&self.job.id.job_type, &self.team, self.job.options.order_key.as_ref()?))
    }

    /// Its limit key, in the form that is compared between jobs.
    pub(crate) fn limit_key(&self) -> Option<Cow<'_, str>> {
        Some(scoped(&self.job.id.job_type, &self.team, self.job.options.limit_key.as_ref()?))
    }

    /// Bytes of its log that are kept.
    pub(crate) fn kept_log_bytes(&self) -> usize {
        (self.job.log_bytes - self.log_from) as usize
    }

    /// The pages that have a row in [`LOGS`].
    pub(crate) fn log_rows(&self) -> std::ops::Range<u64> {
        let full = self.log_pages();
        full.start..full.end + u64::from(!self.log_pieces.is_empty())
    }

    /// The finished pages of the log that are kept.
    pub(crate) fn log_pages(&self) -> std::ops::Range<u64> {
        self.log_from / JOB_LOG_PAGE_BYTES as u64..self.job.log_bytes / JOB_LOG_PAGE_BYTES as u64
    }
}

/// The key of a row in the store.
pub(crate) fn key<K: RowKey, V>(table: &Table<K, V>, key: &K) -> Key {
    table.key(key).expect("names of jobs are far shorter than keys, and types have no spaces")
}

/// The table of jobs with a status.
pub(crate) fn jobs(status: JobStatus) -> &'static Jobs {
    match status {
        JobStatus::Completed => &COMPLETED,
        JobStatus::Failed => &FAILED,
        JobStatus::Cancelled => &CANCELLED,
        JobStatus::Pending
        | JobStatus::Scheduled
        | JobStatus::Waiting
        | JobStatus::Running
        | JobStatus::Retrying => &OPEN,
    }
}

/// One status for each table of jobs.
pub(crate) const STAGES: [JobStatus; 4] =
    [JobStatus::Pending, JobStatus::Completed, JobStatus::Failed, JobStatus::Cancelled];

/// The keys where a job can be.
pub(crate) fn row_keys(number: u64) -> [Key; 4] {
    STAGES.map(|status| key(jobs(status), &Hex(number)))
}

/// An idempotency key in [`KEYS`]. In a shared type, it begins with the team.
pub(crate) fn idempotency(job_type: &JobType, team: &Team, text: &str) -> (JobType, String) {
    (job_type.clone(), scoped(job_type, team, text).into_owned())
}

/// The key that exists exactly while the cluster keeps jobs or rules of a type.
pub fn type_key(job_type: &JobType) -> Key {
    key(&TYPES, job_type)
}

/// A team as a part of a key.
pub(crate) fn team_name(team: &Team) -> String {
    match team {
        Team::Administrators {} => "administrators".to_owned(),
        Team::Hook { name } => format!("hook/{name}"),
        Team::Named { name } => format!("team/{name}"),
    }
}

/// A request as a part of a key.
pub(crate) fn request(id: RequestId) -> String {
    format!("{:032x}{:x}", u128::from_be_bytes(id.client.0), id.counter)
}

/// The keys whose changes tell of jobs that finish. See [`finished_job`].
pub fn finished_jobs() -> KeyRange {
    Prefix::new("_sys:job/done/").expect("shorter than a key").into()
}

/// The job that a change of the store has finished; `None` for other changes.
pub fn finished_job(change: &Change) -> Option<Job> {
    let of = |status| jobs(status).change(&change.key, change.item.clone());
    Some(JobStatus::FINAL.into_iter().find_map(of)?.1?.value.job)
}

/// The rows that one transaction has read, and the rows that it changes.
#[derive(Default)]
pub(crate) struct Draft {
    read: BTreeMap<Key, Bytes>,
    changed: BTreeMap<Key, Option<(Bytes, Lifetime)>>,
    new_bytes: usize,
    freed_bytes: u64,
    visits: usize,
}

impl Draft {
    /// Takes the rows that were found in the store.
    pub(crate) fn set_read(&mut self, read: BTreeMap<Key, Bytes>) {
        self.read = read;
    }

    /// Whether a row was found or written, even if it is damaged.
    pub(crate) fn has<K: RowKey, V>(&self, table: &Table<K, V>, row: &K) -> bool {
        self.value(&key(table, row)).is_some()
    }

    fn value(&self, key: &Key) -> Option<&Bytes> {
        match self.changed.get(key) {
            Some(changed) => changed.as_ref().map(|(value, _)| value),
            None => self.read.get(key),
        }
    }

    /// A row that was read for this transaction, or that it has written. `INTERNAL_ERROR` if it is damaged.
    pub(crate) fn get<K: RowKey, V>(
        &self,
        table: &Table<K, V>,
        row: &K,
    ) -> Result<Option<V>, ApiError> {
        let key = key(table, row);
        self.value(&key).map(|value| table.decode(&key, value.clone())).transpose()
    }

    /// How a job whose keys were read has finished. The key tells it, even if the row is damaged.
    pub(crate) fn final_status(&self, number: u64) -> Option<JobStatus> {
        let exists = |status: &JobStatus| self.has(jobs(*status), &Hex(number));
        JobStatus::FINAL.into_iter().find(exists)
    }

    /// A finished job whose keys were read.
    pub(crate) fn finished(&self, number: u64) -> Result<Option<Row>, ApiError> {
        self.final_status(number).map_or(Ok(None), |status| self.get(jobs(status), &Hex(number)))
    }

    /// Sets a row, and returns the size of its value.
    pub(crate) fn set<K: RowKey, V>(&mut self, table: &Table<K, V>, row: &K, value: &V) -> usize {
        let value = table.encode(value).expect("the tables of jobs encode any value");
        self.insert(key(table, row), value, Lifetime::Forever {})
    }

    /// Keeps the answer to a request for [`KEEP_ANSWER_MS`], and returns its size.
    pub(crate) fn keep_answer(&mut self, request: &String, answer: &impl Wire) -> usize {
        self.insert(
            key(&ANSWERS, request),
            answer.to_bytes(),
            Lifetime::Ttl { ttl_ms: KEEP_ANSWER_MS },
        )
    }

    fn insert(&mut self, key: Key, value: Bytes, lifetime: Lifetime) -> usize {
        let bytes = value.len();
        self.new_bytes += key.as_bytes().len() + bytes;
        self.changed.insert(key, Some((value, lifetime)));
        bytes
    }

    /// Deletes a row with about so many bytes.
    pub(crate) fn delete<K: RowKey, V>(&mut self, table: &Table<K, V>, row: &K, bytes: u64) {
        self.freed_bytes += bytes;
        self.changed.insert(key(table, row), None);
    }

    /// Notes that a request has looked at so many jobs or keys in memory.
    pub(crate) fn visit(&mut self, count: usize) {
        self.visits += count;
    }

    /// Whether the transaction has space for a further request.
    pub(crate) fn has_capacity(&self) -> bool {
        self.changed.len() < MAX_JOB_TURN_ROWS
            && self.new_bytes < MAX_JOB_TURN_BYTES
            && self.freed_bytes < MAX_JOB_TURN_FREED_BYTES
            && self.visits < MAX_SEARCHED_OPEN_JOBS
    }

    /// Leaves all further requests to the next transaction.
    pub(crate) fn close(&mut self) {
        self.visit(MAX_SEARCHED_OPEN_JOBS);
    }

    /// Whether it has space to load a further job. Half of its rows are left for requests.
    pub(crate) fn can_load(&self) -> bool {
        self.changed.len() < MAX_JOB_TURN_ROWS / 2
    }

    /// Whether it has space to park a further job, after its requests.
    pub(crate) fn can_park(&self) -> bool {
        self.changed.len() < MAX_JOB_PARKING_ROWS && self.new_bytes < 2 * MAX_JOB_TURN_BYTES
    }

    pub(crate) fn into_operations(self) -> Vec<WriteOperation> {
        let operation = |(key, change)| match change {
            Some((value, lifetime)) => WriteOperation::Set { key, value, lifetime },
            None => WriteOperation::Delete { key },
        };
        self.changed.into_iter().map(operation).collect()
    }
}
