//! Workers that die or freeze, answers that are lost, and leaders that change.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode, Request};
use aspen_blobs::large::is_large;
use aspen_jobs::requests::{GetJob, GetJobStats, SubmitJobs};
use aspen_jobs::work::Outcome;
use aspen_jobs::{JobId, JobStatus, NewJob};
use aspen_kv::MemoryStore;
use aspen_worker::{Interruption, Link, submit};
use bytes::Bytes;
use tokio::time::{Instant, sleep};

use crate::node::Node;
use crate::{completed, new_job, next, seconds, start, start_on, worker};

/// A way to a node that is cut, or that loses some answers. It repeats requests as a client does.
#[derive(Clone)]
struct Lossy {
    node: Arc<Node>,
    is_cut: Arc<AtomicBool>,
    is_revoked: Arc<AtomicBool>,
    /// What blobs answer instead of working.
    blob_error: Arc<Mutex<Option<ErrorCode>>>,
    /// Every so many answers one is lost.
    every: u64,
    answers: Arc<AtomicU64>,
}

impl Lossy {
    fn new(node: &Arc<Node>, every: u64) -> Self {
        let (is_cut, is_revoked, blob_error) = Default::default();
        Self {
            node: node.clone(),
            is_cut,
            is_revoked,
            blob_error,
            every,
            answers: Arc::new(1.into()),
        }
    }

    fn set_blobs(&self, error: Option<ErrorCode>) {
        *self.blob_error.lock().unwrap() = error;
    }

    /// Stands in for blobs, which need real time.
    fn blobs(&self, value: &'static str) -> Result<Bytes, ApiError> {
        let error = *self.blob_error.lock().unwrap();
        error.map_or(Ok(value.into()), |code| Err(ApiError::new(code, "no blobs")))
    }
}

impl Link for Lossy {
    async fn send<R: Request>(&self, request: R) -> Result<R::Reply, ApiError> {
        if self.is_revoked.load(Ordering::Relaxed) {
            return Err(ApiError::new(ErrorCode::Unauthorized, "revoked"));
        }
        let send = self.node.repeatable(&request);
        while !self.is_cut.load(Ordering::Relaxed) {
            let answer = send().await;
            let is_lost = self.answers.fetch_add(1, Ordering::Relaxed).is_multiple_of(self.every);
            if !is_lost && !answer.as_ref().is_err_and(|error| error.code.is_retryable()) {
                return answer;
            }
            sleep(Duration::from_millis(20)).await;
        }
        Err(ApiError::new(ErrorCode::Timeout, "cut off"))
    }

    async fn store(
        &self,
        _: Option<&str>,
        value: Bytes,
        _: &mut aspen_blobs::Hold,
    ) -> Result<Bytes, ApiError> {
        if is_large(&value) { self.blobs("stored") } else { Ok(value) }
    }

    async fn load(&self, held: Bytes) -> Result<Bytes, ApiError> {
        if is_large(&held) { self.blobs("loaded") } else { Ok(held) }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replaced_worker_cannot_complete_a_job() {
    let node = start().await;
    let id = node.submit(new_job()).await;
    let link = Lossy::new(&node, u64::MAX);
    let first = worker(&link, 1);
    let second = worker(&node.link(), 1);
    let old = next(&first).await;
    link.is_cut.store(true, Ordering::Relaxed);
    let new = next(&second).await;
    link.is_cut.store(false, Ordering::Relaxed);
    assert_eq!(old.interrupted().await, Interruption::Replaced);
    assert!(!old.finish(completed("old")).await);
    assert!(new.finish(completed("new")).await);
    assert_eq!(node.ask(GetJob::now(id)).await.unwrap().result, "new");
}

#[tokio::test(start_paused = true)]
async fn a_job_that_kills_its_workers_becomes_a_dead_letter() {
    let node = start().await;
    let id = node.submit(new_job()).await;
    for _ in 0..3 {
        let worker = worker(&node.link(), 1);
        let _task = next(&worker).await;
        drop(worker);
    }
    let job = node.finished(&id).await;
    assert_eq!((job.status, job.crashes, job.failures), (JobStatus::Failed, 3, 0));
    assert!(job.error.unwrap().starts_with("crash: "));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_stood_still_does_not_take_jobs_from_their_workers() {
    let node = start().await;
    let id = node.submit(new_job()).await;
    let worker = worker(&node.link(), 1);
    let task = next(&worker).await;
    tokio::time::advance(seconds(100)).await;
    sleep(seconds(60)).await;
    assert_eq!((task.interruption(), node.job(&id).await.crashes), (None, 0));
}

#[tokio::test(start_paused = true)]
async fn a_former_leader_changes_nothing() {
    let memory = Arc::new(MemoryStore::new());
    let begun = Instant::now();
    let old = start_on(memory.clone(), begun).await;
    let new = start_on(memory, begun).await;
    let id = new.submit(new_job()).await;
    let submit = old.repeatable(&SubmitJobs { jobs: vec![new_job()] });
    assert_eq!(submit().await.unwrap_err().code, ErrorCode::ServiceUnavailable);
    sleep(seconds(1)).await;
    assert_eq!(submit().await.unwrap().jobs[0].id.number, id.number + 1);
    // An answer without a change is not given from an old state either.
    assert_eq!(new.ask(GetJobStats {}).await.unwrap_err().code, ErrorCode::ServiceUnavailable);
}

#[tokio::test(start_paused = true)]
async fn lost_answers_and_new_leaders_neither_lose_nor_repeat_a_job() {
    const JOBS: u64 = 300;
    let node = start().await;
    let link = Lossy::new(&node, 3);
    let done = Arc::new(Mutex::new(BTreeSet::new()));
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..3 {
        let worker = worker(&link, 2);
        let done = done.clone();
        tasks.spawn(async move {
            loop {
                let task = next(&worker).await;
                task.log(b"once");
                assert!(task.finish(completed("")).await);
                assert!(done.lock().unwrap().insert(task.job().id.number));
            }
        });
    }
    let terms = node.clone();
    tasks.spawn(async move {
        for round in 0.. {
            sleep(Duration::from_millis(100)).await;
            // The term ends at each point of a turn.
            for _ in 0..round % 7 {
                tokio::task::yield_now().await;
            }
            terms.new_term();
        }
    });
    for number in 1..=JOBS {
        assert_eq!(submit(&link, new_job()).await.unwrap().id.number, number);
    }
    for number in 1..=JOBS {
        let job = node.finished(&format!("test-{number}").parse().unwrap()).await;
        assert_eq!((job.status, job.attempts, job.log_bytes), (JobStatus::Completed, 1, 4));
    }
    sleep(seconds(5)).await;
    assert_eq!(done.lock().unwrap().len() as u64, JOBS);
}

/// Submits a job whose data is a blob, with one attempt of ten seconds.
async fn submit_large(node: &Node) -> JobId {
    let mut job = NewJob { data: format!("__blob:{}:9", "0".repeat(64)).into(), ..new_job() };
    job.options.policy.timeout_ms = Some(10_000);
    node.ask(SubmitJobs { jobs: vec![job] }).await.unwrap().jobs.remove(0).id
}

#[tokio::test(start_paused = true)]
async fn trouble_with_large_values_uses_up_neither_an_attempt_nor_its_time() {
    let node = start().await;
    let id = submit_large(&node).await;
    let link = Lossy::new(&node, u64::MAX);
    let outage = async || {
        link.set_blobs(Some(ErrorCode::ServiceUnavailable));
        sleep(seconds(100)).await;
        node.new_term();
        sleep(seconds(100)).await;
        link.set_blobs(None);
    };
    let worker = worker(&link, 1);
    outage().await;
    let task = next(&worker).await;
    assert_eq!(task.data(), "loaded");
    sleep(seconds(4)).await;
    let (_, secret) = tokio::join!(outage(), task.retry(|| async { link.blobs("secret") }));
    sleep(seconds(4)).await;
    assert_eq!((&secret.unwrap()[..], task.interruption()), (&b"secret"[..], None));
    let other = node.submit(new_job()).await;
    let is_accepted = task.finish(Outcome::Completed { result: vec![0; 2 << 20].into() });
    outage().await;
    assert_eq!(node.job(&other).await.attempts, 0, "a result that waits keeps its slot");
    assert!(is_accepted.await);
    let done = node.ask(GetJob::now(id)).await.unwrap();
    assert_eq!(
        (done.job.status, done.job.attempts, &done.result[..]),
        (JobStatus::Completed, 1, &b"stored"[..])
    );
}

#[tokio::test(start_paused = true)]
async fn a_job_that_waits_for_its_input_goes_back_at_a_stop_and_fails_if_the_input_is_lost() {
    let node = start().await;
    let id = submit_large(&node).await;
    let link = Lossy::new(&node, u64::MAX);
    link.set_blobs(Some(ErrorCode::NoQuorum));
    let first = worker(&link, 1);
    sleep(seconds(60)).await;
    first.interrupt();
    first.finished().await;
    let job = node.job(&id).await;
    assert_eq!((job.status, job.failures, job.crashes), (JobStatus::Pending, 0, 0));
    link.set_blobs(Some(ErrorCode::NotFound));
    let _second = worker(&link, 1);
    assert_eq!(node.finished(&id).await.error.unwrap(), "cannot read its input: no blobs");
}

#[tokio::test(start_paused = true)]
async fn a_worker_whose_token_has_ended_stops_its_jobs() {
    let node = start().await;
    node.submit(new_job()).await;
    let link = Lossy::new(&node, u64::MAX);
    let worker = worker(&link, 1);
    let task = next(&worker).await;
    link.is_revoked.store(true, Ordering::Relaxed);
    assert_eq!(task.interrupted().await, Interruption::Replaced);
}
