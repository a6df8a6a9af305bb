//! Events from one publisher to one subscriber through a third process, beside zenoh and NATS.
//!
//! Everything is encrypted. Publisher and subscriber have a thread each, and what is between them a process.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use net_node::{ChannelConfig, Item, PeerAddr, Publisher, StreamMode, SubscribeOptions};

use crate::bus::{free_port, nats_server};
use crate::measure::{Outcome, Plan, Series};
use crate::relay::start_relay;
use crate::rpc::{node, runtime};
use crate::stream::on_its_thread;
use crate::traffic::{Arrivals, Carrier};

const CHANNEL: &str = "bench/events";

/// One round: events per second, and the median latency at a tenth of that.
#[derive(Clone, Copy)]
struct Figures {
    rate: f64,
    latency_us: f64,
}

async fn figures(
    arrivals: &Arrivals,
    carrier: &mut impl Carrier,
    event_bytes: usize,
    time: Duration,
) -> Figures {
    let rate = arrivals.rate(carrier, event_bytes, time).await;
    let latency_us = arrivals.latency_us(carrier, event_bytes, rate / 10.0, time).await;
    Figures { rate, latency_us }
}

/// Our publisher, and how many events it published.
struct Ours(Publisher, u64);

impl Carrier for Ours {
    async fn publish(&mut self, event: Bytes) {
        self.0.publish(&event).unwrap();
        self.1 += 1;
        if self.1.is_multiple_of(512) {
            self.0.ready().await;
            tokio::task::yield_now().await;
        }
    }
}

/// Publisher and subscriber, which know each other through a relay in a process of its own.
async fn ours() -> (Child, Arc<Arrivals>, Ours) {
    let (process, relay) = start_relay();
    let arrivals = Arc::new(Arrivals::new());
    let taken = arrivals.clone();
    let to = relay.clone();
    let subscriber = on_its_thread(move || async move {
        let node = node(2);
        node.connect(&to).await.unwrap();
        let mut subscription = node.subscribe(CHANNEL, SubscribeOptions::default()).await.unwrap();
        tokio::spawn(async move {
            while let Some(item) = subscription.next().await {
                match item {
                    Item::Event { payload, .. } => taken.take(&payload),
                    Item::Lost { count, .. } => panic!("{count} events are lost"),
                    Item::Joined { .. } | Item::Left { .. } | Item::Refused { .. } => {}
                }
            }
        });
        node
    });
    let publisher = node(1);
    publisher.connect(&relay).await.unwrap();
    let config =
        ChannelConfig { delivery: StreamMode::RELIABLE, ..ChannelConfig::new(CHANNEL).unwrap() };
    let channel = publisher.publisher(config).unwrap();
    let entity_id = subscriber.entity_id();
    let relays = vec![relay.entity_id];
    let behind = PeerAddr { entity_id, addrs: Vec::new(), relays };
    publisher.connect(&behind).await.unwrap();
    (process, arrivals, Ours(channel, 0))
}

struct Nats(async_nats::Client);

impl Carrier for Nats {
    async fn publish(&mut self, event: Bytes) {
        self.0.publish(CHANNEL, event).await.unwrap();
    }
}

/// A server with TLS, and two clients of it.
async fn nats(folder: &Path) -> (Child, Arc<Arrivals>, Nats) {
    let port = free_port();
    let cert = folder.join("cert.pem");
    let key = folder.join("key.pem");
    let process = Command::new(nats_server())
        .args(["-a", "127.0.0.1", "-p", &port, "--tls", "--tlscert"])
        .arg(&cert)
        .arg("--tlskey")
        .arg(&key)
        .stderr(Stdio::null())
        .spawn()
        .expect("run crates/net/events/bus-durable/tests/servers first");
    let connect = async move || {
        let options = async_nats::ConnectOptions::new().retry_on_initial_connect();
        let options = options.add_root_certificates(cert.clone()).require_tls(true);
        options.connect(format!("tls://127.0.0.1:{port}")).await.unwrap()
    };
    let arrivals = Arc::new(Arrivals::new());
    let taken = arrivals.clone();
    let subscriber = connect().await;
    let mut subscription = subscriber.subscribe(CHANNEL).await.unwrap();
    tokio::spawn(async move {
        while let Some(message) = subscription.next().await {
            taken.take(&message.payload);
        }
    });
    (process, arrivals, Nats(connect().await))
}

/// The program of `bench/zenoh`.
fn zenoh(folder: &Path, event_bytes: usize, time: Duration) -> Figures {
    let here = std::env::current_exe().unwrap();
    let program = here.ancestors().nth(2).unwrap().join("zenoh/release/bench-zenoh");
    let output = Command::new(program)
        .arg(folder)
        .args([event_bytes.to_string(), time.as_millis().to_string()])
        .stderr(Stdio::inherit())
        .output()
        .expect("run cargo build --release --manifest-path bench/zenoh/Cargo.toml --target-dir target/zenoh first");
    let line = String::from_utf8(output.stdout).unwrap();
    let (rate, latency_us) = line.trim().split_once(' ').unwrap();
    Figures { rate: rate.parse().unwrap(), latency_us: latency_us.parse().unwrap() }
}

/// What one way of carrying events reached.
#[derive(Default)]
struct Column {
    rate: Series,
    latency_us: Series,
}

impl Column {
    fn push(&mut self, figures: Figures) {
        self.rate.push(figures.rate);
        self.latency_us.push(figures.latency_us);
    }

    fn notes(&self, name: &str) -> [(String, f64, &'static str); 2] {
        [
            (format!("{name}, events"), self.rate.median(), "events/s"),
            (format!("{name}, latency at a tenth"), self.latency_us.median(), "us"),
        ]
    }
}

/// Events of 64 bytes and of 1 KiB through one process.
pub(crate) fn run(plan: &Plan) -> Outcome {
    let folder = tempfile::tempdir().unwrap();
    let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    std::fs::write(folder.path().join("cert.pem"), certified.cert.pem()).unwrap();
    std::fs::write(folder.path().join("key.pem"), certified.signing_key.serialize_pem()).unwrap();
    let time = plan.round_time / 2;
    // A thread each for publisher and subscriber, as the others have.
    let threads =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let (mut server, nats_arrivals, mut nats) = threads.block_on(nats(folder.path()));
    threads.block_on(nats_arrivals.first(&mut nats));
    runtime().block_on(async {
        let (mut relay, ours_arrivals, mut ours) = ours().await;
        ours_arrivals.first(&mut ours).await;
        let mut columns: [[Column; 3]; 2] = Default::default();
        for _ in 0..plan.rounds {
            for (event_bytes, [a, b, c]) in [64, 1_024].into_iter().zip(&mut columns) {
                a.push(figures(&ours_arrivals, &mut ours, event_bytes, time).await);
                b.push(zenoh(folder.path(), event_bytes, time));
                let measure =
                    || threads.block_on(figures(&nats_arrivals, &mut nats, event_bytes, time));
                c.push(std::thread::scope(|scope| scope.spawn(measure).join().unwrap()));
            }
        }
        for process in [&mut relay, &mut server] {
            process.kill().unwrap();
            process.wait().unwrap();
        }
        let names = ["ours", "zenoh", "nats-server"];
        let [small, large] = &columns;
        let notes = [(small, "64 B"), (large, "1 KiB")].into_iter().flat_map(|(columns, size)| {
            let named = columns.iter().zip(names);
            named.flat_map(move |(column, name)| column.notes(&format!("{name}, {size}")))
        });
        let notes = notes.collect();
        let [[ours, zenoh, _], _] = columns;
        let n = ours_arrivals.count();
        Outcome {
            ours: ours.rate,
            base: zenoh.rate,
            base_name: "zenoh",
            unit: "events/s",
            n,
            notes,
        }
    })
}
