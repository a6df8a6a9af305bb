//! Read-write locks: sharing, order of arrival, tokens, and changes between reading and writing.

use aspen_api::KeyValueStore;
use aspen_api::kv::{Transact, WriteOperation};
use aspen_coordination::lock::Held;
use aspen_coordination::rwlock::{
    RwLockDowngrade, RwLockHolders, RwLockRead, RwLockRelease, RwLockResult, RwLockStatus,
    RwLockWrite, fence,
};

use crate::node::{Node, name};

fn read(holder: &str, timeout_ms: u64) -> RwLockRead {
    RwLockRead { name: name("catalog"), holder: holder.into(), ttl_ms: 1_000, timeout_ms }
}

fn write(holder: &str, timeout_ms: u64) -> RwLockWrite {
    RwLockWrite { name: name("catalog"), holder: holder.into(), ttl_ms: 1_000, timeout_ms }
}

fn release(held: &Held) -> RwLockRelease {
    let holder = held.holder.clone();
    let fencing_token = held.fencing_token;
    RwLockRelease { name: name("catalog"), holder, fencing_token }
}

fn held(result: RwLockResult) -> Held {
    assert!(result.is_success, "{result:?}");
    result.held.unwrap()
}

#[tokio::test(start_paused = true)]
async fn readers_share_a_token_and_a_waiting_writer_holds_back_later_ones() {
    let node = Node::start();
    let first = held(node.ask(read("a", 0)).await.unwrap());
    let second = held(node.ask(read("b", 0)).await.unwrap());
    assert_eq!(first.fencing_token, second.fencing_token);
    let refused = node.ask(write("w", 0)).await.unwrap();
    assert_eq!((refused.is_success, refused.is_write), (false, false));
    let asking = node.clone();
    let late = node.clone();
    let writer = tokio::spawn(async move { asking.ask(write("w", 60_000)).await });
    tokio::task::yield_now().await;
    let late = tokio::spawn(async move { late.ask(read("c", 60_000)).await });
    tokio::task::yield_now().await;
    assert!(!node.ask(read("d", 0)).await.unwrap().is_success, "it would overtake the writer");
    assert!(node.ask(read("a", 0)).await.unwrap().is_success, "a renewal does not wait");
    node.ask(release(&first)).await.unwrap();
    assert!(!writer.is_finished());
    node.ask(release(&second)).await.unwrap();
    let writer = held(writer.await.unwrap().unwrap());
    assert!(writer.fencing_token > first.fencing_token);
    assert!(!late.is_finished());
    node.ask(release(&writer)).await.unwrap();
    assert!(held(late.await.unwrap().unwrap()).fencing_token > writer.fencing_token);
}

#[tokio::test(start_paused = true)]
async fn a_writer_becomes_a_reader_with_the_same_token() {
    let node = Node::start();
    let writer = held(node.ask(write("w", 0)).await.unwrap());
    assert!(!node.ask(read("w", 60_000)).await.unwrap().is_success, "it would wait for itself");
    let holder = writer.holder.clone();
    let fencing_token = writer.fencing_token;
    let downgrade = RwLockDowngrade { name: name("catalog"), holder, fencing_token, ttl_ms: 1_000 };
    assert_eq!(held(node.ask(downgrade).await.unwrap()), writer);
    let reader = held(node.ask(read("r", 0)).await.unwrap());
    assert_eq!(reader.fencing_token, writer.fencing_token);
    let status = node.ask(RwLockStatus { name: name("catalog") }).await.unwrap();
    assert_eq!(status, RwLockHolders { is_write: false, holders: vec![writer.clone(), reader] });
    assert!(!node.ask(write("w", 0)).await.unwrap().is_success, "it is not the only reader");
    node.pass(1_000).await;
    let status = node.ask(RwLockStatus { name: name("catalog") }).await.unwrap();
    assert_eq!(status, RwLockHolders { is_write: false, holders: vec![] });
    held(node.ask(read("w", 0)).await.unwrap());
    let writes = held(node.ask(write("w", 0)).await.unwrap());
    assert!(writes.fencing_token > writer.fencing_token, "the only reader becomes the writer");
}

#[tokio::test(start_paused = true)]
async fn a_readers_fence_holds_until_a_writer_comes() {
    let node = Node::start();
    let works = async |held: &Held| {
        let set = WriteOperation::set(name("app"), "v").into();
        let compares = vec![fence(held, &name("catalog")).unwrap()];
        let guarded = Transact { compares, then: vec![set], otherwise: vec![] };
        node.store.transact(guarded).await.unwrap().is_success()
    };
    let first = held(node.ask(read("a", 0)).await.unwrap());
    let second = held(node.ask(read("b", 0)).await.unwrap());
    node.ask(release(&first)).await.unwrap();
    assert!(works(&first).await && works(&second).await);
    node.ask(release(&second)).await.unwrap();
    let writer = held(node.ask(write("w", 0)).await.unwrap());
    assert!(!works(&second).await && works(&writer).await);
}
