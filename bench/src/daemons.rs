//! Daemons: events per second through one, and the pause while one moves.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use net_blobs::{BlobStorage, KeepOptions};
use net_daemon::{DaemonError, Event, MeshDaemon, Outputs};
use net_daemons::{DaemonHost, Daemons, Factory, HostOptions, NewDaemon};
use net_node::{EntityKeypair, MeshConfig, MeshNode, MeshSecret, NodeId, PeerAddr};
use net_redex::{Log, Position, Settings, Storage};
use tokio::runtime::Runtime;

use crate::measure::{Outcome, Plan, Series};

const COUNTER: &[u8] = include_bytes!("../../crates/net/compute/daemon/fixtures/counter.wat");
/// Events of one round.
const EVENTS: u64 = 1_000_000;
/// Events of an append.
const BATCH: usize = 10_000;

/// Counts events, with a state of any size.
struct Counter {
    total: u64,
    ballast: Vec<u8>,
}

impl MeshDaemon for Counter {
    fn process(&mut self, _: &Event<'_>, out: &mut Outputs) -> Result<(), DaemonError> {
        self.total += 1;
        out.send(self.total.to_string());
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        [&self.total.to_le_bytes()[..], &self.ballast].concat()
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), DaemonError> {
        let (total, ballast) = state.split_first_chunk().ok_or("the state is cut")?;
        (self.total, self.ballast) = (u64::from_le_bytes(*total), ballast.to_vec());
        Ok(())
    }
}

struct Host {
    node: MeshNode,
    storage: Storage,
    blobs: BlobStorage,
    daemons: DaemonHost,
}

async fn host(seed: u8, folder: &Path, known: Option<&Host>, state_bytes: usize) -> Host {
    let bind = SocketAddr::from(([127, 0, 0, 1], 0));
    let secret = MeshSecret::from_cookie("bench");
    let config = MeshConfig::new(EntityKeypair::from_seed([seed; 32]), secret, bind);
    let node = MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap();
    if let Some(Host { node: known, .. }) = known {
        node.connect(&PeerAddr::direct(known.entity_id(), known.local_addr())).await.unwrap();
    }
    let folder = folder.join(seed.to_string());
    let storage = match known {
        None => Storage::start_first(&node, &folder).await.unwrap(),
        Some(_) => Storage::start(&node, &folder).await.unwrap(),
    };
    let blobs = BlobStorage::start(&node, &folder.join("blobs")).await.unwrap();
    let ballast: Vec<u8> = (0..state_bytes as u64)
        .map(|at| (at.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as u8)
        .collect();
    let counter: Factory =
        Arc::new(move || Box::new(Counter { total: 0, ballast: ballast.clone() }));
    let natives = BTreeMap::from([("counter".to_owned(), counter)]);
    let options = HostOptions { natives, ..HostOptions::default() };
    let daemons = DaemonHost::start(&node, storage.logs(), blobs.blobs(), options).unwrap();
    Host { node, storage, blobs, daemons }
}

async fn feed(log: &Log, count: u64) {
    for _ in 0..count / BATCH as u64 {
        log.append_batch(vec![Bytes::from_static(b"12345678"); BATCH]).await.unwrap();
    }
}

/// Events per second of a daemon whose events are there when it starts.
async fn events(host: &Host, name: &str, program: String) -> f64 {
    let logs = host.storage.logs();
    let input = format!("in/{name}");
    let output = format!("out/{name}");
    feed(&logs.create(&input, Settings::replicas(1)).await.unwrap(), EVENTS).await;
    let totals = logs.create(&output, Settings::replicas(1)).await.unwrap();
    let start = Instant::now();
    let inputs = vec![input];
    let output = Some(output);
    let new = NewDaemon { program, inputs, output, ..NewDaemon::default() };
    host.daemons.daemons().run(name, new).await.unwrap();
    while totals.end().await.unwrap() < EVENTS {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let time = start.elapsed().as_secs_f64();
    host.daemons.daemons().stop(name).await.unwrap();
    EVENTS as f64 / time
}

pub(crate) fn throughput(plan: &Plan) -> Outcome {
    let runtime = Runtime::new().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let mut native = Series::default();
    let mut wasm = Series::default();
    runtime.block_on(async {
        let host = host(1, folder.path(), None, 0).await;
        let module = host.blobs.blobs().put(COUNTER, &KeepOptions::named("counter")).await.unwrap();
        for round in 0..plan.rounds.min(5) {
            let program = "native:counter".to_owned();
            native.push(events(&host, &format!("native-{round}"), program).await);
            wasm.push(events(&host, &format!("wasm-{round}"), module.hash.to_string()).await);
        }
    });
    let n = EVENTS * plan.rounds.min(5) as u64;
    let base_name = "the same as a module";
    Outcome { ours: native, base: wasm, base_name, unit: "events/s", n, notes: Vec::new() }
}

/// Milliseconds that a connection on loopback needs for so many bytes.
fn copy(bytes: usize) -> f64 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut writer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (mut reader, _) = listener.accept().unwrap();
    let data = vec![7; bytes];
    let start = Instant::now();
    let reading = std::thread::spawn(move || {
        let mut all = vec![0; bytes];
        reader.read_exact(&mut all).unwrap();
    });
    writer.write_all(&data).unwrap();
    reading.join().unwrap();
    start.elapsed().as_secs_f64() * 1e3
}

/// The longest time between two outputs while the daemon moves, in milliseconds.
async fn pause(daemons: &Daemons, to: NodeId, totals: &Log) -> f64 {
    let mut tail = totals.tail(Position::Last(1));
    let watching = tokio::spawn(async move {
        let mut last = Instant::now();
        let mut longest = Duration::ZERO;
        let begun = last;
        while begun.elapsed() < Duration::from_secs(3) {
            let _ = tail.next_batch().await.unwrap().unwrap();
            longest = longest.max(last.elapsed());
            last = Instant::now();
        }
        longest.as_secs_f64() * 1e3
    });
    tokio::time::sleep(Duration::from_millis(200)).await;
    daemons.move_to("counter", to).await.unwrap();
    watching.await.unwrap()
}

fn migrate(plan: &Plan, bytes: usize) -> Outcome {
    let runtime = Runtime::new().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let mut ours = Series::default();
    let mut base = Series::default();
    runtime.block_on(async {
        let first = host(1, folder.path(), None, bytes).await;
        let second = host(2, folder.path(), Some(&first), bytes).await;
        let logs = first.storage.logs();
        let clicks = logs.create("clicks", Settings::replicas(2)).await.unwrap();
        let totals = logs.create("totals", Settings::replicas(2)).await.unwrap();
        let new = NewDaemon {
            program: "native:counter".to_owned(),
            inputs: vec!["clicks".to_owned()],
            output: Some("totals".to_owned()),
            ..NewDaemon::default()
        };
        let daemons = first.daemons.daemons();
        daemons.run("counter", new).await.unwrap();
        let feeding = tokio::spawn(async move {
            let mut ticks = tokio::time::interval(Duration::from_millis(1));
            loop {
                ticks.tick().await;
                clicks.append("click").await.unwrap();
            }
        });
        for _ in 0..plan.rounds {
            let host = loop {
                match daemons.show("counter").await.unwrap() {
                    daemon if daemon.phase == "running" => break daemon.host.unwrap(),
                    _ => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            };
            let nodes = [first.node.node_id(), second.node.node_id()];
            let other = nodes.into_iter().find(|node| node.0 != host).unwrap();
            ours.push(pause(daemons, other, &totals).await);
            base.push(copy(bytes));
        }
        feeding.abort();
    });
    let n = plan.rounds as u64;
    Outcome {
        ours,
        base,
        base_name: "a copy of the state over TCP",
        unit: "ms",
        n,
        notes: Vec::new(),
    }
}

pub(crate) fn migrate_4k(plan: &Plan) -> Outcome {
    migrate(plan, 4 << 10)
}

pub(crate) fn migrate_1m(plan: &Plan) -> Outcome {
    migrate(plan, 1 << 20)
}

pub(crate) fn migrate_64m(plan: &Plan) -> Outcome {
    migrate(plan, 64 << 20)
}
