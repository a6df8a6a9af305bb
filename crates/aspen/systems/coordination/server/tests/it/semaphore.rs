//! Semaphores: capacity, order of arrival, renewals and crashed holders.

use aspen_api::ErrorCode;
use aspen_coordination::semaphore::{
    SemaphoreAcquire, SemaphoreRelease, SemaphoreResult, SemaphoreStatus,
};

use crate::node::{Node, name};

fn acquire(holder: &str, permits: u64, timeout_ms: u64) -> SemaphoreAcquire {
    let name = name("builds");
    let holder = holder.into();
    let ttl_ms = 1_000;
    SemaphoreAcquire { name, holder, permits, capacity: 3, ttl_ms, timeout_ms }
}

fn release(holder: &str, permits: u64) -> SemaphoreRelease {
    SemaphoreRelease { name: name("builds"), holder: holder.into(), permits }
}

#[tokio::test(start_paused = true)]
async fn permits_are_counted_by_holder() {
    let node = Node::start();
    assert_eq!(node.ask(acquire("a", 2, 0)).await.unwrap().available, 1);
    assert_eq!(node.ask(acquire("a", 2, 0)).await.unwrap().available, 1, "a renewal takes none");
    let refused = node.ask(acquire("b", 2, 0)).await.unwrap();
    let expected =
        SemaphoreResult { is_success: false, capacity: 3, available: 1, retry_after_ms: 1_000 };
    assert_eq!(refused, expected);
    assert_eq!(node.ask(acquire("a", 3, 0)).await.unwrap().available, 0, "it has more now");
    assert_eq!(node.ask(release("a", 1)).await.unwrap().available, 1);
    assert!(node.ask(release("a", 0)).await.unwrap().is_success, "it releases the rest");
    assert!(!node.ask(release("a", 0)).await.unwrap().is_success);
    let status = node.ask(SemaphoreStatus { name: name("builds") }).await.unwrap();
    assert_eq!((status.capacity, status.holders.len()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn the_capacity_changes_when_no_permits_are_held() {
    let node = Node::start();
    node.ask(acquire("a", 1, 0)).await.unwrap();
    let other = |holder: &str| SemaphoreAcquire { capacity: 5, ..acquire(holder, 4, 0) };
    let refused = node.ask(other("b")).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::Conflict, "{refused}");
    let too_many = node.ask(acquire("b", 4, 0)).await.unwrap_err();
    assert_eq!(too_many.code, ErrorCode::InvalidRequest, "{too_many}");
    node.ask(release("a", 0)).await.unwrap();
    assert_eq!(node.ask(other("b")).await.unwrap().available, 1);
}

#[tokio::test(start_paused = true)]
async fn small_requests_do_not_overtake_large_ones() {
    let node = Node::start();
    node.ask(acquire("a", 2, 0)).await.unwrap();
    let asking = node.clone();
    let large = tokio::spawn(async move { asking.ask(acquire("large", 3, 60_000)).await });
    tokio::task::yield_now().await;
    assert!(!node.ask(acquire("small", 1, 0)).await.unwrap().is_success);
    node.ask(release("a", 0)).await.unwrap();
    assert!(large.await.unwrap().unwrap().is_success);
}

#[tokio::test(start_paused = true)]
async fn permits_of_crashed_holders_come_back() {
    let node = Node::start();
    for holder in ["a", "b", "c"] {
        assert!(node.ask(acquire(holder, 1, 0)).await.unwrap().is_success);
    }
    let waiting = node.ask(acquire("d", 3, 60_000));
    let (granted, ()) = tokio::join!(waiting, node.pass(1_000));
    assert_eq!(granted.unwrap().available, 0);
}
