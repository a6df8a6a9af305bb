//! Counters, asked as a client asks them: through a registry.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, Request};
use aspen_coordination::counter::{
    CounterAdd, CounterCompareAndSet, CounterCompared, CounterGet, CounterSet, CounterSubtract,
    SignedCounterAdd, SignedCounterGet,
};

use crate::node;

/// The store in memory never waits, so that one poll is enough.
fn now<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("the store in memory waits for nothing"),
    }
}

/// Counters wait for nothing, so that these tests await nothing.
struct Node(node::Node);

impl Node {
    fn start() -> Self {
        Self(node::Node::start())
    }

    fn ask<R: Request>(&self, request: R) -> Result<R::Reply, ApiError> {
        self.ask_once(request, 0)
    }

    fn ask_once<R: Request>(&self, request: R, counter: u64) -> Result<R::Reply, ApiError> {
        now(self.0.ask_once(request, counter))
    }

    fn value(&self) -> u64 {
        self.ask(CounterGet { name: name() }).unwrap().value
    }
}

fn name() -> Key {
    "visits".parse().unwrap()
}

fn add(amount: u64) -> CounterAdd {
    CounterAdd { name: name(), amount }
}

fn compare(expected: u64, new_value: u64) -> CounterCompareAndSet {
    CounterCompareAndSet { name: name(), expected, new_value }
}

#[tokio::test]
async fn a_counter_starts_at_zero_and_stops_at_its_ends() {
    let node = Node::start();
    assert_eq!(node.value(), 0);
    assert_eq!(node.ask(add(5)).unwrap().value, 5);
    let subtract = |amount| node.ask(CounterSubtract { name: name(), amount }).unwrap().value;
    assert_eq!(subtract(2), 3);
    assert_eq!(subtract(9), 0, "a decrement at 0 succeeds with 0");
    assert_eq!(node.ask(add(u64::MAX)).unwrap().value, u64::MAX);
    assert_eq!(node.ask(add(1)).unwrap().value, u64::MAX);
    assert_eq!(node.value(), u64::MAX);
}

#[tokio::test]
async fn absent_and_zero_are_the_same() {
    let node = Node::start();
    let swapped = node.ask(compare(0, 7)).unwrap();
    assert_eq!(swapped, CounterCompared { is_success: true, value: 7 });
    assert_eq!(node.ask(CounterSet { name: name(), value: 0 }).unwrap().value, 0);
    assert_eq!(node.value(), 0);
    let missed = node.ask(compare(7, 8)).unwrap();
    assert_eq!(missed, CounterCompared { is_success: false, value: 0 });
    assert!(node.ask(compare(0, 1)).unwrap().is_success);
}

#[tokio::test]
async fn a_repeated_addition_counts_once_and_tells_the_first_sum() {
    let node = Node::start();
    assert_eq!(node.ask_once(add(1), 1).unwrap().value, 1);
    assert_eq!(node.ask_once(add(1), 2).unwrap().value, 2);
    assert_eq!(node.ask_once(add(1), 1).unwrap().value, 1);
    assert_eq!(node.value(), 2);
    assert!(node.ask_once(compare(2, 9), 3).unwrap().is_success);
    node.ask(add(1)).unwrap();
    assert!(node.ask_once(compare(2, 9), 3).unwrap().is_success, "the first answer");
    assert_eq!(node.value(), 10);
}

#[tokio::test]
async fn signed_counters_go_below_zero_and_have_names_of_their_own() {
    let node = Node::start();
    let add = |amount: i64| {
        let is_subtraction = amount < 0;
        let amount = amount.unsigned_abs();
        let add = SignedCounterAdd { name: name(), amount, is_subtraction };
        node.ask(add).unwrap().value()
    };
    assert_eq!((add(2), add(-5)), (2, -3));
    assert_eq!(add(i64::MIN), i64::MIN);
    assert_eq!(add(i64::MAX), -1);
    assert_eq!(node.ask(SignedCounterGet { name: name() }).unwrap().value(), -1);
    assert_eq!(node.value(), 0);
}

#[tokio::test]
async fn state_that_is_no_number_is_refused_and_left_alone() {
    let node = Node::start();
    let key: Key = "__coord:counter:visits".parse().unwrap();
    now(node.0.store.set(key, "text")).unwrap();
    for code in [
        node.ask(CounterGet { name: name() }).unwrap_err().code,
        node.ask(add(1)).unwrap_err().code,
        node.ask(compare(0, 1)).unwrap_err().code,
    ] {
        assert_eq!(code, ErrorCode::Conflict);
    }
    node.ask(CounterSet { name: name(), value: 1 }).unwrap();
    assert_eq!(node.value(), 1);
}

#[tokio::test]
async fn a_name_may_be_as_long_as_a_key() {
    let node = Node::start();
    let name = Key::new("n".repeat(1_024)).unwrap();
    assert_eq!(node.ask(CounterGet { name }).unwrap().value, 0);
    // Keys of services may be longer, and then leave no space for what is before them.
    let name = Key::new(format!("_system:{}", "n".repeat(1_272))).unwrap();
    let error = node.ask(CounterGet { name }).unwrap_err();
    assert_eq!(error.code, ErrorCode::TooLarge, "{error}");
}
