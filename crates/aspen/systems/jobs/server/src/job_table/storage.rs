//! Storage quotas: counts the bytes of each team's jobs in the store and in blobs, until the jobs are removed.
//!
//! The sizes of unfinished jobs follow from their rows. For finished jobs each team has a row with the sum,
//! which changes in the transaction that finishes, retries or removes a job.
//!
//! | Write | With a full quota |
//! |---|---|
//! | a new job with its values and its idempotency key; a retry by a user | is refused |
//! | an error, progress, the worker's name, the log's end, a small result | comes out of the job's reserve |
//! | more log | replaces the job's oldest log |
//! | a larger result | fails the job |
//! | an archive, or a result in a blob | is refused before the worker stores it |
//! | the answer for a repeated request | has a quota of its own |
//!
//! Invariants: no write takes a team above its quota. A job that is stored can always run and end.

use std::collections::BTreeMap;

use aspen_api::cluster::QuotaUsage;
use aspen_api::codec::Wire;
use aspen_api::{ApiError, ErrorCode};
use aspen_blobs::large::Reference;
use aspen_jobs::limits::JOB_LOG_PAGE_BYTES;
use aspen_jobs::{NewJob, Team};

use super::JobTable;
use crate::JobQuota;
use crate::limits::{
    DEFAULT_JOB_STORAGE_BYTES, JOB_EXTRA_PARTS, JOB_RESERVE_BYTES, MAX_COUNTED_JOB_BLOB_BYTES,
    MIN_JOB_LOG_BYTES,
};
use crate::rows::{self, Row, Stored};

const ADVICE: &str = "Finished jobs count until they are removed, and their archives and large results for \
                      a day: aspen job rm --status completed (or failed, or cancelled). Or ask for a larger \
                      disk, a higher --job-storage-mib or a shorter --job-retention";
/// About what the store needs for the keys of a job's rows, or of an answer.
const KEY_BYTES: usize = 128;
/// Time for which a hold keeps an archive, also if its job is removed.
const ARCHIVE_MS: u64 = 86_400_000;
const MINUTE_MS: u64 = 60_000;

type Bytes = JobQuota<DEFAULT_JOB_STORAGE_BYTES>;

/// Bytes that count for a team until a minute, because they expire by themselves. A new leader forgets them.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Expiring(BTreeMap<(u64, Team), usize>);

impl Expiring {
    fn add(&mut self, quota: &mut Bytes, team: &Team, bytes: usize, ends_ms: u64) {
        quota.count(team, bytes, true);
        *self.0.entry((ends_ms.div_ceil(MINUTE_MS), team.clone())).or_default() += bytes;
    }

    /// Takes back what has expired, and what was added while the clock was ahead.
    fn expire(&mut self, quota: &mut Bytes, now_ms: u64, longest_ms: u64) {
        let valid = now_ms / MINUTE_MS + 1..=now_ms.saturating_add(longest_ms) / MINUTE_MS + 1;
        for ((_, team), bytes) in self.0.extract_if(.., |(minute, _), _| !valid.contains(minute)) {
            quota.count(&team, bytes, false);
        }
    }
}

/// The size in a reference to a blob; 0 for other values. The caller may understate it. That gains no space:
/// members count the blob's real bytes for the team's quota of blobs, and workers refuse to read it.
pub(super) fn blob_bytes(value: &[u8]) -> u32 {
    Reference::of(value).map_or(0, |blob| blob.bytes.min(MAX_COUNTED_JOB_BLOB_BYTES.into()) as u32)
}

/// The bytes that a value of a job takes, with the blob that it refers to.
pub fn stored_bytes(value: &[u8]) -> usize {
    value.len() + blob_bytes(value) as usize
}

/// At least what a job counts once it is submitted.
pub(super) fn new_bytes(team: &Team, job: &NewJob) -> usize {
    let names = job.job_type.as_str().len() + team.to_bytes().len();
    let settings =
        job.options.to_bytes().len() + 2 * job.idempotency_key.as_ref().map_or(0, String::len);
    let awaited: usize = job.after.iter().map(|id| id.to_bytes().len() + 10).sum();
    let values = stored_bytes(&job.data) + stored_bytes(&job.file);
    names + settings + awaited + values + 2 * KEY_BYTES + JOB_RESERVE_BYTES
}

/// What a finished job counts. `row_bytes` is the size of its row.
fn finished_bytes(row: &Row, row_bytes: usize) -> usize {
    let values = [row.data_bytes, row.file_bytes, row.result_bytes];
    let sizes = values.into_iter().chain([row.input_blob_bytes, row.result_blob_bytes]);
    let key = row.job.idempotency_key.as_ref().map_or(0, String::len);
    // A log counts with its bytes, wherever they are.
    let pieces = match &row.log_pieces[..] {
        [] => 0,
        pieces => 1 + crate::pages::encode(pieces).len(),
    };
    sizes.map(|bytes| bytes as usize).sum::<usize>()
        + row.reserved_blob_bytes as usize
        + (row.kept_log_bytes() - row.log_tail.len())
        + (row_bytes.saturating_sub(pieces) + key + KEY_BYTES)
}

/// What an unfinished job counts. Its texts and the start of its log come out of its reserve.
pub(super) fn open_bytes(row: &Row, row_bytes: usize) -> usize {
    let job = &row.job;
    let texts = [&job.error, &job.worker].into_iter().flatten();
    let texts = texts.chain(job.progress.as_ref().map(|progress| &progress.message));
    let log = row.kept_log_bytes().min(2 * MIN_JOB_LOG_BYTES);
    let used = texts.map(String::len).sum::<usize>() + log;
    finished_bytes(row, row_bytes) + JOB_RESERVE_BYTES - used
}

impl JobTable {
    /// Takes over the sum of a team's finished jobs from the store.
    pub(crate) fn load_stored(&mut self, Stored { team, bytes }: Stored) {
        self.quotas.stored.count(&team, bytes as usize, true);
        self.spares.note(&team, 0);
        self.quotas.finished.insert(team, bytes as usize);
    }

    /// Sets the limit: `most` bytes, or less if the disk allows less. Forgets what has expired.
    pub(crate) fn limit_storage(&mut self, most: usize, of_disk: Option<u64>) {
        self.spares.most = Some(most);
        let quotas = &mut self.quotas;
        quotas.archives.expire(&mut quotas.stored, self.now_ms, ARCHIVE_MS);
        quotas.answer_ends.expire(&mut quotas.answers, self.now_ms, rows::KEEP_ANSWER_MS);
        quotas.stored.set_capacity(of_disk.unwrap_or(u64::MAX).min(most as u64) as usize);
        quotas.answers.set_capacity(quotas.stored.capacity() / JOB_EXTRA_PARTS);
        quotas.log_blob_ends.expire(&mut quotas.log_blobs, self.now_ms, ARCHIVE_MS);
        quotas.log_blobs.set_capacity(quotas.stored.capacity());
    }

    /// The bytes that all teams have stored.
    pub(crate) fn storage_used(&self) -> usize {
        self.quotas.stored.sum()
    }

    /// The bytes that teams share.
    pub(crate) fn storage_limit(&self) -> usize {
        self.quotas.stored.capacity()
    }

    /// The stored bytes of one team, or of all.
    pub(crate) fn storage_report(&self, only: Option<String>) -> Vec<QuotaUsage> {
        self.quotas.stored.report("jobs", only)
    }

    /// Fails unless a team may store so many bytes more.
    pub(super) fn ensure_storage(&mut self, team: &Team, bytes: usize) -> Result<(), ApiError> {
        self.ensure_output(team, bytes).inspect_err(|_| self.quotas.refused += 1)
    }

    /// Fails unless a team may make a finished job its own unfinished one.
    pub(super) fn ensure_retry(&mut self, team: &Team, row: &Row) -> Result<(), ApiError> {
        let row_bytes = row.to_bytes().len();
        let counted = if row.team == *team { finished_bytes(row, row_bytes) } else { 0 };
        self.ensure_storage(team, open_bytes(row, row_bytes) - counted)
    }

    /// Fails unless a running job may store so many bytes more.
    pub(super) fn ensure_output(&self, team: &Team, bytes: usize) -> Result<(), ApiError> {
        Ok(self.quotas.stored.check_bytes(team, bytes, "stored jobs", ADVICE)?)
    }

    /// Fails unless a job that is in the job table has space for its result. The result replaces its input, its
    /// error, and the blob bytes that its attempt has reserved.
    pub(super) fn ensure_result(&self, row: &Row, result: &[u8]) -> Result<(), ApiError> {
        let reserved = row.lease.as_ref().map_or(0, |lease| lease.reserved_blob_bytes);
        let input = row.data_bytes + row.file_bytes + row.input_blob_bytes;
        let free = input as usize + reserved.min(blob_bytes(result).into()) as usize;
        self.ensure_output(&row.team, stored_bytes(result).saturating_sub(free + MIN_JOB_LOG_BYTES))
    }

    /// How much of its log a job that is in the job table may keep when it logs so many bytes more. Logs leave
    /// space in the quota for results and new jobs.
    pub(super) fn log_space(&self, row: &Row, more: usize) -> usize {
        let stored = &self.quotas.stored;
        let kept = row.kept_log_bytes();
        if stored.allows(&row.team, more + stored.used(&row.team) / 4) {
            kept + more
        } else if kept < JOB_LOG_PAGE_BYTES + MIN_JOB_LOG_BYTES {
            // A short log may keep more than its space for a while. That must not become its next space.
            MIN_JOB_LOG_BYTES
        } else {
            kept
        }
    }

    /// Counts a new blob of a team's logs. Without a limit on these, a job that prints without end would fill
    /// the disks with blobs that wait for their collection.
    pub(super) fn count_log_blob(&mut self, team: &Team, bytes: usize) {
        let ends_ms = self.now_ms.saturating_add(ARCHIVE_MS);
        self.quotas.log_blob_ends.add(&mut self.quotas.log_blobs, team, bytes, ends_ms);
    }

    /// Fails unless a team has capacity for the answer to one more request.
    pub(crate) fn ensure_answer(&self, team: &Team) -> Result<(), ApiError> {
        let what = "the answers to its requests of the last 15 minutes";
        let advice = "Try again in some minutes, or ask for a higher --job-storage-mib";
        // Answers expire, so waiting helps. Workers must repeat their requests.
        let checked = self.quotas.answers.check_bytes(team, KEY_BYTES, what, advice);
        checked.map_err(|error| ApiError::new(ErrorCode::RateLimited, error.0))
    }

    /// Counts an answer that is kept in case its request is repeated.
    pub(crate) fn count_answer(&mut self, team: &Team, bytes: usize) {
        let ends_ms = self.now_ms.saturating_add(rows::KEEP_ANSWER_MS);
        self.quotas.answer_ends.add(&mut self.quotas.answers, team, bytes + KEY_BYTES, ends_ms);
    }

    /// Counts the blobs that workers have stored for a removed job, while the cluster still keeps them.
    /// Otherwise one team could use up the quota of blobs of a worker that all teams need.
    pub(super) fn count_archives(&mut self, row: &Row) {
        let ends_ms = row.job.finished_ms.unwrap_or(0).saturating_add(ARCHIVE_MS);
        let bytes = row.reserved_blob_bytes as usize + row.result_blob_bytes as usize;
        if bytes > 0 && ends_ms > self.now_ms {
            self.quotas.archives.add(&mut self.quotas.stored, &row.team, bytes, ends_ms);
        }
    }

    /// Counts the bytes of a finished job that is kept from now on, or no longer.
    pub(super) fn count_finished(&mut self, row: &Row, is_kept: bool) {
        let team = &row.team;
        let bytes = finished_bytes(row, row.to_bytes().len());
        let before = self.quotas.finished.remove(team).unwrap_or(0);
        let after = if is_kept { before + bytes } else { before.saturating_sub(bytes) };
        self.quotas.stored.count(team, after.abs_diff(before), is_kept);
        if is_kept && row.job.status != aspen_jobs::JobStatus::Failed {
            self.spares.note(team, row.job.id.number);
        }
        if after == 0 {
            self.spares.forget(team);
            return self.draft.delete(&rows::STORED, &rows::team_name(team), 0);
        }
        self.quotas.finished.insert(team.clone(), after);
        let stored = Stored { team: team.clone(), bytes: after as u64 };
        self.draft.set(&rows::STORED, &rows::team_name(team), &stored);
    }
}
