//! A store of ten million keys: what a start takes, what memory, and what a random write costs the disk.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use aspen_api::cluster::{GetMetrics, TriggerSnapshot};
use aspen_api::kv::WriteOperation;
use aspen_api::{ClusterTicket, Key, KeyValueStore};
use aspen_client::{Client, ClientOptions, read_ticket_file};
use tempfile::TempDir;

use crate::measure::{Outcome, Plan, Series};
use crate::peers::{Usage, interrupt, metric, node_program};

const VALUE_BYTES: usize = 100;
const KEY_BYTES: usize = 20;
/// Keys of one write while the store is filled.
const BATCH: u64 = 1_000;
const WRITERS: u64 = 64;
const RANDOM_WRITES: u64 = 50_000;

/// A cluster of one.
pub(crate) struct Node {
    process: Child,
    ticket: ClusterTicket,
    /// From the start of the process to the first linearizable read.
    start: Duration,
}

impl Node {
    pub(crate) async fn start(folder: &Path) -> Self {
        let path = folder.join("cluster-ticket.txt");
        let started = Instant::now();
        // The ticket of the run before.
        let _ = std::fs::remove_file(&path);
        let process = Command::new(node_program())
            .arg("start")
            .args(["--max-clients", "1000", "--data-dir"])
            .arg(folder)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let ticket = loop {
            match read_ticket_file(&path) {
                Ok(Some(ticket)) => break ticket,
                _ => tokio::time::sleep(Duration::from_millis(1)).await,
            }
        };
        let node = Self { process, ticket, start: Duration::ZERO };
        node.client().get(key(0)).await.unwrap();
        Self { start: started.elapsed(), ..node }
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(&self.ticket, ClientOptions::default()).unwrap()
    }

    pub(crate) fn stop(mut self) {
        interrupt(self.process.id());
        self.process.wait().unwrap();
    }
}

fn key(number: u64) -> Key {
    Key::new(format!("bench/{number:014}")).unwrap()
}

/// Does `work` for each number below `count`, by several clients.
async fn distribute<F: Future<Output = ()> + Send>(
    node: &Node,
    count: u64,
    work: impl Fn(Arc<Client>, u64) -> F + Copy + Send + Sync + 'static,
) {
    let next = Arc::new(AtomicU64::new(0));
    let workers: Vec<_> = (0..WRITERS)
        .map(|_| {
            let client = Arc::new(node.client());
            let next = next.clone();
            tokio::spawn(async move {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= count {
                        return;
                    }
                    work(client.clone(), number).await;
                }
            })
        })
        .collect();
    for worker in workers {
        worker.await.unwrap();
    }
}

/// Bytes that the node has written to its log and in checkpoints.
async fn written_bytes(client: &Client) -> f64 {
    client.send(TriggerSnapshot {}).await.unwrap();
    let text = client.send(GetMetrics {}).await.unwrap().text;
    metric(&text, "aspen_log_bytes_total") + metric(&text, "aspen_state_checkpoint_bytes_total")
}

pub(crate) fn run(plan: &Plan) -> Outcome {
    let keys: u64 = if plan.rounds < 9 { 1_000_000 } else { 10_000_000 };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let folder = TempDir::new().unwrap();
        let node = Node::start(folder.path()).await;
        let filling = Instant::now();
        distribute(&node, keys / BATCH, |client, batch| async move {
            let set = |n| WriteOperation::set(key(batch * BATCH + n), vec![n as u8; VALUE_BYTES]);
            client.write((0..BATCH).map(set).collect()).await.unwrap();
        })
        .await;
        let filled_per_second = keys as f64 / filling.elapsed().as_secs_f64();
        node.stop();
        let node = Node::start(folder.path()).await;
        let client = node.client();
        let before = written_bytes(&client).await;
        distribute(&node, RANDOM_WRITES, move |client, number| async move {
            let random = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20;
            client.set(key(random % keys), vec![number as u8; VALUE_BYTES]).await.unwrap();
        })
        .await;
        let written = written_bytes(&client).await - before;
        let rss = Usage::of(&[node.process.id()]).max_rss_bytes;
        let start_ms = node.start.as_secs_f64() * 1e3;
        node.stop();
        let mut ours = Series::default();
        let mut base = Series::default();
        ours.push(written / (RANDOM_WRITES as f64 * (KEY_BYTES + VALUE_BYTES) as f64));
        base.push(1.0);
        let notes = vec![
            ("keys".to_owned(), keys as f64, ""),
            ("keys set in groups".to_owned(), filled_per_second, "/s"),
            ("start to the first read".to_owned(), start_ms, "ms"),
            ("resident set".to_owned(), rss as f64 / f64::from(1 << 20), "MiB"),
        ];
        let base_name = "the keys and values themselves";
        Outcome { ours, base, base_name, unit: "bytes/byte", n: RANDOM_WRITES, notes }
    })
}
