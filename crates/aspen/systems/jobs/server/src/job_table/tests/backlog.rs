//! Parked jobs behave like loaded jobs.

use super::quotas::team;
use super::*;

/// A world with heads of four jobs, and twenty copies of each job.
fn world(now_ms: u64, jobs: &[(Team, NewJob)]) -> World {
    let mut world = World::default();
    (world.job_table.now_ms, world.job_table.backlog.head_jobs) = (now_ms, 4);
    for (team, job) in jobs {
        world.turn(|world| _ = world.job_table.submit(team, vec![job.clone(); 20]).unwrap());
    }
    world.job_table = world.loaded();
    assert_eq!(world.job_table.open.len(), 4 * jobs.len());
    world
}

#[test]
fn teams_take_turns_and_priorities_count_beyond_the_heads() {
    let plain = NewJob::new(job_type(), "");
    let mut urgent = NewJob::new(job_type(), "");
    urgent.options.priority = Priority::High;
    let mut world =
        world(0, &[(team("a"), plain.clone()), (team("b"), plain), (team("c"), urgent)]);
    let mut started = Vec::new();
    for _ in 0..60 {
        world.turn(|world| started.extend(world.job_table.take(&worker(1, &job_type()), 0, 64)));
    }
    let started: Vec<u64> = started.iter().map(|taken| taken.job.id.number).collect();
    assert_eq!(started, Vec::from_iter((41..=60).chain((1..=20).flat_map(|job| [job, job + 20]))));
}

#[test]
fn the_delays_of_parked_jobs_keep_their_length_when_the_clock_is_set_back() {
    let job = NewJob { start: Start::After { delay_ms: 5_000 }, ..NewJob::new(job_type(), "") };
    let mut world = world(900_000, &[(ADMIN, job)]);
    world.job_table.now_ms = 1_000;
    world.job_table.renew_all();
    for (ms, pending) in [(0, 0), (4_999, 0), (1, 20)] {
        world.job_table.now_ms += ms;
        world.catch_up();
        assert_eq!(world.job_table.counts().next().unwrap().of(JobStatus::Pending), pending);
    }
}

#[test]
fn a_retry_waits_until_all_dependents_have_the_same_outcome() {
    let mut world = world(0, &[]);
    let job = NewJob::new(job_type(), "");
    let id = JobId { job_type: job_type(), number: 1 };
    for jobs in [vec![job.clone()], vec![NewJob { after: vec![id.clone()], ..job }; 20]] {
        world.turn(|world| _ = world.job_table.submit(&ADMIN, jobs).unwrap());
    }
    world.turn(|world| _ = world.job_table.cancel(&id, None).unwrap());
    assert!(world.job_table.has_successors_to_wake());
    world.turn(|world| _ = world.job_table.retry(&ADMIN, &id).unwrap_err());
    world.catch_up();
    world.turn(|world| _ = world.job_table.retry(&ADMIN, &id).unwrap());
    assert_eq!(world.open_rows().len(), 1);
}
