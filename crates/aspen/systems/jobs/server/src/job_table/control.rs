//! Submits, cancels, retries and removes jobs, and updates the jobs that depend on them.

use std::collections::BTreeSet;

use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode};
use aspen_jobs::limits::JOB_LOG_PAGE_BYTES;
use aspen_jobs::requests::{Admission, Admitted, CancelJobs, Cancelled};
use aspen_jobs::{IfFailed, Job, JobId, JobStatus, JobType, NewJob, Start, Team, shortened};
use aspen_table::Hex;
use bytes::Bytes;

use super::storage::{blob_bytes, new_bytes};
use super::{JobTable, Open, seconds};
use crate::indexes::{Index, Parking};
use crate::reads::{not_found, selects};
use crate::rights::{check_owner, scoped};
use crate::rows::{self, DATA, FILES, KEYS, LOGS, OPEN, RESULTS, Row, Values};

/// Time for a worker to stop a cancelled job. The job is cancelled afterwards in any case.
pub(super) const CANCEL_MS: u64 = 30_000;

/// The last second of the year 9999. Workers show the scheduled time as a date, which fails for later times.
const LAST_DATE_MS: u64 = 253_402_300_799_000;

fn conflict(job: &Job, advice: &str) -> ApiError {
    let text = format!("the job {} {}; {advice}", job.id, job.status.phrase());
    ApiError::new(ErrorCode::Conflict, text)
}

impl JobTable {
    /// Stores jobs, all or none. The rows of their idempotency keys were read.
    pub(crate) fn submit(
        &mut self,
        team: &Team,
        jobs: Vec<NewJob>,
    ) -> Result<Vec<Admitted>, ApiError> {
        let mut new: Vec<&NewJob> = Vec::new();
        for job in &jobs {
            if self.stand_in(team, job)?.is_none() {
                new.push(job);
            }
        }
        self.check_quota(team, &new.iter().map(|job| &job.job_type).collect::<Vec<&JobType>>())?;
        match new.iter().map(|job| new_bytes(team, job)).sum() {
            bytes if new.len() == 1 => self.ensure_single(team, bytes)?,
            bytes => self.ensure_storage(team, bytes)?,
        }
        // No row can be damaged now: each was read above, or has been written since.
        let admit =
            |job: NewJob| Ok(self.stand_in(team, &job)?.unwrap_or_else(|| self.create(team, job)));
        jobs.into_iter().map(admit).collect()
    }

    /// See [`CheckSubmit`](aspen_jobs::requests::CheckSubmit). The row of the job's idempotency key was read.
    pub(crate) fn check_submit(
        &mut self,
        team: &Team,
        job: &NewJob,
        value_bytes: usize,
    ) -> Result<Option<Admitted>, ApiError> {
        let stand_in = self.stand_in(team, job)?;
        if stand_in.is_none() {
            self.check_quota(team, &[&job.job_type])?;
            self.ensure_storage(team, new_bytes(team, job) + value_bytes)?;
        }
        Ok(stand_in)
    }

    /// The job that makes a new one needless.
    fn stand_in(&self, team: &Team, job: &NewJob) -> Result<Option<Admitted>, ApiError> {
        let job_type = &job.job_type;
        let admitted = |admission, number| Admitted {
            id: JobId { job_type: job_type.clone(), number },
            admission,
        };
        if let Some(key) = &job.idempotency_key
            && let Some(number) = self.draft.get(&KEYS, &rows::idempotency(job_type, team, key))?
        {
            return Ok(Some(admitted(Admission::Duplicate, number)));
        }
        let key = job.options.order_key.as_ref().filter(|_| job.should_skip_if_busy);
        let line =
            key.and_then(|key| self.queues.get(job_type)?.lines.get(&*scoped(job_type, team, key)));
        let Some(line) = line else { return Ok(None) };
        match line.oldest_known() {
            None if !line.is_exact => {
                let text = "the jobs with this order key have just changed; try again";
                Err(ApiError::new(ErrorCode::ServiceUnavailable, text))
            }
            oldest => Ok(oldest.map(|oldest| admitted(Admission::Skipped, oldest))),
        }
    }

    fn create(&mut self, team: &Team, new: NewJob) -> Admitted {
        self.last_number += 1;
        let id = JobId { job_type: new.job_type, number: self.last_number };
        if let Some(key) = &new.idempotency_key {
            self.draft.set(&KEYS, &rows::idempotency(&id.job_type, team, key), &id.number);
        }
        let (due_ms, delayed_ms) = match new.start {
            Start::After { delay_ms } => (self.now_ms.saturating_add(delay_ms), self.now_ms),
            Start::At { time_ms } => (time_ms, 0),
            Start::For { .. } => (self.now_ms, self.now_ms),
        };
        let scheduled_ms = if let Start::For { time_ms } = new.start { time_ms } else { due_ms };
        let awaited: BTreeSet<u64> = new.after.iter().map(|id| id.number).collect();
        let job = Job {
            id: id.clone(),
            status: JobStatus::Pending,
            options: new.options,
            after: new.after,
            if_failed: new.if_failed,
            idempotency_key: new.idempotency_key,
            created_ms: self.now_ms,
            scheduled_ms: scheduled_ms.min(LAST_DATE_MS),
            due_ms,
            started_ms: None,
            finished_ms: None,
            attempts: 0,
            failures: 0,
            crashes: 0,
            worker: None,
            progress: None,
            error: None,
            is_cancelling: false,
            log_bytes: 0,
        };
        let row = Row {
            job,
            awaited: awaited.into_iter().collect(),
            lease: None,
            finished_attempt: 0,
            input_blob_bytes: blob_bytes(&new.data) + blob_bytes(&new.file),
            result_blob_bytes: 0,
            reserved_blob_bytes: 0,
            log_from: 0,
            data_bytes: self.set_value(&DATA, id.number, new.data),
            file_bytes: self.set_value(&FILES, id.number, new.file),
            result_bytes: 0,
            log_tail: Bytes::new(),
            log_pieces: Vec::new(),
            delayed_ms,
            team: team.clone(),
            max_crashes: 0,
            parking: Parking::Ready,
        };
        self.list_as_loaded(id.number);
        self.queue(Box::new(Open::new(row)));
        Admitted { id, admission: Admission::Created }
    }

    /// Stores a value of a job, and returns its size.
    pub(super) fn set_value(&mut self, table: &Values, number: u64, bytes: Bytes) -> u32 {
        let size = bytes.len() as u32;
        if size > 0 {
            self.draft.set(table, &Hex(number), &bytes);
        }
        size
    }

    pub(super) fn delete_result(&mut self, row: &mut Row) {
        let bytes = std::mem::take(&mut row.result_bytes);
        if bytes > 0 {
            self.draft.delete(&RESULTS, &Hex(row.job.id.number), bytes.into());
        }
    }

    /// Deletes the data and the file of a job.
    pub(super) fn delete_input(&mut self, row: &mut Row) {
        row.input_blob_bytes = 0;
        for (table, size) in [(&DATA, &mut row.data_bytes), (&FILES, &mut row.file_bytes)] {
            if *size > 0 {
                self.draft.delete(table, &Hex(row.job.id.number), u64::from(*size));
            }
            *size = 0;
        }
    }

    /// Saves a job that is to get an attempt, with the status that says what it waits for.
    pub(super) fn queue(&mut self, mut open: Box<Open>) -> Job {
        let is_due = open.due_ms() <= self.now_ms;
        let Row { job, awaited, .. } = &mut open.row;
        job.status = match (awaited.is_empty(), is_due) {
            (false, _) => JobStatus::Waiting,
            (true, true) => JobStatus::Pending,
            (true, false) if job.failures > 0 => JobStatus::Retrying,
            (true, false) => JobStatus::Scheduled,
        };
        self.save(open)
    }

    /// Saves a job as finished.
    pub(super) fn finish_as(&mut self, mut open: Box<Open>, status: JobStatus) -> Job {
        let job = &mut open.row.job;
        (job.status, job.finished_ms, job.is_cancelling) = (status, Some(self.now_ms), false);
        self.save(open)
    }

    /// A loaded job.
    pub(super) fn unfinished(&self, id: &JobId) -> Option<&Row> {
        self.open.get(&id.number).map(|open| &open.row).filter(|row| row.job.id == *id)
    }

    /// A job whose rows were read.
    fn find(&self, id: &JobId) -> Result<Row, ApiError> {
        let row = match self.unfinished(id) {
            Some(row) => Some(row.clone()),
            None if self.is_open(id.number) => self.draft.get(&OPEN, &Hex(id.number))?,
            None => self.draft.finished(id.number)?,
        };
        row.filter(|row| row.job.id == *id).ok_or_else(|| not_found(id))
    }

    /// Fails unless a team may change a job. The rows of the job were read.
    pub(crate) fn ensure_owner(&self, team: &Team, id: &JobId) -> Result<(), ApiError> {
        check_owner(team, &self.find(id)?)
    }

    /// See [`CancelJob`](aspen_jobs::requests::CancelJob).
    pub(crate) fn cancel(&mut self, id: &JobId, reason: Option<String>) -> Result<Job, ApiError> {
        let job = self.find(id)?.job;
        if job.status == JobStatus::Cancelled || job.is_cancelling {
            return Ok(job);
        }
        self.fetch(id.number)?;
        let too_late = || conflict(&job, "only an unfinished job can be cancelled");
        let mut open = self.take_out(id.number).ok_or_else(too_late)?;
        open.row.job.error = Some(reason.unwrap_or_else(|| "cancelled by a user".to_owned()));
        let Some(lease) = &mut open.row.lease else {
            return Ok(self.finish_as(open, JobStatus::Cancelled));
        };
        let ends_ms = self.now_ms.saturating_add(CANCEL_MS);
        lease.ends_ms = Some(lease.ends_ms.map_or(ends_ms, |timeout| timeout.min(ends_ms)));
        self.alerted.insert(lease.worker);
        open.row.job.is_cancelling = true;
        Ok(self.save(open))
    }

    /// See [`CancelJobs`]. The newest job goes first, so that no job starts or fails because an older one is
    /// cancelled.
    ///
    /// A search has `found` the jobs with these numbers, and their rows were read.
    pub(crate) fn cancel_many(
        &mut self,
        caller: &Caller,
        cancel: &CancelJobs,
        (numbers, found): (Vec<u64>, Cancelled),
    ) -> Cancelled {
        let mut count = 0;
        for number in numbers {
            if let Ok(Some(row)) = self.draft.get(&OPEN, &Hex(number))
                && selects(cancel, caller, &row, self.now_ms)
            {
                count += u64::from(self.cancel(&row.job.id, cancel.reason.clone()).is_ok());
            }
            if !self.draft.has_capacity() {
                return Cancelled { count, next: Some(number), ..found };
            }
        }
        Cancelled { count, ..found }
    }

    /// See [`RetryJob`](aspen_jobs::requests::RetryJob). The rows of the job's dependencies were read.
    pub(crate) fn retry(&mut self, team: &Team, id: &JobId) -> Result<Job, ApiError> {
        let mut row = self.find(id)?;
        check_owner(team, &row)?;
        // The owner must still find its job after an administrator has retried it.
        let team = &if id.job_type.is_shared() { row.team.clone() } else { team.clone() };
        match row.job.status {
            JobStatus::Scheduled | JobStatus::Retrying => {
                self.fetch(id.number)?;
                self.take_out(id.number);
            }
            JobStatus::Failed | JobStatus::Cancelled if self.is_awaited(id.number) => {
                let text = "the jobs that wait for this job are still being ended; try again";
                return Err(ApiError::new(ErrorCode::ServiceUnavailable, text));
            }
            JobStatus::Failed | JobStatus::Cancelled => {
                self.check_quota(team, &[&id.job_type])?;
                self.ensure_retry(team, &row)?;
                self.count_finished(&row, false);
                row.team = team.clone();
                self.draft.delete(rows::jobs(row.job.status), &Hex(id.number), 0);
                self.list_as_loaded(id.number);
                // Dead letters are kept for longer than the jobs that they waited for.
                row.awaited.retain(|number| {
                    self.is_open(*number) || self.draft.final_status(*number).is_some()
                });
                // The type must stay, with its owner, although this may be its only job.
                self.queue_of(&id.job_type, team).count_kept(row.job.status, false);
                let job = &mut row.job;
                (job.failures, job.crashes, job.finished_ms, job.error) = (0, 0, None, None);
            }
            JobStatus::Completed => return Err(conflict(&row.job, "submit a new job instead")),
            JobStatus::Pending | JobStatus::Waiting | JobStatus::Running => {
                return Err(conflict(&row.job, "it needs no retry"));
            }
        }
        let mut open = Box::new(Open::new(row));
        open.delay(self.now_ms, 0);
        let job = self.queue(open);
        self.save_type(&id.job_type);
        Ok(job)
    }

    /// Whether some dependents of a finished job have yet to learn its outcome.
    fn is_awaited(&self, number: u64) -> bool {
        seconds(&self.dependents, number).next().is_some()
            || self.backlog.heads.contains_key(&Index::After { number })
    }

    /// Removes a finished job. It must have finished by `finished_by_ms`.
    pub(crate) fn remove(&mut self, id: &JobId, finished_by_ms: u64) -> Result<(), ApiError> {
        let mut row = self.find(id)?;
        if row.job.finished_ms.is_none_or(|finished_ms| finished_ms > finished_by_ms) {
            return Err(conflict(&row.job, "cancel it first"));
        }
        if self.is_awaited(id.number) {
            return Err(conflict(&row.job, "other jobs still wait for it. Try again"));
        }
        self.count_finished(&row, false);
        self.count_archives(&row);
        self.delete_input(&mut row);
        self.delete_result(&mut row);
        for page in row.log_rows() {
            self.draft.delete(&LOGS, &(Hex(id.number), Hex(page)), JOB_LOG_PAGE_BYTES as u64);
        }
        if let Some(key) = &row.job.idempotency_key {
            self.draft.delete(&KEYS, &rows::idempotency(&id.job_type, &row.team, key), 0);
        }
        self.draft.delete(rows::jobs(row.job.status), &Hex(id.number), row.log_tail.len() as u64);
        self.count_kept(&row.job, false);
        Ok(())
    }

    /// Jobs whose rows [`JobTable::settle`] needs.
    pub(crate) fn unsettled(&self) -> impl Iterator<Item = u64> {
        self.unsettled.iter().copied()
    }

    /// Tells the jobs that wait for a job how it has finished, as far as the transaction has space. Its rows
    /// were read.
    pub(crate) fn settle(&mut self, number: u64) {
        let finished = self.draft.final_status(number);
        // An unfinished job is settled when it finishes.
        while !self.is_open(number) {
            let dependent = seconds(&self.dependents, number).next();
            if dependent.is_some() && !self.draft.has_capacity() {
                return;
            }
            let Some(open) = dependent.and_then(|job| self.take_out(job)) else { break };
            self.tell_dependent(open, number, finished);
        }
        self.unsettled.remove(&number);
    }

    fn tell_dependent(&mut self, mut open: Box<Open>, number: u64, finished: Option<JobStatus>) {
        let Row { job, awaited, .. } = &mut open.row;
        let status = match job.if_failed {
            _ if finished == Some(JobStatus::Completed) => None,
            IfFailed::Continue => None,
            IfFailed::Fail => Some(JobStatus::Failed),
            IfFailed::Skip => Some(JobStatus::Cancelled),
        };
        let Some(status) = status else {
            awaited.retain(|awaited| *awaited != number);
            self.queue(open);
            return;
        };
        // The number stays among the awaited ones, so that a retry waits for that job again.
        let id = job.after.iter().find(|id| id.number == number).map(JobId::to_string);
        let fate = finished.map_or("was removed", JobStatus::phrase);
        job.error = Some(shortened(format!("its dependency {} {fate}", id.unwrap_or_default())));
        self.finish_as(open, status);
    }
}
