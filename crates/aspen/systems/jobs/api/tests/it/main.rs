//! The numbers and bytes of all requests and replies, which never change. The tests of `aspen-jobs-server` run
//! the service.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

mod pins;

use aspen_api::Revision;
use aspen_jobs::requests::*;
use aspen_jobs::work::*;
use aspen_jobs::*;

use crate::pins::Pins;

fn id() -> JobId {
    "a-300".parse().unwrap()
}

fn options() -> JobOptions {
    let policy = Policy {
        retries: Some(1),
        timeout_ms: Some(2),
        backoff_ms: Some(3),
        max_backoff_ms: Some(4),
        max_crashes: Some(5),
    };
    let tags = vec!["t".parse().unwrap()];
    let order_key = Some("o".to_owned());
    JobOptions {
        priority: Priority::High,
        policy,
        tags,
        order_key,
        limit_key: Some("l".to_owned()),
        traceparent: None,
    }
}

fn job() -> Job {
    Job {
        id: id(),
        status: JobStatus::Retrying,
        options: options(),
        after: vec![id()],
        if_failed: IfFailed::Skip,
        idempotency_key: Some("i".to_owned()),
        created_ms: 5,
        scheduled_ms: 14,
        due_ms: 6,
        started_ms: Some(7),
        finished_ms: Some(8),
        attempts: 9,
        failures: 10,
        crashes: 11,
        worker: Some("w".to_owned()),
        progress: Some(Progress { percent: 12, message: "m".to_owned() }),
        error: Some("e".to_owned()),
        is_cancelling: true,
        log_bytes: 13,
    }
}

fn pin_users(pins: &mut Pins) {
    let new = NewJob {
        file: "f".into(),
        options: options(),
        start: Start::At { time_ms: 5 },
        after: vec![id()],
        if_failed: IfFailed::Continue,
        idempotency_key: Some("i".to_owned()),
        should_skip_if_busy: true,
        team: Some(Team::Named { name: "n".to_owned() }),
        ..NewJob::new(id().job_type, "d")
    };
    let check = CheckSubmit { job: NewJob::new(id().job_type, ""), value_bytes: 7 };
    pins.pin(&check, &Submitted { jobs: Vec::new() });
    let jobs = vec![Admitted { id: id(), admission: Admission::Skipped }];
    pins.pin(&SubmitJobs { jobs: vec![new] }, &Submitted { jobs });
    let until = Until::Changed { revision: Revision(1) };
    let revision = Revision(3);
    let get = GetJob { id: id(), should_include_data: true, until, wait_ms: 2 };
    pins.pin(&get, &JobDetails { job: job(), data: "d".into(), result: "r".into(), revision });
    let status = Some(JobStatus::Failed);
    let job_type = Some(id().job_type);
    let tag = "t".parse().ok();
    let list = ListJobs { status, job_type, tag, before: Some(1), limit: Some(2) };
    pins.pin(&list, &JobPage { jobs: Vec::new(), before: Some(3) });
    let log = JobLog { from: 3, bytes: "l".into(), job: job() };
    pins.pin(&ReadJobLog { id: id(), from: 1, wait_ms: 2 }, &log);
    pins.pin(&CancelJob { id: id(), reason: Some("r".to_owned()) }, &job());
    pins.pin(&RetryJob { id: id() }, &job());
    pins.pin(&RemoveJob { id: id() }, &aspen_api::cluster::Done {});
    let all = Limit { running: Some(1), rate: Some(Rate { count: 2, period_ms: 3 }) };
    let rules = Rules { is_paused: true, all, per_key: Limit::default() };
    let types = vec![TypeCounts {
        job_type: id().job_type,
        counts: vec![1, 2],
        rules,
        pending_since_ms: Some(3),
    }];
    let worker = WorkerInfo {
        name: "w".to_owned(),
        types: vec![id().job_type],
        slots: 3,
        running: 4,
        sandbox: None,
    };
    pins.pin(&GetJobStats {}, &JobStats { types, workers: vec![worker], storage_limit_bytes: 9 });
    let cancel = CancelJobs {
        status: JobStatus::Pending,
        job_type: Some(id().job_type),
        tag: "t".parse().ok(),
        before: Some(1),
        reason: Some("r".to_owned()),
        is_dry_run: true,
    };
    pins.pin(&cancel, &Cancelled { count: 2, before: 3, next: Some(4) });
    let set =
        SetJobRules { is_paused: Some(true), all: Some(all), ..SetJobRules::of(id().job_type) };
    pins.pin(&set, &rules);
}

fn pin_workers(pins: &mut Pins) {
    let policy = options().policy;
    let attempt = || Attempt { id: id(), number: 5 };
    let offers = vec![Offer { job_type: id().job_type, policy }];
    let worker = WorkerSpec {
        id: 6,
        name: "w".to_owned(),
        offers,
        slots: 7,
        lease_ms: 8,
        sandbox: Some("s".to_owned()),
    };
    let team = Team::Administrators {};
    let jobs = vec![Assignment {
        job: job(),
        data: "d".into(),
        file: "f".into(),
        policy,
        team,
        keeps_slot: true,
    }];
    pins.pin(
        &TakeJobs { worker: worker.clone(), round: 1, count: 2, wait_ms: 3 },
        &Assignments { jobs },
    );
    let stops = vec![Stop { attempt: attempt(), reason: StopReason::Replaced }];
    pins.pin(
        &KeepJobs { worker, attempts: vec![attempt()], delayed: vec![2], wait_ms: 1 },
        &Stops { stops },
    );
    let report = ReportJob {
        worker: 1,
        attempt: attempt(),
        offset: 2,
        log: "l".into(),
        progress: job().progress,
        is_last: true,
    };
    pins.pin(&report, &Reported { stored_bytes: Some(3) });
    let outcome = Outcome::Failed { error: "e".to_owned(), is_final: true };
    pins.pin(
        &FinishJob { worker: 1, attempt: attempt(), outcome },
        &Receipt { is_accepted: false },
    );
    let reserve = ReserveJobBytes { worker: 1, attempt: attempt(), bytes: 2 };
    pins.pin(&reserve, &Receipt { is_accepted: true });
}

#[test]
fn requests_are_pinned() {
    let mut pins = Pins::default();
    pin_users(&mut pins);
    pin_workers(&mut pins);
    aspen_jobs::each_request(&mut pins);
    pins.check(include_str!("requests.txt"));
}
