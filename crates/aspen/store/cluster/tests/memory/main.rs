//! What a write costs three members: syncs, messages and allocations.
//!
//! The cluster runs on one thread with a virtual clock, so the counts repeat. If a change lowers a count, lower
//! its limit too.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::print_stdout, reason = "it shows the counts")]

mod counted;
#[path = "../it/mesh.rs"]
#[allow(dead_code, reason = "the other test binary uses the rest")]
mod mesh;

/// The part of `../it/client.rs` that `mesh` needs. That file has tests, which would allocate meanwhile.
mod client {
    use aspen_cluster::limits::DEFAULT_MAX_CLIENTS;
    use aspen_cluster::{ClusterNode, RequestServer, core_services};
    use bytes::Bytes;
    use net_types::EntityId;

    pub(crate) fn server(node: &ClusterNode) -> RequestServer {
        let services = core_services(node, node.state(), &prometheus::Registry::new(), Vec::new());
        RequestServer::new(node.clone(), services.unwrap(), DEFAULT_MAX_CLIENTS)
    }

    pub(crate) async fn answer(node: &ClusterNode, from: EntityId, body: Bytes) -> Bytes {
        server(node).handle(from, body).await
    }
}

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use aspen_api::kv::{Transact, TransactResult, WriteOperation};
use aspen_api::{ClientId, RequestFrame, RequestId, Response, Revision};
use aspen_cluster::disk::{Disk, MemoryDisk};
use aspen_cluster::{ClusterNode, RequestServer};
use futures_util::future::join_all;

use crate::counted::Counted;
use crate::mesh::{TestCluster, config, entity};

#[global_allocator]
static ALLOCATOR: dhat::Alloc = dhat::Alloc;

const ROUNDS: u64 = 32;

/// The cost of one write, for all members together.
#[derive(Debug)]
struct Cost {
    syncs: f64,
    /// Calls between members. Each is a request and a reply.
    calls: f64,
    allocations: f64,
}

struct Measured {
    cluster: TestCluster,
    leader: RequestServer,
    syncs: Arc<AtomicU64>,
    calls: Arc<AtomicU64>,
    writes: AtomicU64,
}

impl Measured {
    async fn start() -> Self {
        let mut cluster = TestCluster::unformed(0).await;
        let syncs = Arc::<AtomicU64>::default();
        let calls = Arc::<AtomicU64>::default();
        for n in 1..=3 {
            let disk = Counted::<dyn Disk>(Arc::new(MemoryDisk::new()), syncs.clone());
            let transport = Arc::new(Counted(cluster.mesh.end(n), calls.clone()));
            let node = ClusterNode::start(config(n, Arc::new(disk)), transport);
            let node = node.await.unwrap();
            cluster.mesh.attach(n, &node);
            cluster.nodes.insert(n, node);
        }
        let cluster = cluster.form().await;
        // The new cluster's own writes end. The clock is virtual, so this takes no time.
        tokio::time::sleep(Duration::from_secs(5)).await;
        let leader = client::server(&cluster.nodes[&cluster.leader().await]);
        Self { cluster, leader, syncs, calls, writes: AtomicU64::new(0) }
    }

    /// Sets a key as a client does, with a request id.
    async fn write(&self) {
        let counter = self.writes.fetch_add(1, Relaxed) + 1;
        let id = RequestId { client: ClientId([1; 16]), counter, since: Revision(1) };
        let set = Transact::always([WriteOperation::set("key".parse().unwrap(), "value")]);
        let answer = self.leader.handle(entity(99), RequestFrame::of(&set, id, None)).await;
        assert!(Response::<TransactResult>::decode(answer).unwrap().result.unwrap().is_success());
    }

    /// The cost of a write if so many writers each start the next write once all have their replies.
    async fn cost(&self, writers: u64) -> Cost {
        let round = || join_all((0..writers).map(|_| self.write()));
        round().await;
        self.cluster.settle().await;
        let syncs_before = self.syncs.load(Relaxed);
        let calls_before = self.calls.load(Relaxed);
        let profiler = dhat::Profiler::builder().testing().trim_backtraces(Some(4)).build();
        for _ in 0..ROUNDS {
            round().await;
        }
        self.cluster.settle().await;
        let allocations = dhat::HeapStats::get().total_blocks;
        drop(profiler);
        let per_write = |count: u64| count as f64 / (ROUNDS * writers) as f64;
        Cost {
            syncs: per_write(self.syncs.load(Relaxed) - syncs_before),
            calls: per_write(self.calls.load(Relaxed) - calls_before),
            allocations: per_write(allocations),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_costs_each_member_one_sync_and_concurrent_writes_share_it() {
    let measured = Measured::start().await;
    for (writers, limit) in [
        (1, Cost { syncs: 3.0, calls: 3.25, allocations: 220.0 }),
        (16, Cost { syncs: 0.42, calls: 0.42, allocations: 62.0 }),
    ] {
        let cost = measured.cost(writers).await;
        println!("{writers} writers: {cost:?}");
        assert!(cost.syncs <= limit.syncs, "{writers} writers: {cost:?}");
        assert!(cost.calls <= limit.calls, "{writers} writers: {cost:?}");
        assert!(cost.allocations <= limit.allocations, "{writers} writers: {cost:?}");
    }
}
