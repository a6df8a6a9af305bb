//! Starts, logs and finishes the attempts of jobs.
//!
//! Invariant: a request of a worker counts only if it names the running attempt and that attempt's worker.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use aspen_api::ApiError;
use aspen_jobs::limits::{MAX_JOB_REQUEST_BYTES, MAX_JOB_WAIT, MAX_JOBS_PER_REQUEST};
use aspen_jobs::work::{
    Attempt, FinishJob, KeepJobs, Offer, Outcome, ReserveJobBytes, Stop, StopReason, WorkerSpec,
};
use aspen_jobs::{Job, JobStatus, Policy, Priority, Team, shortened};

use super::control::CANCEL_MS;
use super::queue::Queue;
use super::storage::blob_bytes;
use super::{JobTable, Open, seconds};
use crate::rows::{Lease, RESULTS, Row};

/// Time after a timeout in which the worker ends the attempt itself. The leader ends it afterwards.
const TIMEOUT_GRACE_MS: u64 = 15_000;
/// See [`Policy::max_crashes`].
pub(super) const DEFAULT_MAX_CRASHES: u32 = 3;

/// A job that a worker gets, without its values.
pub(crate) struct AssignedJob {
    pub(crate) job: Job,
    pub(crate) policy: Policy,
    pub(crate) team: Team,
    pub(crate) keeps_slot: bool,
    pub(crate) has_data: bool,
    pub(crate) has_file: bool,
}

impl AssignedJob {
    fn of(row: &Row) -> Option<Self> {
        let Lease { policy, keeps_slot, .. } = *row.lease.as_ref()?;
        let job = row.job.clone();
        let team = row.team.clone();
        let has_data = row.data_bytes > 0;
        let has_file = row.file_bytes > 0;
        Some(Self { job, policy, team, keeps_slot, has_data, has_file })
    }
}

impl JobTable {
    /// The jobs that a worker was given in a round. It asks again, so it has not got them.
    pub(crate) fn taken_in(&mut self, worker: &WorkerSpec, round: u64) -> Vec<AssignedJob> {
        let rows = seconds(&self.held, worker.id).filter_map(|job| Some(&self.open.get(&job)?.row));
        let is_missed = |row: &&Row| {
            row.lease.as_ref().is_some_and(|lease| lease.round == round)
                && worker.types().any(|job_type| *job_type == row.job.id.job_type)
        };
        let taken: Vec<AssignedJob> =
            rows.filter(is_missed).filter_map(AssignedJob::of).take(MAX_JOBS_PER_REQUEST).collect();
        taken.iter().for_each(|taken| self.renew(taken.job.id.number));
        taken
    }

    /// Begins attempts of up to `count` jobs at a worker.
    pub(crate) fn take(
        &mut self,
        worker: &WorkerSpec,
        round: u64,
        count: usize,
    ) -> Vec<AssignedJob> {
        let mut taken = Vec::new();
        let mut bytes = 0;
        while taken.len() < count.min(MAX_JOBS_PER_REQUEST) && bytes < MAX_JOB_REQUEST_BYTES {
            let Some((number, policy)) = self.choose(worker) else { break };
            self.log_heading(number, worker);
            let Some(mut open) = self.take_out(number) else { break };
            self.begin(&mut open, worker, round, policy);
            bytes += (open.row.data_bytes + open.row.file_bytes) as usize;
            taken.extend(AssignedJob::of(&open.row));
            let team = open.row.team.clone();
            let lane = super::queue::lane_of(&open.row).map(String::from);
            let job = self.save(open);
            self.note_start(&job, team, lane.as_deref());
            if self.has_emptied_head(number) {
                // The next turn loads more. Until then, a job with a lower priority would go first.
                self.draft.close();
                break;
            }
        }
        taken
    }

    /// The number of the job that a worker gets next. Among jobs of the highest priority, the type with the
    /// fewest running jobs goes first, and then the type that has waited longest. So no backlog holds up
    /// another type, and types with long jobs do not end up with all slots. In a shared type, a priority does
    /// not count against another team.
    fn choose<'w>(&self, worker: &'w WorkerSpec) -> Option<(u64, Policy)> {
        let first = |offer: &'w Offer| {
            let (priority, number) = self.next_for(worker.id, &offer.job_type)?;
            Some((offer, priority, number, &self.open.get(&number)?.row.team))
        };
        let firsts: Vec<_> = worker.offers.iter().filter_map(first).collect();
        let is_one_team = firsts.windows(2).all(|pair| pair[0].3 == pair[1].3);
        let candidate = |(offer, priority, number, _): (&Offer, _, u64, _)| {
            let counts = is_one_team || !offer.job_type.is_shared();
            let priority = if counts { priority } else { Reverse(Priority::Normal) };
            let queue = self.queues.get(&offer.job_type)?;
            Some(((priority, queue.running(), queue.last_start, number), offer.policy))
        };
        let best = firsts.into_iter().filter_map(candidate).min_by_key(|(order, _)| *order);
        best.map(|((.., number), policy)| (number, policy))
    }

    /// Separates the log of a job's next attempt from the log of earlier ones. The caller saves the job.
    fn log_heading(&mut self, number: u64, worker: &WorkerSpec) {
        let row = self.open.get(&number).map(|open| &open.row);
        let Some(row) = row.filter(|row| row.job.log_bytes > 0) else { return };
        let attempt = row.job.attempts.saturating_add(1);
        let heading = format!("\n--- attempt {attempt} on {} ---\n", worker.name);
        self.append_unsaved(number, heading.as_bytes());
    }

    fn begin(&mut self, open: &mut Open, worker: &WorkerSpec, round: u64, policy: Policy) {
        let row = &mut open.row;
        row.job.attempts = row.job.attempts.saturating_add(1);
        let job = &mut row.job;
        (job.status, job.started_ms) = (JobStatus::Running, Some(self.now_ms));
        (job.worker, job.progress) = (Some(worker.name.clone()), None);
        let policy = job.options.policy.or(policy);
        row.max_crashes = policy.max_crashes.unwrap_or(DEFAULT_MAX_CRASHES);
        let grace_ends_ms = self.now_ms.saturating_add(TIMEOUT_GRACE_MS);
        let rules = self.queues.get(&job.id.job_type).map(Queue::rules).unwrap_or_default();
        let keeps_slot = job.options.order_key.is_some()
            || rules.all.running.is_some()
            || rules.per_key.running.is_some() && job.options.limit_key.is_some();
        let timeout_ms = policy.timeout_ms.filter(|_| !keeps_slot);
        row.lease = Some(Lease {
            worker: worker.id,
            round,
            lease_ms: worker.lease_ms,
            policy,
            log_start: row.job.log_bytes,
            keeps_slot,
            reserved_blob_bytes: 0,
            ends_ms: timeout_ms.map(|timeout_ms| grace_ends_ms.saturating_add(timeout_ms)),
        });
        open.lease_ends_ms = self.now_ms.saturating_add(worker.lease_ms);
    }

    /// The job of an attempt, if the attempt runs at this worker.
    pub(super) fn held_by(&self, worker: u64, attempt: &Attempt) -> Option<&Row> {
        self.unfinished(&attempt.id).filter(|row| {
            row.job.attempts == attempt.number
                && row.lease.as_ref().is_some_and(|lease| lease.worker == worker)
        })
    }

    /// Gives the worker of a job a whole lease from now on.
    fn renew(&mut self, number: u64) {
        let Some(Open { row, lease_ends_ms, .. }) = self.open.get(&number).map(|open| &**open)
        else {
            return;
        };
        let Some(lease) = &row.lease else { return };
        let ends_ms = self.now_ms.saturating_add(lease.lease_ms);
        if ends_ms > *lease_ends_ms
            && let Some(mut open) = self.take_out(number)
        {
            open.lease_ends_ms = ends_ms;
            self.enter(open);
        }
    }

    /// Gives all workers time to report. The leader was away, so that nothing could reach it, or the clock
    /// was set.
    pub(crate) fn renew_all(&mut self) {
        self.correct_delays();
        self.correct_cooldowns();
        let running: Vec<u64> = self.held.iter().map(|(_, number)| *number).collect();
        let grace_ends_ms = self.now_ms.saturating_add(TIMEOUT_GRACE_MS);
        for number in running {
            let Some(mut open) = self.take_out(number) else { continue };
            if let Some(lease) = &mut open.row.lease {
                open.lease_ends_ms = self.now_ms.saturating_add(lease.lease_ms);
                // An end beyond the whole timeout was set while the clock was ahead.
                let latest_ms =
                    grace_ends_ms.saturating_add(lease.policy.timeout_ms.unwrap_or(CANCEL_MS));
                lease.ends_ms =
                    lease.ends_ms.map(|ends_ms| ends_ms.clamp(grace_ends_ms, latest_ms));
            }
            self.enter(open);
        }
    }

    /// Renews the leases of a worker's attempts.
    pub(crate) fn keep(&mut self, keep: &KeepJobs) {
        let delayed: BTreeSet<&u64> = keep.delayed.iter().collect();
        for attempt in &keep.attempts {
            if self.held_by(keep.worker.id, attempt).is_none() {
                continue;
            }
            self.renew(attempt.id.number);
            if delayed.contains(&attempt.id.number) {
                self.extend(attempt.id.number);
            }
        }
    }

    /// Moves the timeout of an attempt behind its worker's next heartbeat.
    fn extend(&mut self, number: u64) {
        let Some(mut open) = self.take_out(number) else { return };
        let later_ms =
            self.now_ms.saturating_add(MAX_JOB_WAIT.as_millis() as u64 + TIMEOUT_GRACE_MS);
        if let Some(lease) = open.row.lease.as_mut().filter(|_| !open.row.job.is_cancelling) {
            lease.ends_ms = lease.ends_ms.map(|ends_ms| ends_ms.max(later_ms));
        }
        self.enter(open);
    }

    /// The attempts among these that their worker is to stop.
    pub(crate) fn stops(&self, worker: u64, attempts: &[Attempt]) -> Vec<Stop> {
        let stop = |attempt: &Attempt| {
            let reason = match self.held_by(worker, attempt) {
                Some(row) => row.job.is_cancelling.then_some(StopReason::Cancelled)?,
                None => StopReason::Replaced,
            };
            Some(Stop { attempt: attempt.clone(), reason })
        };
        attempts.iter().filter_map(stop).collect()
    }

    /// See [`ReserveJobBytes`]. Returns whether the attempt runs.
    pub(crate) fn reserve(&mut self, reserve: &ReserveJobBytes) -> Result<bool, ApiError> {
        let Some(row) = self.held_by(reserve.worker, &reserve.attempt) else { return Ok(false) };
        let reserved = row.lease.as_ref().map_or(0, |lease| lease.reserved_blob_bytes);
        // No disk has more, and sums cannot overflow.
        let more = reserve.bytes.min(1 << 56).saturating_sub(reserved);
        self.ensure_output(&row.team, more as usize)?;
        let Some(mut open) = self.take_out(reserve.attempt.id.number) else { return Ok(false) };
        open.row.reserved_blob_bytes += more;
        open.row.lease.iter_mut().for_each(|lease| lease.reserved_blob_bytes += more);
        self.save(open);
        Ok(true)
    }

    /// See [`FinishJob`]. Returns whether the attempt ran until now.
    pub(crate) fn finish(&mut self, finish: FinishJob) -> bool {
        let FinishJob { worker, attempt, mut outcome } = finish;
        let Some(row) = self.held_by(worker, &attempt) else { return false };
        if let Outcome::Completed { result } = &outcome
            && let Err(error) = self.ensure_result(row, result)
        {
            outcome = Outcome::without_result(&error);
        }
        // A blob that this result refers to would count in no quota.
        if let Outcome::FailedWithResult { result, .. } = &mut outcome
            && (blob_bytes(result) > 0 || self.ensure_output(&row.team, result.len()).is_err())
        {
            result.clear();
        }
        self.close_log(attempt.id.number);
        let Some(mut open) = self.take_out(attempt.id.number) else { return false };
        open.row.finished_attempt = attempt.number;
        self.end(open, outcome);
        true
    }

    /// Ends the attempt of a job that was taken out.
    fn end(&mut self, mut open: Box<Open>, outcome: Outcome) {
        let lease = open.row.lease.take().map(|lease| (lease.policy, lease.reserved_blob_bytes));
        let (policy, reserved) = lease.unwrap_or_default();
        self.delete_result(&mut open.row);
        let job = &mut open.row.job;
        if let (Some(queue), Some(started_ms)) =
            (self.queues.get_mut(&job.id.job_type), job.started_ms)
        {
            queue.times.running.add(self.now_ms.saturating_sub(started_ms));
        }
        match outcome {
            Outcome::Completed { result } => {
                job.error = None;
                open.row.result_blob_bytes = blob_bytes(&result);
                open.row.reserved_blob_bytes -= reserved.min(open.row.result_blob_bytes.into());
                open.row.result_bytes = self.set_value(&RESULTS, job.id.number, result);
                self.delete_input(&mut open.row);
                self.finish_as(open, JobStatus::Completed)
            }
            _ if job.is_cancelling => self.finish_as(open, JobStatus::Cancelled),
            Outcome::Released {} => self.queue(open),
            Outcome::Crashed { error } => self.crash(open, error),
            Outcome::Postponed { delay_ms } => {
                job.crashes = 0;
                open.delay(self.now_ms, delay_ms);
                self.queue(open)
            }
            Outcome::Failed { error, is_final } => {
                self.fail(open, policy, error, (!is_final).then_some(0))
            }
            Outcome::FailedWithResult { error, result } => {
                open.row.result_bytes = self.set_value(&RESULTS, job.id.number, result);
                self.fail(open, policy, error, Some(0))
            }
            Outcome::Throttled { error, delay_ms } => {
                self.fail(open, policy, error, Some(delay_ms))
            }
        };
    }

    /// Counts a failure. The retry waits at least `delay_ms`; without that, there is no retry.
    fn fail(
        &mut self,
        mut open: Box<Open>,
        policy: Policy,
        error: String,
        delay_ms: Option<u64>,
    ) -> Job {
        let job = &mut open.row.job;
        // Its worker has lived through it.
        job.crashes = 0;
        (job.failures, job.error) = (job.failures.saturating_add(1), Some(error));
        match delay_ms.filter(|_| job.failures <= policy.retries.unwrap_or(0)) {
            Some(delay_ms) => {
                let wait_ms = policy.wait_ms(job.failures, job.id.number).max(delay_ms);
                open.delay(self.now_ms, wait_ms);
                self.queue(open)
            }
            None => self.finish_as(open, JobStatus::Failed),
        }
    }

    /// Does what is due, as far as the transaction has space.
    pub(crate) fn run_timers(&mut self) {
        self.end_cooldowns();
        while let Some(&(at, number)) = self.timers.first()
            && at <= self.now_ms
            && self.draft.has_capacity()
        {
            self.abandon_log(number);
            let Some(mut open) = self.take_out(number) else { break };
            match open.row.lease.clone() {
                Some(lease) => self.expire(open, &lease),
                None => {
                    open.row.job.status = JobStatus::Pending;
                    self.enter(open);
                }
            }
        }
    }

    /// Ends an attempt without its worker.
    fn expire(&mut self, mut open: Box<Open>, lease: &Lease) {
        self.alerted.insert(lease.worker);
        let job = &mut open.row.job;
        let worker = job.worker.clone().unwrap_or_default();
        if job.is_cancelling {
            return self.end(open, Outcome::Released {});
        }
        if open.lease_ends_ms > self.now_ms {
            let error = format!("timeout; its worker {worker} did not stop it");
            return self.end(open, Outcome::Failed { error, is_final: false });
        }
        self.end(open, Outcome::Crashed { error: format!("its worker {worker} was lost") });
    }

    /// Counts a crash, which uses up no retry.
    fn crash(&mut self, mut open: Box<Open>, error: String) -> Job {
        let job = &mut open.row.job;
        job.crashes = job.crashes.saturating_add(1);
        if job.crashes < open.row.max_crashes {
            job.error = Some(error);
            return self.queue(open);
        }
        job.error = Some(shortened(format!(
            "crash: it has lost its worker {} times in a row; the last time, {error}. If that is no fault of \
             the job, raise its --max-crashes",
            job.crashes
        )));
        self.finish_as(open, JobStatus::Failed)
    }
}
