//! The cores that one node uses under load at a listener, and how long small calls of the mesh take meanwhile.
//!
//! The clients run on the same machine, so the node cannot have all of its cores. They also wait for a core
//! themselves, so the limit for a small call is a bare UDP echo in another process, under the same load.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use aspen_api::cluster::Ping;
use aspen_client::{Client, ClientOptions, read_ticket_file};
use tokio::net::UdpSocket;

use crate::limits::start_peer;
use crate::measure::{Latencies, Outcome, Plan, Series};
use crate::peers::Usage;
use crate::{objects, secrets};

const OBJECT_BYTES: usize = 1 << 20;
/// Between two calls, so that they add little load.
const PAUSE: Duration = Duration::from_millis(1);

/// Uploads for one half of each round, and downloads for the other.
pub(crate) fn s3(plan: &Plan) -> Outcome {
    let server = objects::Server::ours();
    server.make_bucket();
    let half = |is_put| server.load(OBJECT_BYTES, is_put, plan.round_time).0 / 2.0;
    let load = || half(true) + half(false);
    measure(plan, server.child.id(), server.folder.path(), "calls-under-s3", (&load, "MB/s"))
}

/// Reads of a secret with TLS.
pub(crate) fn https(plan: &Plan) -> Outcome {
    let server = secrets::Server::ours("https");
    let folder = server.folder.path().join("node");
    let load = || server.load(2 * plan.round_time);
    measure(plan, server.child.id(), &folder, "calls-under-https", (&load, "/s"))
}

/// CPU time of the whole node, of its first thread, which runs the mesh and consensus, and of its pool.
fn cpu(pid: u32) -> [Duration; 3] {
    let threads = Usage::of_threads(pid);
    let first = threads.iter().filter(|(id, ..)| *id == pid).map(|(.., usage)| usage.cpu);
    let pool =
        threads.iter().filter(|(_, name, _)| name == "aspen-pool").map(|(.., usage)| usage.cpu);
    [Usage::of(&[pid]).cpu, first.sum(), pool.sum()]
}

/// Calls the node and the echo in turns. Returns the latencies of both.
async fn calls(client: &Client, echo: SocketAddr, is_over: impl Fn() -> bool) -> [Latencies; 2] {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let [mut ours, mut bare] = <[Latencies; 2]>::default();
    while !is_over() {
        let begun = Instant::now();
        client.send(Ping {}).await.unwrap();
        ours.record(begun);
        tokio::time::sleep(PAUSE).await;
        let begun = Instant::now();
        socket.send_to(&[7; 32], echo).await.unwrap();
        socket.recv(&mut [0; 32]).await.unwrap();
        bare.record(begun);
        tokio::time::sleep(PAUSE).await;
    }
    [ours, bare]
}

/// One round of load, which returns its rate; and the unit of that rate.
type Load<'a> = (&'a (dyn Fn() -> f64 + Sync), &'static str);

/// Prints the p99 of calls as the row `calls_row`, and returns the cores.
fn measure(plan: &Plan, pid: u32, folder: &Path, calls_row: &str, (load, unit): Load) -> Outcome {
    let runtime = crate::rpc::runtime();
    let _context = runtime.enter();
    let ticket = read_ticket_file(&folder.join("cluster-ticket.txt")).unwrap().unwrap();
    let client = Client::connect(&ticket, ClientOptions::default()).unwrap();
    runtime.block_on(client.send(Ping {})).unwrap();
    let (mut peer, echo) = start_peer("udp-echo");
    let echo = echo.parse().unwrap();
    let [mut idle, mut idle_median, mut busy, mut median, mut bare, mut rates] =
        <[Series; 6]>::default();
    let mut cores = <[Series; 3]>::default();
    let mut n = 0;
    // Idle rounds come first, since load leaves background work behind.
    for _ in 0..plan.rounds {
        let end = Instant::now() + plan.round_time;
        let [mut latencies, _] = runtime.block_on(calls(&client, echo, || Instant::now() > end));
        idle.push(latencies.percentile_us(0.99));
        idle_median.push(latencies.percentile_us(0.5));
    }
    for _ in 0..plan.rounds {
        let before = cpu(pid);
        let begun = Instant::now();
        std::thread::scope(|scope| {
            let clients = scope.spawn(load);
            let [mut latencies, mut echoes] =
                runtime.block_on(calls(&client, echo, || clients.is_finished()));
            n += latencies.len() as u64;
            busy.push(latencies.percentile_us(0.99));
            median.push(latencies.percentile_us(0.5));
            bare.push(echoes.percentile_us(0.99));
            rates.push(clients.join().unwrap());
        });
        for ((series, after), before) in cores.iter_mut().zip(cpu(pid)).zip(before) {
            series.push(after.saturating_sub(before).div_duration_f64(begun.elapsed()));
        }
    }
    peer.kill().unwrap();
    peer.wait().unwrap();
    println!("small calls, p99:");
    let notes = [
        ("ours, p50", median),
        ("ours without load, p50", idle_median),
        ("ours without load, p99", idle),
    ];
    let notes = notes.map(|(name, series)| (name.to_owned(), series.median(), "us")).into();
    Outcome {
        ours: busy,
        base: bare,
        base_name: "a bare UDP echo meanwhile",
        unit: "us",
        n,
        notes,
    }
    .print(calls_row);
    println!("cores:");
    let [ours, base, pool] = cores;
    let notes = vec![
        ("its pool".to_owned(), pool.median(), "cores"),
        ("the load".to_owned(), rates.median(), unit),
    ];
    Outcome { ours, base, base_name: "its consensus thread", unit: "cores", n, notes }
}
