//! Elections: terms, what leaders tell, and who waits for the next one.

use aspen_api::KeyValueStore;
use aspen_api::kv::{Transact, WriteOperation};
use aspen_coordination::election::{
    ElectionCampaign, ElectionLeader, ElectionObserve, ElectionProclaim, ElectionRenew,
    ElectionResign, fence,
};
use aspen_coordination::lock::{Held, LockResult, LockStatus};

use crate::node::{Node, name};

fn campaign(candidate: &str, timeout_ms: u64) -> ElectionCampaign {
    let name = name("primary");
    let note = format!("{candidate}:5432");
    ElectionCampaign { name, candidate: candidate.into(), note, ttl_ms: 1_000, timeout_ms }
}

fn observe(known_token: u64) -> ElectionObserve {
    ElectionObserve { name: name("primary"), known_token, timeout_ms: 60_000 }
}

fn leader(result: LockResult) -> Held {
    assert!(result.is_success, "{result:?}");
    result.held.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_leader_tells_where_it_is_until_it_resigns() {
    let node = Node::start();
    let watching = node.clone();
    let seen = tokio::spawn(async move { watching.ask(observe(0)).await });
    tokio::task::yield_now().await;
    let first = leader(node.ask(campaign("a", 0)).await.unwrap());
    assert_eq!(leader(seen.await.unwrap().unwrap()), first);
    assert!(!node.ask(campaign("b", 0)).await.unwrap().is_success);
    let token = first.fencing_token;
    let note = "a:5433".to_owned();
    let proclaim = ElectionProclaim { name: name("primary"), fencing_token: token, note };
    assert_eq!(leader(node.ask(proclaim.clone()).await.unwrap()).note, "a:5433");
    let renew = ElectionRenew { name: name("primary"), fencing_token: token, ttl_ms: 1_000 };
    assert_eq!(leader(node.ask(renew).await.unwrap()).note, "a:5433", "a renewal keeps it");
    let told = node.ask(ElectionLeader { name: name("primary") }).await.unwrap();
    assert_eq!(told.held.unwrap().note, "a:5433");
    let lock = node.ask(LockStatus { name: name("primary") }).await.unwrap();
    assert_eq!(lock.held, None, "locks have names of their own");

    let watching = node.clone();
    let asking = node.clone();
    let seen = tokio::spawn(async move { watching.ask(observe(token)).await });
    let next = tokio::spawn(async move { asking.ask(campaign("b", 60_000)).await });
    tokio::task::yield_now().await;
    assert!(!seen.is_finished() && !next.is_finished());
    let resign = ElectionResign { name: name("primary"), fencing_token: token };
    assert!(node.ask(resign).await.unwrap().is_success);
    let next = leader(next.await.unwrap().unwrap());
    assert!(next.fencing_token > token);
    assert_eq!(leader(seen.await.unwrap().unwrap()), next);
    assert!(!node.ask(proclaim).await.unwrap().is_success, "it does not lead any more");
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_term_is_over_writes_nothing() {
    let node = Node::start();
    let works = async |held: &Held| {
        let set = WriteOperation::set(name("app"), "v").into();
        let compares = vec![fence(held, &name("primary")).unwrap()];
        let guarded = Transact { compares, then: vec![set], otherwise: vec![] };
        node.store.transact(guarded).await.unwrap().is_success()
    };
    let first = leader(node.ask(campaign("a", 0)).await.unwrap());
    assert!(works(&first).await);
    let (next, ()) = tokio::join!(node.ask(campaign("b", 60_000)), node.pass(1_000));
    let next = leader(next.unwrap());
    assert!(!works(&first).await && works(&next).await);
}
