//! The unfinished jobs of a cluster, as the leader keeps them: a state machine without clock or I/O.
//!
//! A job changes by [`JobTable::take_out`] and [`JobTable::save`]. The first removes it from all indexes; the
//! second writes its row into the [`Draft`] and enters it where it belongs now. So no index can be forgotten.
//!
//! Only running jobs and the head of each backlog are in memory: see `parking.rs` and `backlog.rs`.
//!
//! Invariants: all but the ends of leases can be rebuilt from the rows; a job is *ready* exactly if it is
//! pending and no job with its order key runs or is older. Its type's [`Queue`] decides when it may start.

mod attempts;
mod backlog;
mod control;
mod hooks;
mod log;
mod parking;
mod queue;
mod quotas;
mod storage;
#[cfg(test)]
mod tests;
mod types;

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use aspen_jobs::requests::TypeCounts;
use aspen_jobs::{Job, JobStatus, JobType, Priority, Team};
use aspen_table::Hex;

pub(crate) use attempts::AssignedJob;
pub(crate) use backlog::{Entry, IndexRead};
pub(crate) use log::{LiveLog, LogBlob, Upload};
pub(crate) use queue::{Times, lane_of};
pub use storage::stored_bytes;

use self::queue::Queue;
use self::quotas::Quotas;
use self::types::Cooldown;
use crate::indexes::{END, Index, LOADED};
use crate::rows::{self, Draft, Row};

/// An unfinished job.
struct Open {
    row: Row,
    /// Bytes of its row.
    bytes: usize,
    /// When its worker counts as lost, if it runs.
    lease_ends_ms: u64,
    /// By how much the clock was ahead when the job's delay began. The row does not have it: it may be the
    /// present clock that is wrong.
    early_ms: u64,
}

/// The order in which ready jobs start.
type Rank = (Reverse<Priority>, u64);

/// The loaded jobs, and the sums of all jobs.
#[derive(Default)]
pub(crate) struct JobTable {
    /// The rows of the transaction that is being put together.
    pub(crate) draft: Draft,
    /// The time of that transaction, by the leader's wall clock.
    pub(crate) now_ms: u64,
    /// The number of the newest job.
    pub(crate) last_number: u64,
    /// Workers with an attempt that they are to stop, until they are told.
    pub(crate) alerted: BTreeSet<u64>,
    open: BTreeMap<u64, Box<Open>>,
    backlog: backlog::Backlog,
    live: log::LiveLogs,
    quotas: Quotas,
    spares: hooks::Spares,
    queues: BTreeMap<JobType, Queue>,
    /// The types and keys that wait for their rate, each with the team whose job has started last.
    cooldowns: BTreeMap<Cooldown, Team>,
    /// Attempts that have begun since the job table was loaded.
    starts: u64,
    /// When something is due for a job, and the job.
    timers: BTreeSet<(u64, u64)>,
    /// A worker, and a job that it runs.
    held: BTreeSet<(u64, u64)>,
    /// The suspects among these.
    held_suspects: BTreeSet<(u64, u64)>,
    /// A job, and a job that waits for it.
    dependents: BTreeSet<(u64, u64)>,
    /// Jobs that others wait for and that may be finished. Their rows say how.
    unsettled: BTreeSet<u64>,
}

impl Open {
    fn new(row: Row) -> Self {
        Self { row, bytes: 0, lease_ends_ms: 0, early_ms: 0 }
    }

    /// The earliest start of the next attempt.
    fn due_ms(&self) -> u64 {
        self.row.job.due_ms.saturating_sub(self.early_ms)
    }

    /// Lets the next attempt wait from now on.
    fn delay(&mut self, now_ms: u64, delay_ms: u64) {
        self.row.job.due_ms = now_ms.saturating_add(delay_ms);
        (self.row.delayed_ms, self.early_ms) = (now_ms, 0);
    }

    fn timer(&self) -> Option<u64> {
        match (&self.row.lease, self.row.job.status) {
            (Some(lease), _) => Some(lease.ends_ms.unwrap_or(u64::MAX).min(self.lease_ends_ms)),
            (None, JobStatus::Scheduled | JobStatus::Retrying) => Some(self.due_ms()),
            (None, _) => None,
        }
    }
}

fn rank(job: &Job) -> Rank {
    (Reverse(job.options.priority), job.id.number)
}

/// Whether a job fails if it loses another worker. A worker gets one suspect at a time, so that a job that
/// kills workers takes no other job with it.
pub(crate) fn is_suspect(row: &Row) -> bool {
    row.job.crashes > 0 && row.job.crashes.saturating_add(1) >= row.max_crashes
}

/// The second halves of the pairs that begin with `first`.
fn seconds(pairs: &BTreeSet<(u64, u64)>, first: u64) -> impl Iterator<Item = u64> {
    pairs.range((first, 0)..=(first, u64::MAX)).map(|(_, second)| *second)
}

fn toggle<T: Ord>(set: &mut BTreeSet<T>, element: T, is_in: bool) {
    if is_in {
        set.insert(element)
    } else {
        set.remove(&element)
    };
}

impl JobTable {
    /// Takes over an unfinished job from the store. Its worker gets a whole lease to find this leader.
    pub(crate) fn load(&mut self, row: Row, bytes: usize) {
        let lease_ms = row.lease.as_ref().map_or(0, |lease| lease.lease_ms);
        let lease_ends_ms = self.now_ms.saturating_add(lease_ms);
        self.enter(Box::new(Open { bytes, lease_ends_ms, ..Open::new(row) }));
    }

    /// Lets delays that seem to begin in the future begin now. The clock was set back.
    pub(crate) fn correct_delays(&mut self) {
        let now_ms = self.now_ms;
        let early_ms = |open: &Open| open.row.delayed_ms.saturating_sub(now_ms);
        let wrong = self.open.iter().filter(|(_, open)| open.early_ms != early_ms(open));
        for number in wrong.map(|(number, _)| *number).collect::<Vec<_>>() {
            let Some(mut open) = self.take_out(number) else { continue };
            open.early_ms = early_ms(&open);
            self.enter(open);
        }
    }

    /// When the next timer is due.
    pub(crate) fn next_timer_ms(&self) -> Option<u64> {
        let cooldown = self.cooldowns.first_key_value().map(|(cooldown, _)| cooldown.ends_ms);
        self.timers
            .first()
            .map(|(at, _)| *at)
            .into_iter()
            .chain(cooldown)
            .chain(self.next_parked_ms())
            .min()
    }

    /// Whether a job of this type can start.
    pub(crate) fn has_ready(&self, job_type: &JobType) -> bool {
        self.queues
            .get(job_type)
            .is_some_and(|queue| queue.next(true, |rank| self.is_ahead(rank)).is_some())
    }

    /// The job of a type that a worker gets next.
    pub(crate) fn next_for(&self, worker: u64, job_type: &JobType) -> Option<Rank> {
        let may_be_suspect = seconds(&self.held_suspects, worker).next().is_none();
        self.queues.get(job_type)?.next(may_be_suspect, |rank| self.is_ahead(rank))
    }

    /// How many jobs a worker runs.
    pub(crate) fn running_at(&self, worker: u64) -> usize {
        seconds(&self.held, worker).count()
    }

    /// The jobs of each type.
    pub(crate) fn counts(&self) -> impl Iterator<Item = TypeCounts> {
        self.queues.iter().map(|(job_type, queue)| TypeCounts {
            job_type: job_type.clone(),
            counts: queue.counts.to_vec(),
            rules: queue.rules(),
            pending_since_ms: self.pending_since_ms(job_type, queue),
        })
    }

    fn pending_since_ms(&self, job_type: &JobType, queue: &Queue) -> Option<u64> {
        let parked = self.backlog.heads.get(&Index::Age { job_type: job_type.clone() });
        let parked = parked.map(|head| head.position()).filter(|first| *first < END);
        queue.pending.first().copied().into_iter().chain(parked).min().map(|(due_ms, _)| due_ms)
    }

    /// How long the jobs of each type took, in the order of [`JobTable::counts`].
    pub(crate) fn times(&self) -> impl Iterator<Item = Times> {
        self.queues.values().map(|queue| queue.times)
    }

    /// Removes a job from the job table, until it is saved or entered again.
    fn take_out(&mut self, number: u64) -> Option<Box<Open>> {
        let row = &self.open.get(&number)?.row;
        let job_type = row.job.id.job_type.clone();
        let key = row.order_key().map(Cow::into_owned);
        self.mark_first(&job_type, key.as_deref(), false);
        let open = self.open.remove(&number)?;
        self.index(&open, false);
        self.mark_first(&job_type, key.as_deref(), true);
        Some(open)
    }

    /// Puts a job in the job table without a write.
    fn enter(&mut self, open: Box<Open>) {
        let job = &open.row.job;
        let job_type = job.id.job_type.clone();
        let key = open.row.order_key().map(Cow::into_owned);
        self.mark_first(&job_type, key.as_deref(), false);
        self.index(&open, true);
        for awaited in &open.row.awaited {
            if !self.is_open(*awaited) {
                self.unsettled.insert(*awaited);
            }
        }
        self.backlog.changed.insert(job.id.number);
        self.open.insert(job.id.number, open);
        self.mark_first(&job_type, key.as_deref(), true);
    }

    /// Writes a job that was taken out, and puts it in the job table unless it is finished.
    fn save(&mut self, mut open: Box<Open>) -> Job {
        let job = open.row.job.clone();
        let number = job.id.number;
        open.bytes = self.draft.set(rows::jobs(job.status), &Hex(number), &open.row);
        if !job.status.is_final() {
            let is_new = !self.queues.contains_key(&job.id.job_type);
            self.enter(open);
            if is_new {
                self.save_type(&job.id.job_type);
            }
            return job;
        }
        self.draft.delete(&rows::OPEN, &Hex(number), open.bytes as u64);
        self.draft.delete(&LOADED, &Hex(number), 0);
        self.wake_successors(&open.row);
        self.count_kept(&job, true);
        self.count_finished(&open.row, true);
        if seconds(&self.dependents, number).next().is_some() {
            self.unsettled.insert(number);
        }
        job
    }

    /// Adds a job to the indexes, or removes it from them.
    fn index(&mut self, open: &Open, is_in: bool) {
        let Row { job, lease, awaited, team, .. } = &open.row;
        let number = job.id.number;
        self.quotas.jobs.count(team, 1, is_in);
        self.quotas.bytes.count(team, open.bytes, is_in);
        self.quotas.stored.count(team, storage::open_bytes(&open.row, open.bytes), is_in);
        let queue = self.queue_of(&job.id.job_type, team);
        queue.count(&open.row, is_in);
        if let Some(key) = open.row.order_key() {
            let line = queue.line(&key);
            toggle(&mut line.jobs, number, is_in);
            if lease.is_some() {
                line.is_running = is_in;
            }
            if line.jobs.is_empty() || !line.is_exact {
                self.backlog.unchecked.extend(Index::line(&open.row));
            }
        } else if job.status == JobStatus::Pending {
            queue.set_ready(&open.row, is_in);
        }
        if let Some(at) = open.timer() {
            toggle(&mut self.timers, (at, number), is_in);
        }
        if let Some(lease) = lease {
            toggle(&mut self.held, (lease.worker, number), is_in);
            toggle(&mut self.held_suspects, (lease.worker, number), is_in && is_suspect(&open.row));
        }
        for awaited in awaited {
            toggle(&mut self.dependents, (*awaited, number), is_in);
        }
    }

    /// Makes the first job with an order key ready if it can start, or takes that back before the line changes.
    fn mark_first(&mut self, job_type: &JobType, key: Option<&str>, is_ready: bool) {
        let (Some(key), Some(queue)) = (key, self.queues.get_mut(job_type)) else { return };
        let line = queue.lines.get(key).filter(|line| !line.is_running);
        let first = line.and_then(|line| line.jobs.first().filter(|job| **job <= line.parked_from));
        let first = first.and_then(|number| self.open.get(number));
        if let Some(first) = first.filter(|first| first.row.job.status == JobStatus::Pending) {
            queue.set_ready(&first.row, is_ready);
        }
    }
}
