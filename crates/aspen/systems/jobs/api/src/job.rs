//! The definition of a job. Times are log time in Unix milliseconds.

use std::time::Duration;

use aspen_api::{ApiError, choice, invalid, numbers, record};
use bytes::Bytes;
use net_types::Backoff;

use crate::limits::{
    MAX_JOB_DEPENDENCIES, MAX_JOB_KEY_BYTES, MAX_JOB_TAGS, MAX_JOB_TEXT_BYTES, MAX_JOB_VALUE_BYTES,
    MAX_WORKER_NAME_BYTES,
};
use crate::{JobId, JobType, Tag, Team};

numbers! {
    /// Which jobs a worker gets first. Jobs of one type, team and priority start in the order of their numbers.
    #[derive(Default)]
    pub enum Priority {
        /// After all others.
        Low = 0 as "low",
        /// The default.
        #[default]
        Normal = 1 as "normal",
        /// Before normal ones.
        High = 2 as "high",
        /// Before all others.
        Critical = 3 as "critical",
    }

    /// Where a job stands. The last three are final.
    pub enum JobStatus {
        /// It waits for a worker, or for an older job with its order key.
        Pending = 0 as "pending",
        /// It waits for its time.
        Scheduled = 1 as "scheduled",
        /// It waits for other jobs.
        Waiting = 2 as "waiting",
        /// A worker has it.
        Running = 3 as "running",
        /// An attempt has failed, and it waits for the time of the next one.
        Retrying = 4 as "retrying",
        /// An attempt has succeeded.
        Completed = 5 as "completed",
        /// It has no attempts left: a dead letter. A user can retry it.
        Failed = 6 as "failed",
        /// A user has cancelled it. A user can retry it.
        Cancelled = 7 as "cancelled",
    }

    /// What becomes of a job if a job that it waits for fails or is cancelled.
    #[derive(Default)]
    pub enum IfFailed {
        /// It fails.
        #[default]
        Fail = 0 as "fail",
        /// It is cancelled.
        Skip = 1 as "skip",
        /// It runs.
        Continue = 2 as "continue",
    }
}

impl JobStatus {
    /// The statuses of finished jobs.
    pub const FINAL: [Self; 3] = [Self::Completed, Self::Failed, Self::Cancelled];

    /// What a sentence says of a job with this status, such as `has failed`.
    pub fn phrase(self) -> &'static str {
        match self {
            Self::Pending => "is pending",
            Self::Scheduled => "is scheduled",
            Self::Waiting => "waits for other jobs",
            Self::Running => "is running",
            Self::Retrying => "waits for a retry",
            Self::Completed => "has completed",
            Self::Failed => "has failed",
            Self::Cancelled => "was cancelled",
        }
    }

    /// Whether the job is finished.
    pub fn is_final(self) -> bool {
        Self::FINAL.contains(&self)
    }
}

choice! {
    /// When a job may start.
    pub enum Start {
        /// Some time after its submit; 0 is at once.
        After {
            /// Milliseconds.
            delay_ms: u64,
        } = 0,
        /// At a time.
        At {
            /// Unix milliseconds.
            time_ms: u64,
        } = 1,
        /// At once, for a time that has come, as a run of a schedule does.
        For {
            /// The job's `scheduled_ms`.
            time_ms: u64,
        } = 2,
    }
}

record! {
    /// How often and how long a job is tried. The worker's policy for the type fills in what the job leaves
    /// out.
    #[derive(Copy, Default)]
    pub struct Policy {
        /// Further attempts after a failure. Default: none. Attempts whose worker is lost do not count.
        pub retries: Option<u32>,
        /// Time for one attempt. Default: unlimited.
        pub timeout_ms: Option<u64>,
        /// Wait before the first retry; it doubles with each further one. Default: one second.
        pub backoff_ms: Option<u64>,
        /// The longest wait before a retry. Default: ten minutes, or `backoff_ms` if that is longer.
        pub max_backoff_ms: Option<u64>,
        /// Lost workers in a row after which the job fails: it probably kills them. At least 1. Default: 3.
        pub max_crashes: Option<u32>,
    }

    /// The settings of a job.
    #[derive(Default)]
    pub struct JobOptions {
        /// Which jobs come first.
        pub priority: Priority,
        /// Retries and timeout.
        pub policy: Policy,
        /// Words by which users find it.
        pub tags: Vec<Tag> [MAX_JOB_TAGS],
        /// Jobs of one type with the same key run one at a time, in the order of their numbers.
        pub order_key: Option<String> [MAX_JOB_KEY_BYTES],
        /// Jobs of one type with the same key share the type's [limit for each key](crate::Rules::per_key).
        pub limit_key: Option<String> [MAX_JOB_KEY_BYTES],
        /// The W3C `traceparent` of the span that has submitted it.
        pub traceparent: Option<String> [MAX_JOB_KEY_BYTES],
    }

    /// A job to submit.
    pub struct NewJob {
        /// The job's type.
        pub job_type: JobType,
        /// Its input: JSON by convention, or empty.
        pub data: Bytes [MAX_JOB_VALUE_BYTES],
        /// A program that it runs, such as a script; or empty.
        pub file: Bytes [MAX_JOB_VALUE_BYTES],
        /// Its settings.
        pub options: JobOptions,
        /// When it may start.
        pub start: Start,
        /// The jobs that it waits for.
        pub after: Vec<JobId> [MAX_JOB_DEPENDENCIES],
        /// What happens if one of them does not complete.
        pub if_failed: IfFailed,
        /// While a job of this type with this key is kept, the submit returns that job instead.
        pub idempotency_key: Option<String> [MAX_JOB_KEY_BYTES],
        /// Whether the submit is skipped while a job with its order key is unfinished.
        pub should_skip_if_busy: bool,
        /// Whose quotas it uses. Absent is the caller's team; only an administrator names another.
        pub team: Option<Team>,
    }

    /// How far an attempt has come.
    pub struct Progress {
        /// 0 to 100.
        pub percent: u8,
        /// What it does now.
        pub message: String [MAX_JOB_TEXT_BYTES],
    }

    /// A job, without its data and its result.
    pub struct Job {
        /// Its name.
        pub id: JobId,
        /// Where it stands.
        pub status: JobStatus,
        /// Its settings.
        pub options: JobOptions,
        /// The jobs that it waits for, or waited for.
        pub after: Vec<JobId> [MAX_JOB_DEPENDENCIES],
        /// What happens if one of them does not complete.
        pub if_failed: IfFailed,
        /// The key that it was submitted with.
        pub idempotency_key: Option<String> [MAX_JOB_KEY_BYTES],
        /// When it was submitted.
        pub created_ms: u64,
        /// The time for which it was submitted: that of its run in a schedule, or else its earliest start. It
        /// is the same in all attempts.
        pub scheduled_ms: u64,
        /// The earliest start of its next attempt.
        pub due_ms: u64,
        /// When its last attempt began.
        pub started_ms: Option<u64>,
        /// When it finished.
        pub finished_ms: Option<u64>,
        /// Attempts that have begun.
        pub attempts: u32,
        /// Attempts that failed since it was submitted or a user retried it.
        pub failures: u32,
        /// Attempts whose worker was lost since then.
        pub crashes: u32,
        /// The worker of its last attempt.
        pub worker: Option<String> [MAX_WORKER_NAME_BYTES],
        /// How far its last attempt has come.
        pub progress: Option<Progress>,
        /// Why its last attempt failed, or why it was cancelled.
        pub error: Option<String> [MAX_JOB_TEXT_BYTES],
        /// Whether it still runs although a user has cancelled it.
        pub is_cancelling: bool,
        /// Bytes that its attempts have logged. While it runs, only a [`JobLog`](crate::requests::JobLog)
        /// counts the newest ones.
        pub log_bytes: u64,
    }
}

impl Policy {
    /// This policy, with the values of `other` where it has none.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            retries: self.retries.or(other.retries),
            timeout_ms: self.timeout_ms.or(other.timeout_ms),
            backoff_ms: self.backoff_ms.or(other.backoff_ms),
            max_backoff_ms: self.max_backoff_ms.or(other.max_backoff_ms),
            max_crashes: self.max_crashes.or(other.max_crashes),
        }
    }

    /// `INVALID_REQUEST` for a policy that no job can have.
    pub fn validate(&self) -> Result<(), ApiError> {
        match self.max_crashes {
            Some(0) => Err(invalid("the limit on crashes is 0; use 1 to fail at the first crash")),
            _ => Ok(()),
        }
    }

    /// The wait after so many failures, at least one. `seed` adds up to a quarter, so that jobs which failed
    /// together do not return together.
    pub fn wait_ms(&self, failures: u32, seed: u64) -> u64 {
        let first = self.backoff_ms.unwrap_or(1_000);
        let longest = self.max_backoff_ms.unwrap_or(first.max(600_000));
        let backoff = Backoff::new((Duration::from_millis(first), Duration::from_millis(longest)));
        let wait = backoff.after(failures.saturating_sub(1)).pause().as_millis() as u64;
        // Fibonacci hashing spreads consecutive seeds evenly.
        let jitter = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56;
        wait.saturating_add((wait / 4).saturating_mul(jitter) / 256)
    }
}

impl JobOptions {
    /// `INVALID_REQUEST` for settings that no job can have.
    pub fn validate(&self) -> Result<(), ApiError> {
        // Most likely an unset variable, which would make all jobs the same.
        if [&self.order_key, &self.limit_key].into_iter().flatten().any(String::is_empty) {
            return Err(invalid("the order key or the limit key is empty"));
        }
        self.policy.validate()
    }
}

impl NewJob {
    /// A job with default settings that may start at once.
    pub fn new(job_type: JobType, data: impl Into<Bytes>) -> Self {
        Self {
            job_type,
            data: data.into(),
            file: Bytes::new(),
            options: JobOptions::default(),
            start: Start::After { delay_ms: 0 },
            after: Vec::new(),
            if_failed: IfFailed::default(),
            idempotency_key: None,
            should_skip_if_busy: false,
            team: None,
        }
    }
}

impl Job {
    /// Whether it is a job of a pipeline. Teams cannot use such idempotency keys.
    pub fn is_of_pipeline(&self) -> bool {
        self.idempotency_key.as_ref().is_some_and(|key| key.starts_with("ci/"))
    }

    /// The job at a time. A job whose time has come is pending without a write.
    pub fn at(mut self, now_ms: u64) -> Self {
        let waits = matches!(self.status, JobStatus::Scheduled | JobStatus::Retrying);
        if waits && self.due_ms <= now_ms {
            self.status = JobStatus::Pending;
        }
        self
    }
}

/// The start of a text that fits into [`MAX_JOB_TEXT_BYTES`].
pub fn shortened(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(MAX_JOB_TEXT_BYTES));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_their_limit_and_differ_between_jobs() {
        let policy = Policy { max_backoff_ms: Some(5_000), ..Policy::default() };
        let waits = [1, 2, 3, 4, u32::MAX].map(|failures| policy.wait_ms(failures, 0));
        assert_eq!(waits, [1_000, 2_000, 4_000, 5_000, 5_000]);
        let spread: std::collections::BTreeSet<u64> =
            (0..100).map(|seed| policy.wait_ms(1, seed)).collect();
        assert!(spread.len() > 50 && spread.iter().all(|wait| (1_000..1_250).contains(wait)));
        let huge = Policy { backoff_ms: Some(u64::MAX), ..Policy::default() };
        assert_eq!(huge.wait_ms(9, 7), u64::MAX);
    }
}
