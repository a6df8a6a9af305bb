//! Owners with many modules, and with one.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;

fn running(queue: &Queue) -> Vec<u64> {
    let waiters = queue.waiters.iter().filter(|waiter| waiter.is_running);
    let mut numbers: Vec<u64> = waiters.map(|waiter| waiter.number).collect();
    numbers.sort_unstable();
    numbers
}

#[test]
fn an_owner_with_many_modules_delays_another_by_one_at_most() {
    let mut queue = Queue::new();
    let [a1, a2, _] = ["a"; 3].map(|owner| queue.join(owner).unwrap());
    assert_eq!(running(&queue), [a1]);
    let [b1, _, c] = ["b", "b", "c"].map(|owner| queue.join(owner).unwrap());
    assert_eq!(running(&queue), [a1, b1]);
    queue.leave(a1);
    assert_eq!(running(&queue), [b1, c]);
    queue.leave(b1);
    assert_eq!(running(&queue), [a2, c]);
}

#[test]
fn an_owner_cannot_fill_the_line() {
    let mut queue = Queue::new();
    assert_eq!(std::iter::from_fn(|| queue.join("a")).count(), MAX_WASM_WAITING_PER_OWNER);
    let others = (0..).map_while(|owner: u32| queue.join(&owner.to_string())).count();
    assert_eq!(others, MAX_WASM_WAITING - MAX_WASM_WAITING_PER_OWNER);
    assert_eq!(running(&queue).len(), MAX_WASM_COMPILERS);
}

#[test]
fn a_cancelled_wait_leaves_the_line() {
    let first = CompilerPermit::wait("owner", &|| false).unwrap();
    assert_eq!(CompilerPermit::wait("owner", &|| true).err(), Some(WasmError::Cancelled));
    drop(first);
    assert!(queue().waiters.is_empty());
}
