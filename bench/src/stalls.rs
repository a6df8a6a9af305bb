//! Whatever a disk or a reader does, the leader is heard in time: what its followers saw of it while they
//! were disturbed. A change of leader ends the measurement with exit code 1. Beside it, how long a small write
//! and a read take while a single node is loaded with more than its disk keeps up with.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aspen_api::cluster::{GetLeader, GetMetrics, TriggerSnapshot};
use aspen_api::kv::{Compact, Lifetime, ScanKeys, Transact, TransactionOperation, WriteOperation};
use aspen_api::lease::{LeaseGrant, LeaseRevoke};
use aspen_api::{Key, KeyRange, KeyValueStore, Prefix};
use aspen_client::{Client, ClientOptions};
use bytes::Bytes;
use tempfile::TempDir;
use tokio::task::JoinSet;

use crate::measure::{Outcome, Plan, Series};
use crate::peers::{AspenCluster, metric};

/// Time between two messages of an idle leader, by default.
const HEARTBEAT_MS: f64 = 250.0;
/// How long a disk takes for one sync.
const STALL: Duration = Duration::from_secs(5);
/// How long clients write large values.
const LOAD: Duration = Duration::from_secs(10);
/// How long background work may take.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
/// Keys of one transaction.
const BATCH: u64 = 1_000;
const DELETED_KEYS: u64 = 120_000;
const LEASED_KEYS: u64 = 200_000;
const LARGE_ROWS: u64 = 300_000;
const MIB: usize = 1 << 20;
/// The bulk load: writers, the batches of each, and keys and values of a batch. 2.4 GB together.
const BULK_WRITERS: u64 = 32;
const BULK_BATCHES: u64 = 150;
const BULK_KEYS: u64 = 50;
const BULK_VALUE_BYTES: usize = 10_000;
/// Time between two small requests beside it.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// Three nodes with default timeouts, whose disks can be stalled.
struct Ground {
    cluster: AspenCluster,
    client: Client,
    folder: TempDir,
}

/// What the nodes have seen during a disturbance.
struct Seen {
    /// Changes of leader, each of which is a term.
    changes: f64,
    longest_silence_ms: f64,
}

fn key(number: u64) -> Key {
    Key::new(format!("stalls/{number:09}")).unwrap()
}

/// Keys `from` to `from + BATCH`.
fn batch(from: u64) -> KeyRange {
    KeyRange::new(
        Bytes::copy_from_slice(key(from).as_bytes()),
        Some(Bytes::copy_from_slice(key(from + BATCH).as_bytes())),
    )
    .unwrap()
}

/// Compiles what stalls a disk.
fn compile_disk(folder: &Path) -> PathBuf {
    let source = folder.join("disk.c");
    let library = folder.join("disk.so");
    std::fs::write(&source, include_str!("stalls/disk.c")).unwrap();
    let mut compile = Command::new("cc");
    compile.args(["-O2", "-shared", "-fPIC", "-o"]).arg(&library).arg(&source);
    assert!(compile.status().unwrap().success());
    library
}

impl Ground {
    async fn new() -> Self {
        let folder = TempDir::new().unwrap();
        let disk = compile_disk(folder.path());
        let environment = [("LD_PRELOAD", &*disk), ("STALLED_SYNCS", folder.path())];
        let cluster = AspenCluster::start_with(folder.path(), 3, &[], &environment).await;
        let client = Client::connect(cluster.ticket(), ClientOptions::default()).unwrap();
        Self { cluster, client, folder }
    }

    /// The metrics of all members.
    async fn metrics(&self) -> Vec<String> {
        let mut pages = Vec::new();
        for peer in self.cluster.ticket().peers() {
            pages.push(self.client.send_to(peer, GetMetrics {}).await.unwrap().text);
        }
        pages
    }

    async fn seen(&self) -> Seen {
        let pages = self.metrics().await;
        let largest = |name| pages.iter().map(|page| metric(page, name)).fold(0.0, f64::max);
        Seen {
            changes: largest("aspen_raft_term"),
            longest_silence_ms: largest("aspen_raft_longest_silence_seconds") * 1e3,
        }
    }

    /// Waits until a metric is below a value on every member.
    async fn until_below(&self, name: &str, bound: f64) {
        let begun = Instant::now();
        while self.metrics().await.iter().any(|page| metric(page, name) >= bound) {
            assert!(begun.elapsed() < WAIT_TIMEOUT, "{name} stays at {bound} or above");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Has a member's disk take its time for a sync under writes.
    async fn stall_disk(&self, is_leader: bool) {
        let leader = self.client.send(GetLeader {}).await.unwrap().leader.unwrap().addr;
        let mut peers = self.cluster.ticket().peers().iter();
        let peer = peers.find(|peer| (peer.entity_id == leader.entity_id) == is_leader).unwrap();
        let pid = self.cluster.pid_of(peer.addrs[0].port());
        let stall = self.folder.path().join(pid.to_string());
        File::create(&stall).unwrap();
        let writing = async {
            loop {
                self.client.set(key(0), "v").await.unwrap();
            }
        };
        assert!(tokio::time::timeout(STALL, writing).await.is_err());
        std::fs::remove_file(stall).unwrap();
        self.client.set(key(0), "v").await.unwrap();
    }

    async fn fill(&self, keys: u64, value: &Bytes, lifetime: Lifetime) {
        for from in (0..keys).step_by(BATCH as usize) {
            let set = |number| WriteOperation::Set {
                key: key(number),
                value: value.clone(),
                lifetime: lifetime.clone(),
            };
            self.client.write((from..from + BATCH).map(set).collect()).await.unwrap();
        }
    }

    async fn scan_deleted_rows(&self) {
        self.fill(DELETED_KEYS, &Bytes::from_static(b"v"), Lifetime::Forever {}).await;
        for peer in self.cluster.ticket().peers() {
            self.client.send_to(peer, TriggerSnapshot {}).await.unwrap();
        }
        for from in (0..DELETED_KEYS).step_by(BATCH as usize) {
            let range = batch(from);
            let delete = TransactionOperation::DeleteRange { range, should_return_previous: false };
            self.client.send(Transact::always([delete])).await.unwrap();
        }
        let scan = ScanKeys { limit: Some(1), ..ScanKeys::newest(Prefix::default()) };
        let mut scans = JoinSet::new();
        for _ in 0..100 {
            let client = self.client.clone();
            let scan = scan.clone();
            scans.spawn(async move { client.send(scan).await.unwrap() });
        }
        scans.join_all().await;
    }

    /// Has a hundred readers take large pages of large rows, and reads one key beside them.
    async fn scan_large_rows(&self) {
        self.fill(LARGE_ROWS, &vec![1; 2_048].into(), Lifetime::Forever {}).await;
        let begun = Instant::now();
        let mut scans = JoinSet::new();
        for _ in 0..100 {
            let client = self.client.clone();
            let first = ScanKeys { limit: Some(10_000), ..ScanKeys::newest(Prefix::default()) };
            scans.spawn(async move {
                let mut scan = first.clone();
                while begun.elapsed() < LOAD {
                    let page = client.send(scan).await.unwrap();
                    let revision = page.continues_at();
                    let continuation_token = page.continuation_token;
                    scan = ScanKeys { revision, continuation_token, ..first.clone() };
                }
            });
        }
        let mut slowest = Duration::ZERO;
        while begun.elapsed() < LOAD {
            let asked = Instant::now();
            self.client.get(key(0)).await.unwrap();
            slowest = slowest.max(asked.elapsed());
        }
        scans.join_all().await;
        let mib = self.cluster.usage().max_rss_bytes / MIB as u64;
        println!(
            "  slowest read beside the scans {} ms, largest node {mib} MiB",
            slowest.as_millis()
        );
    }

    /// Sets `keys` keys over and over with large values, by eight clients.
    async fn write_large(&self, keys: u64, is_over: impl Fn(u64) -> bool + Send + Sync + 'static) {
        let is_over = Arc::new(is_over);
        let mut writers = JoinSet::new();
        for writer in 0..8 {
            let client = Client::connect(self.cluster.ticket(), ClientOptions::default()).unwrap();
            let is_over = is_over.clone();
            writers.spawn(async move {
                for count in 0.. {
                    if is_over(count) {
                        return;
                    }
                    let at = key((8 * count + writer) % keys);
                    client.set(at, vec![writer as u8; MIB]).await.unwrap();
                }
            });
        }
        writers.join_all().await;
    }

    async fn write_for_a_while(&self) {
        let begun = Instant::now();
        self.write_large(64, move |_| begun.elapsed() > LOAD).await;
    }

    async fn compact(&self) {
        self.write_large(8, |count| count == 125).await;
        let revision = self.client.set(key(0), "v").await.unwrap().revision;
        self.client.send(Compact { revision }).await.unwrap();
        // The value that the last write replaced is kept: it is the one at the revision before.
        self.until_below("aspen_kv_history_bytes", 2.0 * MIB as f64).await;
    }

    async fn end_lease(&self) {
        let grant = LeaseGrant { lease_id: None, ttl_seconds: 3_600 };
        let lease_id = self.client.send(grant).await.unwrap().lease_id;
        let lifetime = Lifetime::Lease { lease_id };
        self.fill(LEASED_KEYS, &Bytes::from_static(b"v"), lifetime).await;
        self.client.send(LeaseRevoke { lease_id }).await.unwrap();
        // The metric also counts the few rows that the systems write at their start.
        self.until_below("aspen_kv_keys", 100.0).await;
    }
}

/// What the members of a new cluster have seen after a disturbance.
async fn disturb(what: &'static str, work: impl AsyncFnOnce(&Ground)) -> Seen {
    let ground = Ground::new().await;
    let before = ground.seen().await;
    work(&ground).await;
    // A silence is known once it has ended.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let after = ground.seen().await;
    let seen = Seen { changes: after.changes - before.changes, ..after };
    println!(
        "  {what:34} {:>12.0} ms, {} changes of leader",
        seen.longest_silence_ms, seen.changes
    );
    seen
}

/// Writes values of random keys as fast as the node takes them.
async fn write_in_bulk(client: Client, writer: u64) {
    let mut random = writer;
    for _ in 0..BULK_BATCHES {
        let batch = (0..BULK_KEYS).map(|_| {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            WriteOperation::set(key(random), vec![random as u8; BULK_VALUE_BYTES])
        });
        client.write(batch.collect()).await.unwrap();
    }
}

/// The longest times of a small write and of a linearizable read beside a bulk load of one node, in
/// milliseconds, and the MB a second that were loaded.
async fn load_in_bulk() -> [f64; 3] {
    let folder = TempDir::new().unwrap();
    let cluster = AspenCluster::start_with(folder.path(), 1, &[], &[]).await;
    let connect = || Client::connect(cluster.ticket(), ClientOptions::default()).unwrap();
    let loader = connect();
    let client = connect();
    client.set(key(0), "v").await.unwrap();
    let begun = Instant::now();
    let mut writers: JoinSet<()> =
        (1..=BULK_WRITERS).map(|writer| write_in_bulk(loader.clone(), writer)).collect();
    let mut slowest = [Duration::ZERO; 2];
    while !writers.is_empty() {
        let asked = Instant::now();
        client.set(key(0), "v").await.unwrap();
        let written = Instant::now();
        client.get(key(0)).await.unwrap();
        slowest = [slowest[0].max(written - asked), slowest[1].max(written.elapsed())];
        tokio::time::sleep(PROBE_INTERVAL).await;
        while writers.try_join_next().is_some() {}
    }
    let bytes = BULK_WRITERS * BULK_BATCHES * BULK_KEYS * BULK_VALUE_BYTES as u64;
    let [write, read] = slowest.map(|time| time.as_secs_f64() * 1e3);
    [write, read, bytes as f64 / 1e6 / begun.elapsed().as_secs_f64()]
}

pub(crate) fn run(_: &Plan) -> Outcome {
    crate::rpc::runtime().block_on(async {
        let [write, read, pace] = load_in_bulk().await;
        println!("  beside a bulk load of {pace:.0} MB/s: write {write:.0} ms, read {read:.0} ms");
        let seen = [
            disturb("nothing", async |_| tokio::time::sleep(STALL).await).await,
            disturb("a follower's disk stalls", async |on| on.stall_disk(false).await).await,
            disturb("the leader's disk stalls", async |on| on.stall_disk(true).await).await,
            disturb("100 scans over deleted rows", Ground::scan_deleted_rows).await,
            disturb("100 scans of 300,000 rows of 2 KiB", Ground::scan_large_rows).await,
            disturb("compaction of 1 GiB", Ground::compact).await,
            disturb("end of a lease with 200,000 keys", Ground::end_lease).await,
            disturb("8 clients write values of 1 MiB", Ground::write_for_a_while).await,
        ];
        let mut ours = Series::default();
        let mut base = Series::default();
        base.push(HEARTBEAT_MS);
        ours.push(seen.iter().map(|seen| seen.longest_silence_ms).fold(0.0, f64::max));
        let changes: f64 = seen.iter().map(|seen| seen.changes).sum();
        let notes = vec![
            ("changes of leader".to_owned(), changes, ""),
            ("slowest write beside a bulk load".to_owned(), write, "ms"),
            ("slowest read beside a bulk load".to_owned(), read, "ms"),
        ];
        let base_name = "heartbeat interval";
        let n = seen.len() as u64;
        let outcome = Outcome { ours, base, base_name, unit: "ms", n, notes };
        if changes > 0.0 {
            outcome.print("stalls");
            eprintln!("the leader changed {changes} times");
            std::process::exit(1);
        }
        outcome
    })
}
