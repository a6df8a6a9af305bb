//! What users expect of jobs while nothing else goes wrong.

use aspen_api::kv::ScanKeys;
use aspen_api::{ErrorCode, KeyValueStore, Prefix, Request};
use aspen_jobs::limits::{JOB_LOG_PAGE_BYTES, MAX_JOB_LOG_PAGES};
use aspen_jobs::requests::{
    Admission, CancelJob, CancelJobs, GetJob, GetJobStats, ListJobs, ReadJobLog, RemoveJob,
    RetryJob, SetJobRules, SubmitJobs,
};
use aspen_jobs::work::{Offer, Outcome};
use aspen_jobs::{IfFailed, JobId, JobStatus, Limit, NewJob, Policy, Rate, Start};
use aspen_jobs_server::Settings;
use aspen_kv::MemoryStore;
use aspen_worker::{Interruption, Worker, WorkerOptions, submit};
use tokio::time::{Instant, sleep};

use crate::node::Node;
use crate::{completed, failed, new_job, next, seconds, start, worker};

#[tokio::test(start_paused = true)]
async fn retries_back_off_until_a_dead_letter_and_a_user_returns_it() {
    let node = start().await;
    let mut job = new_job();
    job.options.policy.backoff_ms = Some(10_000);
    let id = node.submit(job).await;
    // The job's own policy wins, and the worker's fills in the rest.
    let policy = Policy { retries: Some(2), backoff_ms: Some(1), ..Policy::default() };
    let offers = vec![Offer { job_type: id.job_type.clone(), policy }];
    let worker =
        Worker::start(node.link(), WorkerOptions { offers, ..WorkerOptions::default() }).unwrap();
    for wait in [0, 10, 20] {
        let begun = Instant::now();
        assert!(next(&worker).await.finish(failed()).await);
        assert!((seconds(wait)..=seconds(wait) * 5 / 4).contains(&begun.elapsed()), "{wait}");
    }
    let dead = node.job(&id).await;
    assert_eq!(
        (dead.status, dead.failures, dead.error.as_deref()),
        (JobStatus::Failed, 3, Some("no"))
    );
    let retry = node.repeatable(&RetryJob { id: id.clone() });
    retry().await.unwrap();
    let task = next(&worker).await;
    assert_eq!((task.job().attempts, &task.data()[..]), (4, &b"data"[..]));
    assert!(task.finish(completed("done")).await);
    assert_eq!(
        retry().await.unwrap().status,
        JobStatus::Pending,
        "the first answer, and no second retry"
    );
    let done = node.ask(GetJob::now(id.clone())).await.unwrap();
    assert_eq!((done.job.status, &done.result[..]), (JobStatus::Completed, &b"done"[..]));
    assert_eq!(node.ask(RetryJob { id }).await.unwrap_err().code, ErrorCode::Conflict);
}

#[tokio::test(start_paused = true)]
async fn a_late_and_long_job_runs_once() {
    let node = start().await;
    let id = node.submit(NewJob { start: Start::After { delay_ms: 60_000 }, ..new_job() }).await;
    let worker = worker(&node.link(), 2);
    let begun = Instant::now();
    let task = next(&worker).await;
    assert!(begun.elapsed() >= seconds(60));
    sleep(seconds(300)).await;
    node.new_term();
    sleep(seconds(300)).await;
    assert!(task.interruption().is_none() && task.finish(completed("")).await);
    assert_eq!(node.job(&id).await.attempts, 1);
}

#[tokio::test(start_paused = true)]
async fn a_timeout_ends_an_attempt_also_if_the_worker_ignores_it() {
    let node = start().await;
    let mut job = new_job();
    job.options.policy = Policy { timeout_ms: Some(5_000), retries: Some(1), ..Policy::default() };
    let id = node.submit(job).await;
    let worker = worker(&node.link(), 1);
    let task = next(&worker).await;
    assert_eq!(task.interrupted().await, Interruption::TimedOut);
    task.finish(failed()).await;
    assert_eq!(node.job(&id).await.error.as_deref(), Some("timeout after 5s"));
    let stuck = next(&worker).await;
    assert!(node.finished(&id).await.error.unwrap().contains("did not stop it"));
    assert!(!stuck.finish(completed("late")).await);
}

#[tokio::test(start_paused = true)]
async fn cancelling_reaches_the_worker_and_the_jobs_that_wait() {
    let node = start().await;
    let first = node.submit(new_job()).await;
    let mut later = Vec::new();
    for if_failed in [IfFailed::Fail, IfFailed::Skip, IfFailed::Continue] {
        later
            .push(node.submit(NewJob { after: vec![first.clone()], if_failed, ..new_job() }).await);
    }
    let worker = worker(&node.link(), 1);
    let task = next(&worker).await;
    sleep(seconds(1)).await;
    let begun = Instant::now();
    assert!(node.ask(CancelJob { id: first.clone(), reason: None }).await.unwrap().is_cancelling);
    assert_eq!((task.interrupted().await, begun.elapsed()), (Interruption::Cancelled, seconds(0)));
    drop(task);
    assert_eq!(node.finished(&first).await.status, JobStatus::Cancelled);
    assert_eq!(node.finished(&later[1]).await.status, JobStatus::Cancelled);
    let error = node.finished(&later[0]).await.error;
    assert_eq!(error.as_deref(), Some("its dependency test-1 was cancelled"));
    assert_eq!(next(&worker).await.job().id, later[2]);
    let unknown = NewJob { after: vec!["other-1".parse().unwrap()], ..new_job() };
    assert_eq!(submit(&node.link(), unknown).await.unwrap_err().code, ErrorCode::NotFound);
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_stops_gives_its_jobs_back_at_once() {
    let node = start().await;
    let id = node.submit(new_job()).await;
    let first = worker(&node.link(), 2);
    let begun = Instant::now();
    let task = next(&first).await;
    first.interrupt();
    assert_eq!(task.interrupted().await, Interruption::Shutdown);
    drop(task.finish(failed()));
    first.finished().await;
    let job = next(&worker(&node.link(), 1)).await.job().clone();
    assert_eq!((job.id, job.failures, job.crashes, begun.elapsed()), (id, 0, 0, seconds(0)));
}

pub(crate) async fn whole_log(node: &Node, id: &JobId) -> (u64, Vec<u8>) {
    let mut from = 0;
    let mut first = None;
    let mut bytes = Vec::new();
    loop {
        let log = node.ask(ReadJobLog { id: id.clone(), from, wait_ms: 0 }).await.unwrap();
        bytes.extend_from_slice(&log.bytes);
        from = log.from + log.bytes.len() as u64;
        if from == log.job.log_bytes {
            return (first.unwrap_or(log.from), bytes);
        }
        first.get_or_insert(log.from);
    }
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_long_log_is_kept_and_goes_with_the_job() {
    let node = start().await;
    let job = NewJob { idempotency_key: Some("key".to_owned()), ..new_job() };
    let id = node.submit(job.clone()).await;
    let worker = worker(&node.link(), 1);
    let task = next(&worker).await;
    let text: Vec<u8> = (0..700_000).flat_map(|line| format!("{line}\n").into_bytes()).collect();
    for part in text.chunks(50_001) {
        task.log(part);
        task.log_space().await;
    }
    task.progress(200, "almost");
    task.finish(completed("result")).await;
    let (from, log) = whole_log(&node, &id).await;
    assert_eq!(log.len() / JOB_LOG_PAGE_BYTES, MAX_JOB_LOG_PAGES as usize);
    assert!(log == text[from as usize..]);
    assert_eq!(node.job(&id).await.progress.unwrap().percent, 100);
    sleep(seconds(3_500)).await;
    assert_eq!(submit(&node.link(), job).await.unwrap().admission, Admission::Duplicate);
    // Two sweeps must see that the hour is over.
    sleep(seconds(260)).await;
    let rows = node.site.store.scan(ScanKeys::newest(Prefix::ALL)).await.unwrap().entries;
    assert_eq!(rows.iter().map(|row| row.key.to_string()).collect::<Vec<_>>(), ["_sys:job/head"]);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_logs_too_fast_is_told_what_is_missing() {
    let node = start().await;
    let id = node.submit(new_job()).await;
    let worker = worker(&node.link(), 1);
    let task = next(&worker).await;
    task.log(&vec![b'x'; (1 << 20) + 7]);
    task.finish(completed("")).await;
    assert!(whole_log(&node, &id).await.1.ends_with(b"x\n[7 bytes of the log were dropped]\n"));
}

#[tokio::test(start_paused = true)]
async fn pages_list_each_job_once_whatever_its_status() {
    let node = start().await;
    let worker = worker(&node.link(), 1);
    for number in 1..=30 {
        node.submit(new_job()).await;
        if number <= 20 {
            next(&worker)
                .await
                .finish(if number % 3 == 0 { failed() } else { completed("") })
                .await;
        }
    }
    let numbers = async |first: ListJobs| {
        let mut numbers = Vec::new();
        let mut list = Some(first);
        while let Some(asked) = list {
            let page = node.ask(asked.clone()).await.unwrap();
            list = asked.next(&page);
            numbers.extend(page.jobs.iter().map(|job| job.id.number));
        }
        numbers
    };
    let list = ListJobs { limit: Some(4), ..ListJobs::default() };
    assert_eq!(numbers(list.clone()).await, (1..=30).rev().collect::<Vec<_>>());
    assert_eq!(
        numbers(ListJobs { status: Some(JobStatus::Failed), ..list }).await,
        [18, 15, 12, 9, 6, 3]
    );
}

#[tokio::test(start_paused = true)]
async fn a_cluster_without_jobs_writes_nothing() {
    let node = start().await;
    let _worker = worker(&node.link(), 1);
    sleep(seconds(200)).await;
    assert_eq!(node.site.store.scan(ScanKeys::newest(Prefix::ALL)).await.unwrap().entries, []);
}

#[tokio::test(start_paused = true)]
async fn a_job_runs_again_later_without_a_retry() {
    let node = start().await;
    let id = node.submit(new_job()).await;
    let worker = worker(&node.link(), 1);
    let begun = Instant::now();
    let scheduled_ms = node.job(&id).await.scheduled_ms;
    for _ in 0..3 {
        assert!(next(&worker).await.finish(Outcome::Postponed { delay_ms: 30_000 }).await);
        assert_eq!(node.job(&id).await.status, JobStatus::Scheduled);
    }
    let job = next(&worker).await.job().clone();
    assert_eq!((job.attempts, job.failures, job.scheduled_ms), (4, 0, scheduled_ms));
    assert_eq!(begun.elapsed().as_secs(), 90);
}

#[tokio::test(start_paused = true)]
async fn a_pause_and_limits_hold_over_all_workers_and_leaders() {
    let node = start().await;
    let unchanged = SetJobRules::of(new_job().job_type);
    let all = Some(Limit { running: Some(2), rate: Some(Rate { count: 6, period_ms: 60_000 }) });
    node.ask(SetJobRules { is_paused: Some(true), all, ..unchanged.clone() }).await.unwrap();
    node.ask(SubmitJobs { jobs: vec![new_job(); 3] }).await.unwrap();
    let workers = [worker(&node.link(), 1), worker(&node.link(), 1), worker(&node.link(), 1)];
    let any = async || {
        tokio::select! {
            task = next(&workers[0]) => task,
            task = next(&workers[1]) => task,
            task = next(&workers[2]) => task,
        }
    };
    node.new_term();
    assert!(tokio::time::timeout(seconds(100), any()).await.is_err());
    node.ask(SetJobRules { is_paused: Some(false), ..unchanged }).await.unwrap();
    let first = any().await;
    let second = any().await;
    assert_eq!(second.job().started_ms, first.job().started_ms.map(|ms| ms + 10_000));
    node.new_term();
    assert!(tokio::time::timeout(seconds(100), any()).await.is_err());
    first.finish(completed("")).await;
    assert_eq!(any().await.job().id.number, 3);
}

#[tokio::test(start_paused = true)]
async fn many_jobs_are_cancelled_with_few_requests_and_newer_jobs_stay() {
    let node = start().await;
    let other = node.submit(NewJob::new("other".parse().unwrap(), "")).await;
    for _ in 0..10 {
        node.ask(SubmitJobs { jobs: vec![new_job(); 50] }).await.unwrap();
    }
    let status = JobStatus::Pending;
    let job_type = Some(new_job().job_type);
    let count =
        CancelJobs { status, job_type, tag: None, before: None, reason: None, is_dry_run: true };
    let counted = node.ask(count.clone()).await.unwrap();
    let newer = node.submit(new_job()).await;
    let mut next = Some(CancelJobs { before: Some(counted.before), is_dry_run: false, ..count });
    let mut counts = Vec::new();
    while let Some(cancel) = next {
        let send = node.repeatable(&cancel);
        let done = send().await.unwrap();
        assert_eq!(send().await.unwrap(), done);
        counts.push(done.count);
        next = cancel.next(&done);
    }
    assert_eq!((counted.count, counts.iter().sum(), counts.len()), (500, 500, 6));
    for id in [other, newer] {
        assert_eq!(node.job(&id).await.status, JobStatus::Pending);
    }
}

#[tokio::test(start_paused = true)]
async fn the_end_of_many_dependents_holds_up_no_other_request() {
    let node = start().await;
    let first = node.submit(new_job()).await;
    let jobs = vec![NewJob { after: vec![first.clone()], ..new_job() }; 50];
    for _ in 0..60 {
        node.ask(SubmitJobs { jobs: jobs.clone() }).await.unwrap();
    }
    node.ask(CancelJob { id: first, reason: None }).await.unwrap();
    let stats = node.ask(GetJobStats {}).await.unwrap();
    assert!(stats.types[0].of(JobStatus::Waiting) > 0);
}

#[tokio::test(start_paused = true)]
async fn jobs_can_be_cancelled_and_removed_when_no_answer_has_space() {
    let folder = tempfile::tempdir().unwrap();
    let memory = std::sync::Arc::new(MemoryStore::new());
    let settings = Settings { job_storage_mib: 1, ..Settings::default() };
    let part = |site: &_| aspen_jobs_server::part(site, settings).unwrap();
    let node = Node::start(folder, memory, || 1, part).await;
    let id = node.submit(new_job()).await;
    let read = SetJobRules::of(id.job_type.clone());
    let refused = loop {
        if let Err(error) = node.ask(read.clone()).await {
            break error;
        }
    };
    assert!(refused.message.contains("answers"), "{refused}");
    node.ask(CancelJob { id: id.clone(), reason: None }).await.unwrap();
    node.ask(RemoveJob { id }).await.unwrap();
}
