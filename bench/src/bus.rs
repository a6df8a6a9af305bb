//! The event bus: in memory beside bare copies, and into JetStream beside its own client.

use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

use async_nats::jetstream::stream::Config;
use bytes::Bytes;
use net_bus::{Adapter, BackpressureMode, Bus, BusConfig, MemoryAdapter};
use net_bus_durable::{JetStreamAdapter, JetStreamOptions};
use tempfile::TempDir;

use crate::measure::{Outcome, Plan, Series};

const EVENT: &[u8; 64] = &[7; 64];
/// Events of one `ingest_batch`.
const TOGETHER: usize = 100;
/// Events of one buffer that the bare copy hands over, as many as a batch of the bus.
const BUFFER_EVENTS: usize = 10_000;

/// One shard: this thread produces, and one of the runtime stores.
async fn start(adapter: Arc<dyn Adapter>) -> Bus {
    let config = BusConfig {
        shards: 1,
        max_shards: 1,
        backpressure_mode: BackpressureMode::FailProducer,
        ..BusConfig::default()
    };
    Bus::start(config, adapter).await.unwrap()
}

/// Events per second from the first to the last that the adapter has, `together` in one call.
fn ingest(
    runtime: &tokio::runtime::Runtime,
    bus: &Bus,
    time: Duration,
    together: usize,
) -> (u64, f64) {
    let events = vec![&EVENT[..]; together];
    let before = bus.stats().events.dispatched;
    let start = Instant::now();
    while start.elapsed() < time {
        for _ in 0..1_000 / together {
            let mut left = &events[..];
            while !left.is_empty() {
                let accepted = match together {
                    1 => usize::from(bus.ingest_raw(EVENT).is_ok()),
                    _ => bus.ingest_batch(b"", left.iter().copied()).accepted,
                };
                left = &left[accepted..];
                if !left.is_empty() {
                    std::thread::yield_now();
                }
            }
        }
    }
    assert_eq!(runtime.block_on(bus.flush(Duration::from_secs(60))).pending, 0);
    let stored = bus.stats().events.dispatched - before;
    (stored, stored as f64 / start.elapsed().as_secs_f64())
}

/// Events per second that one thread copies into buffers and another takes.
fn copy(time: Duration) -> f64 {
    let (sender, receiver) = sync_channel::<Vec<u8>>(4);
    let reader = std::thread::spawn(move || {
        receiver.iter().map(|buffer| (buffer.len() / EVENT.len()) as u64).sum::<u64>()
    });
    let start = Instant::now();
    while start.elapsed() < time {
        let mut buffer = Vec::with_capacity(BUFFER_EVENTS * EVENT.len());
        for _ in 0..BUFFER_EVENTS {
            buffer.extend_from_slice(std::hint::black_box(EVENT));
        }
        sender.send(buffer).unwrap();
    }
    drop(sender);
    reader.join().unwrap() as f64 / start.elapsed().as_secs_f64()
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

/// Events of 64 bytes through a bus in memory, on two cores.
pub(crate) fn in_memory(plan: &Plan) -> Outcome {
    let runtime = runtime();
    let bus = runtime.block_on(start(Arc::new(MemoryAdapter::default())));
    ingest(&runtime, &bus, plan.round_time / 4, TOGETHER);
    let mut ours = Series::default();
    let mut base = Series::default();
    let mut single = Series::default();
    let mut n = 0;
    for _ in 0..plan.rounds {
        let (stored, rate) = ingest(&runtime, &bus, plan.round_time, TOGETHER);
        n += stored;
        ours.push(rate);
        base.push(copy(plan.round_time));
        single.push(ingest(&runtime, &bus, plan.round_time / 2, 1).1);
    }
    Outcome {
        ours,
        base,
        base_name: "bare copies between two threads",
        unit: "events/s",
        n,
        notes: vec![("one event per call".to_owned(), single.median(), "events/s")],
    }
}

/// The program that `crates/net/events/bus-durable/tests/servers` installed, or that of the path.
pub(crate) fn nats_server() -> PathBuf {
    crate::paths::peer_program("nats-server")
}

pub(crate) fn free_port() -> String {
    let free = TcpListener::bind("127.0.0.1:0").unwrap();
    free.local_addr().unwrap().port().to_string()
}

/// A NATS server with JetStream.
struct Server {
    child: Child,
    address: String,
    _folder: TempDir,
}

impl Server {
    fn start() -> Self {
        let port = free_port();
        let folder = tempfile::tempdir().unwrap();
        let child = Command::new(nats_server())
            .args(["-a", "127.0.0.1", "-p", &port, "-js", "-sd"])
            .arg(folder.path())
            .stderr(Stdio::null())
            .spawn()
            .expect("run crates/net/events/bus-durable/tests/servers first");
        Self { child, address: format!("nats://127.0.0.1:{port}"), _folder: folder }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Events per second that async-nats publishes, one message each, with up to 5,000 unanswered.
async fn publish(context: &async_nats::jetstream::Context, time: Duration) -> f64 {
    let start = Instant::now();
    let mut unanswered = std::collections::VecDeque::new();
    let mut stored = 0u64;
    while start.elapsed() < time || !unanswered.is_empty() {
        if start.elapsed() < time {
            let event = Bytes::from_static(EVENT);
            unanswered.push_back(context.publish("plain", event).await.unwrap());
        }
        if unanswered.len() >= 4_000 || start.elapsed() >= time {
            unanswered.pop_front().unwrap().await.unwrap();
            stored += 1;
        }
    }
    stored as f64 / start.elapsed().as_secs_f64()
}

/// Events of 64 bytes into a stream of JetStream on disk.
pub(crate) fn jetstream(plan: &Plan) -> Outcome {
    let runtime = runtime();
    let server = Server::start();
    let context = runtime.block_on(async {
        let options = async_nats::ConnectOptions::new().retry_on_initial_connect();
        let client = options.connect(&server.address).await.unwrap();
        let context = async_nats::jetstream::new(client);
        let config = Config { name: "plain".to_owned(), max_bytes: 1 << 30, ..Config::default() };
        while context.create_stream(config.clone()).await.is_err() {}
        context
    });
    let options = JetStreamOptions {
        max_bytes: Some(1 << 30),
        ..JetStreamOptions::new(&server.address, "bus")
    };
    let bus = runtime.block_on(start(Arc::new(JetStreamAdapter::new(options))));
    let mut ours = Series::default();
    let mut base = Series::default();
    let mut n = 0;
    for _ in 0..plan.rounds {
        let (stored, rate) = ingest(&runtime, &bus, plan.round_time, TOGETHER);
        n += stored;
        ours.push(rate);
        base.push(runtime.block_on(publish(&context, plan.round_time)));
    }
    assert_eq!(bus.stats().events.dropped, 0);
    Outcome {
        ours,
        base,
        base_name: "async-nats, a message per event",
        unit: "events/s",
        n,
        notes: Vec::new(),
    }
}
