//! What a backlog of jobs costs when the leader changes.

use std::time::Instant;

use aspen_client::{Client, ClientOptions};
use aspen_jobs::requests::SubmitJobs;
use aspen_jobs::work::{Offer, TakeJobs, WorkerSpec};
use aspen_jobs::{JobType, NewJob, Policy};
use tempfile::TempDir;

use crate::measure::{Outcome, Plan, Series};
use crate::peers::{AspenCluster, kill};

/// Jobs of one submit.
const BATCH: usize = 50;

/// From the kill of the leader to the next started job, with 100,000 waiting jobs beside 100.
pub(crate) fn failover(plan: &Plan) -> Outcome {
    crate::rpc::runtime().block_on(async {
        let mut ours = Series::default();
        let mut base = Series::default();
        for _ in 0..plan.rounds {
            ours.push(time_failover(100_000).await);
            base.push(time_failover(100).await);
        }
        let n = 2 * plan.rounds as u64;
        let base_name = "ours, 100 waiting jobs";
        Outcome { ours, base, base_name, unit: "ms", n, notes: Vec::new() }
    })
}

async fn time_failover(jobs: usize) -> f64 {
    let folder = TempDir::new().unwrap();
    let cluster = AspenCluster::start(folder.path(), &[]).await;
    let session = cluster.connect().await;
    let client = Client::connect(cluster.ticket(), ClientOptions::default()).unwrap();
    let job_type: JobType = "backlog".parse().unwrap();
    for _ in 0..jobs / BATCH {
        let jobs = vec![NewJob::new(job_type.clone(), ""); BATCH];
        client.send(SubmitJobs { jobs }).await.unwrap();
    }
    kill(cluster.leader_pid(&session).await);
    let start = Instant::now();
    start_job(&client, job_type).await;
    start.elapsed().as_secs_f64() * 1e3
}

async fn start_job(client: &Client, job_type: JobType) {
    let name = "bench".to_owned();
    let offers = vec![Offer { job_type, policy: Policy::default() }];
    let worker = WorkerSpec { id: 1, name, offers, slots: 1, lease_ms: 20_000, sandbox: None };
    let taken = client.send(TakeJobs { worker, round: 0, count: 1, wait_ms: 0 }).await.unwrap();
    assert_eq!(taken.jobs.len(), 1, "the new leader has started no job");
}
