//! The cores that one node uses under load at a door, and how long small calls of the mesh take meanwhile.
//!
//! The clients run on the same machine, so the node cannot have all of its cores.

use std::path::Path;
use std::time::{Duration, Instant};

use aspen_api::cluster::Ping;
use aspen_client::{Client, ClientOptions, read_ticket_file};

use crate::measure::{Latencies, Outcome, Plan, Series};
use crate::peers::Usage;
use crate::{objects, secrets};

const OBJECT_BYTES: usize = 1 << 20;
/// Between two calls, so that they add little load.
const PAUSE: Duration = Duration::from_millis(2);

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
    let (folder, load) = (server.folder.path().join("node"), || server.load(2 * plan.round_time));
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

async fn calls(client: &Client, is_over: impl Fn() -> bool) -> Latencies {
    let mut latencies = Latencies::default();
    while !is_over() {
        let begun = Instant::now();
        client.send(Ping {}).await.unwrap();
        latencies.record(begun);
        tokio::time::sleep(PAUSE).await;
    }
    latencies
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
    let [mut idle, mut busy, mut rates] = <[Series; 3]>::default();
    let (mut cores, mut n) = (<[Series; 3]>::default(), 0);
    // Idle rounds come first, since load leaves background work behind.
    for _ in 0..plan.rounds {
        let end = Instant::now() + plan.round_time;
        idle.push(runtime.block_on(calls(&client, || Instant::now() > end)).percentile_us(0.99));
    }
    for _ in 0..plan.rounds {
        let (before, begun) = (cpu(pid), Instant::now());
        std::thread::scope(|scope| {
            let clients = scope.spawn(load);
            let mut latencies = runtime.block_on(calls(&client, || clients.is_finished()));
            n += latencies.len() as u64;
            busy.push(latencies.percentile_us(0.99));
            rates.push(clients.join().unwrap());
        });
        for ((series, after), before) in cores.iter_mut().zip(cpu(pid)).zip(before) {
            series.push(after.saturating_sub(before).div_duration_f64(begun.elapsed()));
        }
    }
    println!("small calls, p99:");
    Outcome { ours: busy, base: idle, base_name: "idle", unit: "us", n, notes: Vec::new() }
        .print(calls_row);
    println!("cores:");
    let [ours, base, pool] = cores;
    let notes = vec![
        ("its pool".to_owned(), pool.median(), "cores"),
        ("the load".to_owned(), rates.median(), unit),
    ];
    Outcome { ours, base, base_name: "its consensus thread", unit: "cores", n, notes }
}
