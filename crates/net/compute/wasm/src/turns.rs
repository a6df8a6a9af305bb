//! Decides whose module is compiled next.
//!
//! Invariants: at most [`MAX_WASM_COMPILERS`] modules are compiled at one time, and one for each owner. An
//! owner that had its turn goes behind all that wait, so an owner with many modules delays another by one.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use crate::WasmError;
use crate::limits::{MAX_WASM_COMPILERS, MAX_WASM_WAITING, MAX_WASM_WAITING_PER_OWNER, WASM_TICK};

#[cfg(test)]
mod tests;

/// All engines of a process share the machine, so they share the line.
static LINE: Mutex<Line> = Mutex::new(Line::new());
static HAS_CHANGED: Condvar = Condvar::new();

struct Waiter {
    number: u64,
    owner: String,
    has_turn: bool,
}

struct Line {
    places: Vec<Waiter>,
    last_number: u64,
}

impl Line {
    const fn new() -> Self {
        Self { places: Vec::new(), last_number: 0 }
    }

    /// Returns the number of a new place, unless the line is full.
    fn join(&mut self, owner: &str) -> Option<u64> {
        let own = self.places.iter().filter(|place| place.owner == owner).count();
        if own >= MAX_WASM_WAITING_PER_OWNER || self.places.len() >= MAX_WASM_WAITING {
            return None;
        }
        self.last_number += 1;
        self.places.push(Waiter { number: self.last_number, owner: owner.into(), has_turn: false });
        self.advance();
        Some(self.last_number)
    }

    fn leave(&mut self, number: u64) {
        let Some(at) = self.places.iter().position(|place| place.number == number) else { return };
        let left = self.places.remove(at);
        if left.has_turn {
            self.places.sort_by_key(|place| place.owner == left.owner);
        }
        self.advance();
    }

    fn advance(&mut self) {
        for at in 0..self.places.len() {
            let mut running = self.places.iter().filter(|place| place.has_turn);
            if running.clone().count() < MAX_WASM_COMPILERS
                && running.all(|place| place.owner != self.places[at].owner)
            {
                self.places[at].has_turn = true;
            }
        }
    }

    fn has_turn(&self, number: u64) -> bool {
        self.places.iter().any(|place| place.number == number && place.has_turn)
    }
}

fn line() -> MutexGuard<'static, Line> {
    LINE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The right to run a compiler, until it is dropped.
pub(crate) struct CompilerPermit(u64);

impl CompilerPermit {
    /// Blocks until it is the owner's turn.
    pub(crate) fn wait(owner: &str, is_cancelled: &dyn Fn() -> bool) -> Result<Self, WasmError> {
        let full = || WasmError::Machine("too many modules wait for the compiler".into());
        let turn = Self(line().join(owner).ok_or_else(full)?);
        while !is_cancelled() {
            let line = line();
            if line.has_turn(turn.0) {
                return Ok(turn);
            }
            drop(HAS_CHANGED.wait_timeout(line, 10 * WASM_TICK));
        }
        Err(WasmError::Cancelled)
    }
}

impl Drop for CompilerPermit {
    fn drop(&mut self) {
        line().leave(self.0);
        HAS_CHANGED.notify_all();
    }
}
