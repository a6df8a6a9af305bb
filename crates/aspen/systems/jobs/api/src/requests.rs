//! The requests that users send about jobs. The leader answers them.
//!
//! In a [shared](JobType::is_shared) type, a team reaches only its own jobs: lists leave the others out, and
//! requests that name one fail with `FORBIDDEN`.

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency;
use aspen_api::{Action, Kind, Needs, Over, Revision, Right, Scope, choice, family, numbers};
use aspen_api::{record, request};
use bytes::Bytes;

use crate::limits::{
    JOB_LOG_PAGE_BYTES, MAX_JOB_LOG_PAGES, MAX_JOB_LOG_PART_BYTES, MAX_JOB_TEXT_BYTES,
    MAX_JOB_VALUE_BYTES, MAX_JOBS_PER_REQUEST, MAX_LISTED_JOB_TYPES, MAX_LISTED_JOBS,
    MAX_WORKER_NAME_BYTES, MAX_WORKER_TYPES, MAX_WORKERS, with_reserves,
};
use crate::{Job, JobId, JobStatus, JobType, Limit, NewJob, Rules, Tag};

numbers! {
    /// What a submit did.
    pub enum Admission {
        /// It created the job.
        Created = 0 as "created",
        /// The job has the idempotency key and existed already.
        Duplicate = 1 as "duplicate",
        /// The job has the order key and is unfinished, so no other one was created.
        Skipped = 2 as "skipped",
    }
}

choice! {
    /// What [`GetJob`] waits for.
    pub enum Until {
        /// Any change after an earlier answer.
        Changed {
            /// The revision of that answer.
            revision: Revision,
        } = 0,
        /// The end of the job.
        Finished {} = 1,
    }
}

record! {
    /// The answer about one submitted job.
    pub struct Admitted {
        /// The new job, or the job that stands for it.
        pub id: JobId,
        /// Which of the two.
        pub admission: Admission,
    }

    /// The answer to [`SubmitJobs`] and [`CheckSubmit`].
    pub struct Submitted {
        /// One element for each job, in the same order.
        pub jobs: Vec<Admitted> [MAX_JOBS_PER_REQUEST],
    }

    /// The answer to [`GetJob`].
    pub struct JobDetails {
        /// The job.
        pub job: Job,
        /// Its input, if that was asked for. A completed job has none any more.
        pub data: Bytes [MAX_JOB_VALUE_BYTES],
        /// What it returned, or empty.
        pub result: Bytes [MAX_JOB_VALUE_BYTES],
        /// The revision of its last change.
        pub revision: Revision,
    }

    /// One page of jobs, the newest first. It may be empty although more jobs follow.
    pub struct JobPage {
        /// The jobs.
        pub jobs: Vec<Job> [MAX_LISTED_JOBS],
        /// The next page has jobs with numbers below this; absent on the last page.
        pub before: Option<u64>,
    }

    /// The answer to [`ReadJobLog`].
    pub struct JobLog {
        /// The offset of the first byte. It is above the offset that was asked for if older bytes were dropped.
        pub from: u64,
        /// What the job has logged there.
        pub bytes: Bytes [MAX_JOB_LOG_PART_BYTES],
        /// The job. The log is complete once the job is finished and `log_bytes` are read.
        pub job: Job,
    }

    /// The jobs of one type that the cluster keeps.
    pub struct TypeCounts {
        /// The type.
        pub job_type: JobType,
        /// Jobs for each [`JobStatus`], by its number.
        pub counts: Vec<u64> [JobStatus::ALL.len()],
        /// Its pause and its limits.
        pub rules: Rules,
        /// When its oldest pending job became due.
        pub pending_since_ms: Option<u64>,
    }

    /// A worker that the leader has heard of within the last minute.
    pub struct WorkerInfo {
        /// What it calls itself, such as its machine and process.
        pub name: String [MAX_WORKER_NAME_BYTES],
        /// The types that it takes.
        pub types: Vec<JobType> [MAX_WORKER_TYPES],
        /// Jobs that it can run at the same time.
        pub slots: u32,
        /// Jobs that it runs.
        pub running: u32,
        /// How it confines commands, if it runs any.
        pub sandbox: Option<String> [MAX_WORKER_NAME_BYTES],
    }

    /// The answer to [`GetJobStats`].
    pub struct JobStats {
        /// The types, by name.
        pub types: Vec<TypeCounts> [MAX_LISTED_JOB_TYPES],
        /// The workers, by name.
        pub workers: Vec<WorkerInfo> [with_reserves(MAX_WORKERS)],
        /// The job storage that teams share.
        pub storage_limit_bytes: u64,
    }

    /// The answer to [`CancelJobs`].
    pub struct Cancelled {
        /// The jobs that this request has cancelled, or would cancel.
        pub count: u64,
        /// The request has begun below this number. Later requests with it leave newer jobs out.
        pub before: u64,
        /// The next request continues below this number; absent if no job is left.
        pub next: Option<u64>,
    }
}

impl TypeCounts {
    /// The jobs with a status.
    pub fn of(&self, status: JobStatus) -> u64 {
        self.counts.get(status as usize).copied().unwrap_or(0)
    }
}

/// The right to submit, read and change the jobs of a type.
pub fn right(job_type: &JobType) -> Right<'_> {
    Right { action: Action::Write, over: Over::Named(Scope::Jobs, job_type.as_str()) }
}

fn needs(id: &JobId) -> Needs<'_> {
    Needs::Rights(vec![right(&id.job_type)])
}

fn needs_to_read(id: &JobId) -> Needs<'_> {
    Needs::right(Action::Read, Over::Named(Scope::Jobs, id.job_type.as_str()))
}

fn needs_to_submit(jobs: &[NewJob]) -> Needs<'_> {
    let awaited = jobs.iter().flat_map(|job| &job.after).map(|id| &id.job_type);
    Needs::Rights(jobs.iter().map(|job| &job.job_type).chain(awaited).map(right).collect())
}

const READ: Kind = Kind::Read(Consistency::Linearizable);

request! {
    /// Stores jobs, all or none, and numbers them in their order.
    ///
    /// `QUOTA_EXCEEDED` if the caller's team would exceed a quota; `NOT_FOUND` if a job waits for a
    /// job that does not exist; `TOO_LARGE` above 4 MiB of data and files.
    pub struct SubmitJobs {
        /// The jobs.
        pub jobs: Vec<NewJob> [MAX_JOBS_PER_REQUEST],
    }
    number: family::JOB, 0;
    reply: Submitted;
    kind: |_| Kind::Write;
    needs: |submit| needs_to_submit(&submit.jobs);

    /// Reads a job, and waits for it if asked to. `NOT_FOUND` if it is not kept.
    pub struct GetJob {
        /// The job.
        pub id: JobId,
        /// Whether the answer has its input.
        pub should_include_data: bool,
        /// What to wait for.
        pub until: Until,
        /// How long, at most 20 seconds. The answer then has the job as it is.
        pub wait_ms: u64,
    }
    number: family::JOB, 1;
    reply: JobDetails;
    kind: |_| READ;
    needs: |get| needs_to_read(&get.id);
    waits: |get| get.wait_ms;

    /// Lists the jobs that the caller may see, the newest first.
    #[derive(Default)]
    pub struct ListJobs {
        /// Only jobs with this status.
        pub status: Option<JobStatus>,
        /// Only jobs of this type.
        pub job_type: Option<JobType>,
        /// Only jobs with this tag.
        pub tag: Option<Tag>,
        /// Only jobs with numbers below this.
        pub before: Option<u64>,
        /// Jobs of the page; absent is 500, the most.
        pub limit: Option<u32>,
    }
    number: family::JOB, 2;
    reply: JobPage;
    kind: |_| READ;
    needs: |_| Needs::right(Action::Read, Over::AnyName(Scope::Jobs));
    next: |list, page| page.before.map(|before| Self { before: Some(before), ..list.clone() });

    /// Reads what the attempts of a job have logged. The newest 4 MiB are kept.
    pub struct ReadJobLog {
        /// The job.
        pub id: JobId,
        /// The offset of the first byte, from 0.
        pub from: u64,
        /// How long to wait if the job is unfinished and has logged nothing there, at most 20 seconds.
        pub wait_ms: u64,
    }
    number: family::JOB, 3;
    reply: JobLog;
    kind: |_| READ;
    needs: |read| needs_to_read(&read.id);
    waits: |read| read.wait_ms;

    /// Cancels a job. A job that runs is cancelled once its worker has stopped it, or completes if that was too
    /// late. `CONFLICT` if it has completed or failed.
    pub struct CancelJob {
        /// The job.
        pub id: JobId,
        /// Why, for people.
        pub reason: Option<String> [MAX_JOB_TEXT_BYTES],
    }
    number: family::JOB, 4;
    reply: Job;
    kind: |_| Kind::Write;
    needs: |cancel| needs(&cancel.id);

    /// Gives a failed or cancelled job all its attempts again. A job that waits for its time starts now.
    /// `CONFLICT` for other jobs.
    pub struct RetryJob {
        /// The job.
        pub id: JobId,
    }
    number: family::JOB, 5;
    reply: Job;
    kind: |_| Kind::Write;
    needs: |retry| needs(&retry.id);

    /// Removes a finished job with its result, its log and its idempotency key. `CONFLICT` if it is unfinished.
    pub struct RemoveJob {
        /// The job.
        pub id: JobId,
    }
    number: family::JOB, 6;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |remove| needs(&remove.id);

    /// Counts jobs and lists workers, of the types that the caller may see.
    pub struct GetJobStats {}
    number: family::JOB, 7;
    reply: JobStats;
    kind: |_| READ;
    needs: |_| Needs::right(Action::Read, Over::AnyName(Scope::Jobs));

    /// Cancels the jobs with a status that the caller may use, the newest first, as many as one transaction
    /// holds. `INVALID_REQUEST` for the status of finished jobs.
    pub struct CancelJobs {
        /// Their status.
        pub status: JobStatus,
        /// Only jobs of this type.
        pub job_type: Option<JobType>,
        /// Only jobs with this tag.
        pub tag: Option<Tag>,
        /// Only jobs with numbers below this.
        pub before: Option<u64>,
        /// Why, for people.
        pub reason: Option<String> [MAX_JOB_TEXT_BYTES],
        /// Whether it only counts the jobs.
        pub is_dry_run: bool,
    }
    number: family::JOB, 8;
    reply: Cancelled;
    kind: |_| Kind::Write;
    needs: |cancel| {
        let any = Right { action: Action::Write, over: Over::AnyName(Scope::Jobs) };
        Needs::Rights(cancel.job_type.iter().map(right).chain([any]).collect())
    };
    next: |cancel, done| done.next.map(|next| Self { before: Some(next), ..cancel.clone() });

    /// Changes the pause and the limits of a type, and returns them. Jobs that run continue.
    ///
    /// `QUOTA_EXCEEDED` if the type is new and the caller's team has used its quota of types.
    pub struct SetJobRules {
        /// The type.
        pub job_type: JobType,
        /// Absent keeps [`Rules::is_paused`].
        pub is_paused: Option<bool>,
        /// Absent keeps [`Rules::all`].
        pub all: Option<Limit>,
        /// Absent keeps [`Rules::per_key`].
        pub per_key: Option<Limit>,
        /// Whether the absent parts of these two limits stay as they are. Otherwise they are removed.
        pub is_partial: bool,
    }
    number: family::JOB, 9;
    reply: Rules;
    kind: |_| Kind::Write;
    needs: |set| Needs::Rights(vec![right(&set.job_type)]);

    /// Fails as a submit would, but stores and reserves nothing. Ask this before you upload large values. The
    /// answer has the job that makes the submit needless, or no job.
    pub struct CheckSubmit {
        /// The job, without its data and its file.
        pub job: NewJob,
        /// Bytes of its data and its file.
        pub value_bytes: u64,
    }
    number: family::JOB, 10;
    reply: Submitted;
    kind: |_| READ;
    needs: |check| needs_to_submit(std::slice::from_ref(&check.job));
}

impl SetJobRules {
    /// Changes nothing.
    pub fn of(job_type: JobType) -> Self {
        Self { job_type, is_paused: None, all: None, per_key: None, is_partial: false }
    }
}

/// The first byte that the limit of one log keeps, if the log ends at `end`.
pub fn first_within_limit(end: u64) -> u64 {
    let page = JOB_LOG_PAGE_BYTES as u64;
    (end / page).saturating_sub(MAX_JOB_LOG_PAGES) * page
}

impl JobLog {
    /// A line for people, if the answer begins after the offset that was asked for.
    pub fn gap(&self, asked: u64) -> Option<String> {
        let bytes = self.from.checked_sub(asked).filter(|bytes| *bytes > 0)?;
        let why = if self.from > first_within_limit(self.job.log_bytes) {
            ": the team's quota of stored jobs was almost full. Remove finished jobs with aspen \
                 job rm, or ask for a higher --job-storage-mib"
        } else {
            ""
        };
        Some(format!("[{bytes} older bytes of the log are not kept{why}]\n"))
    }
}

impl GetJob {
    /// Reads a job as it is now, without its input.
    pub fn now(id: JobId) -> Self {
        Self { id, should_include_data: false, until: Until::Finished {}, wait_ms: 0 }
    }
}
