//! Logs of the mesh: appends beside bare writes, three replicas beside JetStream, and folds.

pub(crate) mod consumers;

use std::collections::VecDeque;
use std::fs::File;
use std::io::Read;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use async_nats::jetstream::stream::Config;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use net_db::{Fold, FoldError, FoldOptions, Folded};
use net_node::{EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr};
use net_redex::{Event, Log, Logs, Position, Settings, Storage};
use tokio::runtime::Runtime;

use crate::bus::{free_port, nats_server};
use crate::limits::start_peer;
use crate::measure::{Outcome, Plan, Series};

/// Events of one append, and bytes of each.
const BATCH: (usize, usize) = (64, 64);
/// Appends that are under way at once.
const IN_FLIGHT: usize = 128;
/// Bytes of an event that is replicated.
const REPLICATED_BYTES: usize = 256;
/// Events that a fold reads.
const FOLDED: u64 = 2_000_000;

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap()
}

async fn node(seed: u8, others: &[PeerAddr]) -> MeshNode {
    let bind = SocketAddr::from(([127, 0, 0, 1], 0));
    let secret = MeshSecret::from_cookie("bench");
    let config = MeshConfig::new(EntityKeypair::from_seed([seed; 32]), secret, bind);
    let node = MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap();
    for other in others {
        node.connect(other).await.unwrap();
    }
    node
}

fn batch() -> Vec<Bytes> {
    vec![Bytes::from_static(&[7; BATCH.1]); BATCH.0]
}

/// Appends per second of one log, so many at once.
async fn append(log: &Log, events: &[Bytes], in_flight: usize, time: Duration) -> (u64, f64) {
    let start = Instant::now();
    let mut done = 0;
    let mut waiting = FuturesUnordered::new();
    loop {
        while waiting.len() < in_flight && start.elapsed() < time {
            waiting.push(log.append_batch(events.to_vec()));
        }
        let Some(appended) = waiting.next().await else { break };
        appended.unwrap();
        done += 1;
    }
    (done, done as f64 / start.elapsed().as_secs_f64())
}

/// Writes per second of as many bytes to a file whose space is reserved.
fn write(folder: &Path, is_synced: bool, time: Duration) -> f64 {
    const FILE_BYTES: u64 = 64 << 20;
    let file = File::create(folder.join("bare")).unwrap();
    file.write_all_at(&vec![0; FILE_BYTES as usize], 0).unwrap();
    file.sync_all().unwrap();
    let bytes = batch().concat();
    let start = Instant::now();
    let mut done = 0u64;
    while start.elapsed() < time {
        let at = done * bytes.len() as u64 % FILE_BYTES;
        file.write_all_at(std::hint::black_box(&bytes), at).unwrap();
        if is_synced {
            file.sync_data().unwrap();
        }
        done += 1;
    }
    done as f64 / start.elapsed().as_secs_f64()
}

fn local(plan: &Plan, settings: Settings, in_flight: usize, base_name: &'static str) -> Outcome {
    let runtime = runtime();
    let folder = tempfile::tempdir().unwrap();
    let is_synced = settings.sync_ms == 0;
    let (_storage, log) = runtime.block_on(async {
        let storage = Storage::start_first(&node(1, &[]).await, folder.path()).await.unwrap();
        let log = storage.logs().create("bench", settings).await.unwrap();
        (storage, log)
    });
    let mut ours = Series::default();
    let mut base = Series::default();
    let mut n = 0;
    let mut in_task = Series::default();
    for _ in 0..plan.rounds {
        // A task shares its thread with the log's task, and `block_on` does not.
        let shared = log.clone();
        let time = plan.round_time;
        let task = runtime.spawn(async move { append(&shared, &batch(), in_flight, time).await });
        in_task.push(runtime.block_on(task).unwrap().1 * BATCH.0 as f64);
        let events = batch();
        let appended = append(&log, &events, in_flight, plan.round_time);
        let (appends, rate) = runtime.block_on(appended);
        n += appends * BATCH.0 as u64;
        ours.push(rate * BATCH.0 as f64);
        base.push(write(folder.path(), is_synced, plan.round_time) * BATCH.0 as f64);
    }
    let notes = vec![("ours, appended from a task".to_owned(), in_task.median(), "events/s")];
    Outcome { ours, base, base_name, unit: "events/s", n, notes }
}

/// Batches of small events that are written and not synced.
pub(crate) fn append_buffered(plan: &Plan) -> Outcome {
    let settings = Settings { keep_bytes: 1 << 30, ..Settings::replicas(1) };
    let settings = settings.sync_after(Duration::from_millis(100));
    local(plan, settings, IN_FLIGHT, "bare writes of as many bytes")
}

/// The same, one after the other and synced.
pub(crate) fn append_synced(plan: &Plan) -> Outcome {
    local(plan, Settings::replicas(1), 1, "bare writes and syncs")
}

/// A replica in a process of its own, until stdin ends.
pub(crate) async fn run_member(role: &str) {
    let mut words = role.split(' ').skip(1);
    let seed = words.next().unwrap().parse().unwrap();
    let others: Vec<PeerAddr> = words.map(address).collect();
    let folder = tempfile::tempdir().unwrap();
    let node = node(seed, &others).await;
    let _storage = if others.is_empty() {
        Storage::start_first(&node, folder.path()).await.unwrap()
    } else {
        Storage::start(&node, folder.path()).await.unwrap()
    };
    println!("{}@{}", node.entity_id(), node.local_addr());
    let end = || std::io::stdin().read_to_end(&mut Vec::new());
    tokio::task::spawn_blocking(end).await.unwrap().unwrap();
}

fn address(text: &str) -> PeerAddr {
    let (entity, addr) = text.split_once('@').unwrap();
    PeerAddr::direct(entity.parse().unwrap(), addr.parse().unwrap())
}

struct Ended(Child);

impl Drop for Ended {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        let _ = self.0.wait();
    }
}

/// Three servers of a JetStream cluster.
struct Cluster {
    servers: Vec<Child>,
    _folder: tempfile::TempDir,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for server in &mut self.servers {
            let _ = server.kill();
            let _ = server.wait();
        }
    }
}

async fn jetstream() -> (Cluster, async_nats::jetstream::Context) {
    let folder = tempfile::tempdir().unwrap();
    let ports: Vec<String> = (0..6).map(|_| free_port()).collect();
    let (clients, routes) = ports.split_at(3);
    let all: Vec<_> = routes.iter().map(|port| format!("nats://127.0.0.1:{port}")).collect();
    let start = |at: usize| {
        let name = format!("n{at}");
        let mut command = Command::new(nats_server());
        command.args(["-a", "127.0.0.1", "-p", &clients[at], "-js", "-n", &name, "-sd"]);
        command.arg(folder.path().join(&name));
        command.args(["-cluster_name", "bench", "-cluster", &all[at], "-routes", &all.join(",")]);
        let server = command.stderr(Stdio::null()).spawn();
        server.expect("run crates/net/events/bus-durable/tests/servers first")
    };
    let servers = (0..3).map(start).collect();
    let options = async_nats::ConnectOptions::new().retry_on_initial_connect();
    let client = options.connect(format!("nats://127.0.0.1:{}", clients[0])).await.unwrap();
    let context = async_nats::jetstream::new(client);
    let config = Config {
        name: "bench".to_owned(),
        subjects: vec!["bench".to_owned()],
        num_replicas: 3,
        max_bytes: 1 << 30,
        ..Config::default()
    };
    while context.create_stream(config.clone()).await.is_err() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    (Cluster { servers, _folder: folder }, context)
}

/// Events per second that JetStream acknowledges, so many of them unanswered.
async fn publish(context: &async_nats::jetstream::Context, time: Duration) -> f64 {
    let event = Bytes::from_static(&[7; REPLICATED_BYTES]);
    let start = Instant::now();
    let mut done = 0u64;
    let mut waiting = VecDeque::new();
    while start.elapsed() < time || !waiting.is_empty() {
        while waiting.len() < IN_FLIGHT && start.elapsed() < time {
            waiting.push_back(context.publish("bench", event.clone()).await.unwrap());
        }
        if let Some(first) = waiting.pop_front() {
            first.await.unwrap();
            done += 1;
        }
    }
    done as f64 / start.elapsed().as_secs_f64()
}

/// Three nodes that store logs, each in a process.
fn members() -> (Vec<Ended>, Vec<PeerAddr>) {
    let mut members = Vec::new();
    let mut addresses: Vec<String> = Vec::new();
    for seed in 1..=3 {
        let role = format!("log-member {seed} {}", addresses.join(" "));
        let (member, line) = start_peer(role.trim());
        members.push(Ended(member));
        addresses.push(line);
    }
    (members, addresses.iter().map(|text| address(text)).collect())
}

/// Single events to three processes, acknowledged by a majority.
pub(crate) fn replicate(plan: &Plan) -> Outcome {
    let runtime = runtime();
    let (_members, peers) = members();
    let (buffered, synced, (_cluster, context)) = runtime.block_on(async {
        let logs = Logs::new(&node(9, &peers).await);
        let settings = Settings { keep_bytes: 1 << 30, ..Settings::replicas(3) };
        let quick = settings.clone().sync_after(Duration::from_millis(100));
        let buffered = logs.create("buffered", quick).await.unwrap();
        (buffered, logs.create("synced", settings).await.unwrap(), jetstream().await)
    });
    let event = [Bytes::from_static(&[7; REPLICATED_BYTES])];
    let mut ours = Series::default();
    let mut base = Series::default();
    let mut safe = Series::default();
    let mut n = 0;
    let mut alone = Series::default();
    for _ in 0..plan.rounds {
        alone.push(1e6 / runtime.block_on(append(&buffered, &event, 1, plan.round_time / 4)).1);
        let (events, rate) =
            runtime.block_on(append(&buffered, &event, IN_FLIGHT, plan.round_time));
        n += events;
        ours.push(rate);
        base.push(runtime.block_on(publish(&context, plan.round_time)));
        safe.push(runtime.block_on(append(&synced, &event, IN_FLIGHT, plan.round_time)).1);
    }
    let notes = vec![
        ("each event on disk first".to_owned(), safe.median(), "events/s"),
        ("one event at a time".to_owned(), alone.median(), "us"),
    ];
    let base_name = "JetStream, three servers";
    Outcome { ours, base, base_name, unit: "events/s", n, notes }
}

/// Sums up the events.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Sum(u64);

impl Fold for Sum {
    const NAME: &str = "sum";

    fn apply(&mut self, event: &Event) -> Result<(), FoldError> {
        self.0 += u64::from(event.data[0]);
        Ok(())
    }
}

/// From the log on disk to the state of another task.
pub(crate) fn fold(plan: &Plan) -> Outcome {
    let runtime = runtime();
    let folder = tempfile::tempdir().unwrap();
    let (_storage, log) = runtime.block_on(async {
        let storage = Storage::start_first(&node(1, &[]).await, folder.path()).await.unwrap();
        let settings = Settings::replicas(1).sync_after(Duration::from_secs(1));
        let log = storage.logs().create("bench", settings).await.unwrap();
        let events = vec![Bytes::from_static(&[7; BATCH.1]); 1_000];
        for _ in 0..FOLDED / 1_000 {
            log.append_batch(events.clone()).await.unwrap();
        }
        (storage, log)
    });
    let mut ours = Series::default();
    let mut base = Series::default();
    for _ in 0..plan.rounds {
        let start = Instant::now();
        let sum = runtime.block_on(async {
            let folded = Folded::<Sum>::open(&log, FoldOptions::default()).await.unwrap();
            folded.refresh().await.unwrap();
            folded.read(|sum| sum.0)
        });
        assert_eq!(sum, 7 * FOLDED);
        ours.push(FOLDED as f64 / start.elapsed().as_secs_f64());
        let start = Instant::now();
        let read = runtime.block_on(async {
            let mut events = log.read(Position::Start).await.unwrap();
            let mut read = 0;
            while let Some(events) = events.next_batch().await {
                read += events.unwrap().len() as u64;
            }
            read
        });
        assert_eq!(read, FOLDED);
        base.push(FOLDED as f64 / start.elapsed().as_secs_f64());
    }
    let base_name = "reading the log alone";
    let n = FOLDED * plan.rounds as u64;
    Outcome { ours, base, base_name, unit: "events/s", n, notes: Vec::new() }
}
