//! Measurements of the store, and of the services and programs on it.

use super::{Goal, Measurement, Run};
use crate::{
    apply, backlog, bigstore, coordination, cores, daemons, dns, jobs, kv, plugins, sandbox,
    secrets, stalls,
};

pub(super) const STORE: &[Measurement] = &[
    Measurement {
        name: "kv-write-1",
        about: "durable writes of one client",
        goal: Goal::RatioAtLeast(2.0),
        needs: &["node", "etcd"],
        run: Run::Code(kv::write_1),
    },
    Measurement {
        name: "kv-write-64",
        about: "durable writes of 64 clients",
        goal: Goal::RatioAtLeast(4.0),
        needs: &["node", "etcd"],
        run: Run::Code(kv::write_64),
    },
    Measurement {
        name: "kv-write-512",
        about: "durable writes of 512 clients",
        goal: Goal::RatioAtLeast(2.2),
        needs: &["node", "etcd"],
        run: Run::Code(kv::write_512),
    },
    Measurement {
        name: "kv-write-shared",
        about: "durable writes of 64 tasks on one client",
        goal: Goal::Unset,
        needs: &["node"],
        run: Run::Code(kv::write_shared),
    },
    Measurement {
        name: "kv-read-64",
        about: "linearizable reads of 64 clients",
        goal: Goal::RatioAtLeast(7.0),
        needs: &["node", "etcd"],
        run: Run::Code(kv::read_64),
    },
    Measurement {
        name: "kv-failover",
        about: "from a killed leader to the next write, with short timeouts",
        goal: Goal::AtMost(300.0),
        needs: &["node"],
        run: Run::Code(kv::failover),
    },
    Measurement {
        name: "node-start",
        about: "from the start of an empty node to its first read",
        goal: Goal::AtMost(300.0),
        needs: &["node"],
        run: Run::Code(kv::start),
    },
    Measurement {
        name: "node-idle",
        about: "CPU of an idle cluster",
        goal: Goal::AtMost(1.0),
        needs: &["node", "etcd"],
        run: Run::Code(kv::idle),
    },
    Measurement {
        name: "apply",
        about: "the slowest of the largest log entries",
        goal: Goal::AtMost(5.0),
        needs: &["node"],
        run: Run::Code(apply::run),
    },
    Measurement {
        name: "bigstore",
        about: "disk writes for random sets in a large store",
        goal: Goal::AtMost(8.0),
        needs: &["node"],
        run: Run::Code(bigstore::run),
    },
    Measurement {
        name: "stalls",
        about: "the leader's longest silence under stalled disks and heavy reads",
        goal: Goal::AtMost(350.0),
        needs: &["node"],
        run: Run::Code(stalls::run),
    },
];

pub(super) const COORDINATION: &[Measurement] = &[
    Measurement {
        name: "watch-1000",
        about: "from a write to its event at 1,000 equal watches of four clients, p99",
        goal: Goal::RatioAtMost(0.5),
        needs: &["node", "etcd"],
        run: Run::Code(coordination::watch_1000),
    },
    Measurement {
        name: "watch-1000-apart",
        about: "the same, with watches that cannot share requests",
        goal: Goal::RatioAtMost(0.5),
        needs: &["node", "etcd"],
        run: Run::Code(coordination::watch_1000_apart),
    },
    Measurement {
        name: "lock",
        about: "one client acquires and releases a lock",
        goal: Goal::RatioAtLeast(2.0),
        needs: &["node", "etcd"],
        run: Run::Code(coordination::lock_1),
    },
    Measurement {
        name: "lock-32",
        about: "32 clients want the same lock",
        goal: Goal::RatioAtLeast(3.0),
        needs: &["node", "etcd"],
        run: Run::Code(coordination::lock_32),
    },
    Measurement {
        name: "queue-16",
        about: "16 workers enqueue, dequeue and acknowledge items",
        goal: Goal::AtLeast(5_000.0),
        needs: &["node"],
        run: Run::Code(coordination::queue_16),
    },
];

pub(super) const APIS: &[Measurement] = &[
    Measurement {
        name: "etcd-write-64",
        about: "writes of 64 etcd clients",
        goal: Goal::RatioAtLeast(1.4),
        needs: &["node", "etcd"],
        run: Run::Code(kv::etcd_write_64),
    },
    Measurement {
        name: "etcd-read-64",
        about: "linearizable reads of 64 etcd clients",
        goal: Goal::RatioAtLeast(2.0),
        needs: &["node", "etcd"],
        run: Run::Code(kv::etcd_read_64),
    },
    Measurement {
        name: "secret-read-64",
        about: "reads of a secret over 64 HTTP connections",
        goal: Goal::RatioAtLeast(3.0),
        needs: &["node", "wrk", "openbao"],
        run: Run::Code(secrets::read_64),
    },
    Measurement {
        name: "dns-query",
        about: "DNS queries for one name, 128 in flight",
        goal: Goal::RatioAtLeast(0.5),
        needs: &["node", "dnsmasq"],
        run: Run::Code(dns::hot_name),
    },
    Measurement {
        name: "cores-s3",
        about: "CPU of one node while 16 clients store and read objects of 1 MiB",
        goal: Goal::AtLeast(2.0),
        needs: &["node"],
        run: Run::Code(cores::s3),
    },
    Measurement {
        name: "calls-under-s3",
        about: "a small call during that S3 load, p99",
        goal: Goal::Unset,
        needs: &[],
        run: Run::With("cores-s3"),
    },
    Measurement {
        name: "cores-https",
        about: "CPU of one node while 64 HTTPS connections read a secret",
        goal: Goal::AtLeast(2.0),
        needs: &["node", "wrk"],
        run: Run::Code(cores::https),
    },
    Measurement {
        name: "calls-under-https",
        about: "a small call during that HTTPS load, p99",
        goal: Goal::Unset,
        needs: &[],
        run: Run::With("cores-https"),
    },
];

pub(super) const COMPUTE: &[Measurement] = &[
    Measurement {
        name: "job-throughput",
        about: "empty jobs, 16 workers in Python",
        goal: Goal::RatioAtLeast(1.0),
        needs: &["node", "python", "redis"],
        run: Run::Code(jobs::throughput),
    },
    Measurement {
        name: "job-latency",
        about: "from the submit of a job to its start",
        goal: Goal::AtMost(10.0),
        needs: &["node", "python", "redis"],
        run: Run::Code(jobs::latency),
    },
    Measurement {
        name: "job-failover",
        about: "from a killed leader to the next start, with 100,000 waiting jobs",
        goal: Goal::Unset,
        needs: &["node"],
        run: Run::Code(backlog::failover),
    },
    Measurement {
        name: "job-sandbox",
        about: "`job run -- true` in a sandbox",
        goal: Goal::AddsAtMost(30.0),
        needs: &["node", "bubblewrap"],
        run: Run::Code(sandbox::start),
    },
    Measurement {
        name: "plugin-call",
        about: "a plugin repeats 1 KiB of JSON inside a node",
        goal: Goal::AtMost(15.0),
        needs: &["plugin"],
        run: Run::Code(plugins::call),
    },
    Measurement {
        name: "plugin-instance",
        about: "a new instance of a plugin",
        goal: Goal::AtMost(10.0),
        needs: &["plugin"],
        run: Run::Code(plugins::instance),
    },
    Measurement {
        name: "daemon-events",
        about: "events of 8 bytes through a daemon in Rust",
        goal: Goal::AtLeast(1_000_000.0),
        needs: &[],
        run: Run::Code(daemons::throughput),
    },
    Measurement {
        name: "daemon-migrate-4k",
        about: "the pause of a daemon that moves with 4 KiB of state",
        goal: Goal::AtMost(4.0),
        needs: &[],
        run: Run::Code(daemons::migrate_4k),
    },
    Measurement {
        name: "daemon-migrate-1m",
        about: "the pause with 1 MiB of state",
        goal: Goal::AtMost(7.3),
        needs: &[],
        run: Run::Code(daemons::migrate_1m),
    },
    Measurement {
        name: "daemon-migrate-64m",
        about: "the pause with 64 MiB of state",
        goal: Goal::AtMost(255.0),
        needs: &[],
        run: Run::Code(daemons::migrate_64m),
    },
];
