//! Every published number of the project, each beside a peer or a limit of the same run.
//!
//! `bench NAME [--quick]` prints a table for people and, as its last line, one JSON object.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::unwrap_used,
    reason = "a command-line program that stops at the first failure"
)]

mod apply;
mod backlog;
mod bigstore;
mod bus;
mod calls;
mod caps;
mod control;
mod coordination;
mod daemons;
mod dns;
mod git;
mod jobs;
mod kv;
mod limits;
mod logs;
mod measure;
mod objects;
mod peers;
mod plugins;
mod publish;
mod relay;
mod router;
mod rpc;
mod sandbox;
mod sdk;
mod stalls;
mod stream;
mod traffic;
mod wan;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use measure::Plan;

/// Load generators and in-process nodes allocate from here, as `aspen-node` does.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measures one thing beside its limit or peer.
#[derive(Parser)]
#[command(version, about)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Role>,
    /// What to measure; see `list`.
    name: Option<String>,
    /// Finish in about 30 s, with fewer and shorter rounds.
    #[arg(long)]
    quick: bool,
}

#[derive(Subcommand)]
enum Role {
    /// List what can be measured.
    List,
    /// One end of a two-process measurement; started by the measurement itself.
    #[command(hide = true)]
    Peer {
        /// Which end.
        role: String,
    },
}

/// A measurement: its name, what it shows, and how it is run.
struct Measurement {
    name: &'static str,
    about: &'static str,
    run: fn(&Plan) -> measure::Outcome,
}

const MEASUREMENTS: &[Measurement] = &[
    Measurement {
        name: "rpc-unary",
        about: "unary call, 32 bytes, one at a time, two nodes on one runtime; us, beside bare UDP",
        run: rpc::unary,
    },
    Measurement {
        name: "rpc-unary-2proc",
        about: "the same between two processes; us, beside bare UDP between two processes",
        run: rpc::unary_two_processes,
    },
    Measurement {
        name: "rpc-128",
        about: "calls per second with 128 in flight on one runtime, beside a batched UDP echo",
        run: rpc::in_flight,
    },
    Measurement {
        name: "rpc-tonic",
        about: "typed unary calls per second, 32 bytes, 64 in flight between two processes, beside tonic",
        run: calls::unary,
    },
    Measurement {
        name: "sdk-python-calls",
        about: "unary calls per second between two programs in Python, one at a time, beside grpcio",
        run: sdk::python_calls,
    },
    Measurement {
        name: "sdk-node-calls",
        about: "the same in Node.js, beside @grpc/grpc-js",
        run: sdk::node_calls,
    },
    Measurement {
        name: "sdk-python-publish",
        about: "events of 64 bytes per second from Python to a subscriber in Rust, beside the same from Rust",
        run: sdk::python_publish,
    },
    Measurement {
        name: "stream-tonic",
        about: "a server's stream of 1 KiB messages between two processes; MB/s, beside tonic",
        run: calls::streaming,
    },
    Measurement {
        name: "stream-bulk",
        about: "MB/s of one reliable stream of 1 MiB messages, beside bare UDP that seals and opens",
        run: stream::bulk,
    },
    Measurement {
        name: "stream-relayed",
        about: "the same through a relay; MB/s, beside a socket that only swaps addresses",
        run: stream::relayed,
    },
    Measurement {
        name: "relay-decide",
        about: "from a packet in memory to its next hop among 1,000 routes; ns",
        run: relay::decide,
    },
    Measurement {
        name: "mesh-control",
        about: "what a node takes to learn of another one, and for a heartbeat; ns, beside a signature",
        run: control::run,
    },
    Measurement {
        name: "announce-apply",
        about: "what a node takes to learn what another one offers now; ns, beside a signature",
        run: control::offers,
    },
    Measurement {
        name: "caps-filter",
        about: "whether one node can do what is asked; ns, beside a look into a hash set",
        run: caps::filter,
    },
    Measurement {
        name: "fold-query",
        about: "which of 10,000 nodes can do what is asked; us, beside a look at each of them",
        run: caps::find,
    },
    Measurement {
        name: "rpc-hop",
        about: "what a relay adds to a call; us, beside a socket that only swaps addresses",
        run: relay::rpc_hop,
    },
    Measurement {
        name: "reroute",
        about: "relay killed to next reply through another one; ms, beside what is allowed",
        run: relay::reroute,
    },
    Measurement {
        name: "publish-64b",
        about: "events of 64 bytes per second to one subscriber, beside bare UDP that seals and opens",
        run: publish::small,
    },
    Measurement {
        name: "publish-router",
        about: "events per second through a third process, beside zenoh and nats-server with TLS",
        run: router::run,
    },
    Measurement {
        name: "bus-ingest",
        about: "events of 64 bytes per second through a bus in memory, beside bare copies",
        run: bus::in_memory,
    },
    Measurement {
        name: "bus-jetstream",
        about: "events of 64 bytes per second into JetStream on disk, beside its own client",
        run: bus::jetstream,
    },
    Measurement {
        name: "log-append",
        about: "events of 64 bytes per second into a log, 64 together, not synced, beside bare writes",
        run: logs::append_buffered,
    },
    Measurement {
        name: "log-append-sync",
        about: "the same, one append at a time and synced, beside bare writes and syncs",
        run: logs::append_synced,
    },
    Measurement {
        name: "dns-query",
        about: "DNS queries for one name per second, 128 in flight, beside dnsmasq",
        run: dns::hot_name,
    },
    Measurement {
        name: "backup-first",
        about: "the first backup of 2 GB and its restore; s, beside restic",
        run: objects::backup::first,
    },
    Measurement {
        name: "backup-unchanged",
        about: "a backup of 100,000 objects after no change; s, beside the first one",
        run: objects::backup::unchanged,
    },
    Measurement {
        name: "s3-million",
        about: "one node with 1,000,000 S3 objects of 1 KiB: disk, CPU and memory at rest, and its start",
        run: objects::million::run,
    },
    Measurement {
        name: "s3-put-1k",
        about: "S3 objects of 1 KiB stored, 16 clients; MB/s, beside SeaweedFS",
        run: objects::put_tiny,
    },
    Measurement { name: "s3-put-64k", about: "the same with 64 KiB", run: objects::put_small },
    Measurement {
        name: "s3-get-64k",
        about: "S3 objects of 64 KiB read, 16 clients; MB/s, beside s3s-fs",
        run: objects::get_small,
    },
    Measurement {
        name: "s3-put-64m",
        about: "S3 objects of 64 MiB stored, 16 clients; MB/s, beside s3s-fs",
        run: objects::put_large,
    },
    Measurement {
        name: "s3-get-64m",
        about: "the same read, 16 clients; MB/s, beside s3s-fs",
        run: objects::get_large,
    },
    Measurement {
        name: "git-clone",
        about: "git clones this project from three nodes; clones/s, beside git http-backend",
        run: git::clone,
    },
    Measurement {
        name: "git-push",
        about: "git pushes one commit to three nodes; pushes/s, beside git http-backend",
        run: git::push,
    },
    Measurement {
        name: "plugin-call",
        about: "a plugin repeats 1 KiB of JSON inside a node; us, beside the module without a node",
        run: plugins::call,
    },
    Measurement {
        name: "plugin-instance",
        about: "a new instance of a plugin; us, beside a module without data",
        run: plugins::instance,
    },
    Measurement {
        name: "daemon-events",
        about: "events per second through one daemon of 8 bytes each, native beside a module",
        run: daemons::throughput,
    },
    Measurement {
        name: "daemon-migrate-4k",
        about: "the longest pause of a daemon that moves, with 4 KiB of state; ms, beside a copy of it",
        run: daemons::migrate_4k,
    },
    Measurement {
        name: "daemon-migrate-1m",
        about: "the same with 1 MiB",
        run: daemons::migrate_1m,
    },
    Measurement {
        name: "daemon-migrate-64m",
        about: "the same with 64 MiB",
        run: daemons::migrate_64m,
    },
    Measurement {
        name: "log-replicate",
        about: "events of 256 bytes per second that two of three processes have, beside JetStream",
        run: logs::replicate,
    },
    Measurement {
        name: "fold-apply",
        about: "events per second from a log on disk into a state, beside reading them alone",
        run: logs::fold,
    },
    Measurement {
        name: "stream-wan",
        about: "one stream over 100 Mbit/s, 50 ms and 1 % loss; MB/s, beside QUIC; needs root",
        run: wan::bulk,
    },
    Measurement {
        name: "bigstore",
        about: "bytes written to disk per byte of random sets among ten million keys",
        run: bigstore::run,
    },
    Measurement {
        name: "apply",
        about: "milliseconds that the largest entries of the log take to apply, beside 5 ms",
        run: apply::run,
    },
    Measurement {
        name: "kv-write-1",
        about: "durable writes per second of one client, three nodes, beside etcd and the disk",
        run: kv::write_1,
    },
    Measurement {
        name: "kv-write-64",
        about: "durable writes per second of 64 clients, three nodes, beside etcd",
        run: kv::write_64,
    },
    Measurement {
        name: "kv-write-shared",
        about: "durable writes per second of 64 tasks on one client, beside 64 clients",
        run: kv::write_shared,
    },
    Measurement {
        name: "kv-write-512",
        about: "durable writes per second of 512 clients, three nodes, beside etcd",
        run: kv::write_512,
    },
    Measurement {
        name: "kv-read-64",
        about: "linearizable reads per second of 64 clients, three nodes, beside etcd",
        run: kv::read_64,
    },
    Measurement {
        name: "watch-1000",
        about: "time from a write to its event at 1,000 watchers, p99 in ms, beside etcd",
        run: coordination::watch_1000,
    },
    Measurement {
        name: "lock",
        about: "locks acquired and released per second by one client, beside etcd",
        run: coordination::lock_1,
    },
    Measurement {
        name: "lock-32",
        about: "the same lock acquired and released by 32 clients, per second, beside etcd",
        run: coordination::lock_32,
    },
    Measurement {
        name: "queue-16",
        about: "items per second that 16 workers enqueue, dequeue and acknowledge, beside single writes",
        run: coordination::queue_16,
    },
    Measurement {
        name: "job-throughput",
        about: "empty jobs per second, 16 workers in Python, three nodes, beside Celery with Redis",
        run: jobs::throughput,
    },
    Measurement {
        name: "job-latency",
        about: "from the submit of a job to its start in Python; ms, beside Celery with Redis",
        run: jobs::latency,
    },
    Measurement {
        name: "job-failover",
        about: "leader killed to next started job; ms, with 100,000 waiting jobs beside 100",
        run: backlog::failover,
    },
    Measurement {
        name: "job-sandbox",
        about: "`job run -- true` in a sandbox; ms, beside a worker without one",
        run: sandbox::start,
    },
    Measurement {
        name: "etcd-write-64",
        about: "writes per second of 64 gRPC clients at the etcd door, beside etcd",
        run: kv::etcd_write_64,
    },
    Measurement {
        name: "etcd-read-64",
        about: "linearizable reads per second of 64 gRPC clients at the etcd door, beside etcd",
        run: kv::etcd_read_64,
    },
    Measurement {
        name: "kv-failover",
        about: "leader killed to next acknowledged write; ms, short beside default timeouts",
        run: kv::failover,
    },
    Measurement {
        name: "stalls",
        about: "longest silence of the leader while disks stall and reads are heavy; ms",
        run: stalls::run,
    },
    Measurement {
        name: "node-start",
        about: "start of an empty node to its first linearizable read; ms",
        run: kv::start,
    },
    Measurement {
        name: "node-idle",
        about: "CPU of an idle three-node cluster, beside etcd",
        run: kv::idle,
    },
];

fn main() -> ExitCode {
    if let Some(code) = net_wasm::run_compiler() {
        return code;
    }
    let arguments = Arguments::parse();
    match arguments.command {
        Some(Role::List) => {
            for m in MEASUREMENTS {
                println!("{:18} {}", m.name, m.about);
            }
            return ExitCode::SUCCESS;
        }
        Some(Role::Peer { role }) => {
            limits::run_peer(&role);
            return ExitCode::SUCCESS;
        }
        None => {}
    }
    let name = arguments.name.unwrap_or_default();
    let Some(m) = MEASUREMENTS.iter().find(|m| m.name == name) else {
        eprintln!("nothing is called {name:?}; `bench list` shows what can be measured");
        return ExitCode::from(2);
    };
    println!("{}: {}", m.name, m.about);
    let outcome = (m.run)(&Plan::new(arguments.quick));
    outcome.print(m.name);
    ExitCode::SUCCESS
}
