//! The API requests that job workers send. The leader answers them.
//!
//! A worker takes jobs, keeps them with heartbeats, reports their logs and finishes them. Every request can be
//! repeated without harm. Workers do not register: each request says who asks.

use aspen_api::kv::Consistency;
use aspen_api::{
    Action, ApiError, Kind, Needs, Over, Right, Scope, choice, family, numbers, record, request,
};
use bytes::Bytes;

use crate::limits::{
    MAX_JOB_LOG_PART_BYTES, MAX_JOB_TEXT_BYTES, MAX_JOB_VALUE_BYTES, MAX_JOBS_PER_REQUEST,
    MAX_WORKER_NAME_BYTES, MAX_WORKER_SLOTS, MAX_WORKER_TYPES,
};
use crate::{Job, JobId, JobType, Policy, Progress, Team, shortened};

numbers! {
    /// Why a worker is to stop an attempt.
    pub enum StopReason {
        /// A user has cancelled the job. The worker finishes the attempt once it has stopped.
        Cancelled = 0 as "cancelled",
        /// The attempt is over without the worker, and another one may run.
        Replaced = 1 as "replaced",
    }
}

choice! {
    /// How an attempt has ended.
    pub enum Outcome {
        /// The job is done.
        Completed {
            /// What it returns: JSON by convention, or empty.
            result: Bytes [MAX_JOB_VALUE_BYTES],
        } = 0,
        /// The job is retried if its policy allows that.
        Failed {
            /// Why.
            error: String [MAX_JOB_TEXT_BYTES],
            /// Whether a retry is pointless.
            is_final: bool,
        } = 1,
        /// The worker gives the job back, because it stops or the job was cancelled. That counts as no failure.
        Released {} = 2,
        /// The job is to run again later. That counts as no failure.
        Postponed {
            /// The time until its next attempt.
            delay_ms: u64,
        } = 3,
        /// The attempt has failed, and another system has asked for a pause before the retry.
        Throttled {
            /// Why.
            error: String [MAX_JOB_TEXT_BYTES],
            /// The retry waits at least so long.
            delay_ms: u64,
        } = 4,
        /// Something outside the job has ended the attempt. That counts like a lost worker.
        Crashed {
            /// The error message.
            error: String [MAX_JOB_TEXT_BYTES],
        } = 5,
        /// A failure that has left a short result, such as the archive of a test report. The job keeps the
        /// result until its next attempt ends.
        FailedWithResult {
            /// Why.
            error: String [MAX_JOB_TEXT_BYTES],
            /// The leader drops it if the team has no capacity for it.
            result: Bytes [MAX_JOB_TEXT_BYTES],
        } = 6,
    }
}

impl Outcome {
    /// The job has done its work, but its result cannot be stored. A retry would only do the work again.
    pub fn without_result(error: &ApiError) -> Self {
        let error = shortened(format!("it ran, but cannot store its result: {}", error.message));
        Self::Failed { error, is_final: true }
    }
}

record! {
    /// A type that a worker takes.
    pub struct Offer {
        /// The type.
        pub job_type: JobType,
        /// For jobs that do not say how they are tried.
        pub policy: Policy,
    }

    /// A worker as it describes itself.
    pub struct WorkerSpec {
        /// A random number that it draws at its start. No answer shows it to others.
        pub id: u64,
        /// For people, such as its machine and process.
        pub name: String [MAX_WORKER_NAME_BYTES],
        /// What it takes.
        pub offers: Vec<Offer> [MAX_WORKER_TYPES],
        /// Jobs that it can run at the same time.
        pub slots: u32,
        /// Time without a heartbeat after which it loses a job, from one second to one hour.
        pub lease_ms: u64,
        /// For people: how it confines commands, if it runs any.
        pub sandbox: Option<String> [MAX_WORKER_NAME_BYTES],
    }

    /// One try of a job.
    pub struct Attempt {
        /// The job.
        pub id: JobId,
        /// Which one, from 1. It never repeats, so it can fence writes to other systems.
        pub number: u32,
    }

    /// A job that a worker has got. `job.attempts` is the number of the attempt.
    pub struct Assignment {
        /// The job.
        pub job: Job,
        /// Its input.
        pub data: Bytes [MAX_JOB_VALUE_BYTES],
        /// The program that it runs, or empty.
        pub file: Bytes [MAX_JOB_VALUE_BYTES],
        /// The policy of the job and of the worker together.
        pub policy: Policy,
        /// The team whose job it is.
        pub team: Team,
        /// Whether other jobs wait for its end, because of its order key or a limit on running jobs. A worker
        /// that cannot stop such a job keeps it, also after its timeout.
        pub keeps_slot: bool,
    }

    /// The answer to [`TakeJobs`].
    pub struct Assignments {
        /// The jobs; none if the wait ran out.
        pub jobs: Vec<Assignment> [MAX_JOBS_PER_REQUEST],
    }

    /// An attempt that a worker is to stop.
    pub struct Stop {
        /// The attempt.
        pub attempt: Attempt,
        /// Why.
        pub reason: StopReason,
    }

    /// The answer to [`KeepJobs`].
    pub struct Stops {
        /// The attempts to stop.
        pub stops: Vec<Stop> [MAX_WORKER_SLOTS],
    }

    /// The answer to [`ReportJob`].
    pub struct Reported {
        /// Bytes of the attempt's log that are on disk. Absent if the attempt was over without this worker.
        pub stored_bytes: Option<u64>,
    }

    /// The answer to [`ReserveJobBytes`] and [`FinishJob`].
    pub struct Receipt {
        /// False if the attempt was over without this worker. The request has changed nothing then.
        pub is_accepted: bool,
    }
}

fn needs<'a>(types: impl IntoIterator<Item = &'a JobType>) -> Needs<'a> {
    let right = |of: &'a JobType| Right {
        action: Action::Write,
        over: Over::Named(Scope::Workers, of.as_str()),
    };
    Needs::Rights(types.into_iter().map(right).collect())
}

impl WorkerSpec {
    /// The types that it takes.
    pub fn types(&self) -> impl Iterator<Item = &JobType> {
        self.offers.iter().map(|offer| &offer.job_type)
    }
}

request! {
    /// Gives a worker jobs, and waits for some if none is pending. A worker sends one such request at a time.
    pub struct TakeJobs {
        /// The worker.
        pub worker: WorkerSpec,
        /// The worker raises this number when an answer had jobs. A request with the same number returns the
        /// jobs that were assigned under it, so that a lost answer loses no job.
        pub round: u64,
        /// Jobs that the worker has capacity for.
        pub count: u32,
        /// How long to wait, at most 20 seconds.
        pub wait_ms: u64,
    }
    number: family::JOB, 16;
    reply: Assignments;
    kind: |_| Kind::Write;
    needs: |take| needs(take.worker.types());
    waits: |take| take.wait_ms;

    /// The heartbeat: renews the leases of attempts, and waits until one of them is to stop. It writes nothing.
    pub struct KeepJobs {
        /// The worker.
        pub worker: WorkerSpec,
        /// What it works on.
        pub attempts: Vec<Attempt> [MAX_WORKER_SLOTS],
        /// The numbers of the jobs among these that have time left because they have waited for the cluster.
        pub delayed: Vec<u64> [MAX_WORKER_SLOTS],
        /// How long to wait: well below the lease, and at most 20 seconds.
        pub wait_ms: u64,
    }
    number: family::JOB, 17;
    reply: Stops;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |keep| needs(keep.worker.types().chain(keep.attempts.iter().map(|of| &of.id.job_type)));
    waits: |keep| keep.wait_ms;

    /// Appends to the log of a job, and says how far it has come.
    ///
    /// The leader may keep the end of the log in memory. So each report begins at the `stored_bytes` of the
    /// last answer, and a worker repeats it every few seconds, in case the leader has changed.
    pub struct ReportJob {
        /// The id of the worker.
        pub worker: u64,
        /// The attempt.
        pub attempt: Attempt,
        /// Bytes that the attempt has logged before these. Bytes that the log has already are left out.
        pub offset: u64,
        /// What it has logged.
        pub log: Bytes [MAX_JOB_LOG_PART_BYTES],
        /// Its progress, if that has changed.
        pub progress: Option<Progress>,
        /// Whether the attempt logs nothing more. The leader then stores all of the log.
        pub is_last: bool,
    }
    number: family::JOB, 18;
    reply: Reported;
    kind: |_| Kind::Write;
    needs: |report| needs([&report.attempt.id.job_type]);

    /// Ends an attempt. The job fails if its team has no capacity for its result.
    pub struct FinishJob {
        /// The id of the worker.
        pub worker: u64,
        /// The attempt.
        pub attempt: Attempt,
        /// How it has ended.
        pub outcome: Outcome,
    }
    number: family::JOB, 19;
    reply: Receipt;
    kind: |_| Kind::Write;
    needs: |finish| needs([&finish.attempt.id.job_type]);

    /// Counts blobs against the quota of a job's team, before its worker stores them. `TOO_LARGE` if the quota
    /// is full.
    pub struct ReserveJobBytes {
        /// The id of the worker.
        pub worker: u64,
        /// The attempt.
        pub attempt: Attempt,
        /// Bytes of all blobs of this attempt together.
        pub bytes: u64,
    }
    number: family::JOB, 20;
    reply: Receipt;
    kind: |_| Kind::Write;
    needs: |reserve| needs([&reserve.attempt.id.job_type]);
}
