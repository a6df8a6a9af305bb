//! Sequences: every number once, and none beyond the end.

use aspen_api::{ErrorCode, KeyValueStore};
use aspen_coordination::sequence::{Reserved, SequenceCurrent, SequenceNext, SequenceReserve};

use crate::node::{Node, name};

fn reserve(count: u64) -> SequenceReserve {
    SequenceReserve { name: name("invoices"), count }
}

#[tokio::test]
async fn numbers_are_given_out_once() {
    let node = Node::start();
    let current =
        async || node.ask(SequenceCurrent { name: name("invoices") }).await.unwrap().value;
    assert_eq!(current().await, 0);
    let next = node.ask_once(SequenceNext { name: name("invoices") }, 7).await.unwrap();
    assert_eq!(next, Reserved { start: 1, count: 1 });
    assert_eq!(node.ask(reserve(10)).await.unwrap(), Reserved { start: 2, count: 10 });
    let repeated = node.ask_once(SequenceNext { name: name("invoices") }, 7).await.unwrap();
    assert_eq!(repeated, next, "the first answer");
    assert_eq!(node.ask(reserve(1)).await.unwrap().start, 12);
    assert_eq!(current().await, 12);
    assert_eq!(node.ask(reserve(0)).await.unwrap_err().code, ErrorCode::InvalidRequest);
}

#[tokio::test]
async fn the_end_is_an_error_and_loses_no_number() {
    let node = Node::start();
    assert_eq!(node.ask(reserve(u64::MAX - 2)).await.unwrap().start, 1);
    let error = node.ask(reserve(3)).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::Conflict);
    assert!(error.message.contains("2 numbers left, not 3"), "{error}");
    assert_eq!(node.ask(reserve(2)).await.unwrap().start, u64::MAX - 1);
    assert_eq!(node.ask(reserve(1)).await.unwrap_err().code, ErrorCode::Conflict);
    let whole = SequenceReserve { name: name("other"), count: u64::MAX };
    assert_eq!(node.ask(whole).await.unwrap().start, 1);
    node.store.set(name("__coord:sequence:invoices"), "text").await.unwrap();
    assert_eq!(node.ask(reserve(1)).await.unwrap_err().code, ErrorCode::Conflict);
}
