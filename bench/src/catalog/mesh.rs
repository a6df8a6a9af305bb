//! Measurements of the mesh, and of its packages for other languages.

use super::{Goal, Measurement, Run};
use crate::{bus, calls, caps, control, logs, nats, publish, relay, router, rpc, sdk, stream, wan};

pub(super) const CALLS: &[Measurement] = &[
    Measurement {
        name: "rpc-unary",
        about: "a call of 32 bytes, both nodes on one thread",
        goal: Goal::RatioAtMost(1.3),
        needs: &[],
        run: Run::Code(rpc::unary),
    },
    Measurement {
        name: "rpc-unary-2proc",
        about: "a call of 32 bytes between two processes",
        goal: Goal::RatioAtMost(1.3),
        needs: &[],
        run: Run::Code(rpc::unary_two_processes),
    },
    Measurement {
        name: "rpc-128",
        about: "128 calls in flight on one thread",
        goal: Goal::RatioAtLeast(0.3),
        needs: &[],
        run: Run::Code(rpc::in_flight),
    },
    Measurement {
        name: "rpc-tonic",
        about: "64 typed calls in flight between two processes",
        goal: Goal::RatioAtLeast(3.0),
        needs: &[],
        run: Run::Code(calls::unary),
    },
    Measurement {
        name: "rpc-hop",
        about: "the time that a relay adds to a call",
        goal: Goal::RatioAtMost(1.15),
        needs: &[],
        run: Run::Code(relay::rpc_hop),
    },
    Measurement {
        name: "stream-tonic",
        about: "a server's stream of 1 KiB messages",
        goal: Goal::Unset,
        needs: &[],
        run: Run::Code(calls::streaming),
    },
    Measurement {
        name: "stream-bulk",
        about: "one reliable stream of 1 MiB messages",
        goal: Goal::RatioAtLeast(0.8),
        needs: &[],
        run: Run::Code(stream::bulk),
    },
    Measurement {
        name: "stream-relayed",
        about: "a bulk stream through a relay",
        goal: Goal::RatioAtLeast(0.7),
        needs: &[],
        run: Run::Code(stream::relayed),
    },
    Measurement {
        name: "stream-wan",
        about: "a stream over 100 Mbit/s, 50 ms and 1 % loss",
        goal: Goal::RatioAtLeast(0.8),
        needs: &["root", "net-lab"],
        run: Run::Code(wan::bulk),
    },
];

pub(super) const EVENTS: &[Measurement] = &[
    Measurement {
        name: "publish-64b",
        about: "events of 64 bytes to one subscriber",
        goal: Goal::AtLeast(2_000_000.0),
        needs: &[],
        run: Run::Code(publish::small),
    },
    Measurement {
        name: "publish-router",
        about: "events of 64 bytes through a third process, encrypted",
        goal: Goal::RatioAtLeast(1.5),
        needs: &["nats", "zenoh"],
        run: Run::Code(router::run),
    },
    Measurement {
        name: "nats-events",
        about: "events of 128 bytes between NATS clients of two servers, with TLS",
        goal: Goal::RatioAtLeast(1.0),
        needs: &["node", "nats"],
        run: Run::Code(nats::events),
    },
    Measurement {
        name: "nats-requests",
        about: "requests of 128 bytes between NATS clients of two servers, 64 at a time",
        goal: Goal::RatioAtLeast(1.0),
        needs: &["node", "nats"],
        run: Run::Code(nats::requests),
    },
    Measurement {
        name: "nats-publish",
        about: "acknowledged publishes into a stream with three replicas, 256 at a time",
        goal: Goal::RatioAtLeast(2.0),
        needs: &["node", "nats"],
        run: Run::Code(nats::publishes),
    },
    Measurement {
        name: "bus-ingest",
        about: "events of 64 bytes through a bus in memory",
        goal: Goal::AtLeast(10_000_000.0),
        needs: &[],
        run: Run::Code(bus::in_memory),
    },
    Measurement {
        name: "bus-jetstream",
        about: "events of 64 bytes through the bus into JetStream",
        goal: Goal::RatioAtLeast(1.0),
        needs: &["nats"],
        run: Run::Code(bus::jetstream),
    },
    Measurement {
        name: "log-append",
        about: "batches of 64 small events into a log, synced later",
        goal: Goal::AtLeast(6_000_000.0),
        needs: &[],
        run: Run::Code(logs::append_buffered),
    },
    Measurement {
        name: "log-append-sync",
        about: "batches of 64 small events, each synced before its answer",
        goal: Goal::RatioAtLeast(0.7),
        needs: &[],
        run: Run::Code(logs::append_synced),
    },
    Measurement {
        name: "log-replicate",
        about: "events of 256 bytes into a log with three replicas",
        goal: Goal::RatioAtLeast(2.0),
        needs: &["nats"],
        run: Run::Code(logs::replicate),
    },
    Measurement {
        name: "log-consume",
        about: "4 consumers acknowledge events of 256 bytes, with three replicas",
        goal: Goal::RatioAtLeast(1.5),
        needs: &["nats"],
        run: Run::Code(logs::consumers::run),
    },
    Measurement {
        name: "fold-apply",
        about: "events from a log on disk into a state",
        goal: Goal::AtLeast(2_000_000.0),
        needs: &[],
        run: Run::Code(logs::fold),
    },
];

pub(super) const DISCOVERY: &[Measurement] = &[
    Measurement {
        name: "relay-decide",
        about: "a packet's next hop among 1,000 routes",
        goal: Goal::AtMost(60.0),
        needs: &[],
        run: Run::Code(relay::decide),
    },
    Measurement {
        name: "reroute",
        about: "from a killed relay to the next reply",
        goal: Goal::AtMost(2_000.0),
        needs: &[],
        run: Run::Code(relay::reroute),
    },
    Measurement {
        name: "mesh-control",
        about: "a node learns of a new node",
        goal: Goal::Unset,
        needs: &[],
        run: Run::Code(control::run),
    },
    Measurement {
        name: "announce-apply",
        about: "a node learns what another node offers",
        goal: Goal::RatioAtMost(1.2),
        needs: &[],
        run: Run::Code(control::offers),
    },
    Measurement {
        name: "caps-filter",
        about: "whether one node has a GPU",
        goal: Goal::AtMost(25.0),
        needs: &[],
        run: Run::Code(caps::filter),
    },
    Measurement {
        name: "fold-query",
        about: "which of 10,000 nodes have a tag",
        goal: Goal::AtMost(20.0),
        needs: &[],
        run: Run::Code(caps::find),
    },
];

pub(super) const SDKS: &[Measurement] = &[
    Measurement {
        name: "sdk-python-calls",
        about: "one call at a time between programs in Python",
        goal: Goal::RatioAtLeast(3.0),
        needs: &["python"],
        run: Run::Code(sdk::python_calls),
    },
    Measurement {
        name: "sdk-node-calls",
        about: "one call at a time between programs in Node.js",
        goal: Goal::RatioAtLeast(3.0),
        needs: &["typescript"],
        run: Run::Code(sdk::node_calls),
    },
    Measurement {
        name: "sdk-python-publish",
        about: "batches of small events from Python to Rust",
        goal: Goal::AtLeast(5_000_000.0),
        needs: &["python"],
        run: Run::Code(sdk::python_publish),
    },
];
