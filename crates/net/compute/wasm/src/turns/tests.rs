//! Owners with many modules, and with one.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;

fn running(line: &Line) -> Vec<u64> {
    let places = line.places.iter().filter(|place| place.has_turn);
    let mut numbers: Vec<u64> = places.map(|place| place.number).collect();
    numbers.sort_unstable();
    numbers
}

#[test]
fn an_owner_with_many_modules_delays_another_by_one_at_most() {
    let mut line = Line::new();
    let [a1, a2, _] = ["a"; 3].map(|owner| line.join(owner).unwrap());
    assert_eq!(running(&line), [a1]);
    let [b1, _, c] = ["b", "b", "c"].map(|owner| line.join(owner).unwrap());
    assert_eq!(running(&line), [a1, b1]);
    line.leave(a1);
    assert_eq!(running(&line), [b1, c]);
    line.leave(b1);
    assert_eq!(running(&line), [a2, c]);
}

#[test]
fn an_owner_cannot_fill_the_line() {
    let mut line = Line::new();
    assert_eq!(std::iter::from_fn(|| line.join("a")).count(), MAX_WASM_WAITING_PER_OWNER);
    let others = (0..).map_while(|owner: u32| line.join(&owner.to_string())).count();
    assert_eq!(others, MAX_WASM_WAITING - MAX_WASM_WAITING_PER_OWNER);
    assert_eq!(running(&line).len(), MAX_WASM_COMPILERS);
}

#[test]
fn a_cancelled_wait_leaves_the_line() {
    let first = CompilerPermit::wait("owner", &|| false).unwrap();
    assert_eq!(CompilerPermit::wait("owner", &|| true).err(), Some(WasmError::Cancelled));
    drop(first);
    assert!(line().places.is_empty());
}
