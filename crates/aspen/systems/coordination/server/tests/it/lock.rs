//! Locks: exclusion, order of arrival, tokens and repeated requests.

use aspen_api::KeyValueStore;
use aspen_api::kv::{Transact, WriteOperation};
use aspen_coordination::lock::{Held, LockAcquire, LockRelease, LockRenew, LockResult, LockStatus};

use crate::node::{Node, name};

fn acquire(holder: &str, timeout_ms: u64) -> LockAcquire {
    let holder = holder.to_owned();
    let note = String::new();
    LockAcquire { name: name("deploy"), holder, note, ttl_ms: 1_000, timeout_ms }
}

fn release(held: &Held) -> LockRelease {
    LockRelease { name: name("deploy"), fencing_token: held.fencing_token }
}

fn held(result: LockResult) -> Held {
    assert!(result.is_success, "{result:?}");
    result.held.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_lock_has_one_holder_and_tokens_grow() {
    let node = Node::start();
    let first = held(node.ask(acquire("a", 0)).await.unwrap());
    let refused = node.ask(acquire("b", 0)).await.unwrap();
    assert_eq!((refused.is_success, refused.held.as_ref()), (false, Some(&first)));
    assert_eq!(held(node.ask(acquire("a", 0)).await.unwrap()), first, "a renewal keeps the token");
    let released = node.ask(release(&first)).await.unwrap();
    assert_eq!(released, LockResult { is_success: true, held: None });
    assert!(!node.ask(release(&first)).await.unwrap().is_success, "it is released once");
    let second = held(node.ask(acquire("b", 0)).await.unwrap());
    assert!(second.fencing_token > first.fencing_token);
    assert!(!node.ask(release(&first)).await.unwrap().is_success, "the token is an old one");
    let status = node.ask(LockStatus { name: name("deploy") }).await.unwrap();
    assert_eq!(status.held, Some(second));
}

#[tokio::test(start_paused = true)]
async fn those_who_wait_get_the_lock_in_order_of_arrival() {
    let node = Node::start();
    let mut holder = held(node.ask(acquire("0", 0)).await.unwrap());
    let mut waiting = Vec::new();
    for n in 1..=5 {
        let node = node.clone();
        waiting.push(tokio::spawn(async move { node.ask(acquire(&n.to_string(), 60_000)).await }));
        tokio::task::yield_now().await;
    }
    // One that gives up leaves no trace.
    waiting.remove(1).abort();
    for (next, name) in waiting.into_iter().zip(["1", "3", "4", "5"]) {
        node.ask(release(&holder)).await.unwrap();
        let now = held(next.await.unwrap().unwrap());
        assert_eq!(now.holder, name);
        assert!(now.fencing_token > holder.fencing_token);
        holder = now;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lock_ends_with_its_time_unless_it_is_renewed() {
    let node = Node::start();
    let first = held(node.ask(acquire("a", 0)).await.unwrap());
    node.pass(900).await;
    let renew = |held: &Held| LockRenew {
        name: name("deploy"),
        fencing_token: held.fencing_token,
        ttl_ms: 1_000,
    };
    assert!(node.ask(renew(&first)).await.unwrap().is_success);
    let waiter = node.clone();
    let waiter = tokio::spawn(async move { waiter.ask(acquire("b", 60_000)).await });
    node.pass(900).await;
    assert!(!waiter.is_finished());
    node.pass(600).await;
    let second = held(waiter.await.unwrap().unwrap());
    assert_eq!(second.holder, "b");
    assert!(!node.ask(renew(&first)).await.unwrap().is_success);
    let late = node.ask(acquire("c", 300));
    let (late, ()) = tokio::join!(late, node.pass(800));
    assert_eq!(late.unwrap(), LockResult { is_success: false, held: Some(second) });
}

#[tokio::test(start_paused = true)]
async fn a_fence_holds_as_long_as_the_grant() {
    let node = Node::start();
    let write = async |held: &Held| {
        let set = WriteOperation::set(name("app"), "v").into();
        let compares = vec![held.fence(&name("deploy")).unwrap()];
        let guarded = Transact { compares, then: vec![set], otherwise: vec![] };
        node.store.transact(guarded).await.unwrap().is_success()
    };
    let first = held(node.ask(acquire("a", 0)).await.unwrap());
    assert!(write(&first).await);
    node.ask(acquire("a", 0)).await.unwrap();
    assert!(write(&first).await, "a renewal is the same grant");
    node.ask(release(&first)).await.unwrap();
    assert!(!write(&first).await);
    let second = held(node.ask(acquire("b", 0)).await.unwrap());
    assert!((write(&first).await, write(&second).await) == (false, true));
    node.pass(1_100).await;
    assert!(!write(&second).await, "its time is over");
}

#[tokio::test(start_paused = true)]
async fn a_repeated_request_gets_its_first_answer_from_the_next_leader_too() {
    let node = Node::start();
    let first = held(node.ask_once(acquire("a", 0), 7).await.unwrap());
    let release = release(&first);
    let released = node.ask_once(release.clone(), 8).await.unwrap();
    assert!(released.is_success);
    assert_eq!(node.ask_once(release.clone(), 8).await.unwrap(), released);
    let next = node.successor();
    assert_eq!(next.ask_once(release, 8).await.unwrap(), released);
    assert!(node.ask(acquire("b", 0)).await.is_err(), "it does not lead any more");
}
