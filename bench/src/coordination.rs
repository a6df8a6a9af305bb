//! Watches, locks, queues and the etcd listener, beside etcd.

mod etcd;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use aspen_api::kv::ReadChanges;
use aspen_api::{Key, KeyValueStore, Revision};
use aspen_client::{Client, ClientOptions};
use aspen_coordination::lock::{LockAcquire, LockRelease};
use aspen_coordination::queue::{
    Delivered, NewItem, QueueAckAndDequeue, QueueDequeue, QueueEnqueue,
};
use tempfile::TempDir;
use tokio::sync::mpsc;

use crate::measure::{Latencies, Outcome, Plan, Series};
use crate::peers::{AspenCluster, EtcdCluster};
use etcd::EtcdLocks;

const WATCHERS: usize = 1_000;
/// Connections that the watchers share.
const CONNECTIONS: usize = 4;
/// Pause between two writes that are watched.
const PAUSE: Duration = Duration::from_millis(20);
const WATCHED: &str = "watched";

/// When the present write began, and who has heard of it.
pub(crate) struct Race {
    start: Instant,
    begun_ns: AtomicU64,
    arrivals: mpsc::UnboundedSender<u64>,
}

impl Race {
    fn new() -> (Arc<Self>, mpsc::UnboundedReceiver<u64>) {
        let (arrivals, heard) = mpsc::unbounded_channel();
        (Arc::new(Self { start: Instant::now(), begun_ns: AtomicU64::new(0), arrivals }), heard)
    }

    /// A watcher has heard of the present write.
    pub(crate) fn arrive(&self) {
        let now = self.start.elapsed().as_nanos() as u64;
        let _ = self.arrivals.send(now - self.begun_ns.load(Ordering::Relaxed));
    }

    fn begin(&self) {
        self.begun_ns.store(self.start.elapsed().as_nanos() as u64, Ordering::Relaxed);
    }
}

/// Writes again and again, and times each watcher; the 99th percentile in milliseconds.
async fn race<F: Future<Output = ()>>(
    race: &Race,
    heard: &mut mpsc::UnboundedReceiver<u64>,
    time: Duration,
    write: impl Fn() -> F,
) -> (f64, u64) {
    let end = Instant::now() + time;
    let mut all = Vec::new();
    let mut writes = 0;
    while Instant::now() < end {
        race.begin();
        write().await;
        for _ in 0..WATCHERS {
            all.push(heard.recv().await.unwrap());
        }
        writes += 1;
        tokio::time::sleep(PAUSE).await;
    }
    all.sort_unstable();
    (all[all.len() * 99 / 100] as f64 / 1e6, writes)
}

/// One of our watchers.
async fn watch(client: Client, from: Revision, limit: u32, race: Arc<Race>) {
    let range = aspen_api::KeyRange::from(&key(WATCHED));
    let mut pages = client.pages(ReadChanges {
        wait_ms: 60_000,
        limit: Some(limit),
        ..ReadChanges::since(range, from)
    });
    while let Some(Ok(page)) = pages.next().await {
        page.changes.iter().for_each(|_| race.arrive());
    }
}

fn key(text: &str) -> Key {
    text.parse().unwrap()
}

fn client(cluster: &AspenCluster) -> Client {
    Client::connect(cluster.ticket(), ClientOptions::default()).unwrap()
}

/// Time from a write until it has reached 1,000 watchers.
pub(crate) fn watch_1000(plan: &Plan) -> Outcome {
    watches(plan, |_| 1_000)
}

/// The same, but no two watches of a client ask for the same page size.
pub(crate) fn watch_1000_apart(plan: &Plan) -> Outcome {
    watches(plan, |n| 1_000 + n as u32)
}

/// `limit` gives each watcher of a client its page size.
fn watches(plan: &Plan, limit: fn(usize) -> u32) -> Outcome {
    crate::rpc::runtime().block_on(async {
        let folder = TempDir::new().unwrap();
        let etcd = EtcdCluster::start(folder.path()).await;
        let aspen = AspenCluster::start(folder.path(), &[]).await;
        let writer = client(&aspen);
        let from = Revision(writer.set(key(WATCHED), "0").await.unwrap().revision.0 + 1);
        let (ours, mut heard) = Race::new();
        for _ in 0..CONNECTIONS {
            let shared = client(&aspen);
            for n in 0..WATCHERS / CONNECTIONS {
                tokio::spawn(watch(shared.clone(), from, limit(n), ours.clone()));
            }
        }
        let (theirs, mut heard_of_etcd) = Race::new();
        let etcd_writer = etcd.channel().await;
        for _ in 0..CONNECTIONS {
            let channel = etcd.channel().await;
            etcd::watch(channel, WATCHED, WATCHERS / CONNECTIONS, theirs.clone()).await;
        }
        let mut found = Series::default();
        let mut base = Series::default();
        let mut n = 0;
        for round in 0..=plan.rounds {
            let write = async || {
                writer.set(key(WATCHED), "1").await.unwrap();
            };
            let (own, writes) = race(&ours, &mut heard, plan.round_time, &write).await;
            let write = || etcd::put(&etcd_writer, WATCHED);
            let (other, _) = race(&theirs, &mut heard_of_etcd, plan.round_time, write).await;
            // The first round warms up.
            if round > 0 {
                found.push(own);
                base.push(other);
                n += writes;
            }
        }
        let base_name = "etcd";
        Outcome { ours: found, base, base_name, unit: "ms", n, notes: Vec::new() }
    })
}

/// Cycles of one kind that workers do as often as they can.
pub(crate) trait Cycle: Send + 'static {
    async fn run(&mut self);
}

struct OurLock {
    client: Client,
    holder: String,
}

impl Cycle for OurLock {
    async fn run(&mut self) {
        let name = key("bench");
        let acquire = LockAcquire {
            name: name.clone(),
            holder: self.holder.clone(),
            note: String::new(),
            ttl_ms: 60_000,
            timeout_ms: 60_000,
        };
        let held = self.client.send(acquire).await.unwrap().held.unwrap();
        assert_eq!(held.holder, self.holder);
        let release = LockRelease { name, fencing_token: held.fencing_token };
        assert!(self.client.send(release).await.unwrap().is_success);
    }
}

/// Cycles per second of all workers, and the latencies.
async fn cycles<C: Cycle>(workers: &mut Vec<C>, time: Duration) -> (f64, Latencies) {
    let start = Instant::now();
    let set = tokio::task::LocalSet::new();
    let end = start + time;
    let tasks: Vec<_> = workers
        .drain(..)
        .map(|mut worker| {
            set.spawn_local(async move {
                let mut latencies = Latencies::default();
                while Instant::now() < end {
                    let begun = Instant::now();
                    worker.run().await;
                    latencies.record(begun);
                }
                (worker, latencies)
            })
        })
        .collect();
    let mut all = Latencies::default();
    set.run_until(async {
        for task in tasks {
            let (worker, latencies) = task.await.unwrap();
            workers.push(worker);
            all.append(latencies);
        }
    })
    .await;
    (all.len() as f64 / start.elapsed().as_secs_f64(), all)
}

fn locks(plan: &Plan, clients: usize) -> Outcome {
    crate::rpc::runtime().block_on(async {
        let folder = TempDir::new().unwrap();
        let etcd = EtcdCluster::start(folder.path()).await;
        let aspen = AspenCluster::start(folder.path(), &[]).await;
        let mut ours = Vec::new();
        let mut theirs = Vec::new();
        for n in 0..clients {
            ours.push(OurLock { client: client(&aspen), holder: n.to_string() });
            theirs.push(EtcdLocks::new(etcd.channel().await).await);
        }
        let mut found = Series::default();
        let mut base = Series::default();
        let mut n = 0;
        let mut p99 = [Series::default(), Series::default()];
        for round in 0..=plan.rounds {
            let (own, mut own_times) = cycles(&mut ours, plan.round_time).await;
            let (other, mut other_times) = cycles(&mut theirs, plan.round_time).await;
            if round > 0 {
                found.push(own);
                base.push(other);
                n += own_times.len() as u64;
                p99[0].push(own_times.percentile_us(0.99));
                p99[1].push(other_times.percentile_us(0.99));
            }
        }
        let notes = vec![
            ("ours, p99".to_owned(), p99[0].median(), "us"),
            ("etcd, p99".to_owned(), p99[1].median(), "us"),
        ];
        Outcome { ours: found, base, base_name: "etcd", unit: "/s", n, notes }
    })
}

struct QueueWorker {
    client: Client,
    consumer: String,
    /// The item of the last cycle, which the next cycle acknowledges.
    taken: Option<Delivered>,
}

impl Cycle for QueueWorker {
    async fn run(&mut self) {
        let name = key("bench");
        let items = vec![NewItem::new("payload")];
        self.client.send(QueueEnqueue { name: name.clone(), items }).await.unwrap();
        // A worker keeps its item while the single writes are measured.
        let visibility_timeout_ms = Some(3_600_000);
        if let Some(taken) = self.taken.take() {
            let request = QueueAckAndDequeue {
                name: name.clone(),
                receipts: vec![taken.receipt],
                consumer: self.consumer.clone(),
                max_items: 1,
                visibility_timeout_ms,
            };
            let mut advanced = self.client.send(request).await.unwrap();
            assert!(advanced.acknowledged.is_success());
            self.taken = advanced.items.pop();
        }
        if self.taken.is_none() {
            let consumer = self.consumer.clone();
            let dequeue = QueueDequeue {
                name,
                consumer,
                max_items: 1,
                visibility_timeout_ms,
                wait_ms: 10_000,
            };
            self.taken = self.client.send(dequeue).await.unwrap().items.pop();
        }
        assert!(self.taken.is_some());
    }
}

/// A write of the same client, as a measure for what one request costs.
struct PlainWriter(Client);

impl Cycle for PlainWriter {
    async fn run(&mut self) {
        self.0.set(key("plain"), "payload").await.unwrap();
    }
}

/// 16 workers that each enqueue an item, and then acknowledge their last item and take the next.
pub(crate) fn queue_16(plan: &Plan) -> Outcome {
    crate::rpc::runtime().block_on(async {
        let folder = TempDir::new().unwrap();
        let aspen = AspenCluster::start(folder.path(), &[]).await;
        let clients: Vec<_> = (0..16).map(|_| client(&aspen)).collect();
        let worker = |(n, client): (usize, &Client)| QueueWorker {
            client: client.clone(),
            consumer: n.to_string(),
            taken: None,
        };
        let mut workers: Vec<_> = clients.iter().enumerate().map(worker).collect();
        let mut writers: Vec<_> = clients.into_iter().map(PlainWriter).collect();
        let mut ours = Series::default();
        let mut base = Series::default();
        let mut n = 0;
        for round in 0..=plan.rounds {
            let (of_queue, latencies) = cycles(&mut workers, plan.round_time).await;
            let (plain, _) = cycles(&mut writers, plan.round_time).await;
            if round > 0 {
                ours.push(of_queue);
                base.push(plain);
                n += latencies.len() as u64;
            }
        }
        let notes = vec![("goal".to_owned(), 5_000.0, "/s")];
        Outcome { ours, base, base_name: "single writes", unit: "/s", n, notes }
    })
}

/// One client that acquires and releases a lock.
pub(crate) fn lock_1(plan: &Plan) -> Outcome {
    locks(plan, 1)
}

/// The same with 32 clients that want the same lock.
pub(crate) fn lock_32(plan: &Plan) -> Outcome {
    locks(plan, 32)
}
