//! The job service and its workers in one process, on a clock that runs as fast as they wait.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

mod faults;
mod jobs;
mod node;
mod scale;

use std::sync::Arc;
use std::time::Duration;

use aspen_jobs::requests::GetJob;
use aspen_jobs::work::Outcome;
use aspen_jobs::{Job, JobId, NewJob};
use aspen_jobs_server::{NodeLink, Settings};
use aspen_kv::MemoryStore;
use aspen_worker::{Link, Task, Worker, WorkerOptions};
use tokio::time::Instant;

use crate::node::Node;

async fn start_on(memory: Arc<MemoryStore>, begun: Instant) -> Arc<Node> {
    let clock = move || begun.elapsed().as_millis() as u64;
    let settings = Settings {
        job_retention: seconds(3_600),
        failed_job_retention: seconds(7_200),
        // Blobs need real time.
        keeps_logs_in_rows: true,
        ..Settings::default()
    };
    let part = |site: &_| aspen_jobs_server::part(site, settings).unwrap();
    Node::start(tempfile::tempdir().unwrap(), memory, clock, part).await
}

async fn start() -> Arc<Node> {
    start_on(Arc::new(MemoryStore::new()), Instant::now()).await
}

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn new_job() -> NewJob {
    NewJob::new("test".parse().unwrap(), "data")
}

fn worker(link: &impl Link, slots: u32) -> Worker {
    let options = WorkerOptions { slots, ..WorkerOptions::of("test".parse().unwrap()) };
    Worker::start(link.clone(), options).unwrap()
}

async fn next(worker: &Worker) -> Task {
    worker.next().await.unwrap().unwrap()
}

fn completed(result: &'static str) -> Outcome {
    Outcome::Completed { result: result.into() }
}

fn failed() -> Outcome {
    Outcome::Failed { error: "no".to_owned(), is_final: false }
}

impl Node {
    fn link(&self) -> NodeLink {
        NodeLink(self.site.clone())
    }

    async fn submit(&self, job: NewJob) -> JobId {
        aspen_worker::submit(&self.link(), job).await.unwrap().id
    }

    async fn job(&self, id: &JobId) -> Job {
        self.ask(GetJob::now(id.clone())).await.unwrap().job
    }

    async fn finished(&self, id: &JobId) -> Job {
        aspen_worker::wait(&self.link(), id.clone()).await.unwrap().job
    }
}
