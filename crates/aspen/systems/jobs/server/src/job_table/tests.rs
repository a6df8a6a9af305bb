//! Random requests against a job table that is loaded again at any moment.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aspen_api::Key;
use aspen_api::codec::Wire;
use aspen_api::kv::WriteOperation;
use aspen_jobs::requests::SetJobRules;
use aspen_jobs::work::{Attempt, FinishJob, Offer, Outcome, ReportJob, WorkerSpec};
use aspen_jobs::{IfFailed, JobId, Limit, NewJob, Policy, Start};
use aspen_table::{RowKey, Table};
use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::indexes::{ENTRIES, HEADS, PARKED};
use crate::limits::JOB_HEAD_JOBS;

mod backlog;
mod damage;
mod quotas;
mod rules;
mod storage;

const ADMIN: Team = Team::Administrators {};

#[derive(Clone, Debug)]
enum Step {
    Submit {
        priority: usize,
        order_key: Option<u8>,
        limit_key: Option<u8>,
        after: Option<usize>,
        if_failed: usize,
        delay_ms: u64,
    },
    Take {
        worker: u64,
        count: usize,
    },
    /// Reports an outcome for a recent attempt, which may have ended already.
    Finish {
        attempt: usize,
        outcome: u8,
    },
    Log {
        attempt: usize,
        bytes: usize,
    },
    Cancel(usize),
    Retry(usize),
    Remove(usize),
    /// Whether the type is paused, and the running jobs of the type and of each key.
    Rules(bool, Option<u32>, Option<u32>),
    Pass(u64),
    NewLeader,
}

fn submit() -> impl Strategy<Value = Step> {
    let key = prop::option::of(0..2_u8);
    let after = prop::option::weighted(0.3, any::<usize>());
    let submit =
        (0..4_usize, key.clone(), key, after, 0..3_usize, prop_oneof![Just(0), 0..3_000_u64]);
    submit.prop_map(|(priority, order_key, limit_key, after, if_failed, delay_ms)| Step::Submit {
        priority,
        order_key,
        limit_key,
        after,
        if_failed,
        delay_ms,
    })
}

fn step() -> impl Strategy<Value = Step> {
    let most = || prop::option::of(1..4_u32);
    prop_oneof![
        4 => submit(),
        4 => (0..3_u64, 1..3_usize).prop_map(|(worker, count)| Step::Take { worker, count }),
        5 => (0..4_usize, 0..4_u8).prop_map(|(attempt, outcome)| Step::Finish { attempt, outcome }),
        1 => (0..4_usize, 0..20_000_usize).prop_map(|(attempt, bytes)| Step::Log { attempt, bytes }),
        1 => any::<usize>().prop_map(Step::Cancel),
        2 => any::<usize>().prop_map(Step::Retry),
        1 => any::<usize>().prop_map(Step::Remove),
        2 => (0..4_000_u64).prop_map(Step::Pass),
        1 => Just(Step::NewLeader),
        1 => (prop::bool::weighted(0.2), most(), most()).prop_map(|(is_paused, all, key)| Step::Rules(is_paused, all, key)),
    ]
}

/// A job table, its store, and what its users and workers have seen.
#[derive(Default)]
struct World {
    job_table: JobTable,
    store: BTreeMap<Key, Bytes>,
    jobs: Vec<JobId>,
    attempts: Vec<(u64, Attempt)>,
    completed: BTreeSet<u64>,
    retried: BTreeSet<u64>,
}

fn job_type() -> JobType {
    "test".parse().unwrap()
}

impl World {
    /// One transaction.
    fn turn(&mut self, apply: impl FnOnce(&mut Self)) {
        self.job_table.draft = Draft::default();
        self.refill();
        self.job_table.draft.set_read(self.store.clone());
        self.job_table
            .unsettled()
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|job| self.job_table.settle(job));
        self.job_table.run_timers();
        apply(self);
        assert!(self.job_table.park_surplus());
        for operation in std::mem::take(&mut self.job_table.draft).into_operations() {
            match operation {
                WriteOperation::Set { key, value, .. } => self.store.insert(key, value),
                WriteOperation::Delete { key } => self.store.remove(&key),
            };
        }
    }

    fn loaded(&self) -> JobTable {
        let now_ms = self.job_table.now_ms;
        let last_number = self.job_table.last_number;
        let mut job_table = JobTable { now_ms, last_number, ..JobTable::default() };
        job_table.backlog.head_jobs = self.job_table.backlog.head_jobs;
        self.rows(&rows::TYPES).for_each(|(job_type, kept)| job_table.load_type(job_type, kept));
        self.rows(&rows::STORED).for_each(|(_, stored)| job_table.load_stored(stored));
        self.rows(&PARKED).for_each(|((job_type, _), sum)| job_table.load_parked(job_type, sum));
        self.rows(&HEADS).for_each(|(index, head)| job_table.load_head(index, head));
        for (row, bytes) in self.rows(&LOADED).map(|(number, _)| self.open_row(number)) {
            job_table.load(row, bytes);
        }
        self.read_firsts(&mut job_table);
        job_table
    }

    fn rows<K: RowKey, V>(&self, table: &Table<K, V>) -> impl Iterator<Item = (K, V)> {
        let range = table.scan().range().unwrap().unwrap();
        let [start, end] =
            [range.start(), range.end().unwrap()].map(|key| Key::new(key.to_vec()).unwrap());
        self.store.range(start..end).filter_map(|(key, value)| {
            Some((table.parse(key)?, table.decode(key, value.clone()).unwrap()))
        })
    }

    fn open_row(&self, number: Hex) -> (Row, usize) {
        let value = &self.store[&rows::key(&rows::OPEN, &number)];
        (Row::from_bytes(value.clone()).unwrap(), value.len())
    }

    fn entries(&self, job_table: &JobTable, read: &IndexRead) -> Vec<Entry> {
        let [from, end] = [read.from, END].map(|at| rows::key(&ENTRIES, &read.index.entry(at)));
        let keys = self.store.range(from..end).map(|(key, _)| ENTRIES.parse(key).unwrap());
        let parked = keys.filter(|(.., number)| !job_table.is_loaded(number.0));
        let entry = |(_, Hex(order), number)| {
            let (row, bytes) = self.open_row(number);
            ((order, number.0), row, bytes)
        };
        parked.take(read.jobs + 1).map(entry).collect()
    }

    fn read_firsts(&self, job_table: &mut JobTable) {
        for read in job_table.wanted_firsts().collect::<Vec<_>>() {
            let first = self.entries(job_table, &read).first().map_or(END, |entry| entry.0);
            job_table.note_first(&read.index, first);
        }
    }

    fn refill(&mut self) {
        let mut job_table = std::mem::take(&mut self.job_table);
        for index in job_table.wanted_indexes(job_table.now_ms) {
            if let Some(read) = job_table.refill_of(&index, job_table.now_ms) {
                let found = self.entries(&job_table, &read);
                job_table.refill(read, found);
            }
        }
        self.read_firsts(&mut job_table);
        self.job_table = job_table;
    }

    /// Runs turns until the job table has nothing left to do by itself.
    fn catch_up(&mut self) {
        let is_idle = (0..1_000).any(|_| {
            self.turn(|_| {});
            !self.job_table.wants_rows()
        });
        assert!(is_idle, "jobs are loaded and parked without end");
    }

    /// All unfinished jobs, also the parked ones.
    fn open_rows(&self) -> BTreeMap<u64, Row> {
        let now = |row: Row| Row { job: row.job.at(self.job_table.now_ms), ..row };
        let stored = self.rows(&rows::OPEN).map(|(number, row)| (number.0, now(row)));
        let loaded = self.job_table.open.iter().map(|(number, open)| (*number, open.row.clone()));
        stored.chain(loaded).collect()
    }

    fn job(&self, at: usize) -> Option<JobId> {
        self.jobs.get(at % self.jobs.len().max(1)).cloned()
    }

    fn apply(&mut self, step: Step) {
        let newest = |at: usize| self.attempts.iter().rev().nth(at).cloned();
        match step {
            Step::Submit { priority, order_key, limit_key, after, if_failed, delay_ms } => {
                let mut job = NewJob::new(job_type(), "data");
                job.options.priority = Priority::ALL[priority];
                job.options.order_key = order_key.map(|key| key.to_string());
                job.options.limit_key = limit_key.map(|key| key.to_string());
                job.after.extend(after.and_then(|at| self.job(at)));
                (job.if_failed, job.start) = (IfFailed::ALL[if_failed], Start::After { delay_ms });
                job.idempotency_key = Some(self.jobs.len().to_string());
                self.jobs.push(self.job_table.submit(&ADMIN, vec![job]).unwrap().remove(0).id);
            }
            Step::Take { worker, count } => self.take(worker, count),
            Step::Finish { attempt, outcome } => {
                newest(attempt).into_iter().for_each(|attempt| self.finish(attempt, outcome));
            }
            Step::Log { attempt, bytes } => {
                newest(attempt).into_iter().for_each(|(worker, attempt)| {
                    let log = vec![0; bytes].into();
                    let is_last = bytes % 2 == 0;
                    let report =
                        ReportJob { worker, attempt, offset: 0, log, progress: None, is_last };
                    self.job_table.store_log(&report, None).unwrap();
                });
            }
            Step::Cancel(at) => drop(self.job(at).map(|id| self.job_table.cancel(&id, None))),
            Step::Retry(at) => {
                let retried = self.job(at).and_then(|id| self.job_table.retry(&ADMIN, &id).ok());
                self.retried.extend(retried.map(|job| job.id.number));
            }
            Step::Remove(at) => drop(self.job(at).map(|id| self.job_table.remove(&id, u64::MAX))),
            Step::Rules(is_paused, all, per_key) => {
                let [all, per_key] =
                    [all, per_key].map(|running| Some(Limit { running, rate: None }));
                let set = SetJobRules {
                    job_type: job_type(),
                    is_paused: Some(is_paused),
                    all,
                    per_key,
                    is_partial: false,
                };
                self.job_table.set_rules(&ADMIN, &set).unwrap();
            }
            Step::Pass(ms) => self.job_table.now_ms += ms,
            Step::NewLeader => unreachable!("it is no transaction"),
        }
    }

    /// Takes jobs, and checks that each is the best one that may start.
    fn take(&mut self, id: u64, count: usize) {
        let offers = vec![Offer {
            job_type: job_type(),
            policy: Policy { retries: Some(1), ..Policy::default() },
        }];
        let worker = WorkerSpec {
            id,
            name: String::new(),
            offers,
            slots: 9,
            lease_ms: 5_000,
            sandbox: None,
        };
        for _ in 0..count {
            if !self.job_table.draft.has_capacity() {
                return;
            }
            let all = self.open_rows();
            let open: Vec<&Job> = all.values().map(|row| &row.job).collect();
            let is_blocked = |job: &Job| {
                let is_before = |other: &&Job| {
                    other.id.number < job.id.number || other.status == JobStatus::Running
                };
                let key = &job.options.order_key;
                key.is_some()
                    && open.iter().any(|other| other.options.order_key == *key && is_before(other))
            };
            let rules =
                self.job_table.queues.get(&job_type()).map(Queue::rules).unwrap_or_default();
            let running = || open.iter().filter(|job| job.status == JobStatus::Running);
            let may_start = |job: &Job| {
                let key = &job.options.limit_key;
                let of_key =
                    running().filter(|other| other.options.limit_key == *key).count() as u32;
                !rules.is_paused
                    && rules.all.running.is_none_or(|most| (running().count() as u32) < most)
                    && (key.is_none() || rules.per_key.running.is_none_or(|most| of_key < most))
            };
            let has_suspect = seconds(&self.job_table.held, id)
                .any(|job| is_suspect(&self.job_table.open[&job].row));
            let ready = open.iter().filter(|job| {
                job.status == JobStatus::Pending && !is_blocked(job) && may_start(job)
            });
            let ready: Vec<_> = ready.collect();
            // Only the first job with a limit key counts.
            let is_first = |job: &Job| {
                let key = &job.options.limit_key;
                key.is_none()
                    || ready
                        .iter()
                        .all(|other| other.options.limit_key != *key || rank(other) >= rank(job))
            };
            let is_free = |job: &Job| !(has_suspect && is_suspect(&all[&job.id.number]));
            let expected = ready
                .iter()
                .filter(|job| is_first(job) && is_free(job))
                .min_by_key(|job| rank(job))
                .map(|job| job.id.clone());
            let taken = self.job_table.take(&worker, 0, 1).pop().map(|taken| taken.job);
            assert_eq!(taken.as_ref().map(|job| &job.id), expected.as_ref());
            let Some(job) = taken else { return };
            assert!(
                job.due_ms <= self.job_table.now_ms && !self.completed.contains(&job.id.number)
            );
            let is_done = |id: &JobId| {
                let is_removed =
                    rows::row_keys(id.number).iter().all(|key| !self.store.contains_key(key))
                        && !self.job_table.open.contains_key(&id.number);
                is_removed && self.retried.contains(&job.id.number)
                    || job.if_failed == IfFailed::Continue
                    || self.completed.contains(&id.number)
            };
            assert!(job.after.iter().all(is_done), "{job:?}");
            self.attempts.push((id, Attempt { id: job.id, number: job.attempts }));
        }
    }

    fn finish(&mut self, (worker, attempt): (u64, Attempt), outcome: u8) {
        let is_newest = !self
            .attempts
            .iter()
            .any(|(_, other)| other.id == attempt.id && other.number > attempt.number);
        let outcome = match outcome {
            0 => Outcome::Completed { result: "result".into() },
            1 => Outcome::Failed { error: String::new(), is_final: false },
            2 => Outcome::Postponed { delay_ms: 1_000 },
            _ => Outcome::Released {},
        };
        let number = attempt.id.number;
        let completes = matches!(outcome, Outcome::Completed { .. });
        let forged = FinishJob { worker: worker + 1, attempt, outcome };
        assert!(!self.job_table.finish(forged.clone()));
        if self.job_table.finish(FinishJob { worker, ..forged }) {
            assert!(is_newest, "a replaced worker has finished a job");
            assert!(!completes || self.completed.insert(number), "a job has completed twice");
        }
    }

    /// The job table in memory is the job table that a new leader would load.
    fn check(&mut self) {
        self.catch_up();
        let all = self.open_rows();
        assert_eq!(self.job_table.quotas.jobs.sum(), all.len());
        for counts in self.job_table.counts() {
            let with =
                |status| all.values().map(|row| &row.job).filter(move |job| job.status == status);
            for status in JobStatus::ALL.iter().filter(|status| !status.is_final()) {
                assert_eq!(counts.of(*status), with(*status).count() as u64);
            }
            assert_eq!(
                counts.pending_since_ms,
                with(JobStatus::Pending).map(|job| job.due_ms).min()
            );
        }
        assert!(all.values().flat_map(|row| &row.awaited).all(|job| all.contains_key(job)));
        let mut loaded = self.loaded();
        loaded.run_timers();
        let state = |job_table: &JobTable| {
            let team_queues =
                job_table.queues.values().flat_map(|queue| queue.team_queues.values());
            let ready: Vec<_> = team_queues.map(|turn| turn.candidates.clone()).collect();
            let counts: Vec<_> = job_table.counts().collect();
            (ready, counts, job_table.held.clone(), job_table.dependents.clone())
        };
        assert_eq!(self.job_table.quotas, loaded.quotas);
        assert_eq!(state(&self.job_table), state(&loaded));
    }
}

proptest! {
    #[test]
    fn jobs_start_in_order_and_complete_once(
        head_jobs in prop_oneof![3 => 1..4_usize, 1 => Just(JOB_HEAD_JOBS)],
        backlog in prop::collection::vec(submit(), 0..16),
        steps in prop::collection::vec((step(), 0..4_u8), 0..80),
    ) {
        let mut world = World::default();
        world.job_table.backlog.head_jobs = head_jobs;
        world.turn(|world| backlog.into_iter().for_each(|step| world.apply(step)));
        for (step, haste) in steps {
            if matches!(step, Step::Take { .. }) {
                world.catch_up();
            }
            match step {
                Step::NewLeader => world.job_table = world.loaded(),
                step => world.turn(|world| world.apply(step)),
            }
            // Some steps meet a job table that has yet to load jobs.
            if haste < 2 {
                continue;
            }
            world.check();
        }
        // With a worker that completes everything, no job is left; and removing them leaves no row.
        world.turn(|world| world.apply(Step::Rules(false, None, None)));
        for _ in 0..4 * world.jobs.len() {
            world.job_table.now_ms += 60_000;
            world.catch_up();
            if world.job_table.quotas.jobs.sum() == 0 {
                break;
            }
            world.turn(|world| world.take(0, 1));
            world.turn(|world| world.apply(Step::Finish { attempt: 0, outcome: 0 }));
        }
        prop_assert!(world.job_table.open.is_empty());
        (0..world.jobs.len()).for_each(|at| world.turn(|world| world.apply(Step::Remove(at))));
        prop_assert_eq!(world.store.keys().collect::<Vec<_>>(), Vec::<&Key>::new());
        prop_assert!(world.job_table.queues.is_empty() && world.job_table.timers.is_empty());
        prop_assert_eq!(&world.job_table.quotas, &Quotas::default());
    }
}

fn worker(id: u64, job_type: &JobType) -> WorkerSpec {
    let offers = vec![Offer { job_type: job_type.clone(), policy: Policy::default() }];
    WorkerSpec { id, name: String::new(), offers, slots: 9, lease_ms: 5_000, sandbox: None }
}

#[test]
fn a_job_that_kills_its_workers_fails_alone_after_as_many_crashes_as_it_allows() {
    for (max_crashes, crashes) in [(None, 3), (Some(2), 2), (Some(25), 25)] {
        let mut job_table = JobTable::default();
        let mut job = NewJob::new(job_type(), "");
        job.options.policy.max_crashes = max_crashes;
        job_table.submit(&ADMIN, vec![job; 4]).unwrap();
        for id in 0..crashes {
            assert_eq!(job_table.open.len(), 4);
            job_table.take(&worker(id, &job_type()), 0, 9);
            job_table.now_ms += 5_000;
            job_table.draft = Draft::default();
            job_table.run_timers();
        }
        assert_eq!(job_table.open.len(), 3);
    }
}

#[test]
fn after_an_outage_a_worker_can_report_a_job_whose_time_is_over() {
    let mut job_table = JobTable::default();
    let mut job = NewJob::new(job_type(), "");
    job.options.policy.timeout_ms = Some(1_000);
    let id = job_table.submit(&ADMIN, vec![job]).unwrap().remove(0).id;
    job_table.take(&worker(1, &job_type()), 0, 1);
    job_table.now_ms += 3_600_000;
    job_table.renew_all();
    job_table.run_timers();
    let outcome = Outcome::Completed { result: Bytes::new() };
    assert!(job_table.finish(FinishJob { worker: 1, attempt: Attempt { id, number: 1 }, outcome }));
}

#[test]
fn a_job_whose_time_is_over_keeps_its_order_key_while_its_worker_has_it() {
    let mut job_table = JobTable::default();
    let mut job = NewJob::new(job_type(), "");
    (job.options.policy.timeout_ms, job.options.order_key) = (Some(1_000), Some("k".to_owned()));
    job_table.submit(&ADMIN, vec![job; 2]).unwrap();
    let patient = WorkerSpec { lease_ms: 3_600_000, ..worker(1, &job_type()) };
    assert_eq!(job_table.take(&patient, 0, 2).len(), 1);
    job_table.now_ms += 600_000;
    job_table.run_timers();
    assert!(job_table.take(&worker(2, &job_type()), 0, 2).is_empty());
}

#[test]
fn a_delay_keeps_its_length_when_the_clock_is_set_back_and_forth_and_a_date_stays() {
    const DAY: u64 = 86_400_000;
    let mut job_table = JobTable { now_ms: 9 * DAY, ..JobTable::default() };
    let job = |start| NewJob { start, ..NewJob::new(job_type(), "") };
    let starts = [Start::After { delay_ms: 5_000 }, Start::At { time_ms: 9 * DAY + 7_000 }];
    job_table.submit(&ADMIN, starts.map(job).into()).unwrap();
    for now_ms in [8 * DAY, 9 * DAY, 8 * DAY] {
        job_table.now_ms = now_ms;
        job_table.renew_all();
        assert_eq!(job_table.next_timer_ms(), Some(now_ms + 5_000));
    }
    job_table.now_ms += 5_000;
    job_table.run_timers();
    assert!(job_table.has_ready(&job_type()));
    assert_eq!(job_table.next_timer_ms(), Some(9 * DAY + 7_000));
}

#[test]
fn a_retry_does_not_wait_for_a_job_that_was_removed() {
    let mut world = World::default();
    let submit = |after| Step::Submit {
        priority: 0,
        order_key: None,
        limit_key: None,
        after,
        if_failed: 0,
        delay_ms: 0,
    };
    for step in [
        submit(None),
        submit(Some(0)),
        Step::Cancel(0),
        Step::Remove(0),
        Step::Retry(1),
        Step::Pass(0),
    ] {
        world.turn(|world| world.apply(step));
    }
    assert!(world.job_table.has_ready(&job_type()));
}
