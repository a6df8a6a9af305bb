//! Rate limiters: the rate over time, waiting, new rates and changes of leader.

use aspen_api::ErrorCode;
use aspen_coordination::limiter::{Rate, RateAcquire, RateAvailable, RateReset, RateResult};

use crate::node::{Node, name};

/// 10 tokens, and 4 new ones a second.
const RATE: Rate = Rate { capacity: 10, refill: 4, interval_ms: 1_000 };

fn take(tokens: u64, timeout_ms: u64) -> RateAcquire {
    RateAcquire { name: name("mails"), tokens, timeout_ms, rate: RATE }
}

async fn available(node: &Node, rate: Rate) -> u64 {
    node.ask(RateAvailable { name: name("mails"), rate }).await.unwrap().available
}

#[tokio::test(start_paused = true)]
async fn tokens_come_back_at_their_rate() {
    let node = Node::start();
    assert_eq!(available(&node, RATE).await, 10, "it starts full");
    assert_eq!(node.ask(take(9, 0)).await.unwrap().available, 1);
    let refused = node.ask(take(2, 0)).await.unwrap();
    assert_eq!(refused, RateResult { is_success: false, available: 1, retry_after_ms: 250 });
    node.pass(249).await;
    assert!(!node.ask(take(2, 0)).await.unwrap().is_success);
    node.pass(1).await;
    assert!(node.ask(take(2, 0)).await.unwrap().is_success);
    node.pass(60_000).await;
    assert_eq!(available(&node, RATE).await, 10, "it holds no more");
    for bad in
        [take(0, 0), take(11, 0), RateAcquire { rate: Rate { refill: 0, ..RATE }, ..take(1, 0) }]
    {
        assert_eq!(node.ask(bad).await.unwrap_err().code, ErrorCode::InvalidRequest);
    }
}

#[tokio::test(start_paused = true)]
async fn who_waits_gets_tokens_in_order_also_from_the_next_leader() {
    let node = Node::start();
    node.ask(take(10, 0)).await.unwrap();
    let next = node.successor();
    assert_eq!(available(&next, RATE).await, 0, "a change of leader fills no bucket");
    let large = next.clone();
    let small = next.clone();
    let large = tokio::spawn(async move { large.ask(take(4, 60_000)).await });
    tokio::task::yield_now().await;
    let small = tokio::spawn(async move { small.ask(take(1, 60_000)).await });
    next.pass(900).await;
    assert!(!large.is_finished() && !small.is_finished(), "the small one does not overtake");
    next.pass(100).await;
    assert!(large.await.unwrap().unwrap().is_success);
    assert!(!small.is_finished());
    next.pass(250).await;
    assert!(small.await.unwrap().unwrap().is_success);
}

#[tokio::test(start_paused = true)]
async fn a_new_rate_keeps_what_there_is() {
    let node = Node::start();
    node.ask(take(4, 0)).await.unwrap();
    let minutes = Rate { interval_ms: 60_000, ..RATE };
    let small = Rate { capacity: 5, ..RATE };
    assert_eq!((available(&node, minutes).await, available(&node, small).await), (6, 5));
    let reset = RateReset { name: name("mails"), rate: RATE };
    assert_eq!(node.ask(reset).await.unwrap().available, 10);
    assert_eq!(available(&node, RATE).await, 10);
}
