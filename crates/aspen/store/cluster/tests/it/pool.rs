//! Requests from the mesh finish while the pool, which runs the requests of listeners, runs nothing.

use std::time::Duration;

use aspen_api::kv::{Consistency, Lifetime, ReadKey, ScanKeys};
use aspen_api::lease::{LeaseGrant, LeaseKeepalive};
use aspen_api::service::{Origin, Services};
use aspen_api::{KeyRange, LeaseId, Request};
use aspen_cluster::limits::MAX_READS_APART;
use aspen_coordination::lock::LockAcquire;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, MaybeDone, join_all, maybe_done};
use tokio::runtime::Builder;
use tokio::task::{spawn_blocking, unconstrained};

use crate::client::{key, set};
use crate::sim::coordination::server;
use crate::udp::start;

const LEASE: LeaseId = LeaseId(7);
/// Time after which a request counts as stuck.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

type Call = MaybeDone<BoxFuture<'static, ()>>;

fn call<R: Request>(services: &Services, request: R) -> Call {
    let services = services.clone();
    maybe_done(async move { drop(services.call(None, request).await.expect(R::NAME)) }.boxed())
}

/// One request for each thing that callers share: rounds of reads, permits of scans, slots of writes, batches
/// of keepalives and the task of a lock.
fn calls(services: &Services) -> [Call; 5] {
    let consistency = Consistency::Linearizable;
    let name = key("lock");
    let holder = "a".to_owned();
    let lock = LockAcquire { name, holder, note: String::new(), ttl_ms: 60_000, timeout_ms: 0 };
    [
        call(services, ReadKey { key: key("a"), consistency, revision: None }),
        call(services, ScanKeys::newest(KeyRange::ALL)),
        call(services, set(key("a"), "1".into(), Lifetime::Forever {})),
        call(services, LeaseKeepalive { lease_id: LEASE }),
        call(services, lock),
    ]
}

#[tokio::test]
async fn requests_from_the_mesh_finish_wherever_the_requests_of_listeners_stand_still() {
    let running = start(1).await;
    running.node.init().await.unwrap();
    let services = server(&running.node).services(Origin::Process);
    services.call(None, LeaseGrant { lease_id: Some(LEASE), ttl_seconds: 3_600 }).await.unwrap();
    // No thread runs this pool, as if all its threads were busy. Only the test moves its requests on.
    let pool = Builder::new_current_thread().enable_time().build().unwrap();
    let mut of_listeners: Vec<_> =
        (0..2 * MAX_READS_APART).flat_map(|_| calls(&services)).collect();
    for _ in 0..4 {
        {
            let _pool = pool.enter();
            for call in &mut of_listeners {
                unconstrained(call).now_or_never();
            }
        }
        let of_mesh = tokio::time::timeout(WAIT_TIMEOUT, join_all(calls(&services)));
        of_mesh.await.expect("a request from the mesh waits for the pool");
    }
    spawn_blocking(move || drop(pool.block_on(join_all(of_listeners)))).await.unwrap();
    running.node.shutdown().await;
    running.mesh.shutdown().await;
}
