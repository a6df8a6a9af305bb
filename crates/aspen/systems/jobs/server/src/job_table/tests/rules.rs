//! Rates, fairness between types, and the retries of hooks.

use aspen_jobs::Rate;
use aspen_jobs::limits::MAX_RUNNING_HOOK_RETRIES;

use super::*;

fn rate(count: u64, period_ms: u64) -> Option<Limit> {
    Some(Limit { running: None, rate: Some(Rate { count, period_ms }) })
}

fn keyed(key: &str) -> NewJob {
    let mut job = NewJob::new(job_type(), "");
    job.options.limit_key = Some(key.to_owned());
    job
}

fn finish(job_table: &mut JobTable, job: &Job, outcome: Outcome) {
    let attempt = Attempt { id: job.id.clone(), number: job.attempts };
    assert!(job_table.finish(FinishJob { worker: 1, attempt, outcome }));
}

impl World {
    fn with(set: &SetJobRules, jobs: Vec<NewJob>) -> Self {
        let mut world = Self::default();
        world.job_table.now_ms = 1_000_000;
        world.turn(|world| _ = world.job_table.set_rules(&ADMIN, set).unwrap());
        world.turn(|world| _ = world.job_table.submit(&ADMIN, jobs).unwrap());
        world
    }

    /// Lets time pass, and completes all jobs that may start then. Returns their numbers.
    fn work(&mut self, ms: u64) -> Vec<u64> {
        let mut numbers = Vec::new();
        self.job_table.now_ms += ms;
        self.turn(|Self { job_table, .. }| {
            for taken in job_table.take(&worker(1, &job_type()), 0, 64) {
                finish(job_table, &taken.job, Outcome::Completed { result: Bytes::new() });
                numbers.push(taken.job.id.number);
            }
        });
        numbers
    }
}

#[test]
fn a_rate_spreads_starts_evenly_and_outlasts_its_leader() {
    let set = SetJobRules { all: rate(100, 60_000), ..SetJobRules::of(job_type()) };
    let mut world = World::with(&set, vec![NewJob::new(job_type(), ""); 9]);
    assert_eq!(world.work(0), [1]);
    assert_eq!(world.job_table.next_timer_ms(), Some(world.job_table.now_ms + 600));
    world.job_table = world.loaded();
    assert_eq!([599, 1].map(|ms| world.work(ms)), [vec![], vec![2]]);
    assert_eq!(world.work(3_600_000), [3], "a pause saves up no starts");
    world.job_table.now_ms -= 60_000;
    world.job_table.renew_all();
    assert_eq!([599, 1].map(|ms| world.work(ms)), [vec![], vec![4]], "the clock was set back");
    let free = SetJobRules { all: Some(Limit::default()), ..set };
    world.turn(|world| _ = world.job_table.set_rules(&ADMIN, &free).unwrap());
    assert_eq!(world.work(0), [5, 6, 7, 8, 9]);
}

#[test]
fn a_high_rate_is_reached_although_transactions_take_time() {
    let set = SetJobRules { all: rate(1_000, 1_000), ..SetJobRules::of(job_type()) };
    let mut world = World::with(&set, vec![NewJob::new(job_type(), ""); 99]);
    assert_eq!([0, 20, 20].map(|ms| world.work(ms).len()), [1, 20, 20]);
}

#[test]
fn a_key_at_its_rate_holds_up_no_other_key_and_is_remembered_without_jobs() {
    let set = SetJobRules { per_key: rate(1, 1_000), ..SetJobRules::of(job_type()) };
    let plain = NewJob::new(job_type(), "");
    let mut world =
        World::with(&set, vec![keyed("a"), keyed("a"), keyed("b"), plain.clone(), plain]);
    assert_eq!(world.work(0), [1, 3, 4, 5]);
    world.turn(|world| _ = world.job_table.submit(&ADMIN, vec![keyed("b")]).unwrap());
    assert_eq!([999, 1, 1_000].map(|ms| world.work(ms)), [vec![], vec![2, 6], vec![]]);
    assert_eq!(world.job_table.quotas.jobs.used(&ADMIN), 0);
}

#[test]
fn a_backlog_of_long_jobs_holds_up_no_other_type() {
    let [import, mail]: [JobType; 2] = ["import", "mail"].map(|name| name.parse().unwrap());
    let mut job_table = JobTable::default();
    let mut both = worker(1, &import);
    both.offers.extend(worker(1, &mail).offers);
    job_table.submit(&ADMIN, vec![NewJob::new(import.clone(), ""); 50]).unwrap();
    job_table.take(&both, 0, 3);
    job_table.submit(&ADMIN, vec![NewJob::new(mail.clone(), ""); 5]).unwrap();
    for _ in 0..4 {
        let job = job_table.take(&both, 0, 1).remove(0).job;
        assert_eq!(job.id.job_type, mail);
        finish(&mut job_table, &job, Outcome::Completed { result: Bytes::new() });
    }
    let mut urgent = NewJob::new(import, "");
    urgent.options.priority = Priority::High;
    let urgent = job_table.submit(&ADMIN, vec![urgent]).unwrap().remove(0).id;
    assert_eq!(job_table.take(&both, 0, 1)[0].job.id, urgent);
}

#[test]
fn the_retries_of_a_hook_leave_calls_for_new_events() {
    let mut job_table = JobTable::default();
    let hook = "hook:a".parse::<JobType>().unwrap();
    let mut job = NewJob::new(hook.clone(), "");
    let worker = worker(1, &hook);
    job.options.policy.retries = Some(9);
    job_table.submit(&ADMIN, vec![job.clone(); 20]).unwrap();
    for taken in job_table.take(&worker, 0, 20) {
        finish(
            &mut job_table,
            &taken.job,
            Outcome::Failed { error: String::new(), is_final: false },
        );
    }
    job_table.now_ms += 2_000;
    job_table.run_timers();
    assert_eq!(job_table.take(&worker, 0, 20).len(), MAX_RUNNING_HOOK_RETRIES as usize);
    job_table.submit(&ADMIN, vec![job]).unwrap();
    assert_eq!(job_table.take(&worker, 0, 20)[0].job.id.number, 21);
}

#[test]
fn a_job_whose_time_is_over_keeps_its_slot_in_a_limit_while_its_worker_has_it() {
    let all = Some(Limit { running: Some(1), rate: None });
    let mut job = NewJob::new(job_type(), "");
    job.options.policy.timeout_ms = Some(1_000);
    let set = SetJobRules { all, ..SetJobRules::of(job_type()) };
    let mut job_table = World::with(&set, vec![job; 2]).job_table;
    let patient = WorkerSpec { lease_ms: 3_600_000, ..worker(1, &job_type()) };
    assert!(job_table.take(&patient, 0, 2)[0].keeps_slot);
    job_table.now_ms += 600_000;
    job_table.run_timers();
    assert!(job_table.take(&worker(2, &job_type()), 0, 2).is_empty());
}
