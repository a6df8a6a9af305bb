//! Leaders that come back with what they remember, and former leaders that do not know it yet.

use aspen_api::{KeyValueStore, Revision};
use aspen_coordination::lock::{LockAcquire, LockRelease, LockResult, LockStatus};
use aspen_coordination::queue::{NewItem, QueueEnqueue, QueuePart, QueuePeek};

use crate::node::{Node, name};

fn enqueue(payload: &'static str) -> QueueEnqueue {
    QueueEnqueue { name: name("mail"), items: vec![NewItem::new(payload)] }
}

/// The payloads in the queue.
async fn queued(node: &Node) -> Vec<String> {
    let part = QueuePart::Live;
    let after = 0;
    let limit = 100;
    let found = node.ask(QueuePeek { name: name("mail"), part, after, limit }).await.unwrap();
    found.items.iter().map(|item| String::from_utf8(item.payload.to_vec()).unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_returns_knows_what_others_have_answered() {
    let first = Node::start();
    let second = first.other();
    first.ask(enqueue("first")).await.unwrap();
    let seen = first.store.get(name("x")).await.unwrap().revision;
    let leads = |node: &Node| {
        [&first, &second].into_iter().for_each(|other| other.set_leads(false));
        node.set_leads(true);
    };
    leads(&second);
    // The answer is lost on its way, so the client asks again under the same number.
    let payment = || enqueue("payment");
    let counter = 1_000_000;
    let answer = second.ask_since(payment(), counter, seen).await.unwrap();
    second.ask(enqueue("other")).await.unwrap();
    leads(&first);
    assert_eq!(first.ask_since(payment(), counter, seen).await.unwrap(), answer);
    assert_eq!(queued(&first).await, ["first", "payment", "other"]);
}

#[tokio::test(start_paused = true)]
async fn a_former_leader_gives_no_lock_to_those_who_have_waited_there() {
    let former = Node::start();
    let leader = former.other();
    let acquire = |holder: &str| {
        let holder = holder.to_owned();
        let note = String::new();
        LockAcquire { name: name("deploy"), holder, note, ttl_ms: 1_000, timeout_ms: 60_000 }
    };
    let release = |granted: LockResult| {
        let fencing_token = granted.held.unwrap().fencing_token;
        LockRelease { name: name("deploy"), fencing_token }
    };
    let first = former.ask(acquire("first")).await.unwrap();
    let counter = 1_000_000;
    let waits = tokio::spawn(former.ask_since(acquire("second"), counter, Revision(1)));
    tokio::task::yield_now().await;
    // From now on both believe that they lead, and the client asks the new leader too.
    leader.set_leads(true);
    leader.ask(release(first)).await.unwrap();
    let second = leader.ask_since(acquire("second"), counter, Revision(1)).await.unwrap();
    leader.ask(release(second.clone())).await.unwrap();
    former.pass(2_000).await;
    assert_eq!(waits.await.unwrap().unwrap(), second, "the first answer");
    let status = leader.ask(LockStatus { name: name("deploy") }).await.unwrap();
    assert_eq!(status.held, None);
}
