//! Hooks whose job quota is small.

use aspen_hooks::requests::ListHooks;
use aspen_jobs::work::{Offer, Outcome};
use aspen_jobs_server::NodeLink;
use aspen_worker::{Worker, WorkerOptions};

use super::*;

impl Node {
    /// Ends so many jobs of a type, and returns the keys of their events.
    async fn work(&self, job_type: &str, count: usize, outcome: Outcome) -> Vec<String> {
        let options = WorkerOptions {
            offers: vec![Offer { job_type: job_type.parse().unwrap(), policy: Default::default() }],
            slots: 1,
            name: None,
            lease: Duration::from_secs(5),
            sandbox: None,
        };
        let worker = Worker::start(NodeLink(self.hooks.site.clone()), options).unwrap();
        let mut keys = vec![];
        for _ in 0..count {
            let next = tokio::time::timeout(Duration::from_secs(60), worker.next()).await;
            let Ok(task) = next else {
                let hooks = self.ask(ListHooks {}).await.hooks;
                panic!("no job after {keys:?}: {hooks:?} {:?}", self.ask(GetJobStats {}).await);
            };
            let task = task.unwrap().unwrap();
            let event: Value = serde_json::from_slice(task.data()).unwrap();
            keys.push(event["data"]["key"].as_str().unwrap().to_owned());
            assert!(task.finish(outcome.clone()).await);
        }
        worker.interrupt();
        worker.finished().await;
        keys
    }

    /// Writes so many keys in one revision, and returns them.
    async fn burst(&self, start: &str, count: usize, value: &str) -> Vec<String> {
        let keys: Vec<_> = (0..count).map(|number| format!("{start}{number:03}")).collect();
        let writes = keys.iter().map(|name| WriteOperation::set(key(name), value.to_owned()));
        self.store().write(writes.collect()).await.unwrap();
        keys
    }
}

fn completed(bytes: usize) -> Outcome {
    Outcome::Completed { result: vec![b'x'; bytes].into() }
}

#[tokio::test]
async fn a_batch_above_the_quota_arrives_once_through_a_change_of_leader() {
    let node = Node::small().await;
    node.ask(job_hook("h", "kv:*", "work")).await;
    let keys = node.burst("a/", 150, &"x".repeat(4_000)).await;
    let leader = node.lead();
    let mut seen = node.work("work", 70, completed(1_000)).await;
    settle().await;
    drop(leader);
    let _leader = node.lead();
    seen.extend(node.work("work", 80, completed(1_000)).await);
    assert_eq!(seen, keys);
    let kept = node.jobs("work").await;
    assert!((1..100).contains(&kept.len()), "only the newest jobs stay: {}", kept.len());
    let status = node.status("h").await;
    assert_eq!((status.event_count, status.gap_count, status.problem), (150, 0, None));
}

#[tokio::test]
async fn dead_letters_stay_and_stop_only_their_own_hook_which_health_reports() {
    let node = Node::small().await;
    let _leader = node.lead();
    for name in ["a", "b", "c"] {
        node.ask(job_hook(name, &format!("kv:{name}/*"), name)).await;
    }
    for name in ["a", "b"] {
        node.burst(&format!("{name}/"), 30, &"x".repeat(4_000)).await;
        node.work(name, 15, Outcome::Failed { error: "x".repeat(1_000), is_final: true }).await;
    }
    assert_eq!(node.services.health_problems(), []);
    let keys = node.burst("c/", 20, &"x".repeat(4_000)).await;
    assert_eq!(node.work("c", 20, completed(100)).await, keys);
    let failed = node.jobs("a").await.into_iter().filter(|job| job.status == JobStatus::Failed);
    assert_eq!(failed.count(), 15);

    tokio::time::sleep(limits::MAX_QUIET_HOOK_WAIT).await;
    assert!(node.services.health_problems()[0].text.contains("may lose events: 2"));
}

#[tokio::test]
async fn a_large_event_gets_the_space_of_delivered_ones_and_a_larger_one_is_a_gap() {
    let node = Node::small().await;
    let _leader = node.lead();
    let script = "#".repeat(aspen_hooks::limits::MAX_HOOK_SCRIPT_BYTES).into();
    node.ask(AddHook { script, ..job_hook("h", "kv:*", "shell") }).await;
    // JSON needs seven bytes for each of these, and the event has the key too.
    let huge = "\u{1}".repeat(limits::MAX_EVENT_VALUE_BYTES);
    node.set(&huge[..1_000], &huge).await;
    node.burst("a/", 2, "small").await;
    for _ in 0..2 {
        tokio::time::sleep(Duration::from_secs(10)).await;
        let id = node.jobs("shell").await.pop().unwrap().id;
        node.ask(CancelJob { id, reason: None }).await;
    }
    let status = node.status("h").await;
    assert_eq!((status.event_count, status.gap_count, status.problem), (2, 1, None));
    assert!(status.last_gap.unwrap().contains("--job-storage-mib"));
}
