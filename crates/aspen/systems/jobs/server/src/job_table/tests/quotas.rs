//! One team's jobs leave space for the jobs of others.

use aspen_api::ErrorCode;
use aspen_jobs::limits::{MAX_JOB_TYPES, MAX_OPEN_JOBS};

use super::*;
use crate::limits::{MAX_OPEN_JOB_BYTES, MAX_OPEN_JOBS_OF_TYPE};

pub(super) fn team(name: &str) -> Team {
    Team::Named { name: name.to_owned() }
}

fn submit(job_table: &mut JobTable, team: &Team, job_type: &str) -> Result<(), ErrorCode> {
    let job = NewJob::new(job_type.parse().unwrap(), "");
    job_table.submit(team, vec![job]).map(drop).map_err(|error| error.code)
}

#[test]
fn a_team_at_its_quota_of_any_limit_is_refused_alone() {
    let fills: [fn(&mut Quotas); 3] = [
        |quotas| quotas.jobs.count(&team("a"), MAX_OPEN_JOBS / 2, true),
        |quotas| quotas.bytes.count(&team("a"), 2 * MAX_OPEN_JOB_BYTES, true),
        |quotas| quotas.types.count(&team("a"), MAX_JOB_TYPES / 2, true),
    ];
    for fill in fills {
        let mut job_table = JobTable::default();
        fill(&mut job_table.quotas);
        assert_eq!(submit(&mut job_table, &team("a"), "a.x"), Err(ErrorCode::QuotaExceeded));
        for other in [team("b"), ADMIN, Team::Hook { name: "h".to_owned() }] {
            let job_type = format!("t{}", job_table.last_number);
            assert_eq!(submit(&mut job_table, &other, &job_type), Ok(()));
        }
        assert_eq!((job_table.refused(), job_table.quota_warning()), (1, None));
    }
}

#[test]
fn a_full_cluster_says_so_and_takes_the_jobs_of_hooks() {
    let mut job_table = JobTable::default();
    job_table.quotas.jobs.count(&ADMIN, MAX_OPEN_JOBS, true);
    assert_eq!(submit(&mut job_table, &ADMIN, "a"), Err(ErrorCode::QuotaExceeded));
    assert_eq!(submit(&mut job_table, &Team::Hook { name: "h".to_owned() }, "a"), Ok(()));
    assert!(job_table.quota_warning().unwrap().contains("unfinished jobs"));
}

#[test]
fn one_backlog_leaves_space_for_other_types() {
    let mut job_table = JobTable::default();
    job_table.quotas.jobs.count(&ADMIN, MAX_OPEN_JOBS_OF_TYPE as usize, true);
    job_table.queue_of(&job_type(), &ADMIN).counts[JobStatus::Retrying as usize] =
        MAX_OPEN_JOBS_OF_TYPE;
    let other = NewJob::new("other".parse().unwrap(), "");
    let refused =
        job_table.submit(&ADMIN, vec![other.clone(), NewJob::new(job_type(), "")]).unwrap_err();
    assert_eq!((refused.code, job_table.last_number), (ErrorCode::QuotaExceeded, 0));
    assert!(job_table.submit(&ADMIN, vec![other]).is_ok());
}

#[test]
fn a_team_with_many_modules_does_not_take_all_slots() {
    let mut job_table = JobTable::default();
    for name in ["a", "a", "a", "a", "b", "b"] {
        submit(&mut job_table, &team(name), "wasm").unwrap();
    }
    let taken = job_table.take(&worker(1, &JobType::wasm()), 0, 3);
    assert_eq!(taken.iter().map(|taken| taken.job.id.number).collect::<Vec<_>>(), [1, 5, 2]);
    assert_eq!(taken[1].team, team("b"));
}

#[test]
fn stored_bytes_count_for_their_team_under_each_leader_until_the_job_is_removed() {
    let disk = 1 << 18;
    let blob = format!("__blob:{}:100000", "0".repeat(64));
    for (data, most, disk) in [("x".repeat(100_000), 1 << 18, None), (blob, 1 << 30, Some(disk))] {
        let mut world = World::default();
        let jobs = vec![NewJob::new(job_type(), data)];
        world.job_table.limit_storage(most, disk);
        world.turn(|world| {
            world.jobs.push(world.job_table.submit(&team("a"), jobs.clone()).unwrap().remove(0).id);
            world.apply(Step::Cancel(0));
        });
        world.job_table = world.loaded();
        world.job_table.limit_storage(most, disk);
        let refused = world.job_table.submit(&team("a"), jobs.clone()).unwrap_err();
        assert!(refused.code == ErrorCode::QuotaExceeded && refused.message.contains("job rm"));
        world.turn(|world| {
            for other in [team("b"), ADMIN, Team::Hook { name: "h".to_owned() }] {
                assert_eq!(submit(&mut world.job_table, &other, "other"), Ok(()));
            }
            world.apply(Step::Remove(0));
            assert!(world.job_table.submit(&team("a"), jobs).is_ok());
        });
    }
}

#[test]
fn teams_take_turns_at_one_slot_whatever_their_priorities_and_keys() {
    let mut job_table = JobTable::default();
    let shell = JobType::shell();
    for (name, priority) in
        [("a", Priority::Critical), ("b", Priority::Low), ("c", Priority::Normal)]
    {
        let mut job = NewJob::new(shell.clone(), "");
        (job.options.priority, job.options.limit_key) =
            (priority, (name == "b").then(|| "k".to_owned()));
        job_table.submit(&team(name), vec![job; if name == "c" { 1 } else { 9 }]).unwrap();
    }
    for name in ["a", "c", "b", "a", "b", "a"] {
        let taken = job_table.take(&worker(1, &shell), 0, 1).remove(0);
        assert_eq!(taken.team, team(name));
        let attempt = Attempt { id: taken.job.id, number: 1 };
        let outcome = Outcome::Completed { result: Bytes::new() };
        assert!(job_table.finish(FinishJob { worker: 1, attempt, outcome }));
    }
}

#[test]
fn in_a_shared_type_each_team_has_its_own_keys() {
    let keys: [fn(&mut NewJob, Option<String>); 4] = [
        |job, key| job.idempotency_key = key,
        |job, key| job.options.order_key = key,
        |job, key| (job.options.order_key, job.should_skip_if_busy) = (key, true),
        |job, key| job.options.limit_key = key,
    ];
    // The last two would have the same key if only a space followed the name.
    let hook = Team::Hook { name: "a".to_owned() };
    let users =
        [(ADMIN, "k"), (hook, "k"), (team("a"), "k"), (team("a"), "b k"), (team("a b"), "k")];
    for (name, starts) in [("shell", 5), ("shell:db", 5), ("wasm", 5), ("own", 2)] {
        for set_key in keys {
            let mut world = World::default();
            let job_type = name.parse::<JobType>().unwrap();
            let per_key = Some(Limit { running: Some(1), rate: None });
            let rules = SetJobRules { per_key, ..SetJobRules::of(job_type.clone()) };
            world.turn(|world| {
                world.job_table.set_rules(&ADMIN, &rules).unwrap();
                for (team, key) in &users {
                    let mut job = NewJob::new(job_type.clone(), "");
                    set_key(&mut job, Some((*key).to_owned()));
                    world.job_table.submit(team, vec![job; 2]).unwrap();
                }
            });
            assert_eq!(world.loaded().take(&worker(1, &job_type), 0, 10).len(), starts, "{name}");
        }
    }
}

#[test]
fn a_command_stays_with_its_team_after_a_retry_and_frees_its_key() {
    let mut job_table = JobTable::default();
    let mut job = NewJob::new(JobType::shell(), "");
    job.idempotency_key = Some("k".to_owned());
    let id = job_table.submit(&team("a"), vec![job.clone()]).unwrap().remove(0).id;
    job_table.cancel(&id, None).unwrap();
    job_table.retry(&ADMIN, &id).unwrap();
    assert!(job_table.ensure_owner(&team("a"), &id).is_ok());
    job_table.cancel(&id, None).unwrap();
    job_table.remove(&id, u64::MAX).unwrap();
    assert_ne!(job_table.submit(&team("a"), vec![job]).unwrap()[0].id, id);
}

#[test]
fn a_priority_in_one_pool_passes_only_the_jobs_of_its_own_team_in_another() {
    for (other, numbers) in [("b", [1, 2]), ("a", [2, 3])] {
        let mut job_table = JobTable::default();
        let mut urgent = NewJob::new(JobType::shell(), "");
        urgent.options.priority = Priority::Critical;
        submit(&mut job_table, &team(other), "shell:db").unwrap();
        job_table.submit(&team("a"), vec![urgent; 2]).unwrap();
        let mut both = worker(1, &JobType::shell());
        both.offers.extend(worker(1, &"shell:db".parse().unwrap()).offers);
        let taken = job_table.take(&both, 0, 2);
        assert_eq!(taken.iter().map(|taken| taken.job.id.number).collect::<Vec<_>>(), numbers);
    }
}

#[test]
fn in_other_types_a_priority_counts_over_all_teams() {
    let mut job_table = JobTable::default();
    let mut urgent = NewJob::new(job_type(), "");
    urgent.options.priority = Priority::High;
    submit(&mut job_table, &team("a"), "test").unwrap();
    job_table.submit(&team("b"), vec![urgent; 2]).unwrap();
    let taken = job_table.take(&worker(1, &job_type()), 0, 3);
    assert_eq!(taken.iter().map(|taken| taken.job.id.number).collect::<Vec<_>>(), [2, 3, 1]);
}

#[test]
fn the_types_of_removed_hooks_block_no_new_hook() {
    let mut job_table = JobTable::default();
    for number in 0..MAX_JOB_TYPES {
        let hook = Team::Hook { name: number.to_string() };
        assert_eq!(submit(&mut job_table, &hook, &format!("t{number}")), Ok(()));
    }
    assert_eq!(job_table.quotas.types.used(&ADMIN), MAX_JOB_TYPES / 2);
}
