//! A damaged row fails the requests that need it. It never counts as absent.

use aspen_api::ErrorCode;

use super::*;

impl World {
    fn damage(&mut self, key: Key) {
        assert!(self.store.insert(key, Bytes::new()).is_some());
    }

    fn submit_one(&mut self, job: NewJob) -> Result<JobId, ErrorCode> {
        let mut result = Ok(Vec::new());
        self.turn(|world| result = world.job_table.submit(&ADMIN, vec![job]));
        result.map(|mut admitted| admitted.remove(0).id).map_err(|error| error.code)
    }
}

#[test]
fn a_damaged_idempotency_key_does_not_start_its_job_again() {
    let job = NewJob { idempotency_key: Some("once".to_owned()), ..NewJob::new(job_type(), "") };
    let mut world = World::default();
    world.submit_one(job.clone()).unwrap();
    world.damage(rows::key(&rows::KEYS, &rows::idempotency(&job_type(), &ADMIN, "once")));
    assert_eq!(world.submit_one(job), Err(ErrorCode::InternalError));
}

#[test]
fn a_damaged_job_is_reported_and_still_counts_as_completed() {
    let mut world = World::default();
    let id = world.submit_one(NewJob::new(job_type(), "")).unwrap();
    world.turn(|World { job_table, .. }| {
        assert_eq!(job_table.take(&worker(1, &job_type()), 0, 1).len(), 1);
        let attempt = Attempt { id: id.clone(), number: 1 };
        let outcome = Outcome::Completed { result: Bytes::new() };
        assert!(job_table.finish(FinishJob { worker: 1, attempt, outcome }));
    });
    world.damage(rows::key(rows::jobs(JobStatus::Completed), &Hex(id.number)));
    let next = NewJob { after: vec![id.clone()], ..NewJob::new(job_type(), "") };
    let next = world.submit_one(next).unwrap();
    world.turn(|World { job_table, .. }| {
        assert_eq!(job_table.unfinished(&next).unwrap().job.status, JobStatus::Pending);
        assert_eq!(job_table.remove(&id, u64::MAX).unwrap_err().code, ErrorCode::InternalError);
    });
}
