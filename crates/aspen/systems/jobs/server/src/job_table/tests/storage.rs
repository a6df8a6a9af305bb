//! Nothing that a job writes takes its team above its quota.

use aspen_api::ErrorCode;
use aspen_jobs::Progress;
use aspen_jobs::limits::MAX_JOB_TEXT_BYTES;
use aspen_jobs::work::ReserveJobBytes;

use super::quotas::team;
use super::*;
use crate::limits::MIN_JOB_LOG_BYTES;
use crate::pages::LogPiece;

const LIMIT: usize = 200_000;

/// A world in which the team `a` has so many running jobs, or as many as it gets.
fn running(count: usize) -> (World, Vec<Attempt>) {
    let mut world = World::default();
    let mut attempts = Vec::new();
    world.job_table.limit_storage(LIMIT, None);
    world.turn(|World { job_table, .. }| {
        let mut job = NewJob::new(job_type(), "");
        job.options.policy.retries = Some(9);
        (0..count).for_each(|_| drop(job_table.submit(&team("a"), vec![job.clone()])));
        let taken = job_table.take(&worker(1, &job_type()), 0, count);
        attempts.extend(taken.into_iter().map(|taken| Attempt { id: taken.job.id, number: 1 }));
    });
    (world, attempts)
}

impl World {
    fn stored_bytes(&self) -> usize {
        self.store.iter().map(|(key, value)| key.as_bytes().len() + value.len()).sum()
    }

    fn end(&mut self, attempt: &Attempt, outcome: Outcome) -> Option<Job> {
        let finish = FinishJob { worker: 1, attempt: attempt.clone(), outcome };
        let mut job = None;
        self.turn(|World { job_table, .. }| {
            assert!(job_table.finish(finish));
            job = job_table.draft.finished(attempt.id.number).unwrap().map(|row| row.job);
        });
        job
    }
}

proptest! {
    #[test]
    fn logs_and_texts_stay_in_the_quota_and_each_log_keeps_its_end(
        count in prop_oneof![1..4_usize, Just(64)],
        parts in prop::collection::vec(prop_oneof![0..900_usize, 0..40_000_usize], 1..12),
    ) {
        let (mut world, attempts) = running(count);
        let mut all = Vec::new();
        let text = "x".repeat(MAX_JOB_TEXT_BYTES);
        for bytes in parts {
            let offset = all.len();
            all.extend((offset..offset + bytes).map(|at| (at % 251) as u8));
            for attempt in attempts.clone() {
                let log = Bytes::copy_from_slice(&all[offset..]);
                let offset = offset as u64;
                let progress = Some(Progress { percent: 1, message: text.clone() });
                let report = ReportJob { worker: 1, attempt, offset, log, progress, is_last: true };
                world.turn(|world| {
                    // Each blob stands for the whole log, and every third one fails.
                    let blob = LogBlob { hash: net_blobs::BlobHash([0; 32]), offsets: 0..all.len() as u64 };
                    world.job_table.store_log(&report, Some(&blob).filter(|_| bytes % 3 > 0)).unwrap();
                    world.job_table.report(&report).unwrap();
                });
            }
        }
        for Open { row, .. } in world.job_table.open.values().map(|open| &**open) {
            let pages = world.rows(&rows::LOGS).filter(|((job, _), _)| job.0 == row.job.id.number);
            let pages = pages.flat_map(|(_, page)| page).map(|piece| match piece {
                LogPiece::Inline { bytes } => bytes,
                LogPiece::InBlob { start, end, .. } => all[start as usize..end as usize].to_vec().into(),
            });
            let kept: Vec<_> = pages.chain([row.log_tail.clone()]).collect();
            prop_assert!(kept.concat() == all[row.log_from as usize..]);
            prop_assert!(row.kept_log_bytes() >= all.len().min(MIN_JOB_LOG_BYTES));
        }
        for attempt in &attempts {
            world.end(attempt, Outcome::Failed { error: text.clone(), is_final: true });
        }
        prop_assert!(world.stored_bytes() <= LIMIT / 2);
        for Attempt { id, .. } in &attempts {
            world.turn(|world| world.job_table.remove(id, u64::MAX).unwrap());
        }
        prop_assert_eq!((world.stored_bytes(), world.job_table.quotas.stored.sum()), (0, 0));
    }
}

#[test]
fn in_a_full_quota_a_small_result_is_kept_and_a_large_one_fails_its_job_for_good() {
    let (mut world, attempts) = running(64);
    let result = |bytes| Outcome::Completed { result: vec![0; bytes].into() };
    let small = world.end(&attempts[0], result(MIN_JOB_LOG_BYTES)).unwrap();
    let large = world.end(&attempts[1], result(20_000)).unwrap();
    assert_eq!((small.status, large.status), (JobStatus::Completed, JobStatus::Failed));
    assert!(large.error.unwrap().contains("the team a would exceed its quota"));
    world.job_table.limit_storage(LIMIT / 2, None);
    world.turn(|World { job_table, .. }| {
        assert_eq!(
            job_table.retry(&team("a"), &large.id).unwrap_err().code,
            ErrorCode::QuotaExceeded
        );
    });
}

#[test]
fn archives_count_once_and_for_a_day_although_their_job_is_removed() {
    let (mut world, attempts) = running(2);
    let reserve = |world: &mut World, at: usize| {
        let reserve = ReserveJobBytes { worker: 1, attempt: attempts[at].clone(), bytes: 60_000 };
        world.job_table.reserve(&reserve).map_err(|error| error.code)
    };
    assert_eq!(
        [0, 0, 1].map(|at| reserve(&mut world, at)),
        [Ok(true), Ok(true), Err(ErrorCode::QuotaExceeded)]
    );
    world.end(&attempts[0], Outcome::Completed { result: Bytes::new() });
    world.turn(|world| world.job_table.remove(&attempts[0].id, u64::MAX).unwrap());
    assert_eq!(reserve(&mut world, 1), Err(ErrorCode::QuotaExceeded));
    world.job_table.now_ms += 86_400_000;
    world.job_table.limit_storage(LIMIT, None);
    assert_eq!(reserve(&mut world, 1), Ok(true));
}

#[test]
fn a_result_in_a_blob_counts_for_a_day_although_its_job_is_removed() {
    let (mut world, attempts) = running(1);
    let result = format!("__blob:{}:60000", "7".repeat(64)).into();
    world.end(&attempts[0], Outcome::Completed { result });
    world.turn(|world| world.job_table.remove(&attempts[0].id, u64::MAX).unwrap());
    assert_eq!(world.job_table.storage_used(), 60_000);
}

#[test]
fn the_answers_to_a_flood_of_requests_stop_only_its_team_until_they_expire() {
    let mut job_table = JobTable::default();
    job_table.limit_storage(LIMIT, None);
    job_table.count_answer(&team("a"), LIMIT / 8);
    assert!(
        job_table.ensure_answer(&team("a")).is_err() && job_table.ensure_answer(&team("b")).is_ok()
    );
    job_table.now_ms += rows::KEEP_ANSWER_MS;
    job_table.limit_storage(LIMIT, None);
    assert!(job_table.ensure_answer(&team("a")).is_ok());
}
