//! Jobs while workers, nodes and leaders are killed at random: each completes once, or says why not.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::GetLeader;
use aspen_client::Client;
use aspen_jobs::work::Outcome;
use aspen_jobs::{JobStatus, NewJob};
use aspen_worker::{Worker, WorkerOptions, submit, wait};
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::{sleep, timeout};

use crate::cluster::start;
use crate::process::{Node, client};
use crate::three::formed;

/// The results that the cluster has accepted, by the data of their jobs.
type Accepted = watch::Sender<BTreeMap<String, Vec<String>>>;

/// Works until its task is aborted. The cluster hears nothing of that, as after `kill -9`.
async fn work(client: Client, accepted: Accepted) {
    let options = WorkerOptions::of("storm".parse().unwrap());
    let options = WorkerOptions { slots: 4, lease: Duration::from_secs(3), ..options };
    let worker = Worker::start(client, options).unwrap();
    let mut running = JoinSet::new();
    while let Some(task) = worker.next().await.unwrap() {
        let accepted = accepted.clone();
        running.spawn(async move {
            sleep(Duration::from_millis(task.job().id.number % 40)).await;
            let data = String::from_utf8(task.data().to_vec()).unwrap();
            let result = format!("{data} by attempt {}", task.job().attempts);
            if task.finish(Outcome::Completed { result: result.clone().into() }).await {
                accepted.send_modify(|accepted| accepted.entry(data).or_default().push(result));
            }
        });
    }
}

/// Submits a job, and checks how it ends. Returns its number and its attempts.
async fn one(
    client: Client,
    number: usize,
    results: Arc<Mutex<BTreeMap<String, String>>>,
) -> (u64, u32) {
    let data = number.to_string();
    let job = NewJob {
        idempotency_key: Some(data.clone()),
        ..NewJob::new("storm".parse().unwrap(), data.clone())
    };
    let id = loop {
        match submit(&client, job.clone()).await {
            Ok(admitted) => break admitted.id,
            Err(error) => assert!(error.code.is_retryable(), "{error}"),
        }
        sleep(Duration::from_millis(100)).await;
    };
    let done = wait(&client, id).await.unwrap();
    if done.job.status == JobStatus::Completed {
        let result = String::from_utf8(done.result.to_vec()).unwrap();
        assert_eq!(result, format!("{data} by attempt {}", done.job.attempts));
        results.lock().unwrap().insert(data, result);
    } else {
        assert!(done.job.error.as_ref().unwrap().starts_with("crash: "), "{:?}", done.job);
    }
    (done.job.id.number, done.job.attempts)
}

/// Kills the leader or another node, and starts it again.
async fn kill_node(
    folder: &TempDir,
    nodes: &mut Vec<(usize, Node)>,
    client: &Client,
    round: usize,
) {
    let leader = client.send(GetLeader {}).await.ok().and_then(|found| found.leader);
    let is_leader = |(_, node): &(usize, Node)| {
        leader.as_ref().is_some_and(|leader| {
            leader.addr.entity_id == crate::cluster::only(node).peers()[0].entity_id
        })
    };
    let at = nodes.iter().position(is_leader).filter(|_| round % 3 != 2).unwrap_or(round % 3);
    let (name, node) = nodes.remove(at);
    block_in_place(|| {
        node.kill();
        nodes.push((name, start(folder, &name.to_string(), &[])));
    });
}

async fn storm(jobs: usize, kills: usize) {
    let folder = TempDir::new().unwrap();
    let mut nodes: Vec<(usize, Node)> = (1..).zip(block_in_place(|| formed(&folder))).collect();
    let ticket = nodes[0].1.folder().to_owned();
    let user = client(&ticket);
    let accepted = Accepted::default();
    let results = Arc::default();
    let spawn = || tokio::spawn(work(client(&ticket), accepted.clone()));
    let mut workers: Vec<_> = (0..4).map(|_| spawn()).collect();
    let mut open = JoinSet::new();
    let mut ended = Vec::new();
    for number in 0..jobs {
        open.spawn(one(user.clone(), number, Arc::clone(&results)));
        if open.len() >= 100 {
            let next = timeout(Duration::from_secs(120), open.join_next()).await;
            ended.push(next.expect("no job ends").unwrap().unwrap());
        }
        let every = jobs / kills;
        let round = number / (jobs / kills);
        if number % (every / 4) == every / 8 {
            std::mem::replace(&mut workers[number / (every / 4) % 4], spawn()).abort();
        }
        if number % every == every / 2 {
            kill_node(&folder, &mut nodes, &user, round).await;
        }
    }
    ended.extend(timeout(Duration::from_secs(120), open.join_all()).await.expect("jobs are left"));
    ended.sort_unstable();
    assert!(
        ended.iter().map(|(number, _)| *number).eq(1..=jobs as u64),
        "a job was lost or doubled"
    );
    let results = results.lock().unwrap();
    let repeated = ended.iter().filter(|(_, attempts)| *attempts > 1).count();
    for (data, accepted) in accepted.borrow().iter() {
        assert_eq!(
            accepted[..],
            [results[data].clone()],
            "the cluster has accepted another result"
        );
    }
    assert!(
        repeated > 0 && results.len() >= jobs * 99 / 100,
        "{} completed, {repeated} ran again",
        results.len()
    );
    tracing::info!(
        "{} of {jobs} jobs completed, {repeated} had more than one attempt",
        results.len()
    );
    workers.iter().for_each(|worker| worker.abort());
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_complete_once_while_workers_and_leaders_are_killed() {
    storm(600, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test storms"]
async fn ten_thousand_jobs_complete_once() {
    storm(10_000, 25).await;
}
