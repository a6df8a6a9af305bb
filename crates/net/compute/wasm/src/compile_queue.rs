//! Decides whose module is compiled next. It is no `FairSemaphore`: threads wait here, and owners alternate.
//!
//! Invariants: at most [`MAX_WASM_COMPILERS`] modules are compiled at one time, and one for each owner. An
//! owner that has compiled goes behind all that wait, so an owner with many modules delays another by one.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use crate::WasmError;
use crate::limits::{MAX_WASM_COMPILERS, MAX_WASM_WAITING, MAX_WASM_WAITING_PER_OWNER, WASM_TICK};

#[cfg(test)]
mod tests;

/// All engines of a process share the machine, so they share the queue.
static QUEUE: Mutex<Queue> = Mutex::new(Queue::new());
static HAS_CHANGED: Condvar = Condvar::new();

struct Waiter {
    number: u64,
    owner: String,
    is_running: bool,
}

struct Queue {
    waiters: Vec<Waiter>,
    last_number: u64,
}

impl Queue {
    const fn new() -> Self {
        Self { waiters: Vec::new(), last_number: 0 }
    }

    /// Returns the number of a new waiter, unless the queue is full.
    fn join(&mut self, owner: &str) -> Option<u64> {
        let own = self.waiters.iter().filter(|waiter| waiter.owner == owner).count();
        if own >= MAX_WASM_WAITING_PER_OWNER || self.waiters.len() >= MAX_WASM_WAITING {
            return None;
        }
        self.last_number += 1;
        self.waiters.push(Waiter {
            number: self.last_number,
            owner: owner.into(),
            is_running: false,
        });
        self.advance();
        Some(self.last_number)
    }

    fn leave(&mut self, number: u64) {
        let Some(at) = self.waiters.iter().position(|waiter| waiter.number == number) else {
            return;
        };
        let left = self.waiters.remove(at);
        if left.is_running {
            self.waiters.sort_by_key(|waiter| waiter.owner == left.owner);
        }
        self.advance();
    }

    fn advance(&mut self) {
        for at in 0..self.waiters.len() {
            let mut running = self.waiters.iter().filter(|waiter| waiter.is_running);
            if running.clone().count() < MAX_WASM_COMPILERS
                && running.all(|waiter| waiter.owner != self.waiters[at].owner)
            {
                self.waiters[at].is_running = true;
            }
        }
    }

    fn is_running(&self, number: u64) -> bool {
        self.waiters.iter().any(|waiter| waiter.number == number && waiter.is_running)
    }
}

fn queue() -> MutexGuard<'static, Queue> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The right to run a compiler, until it is dropped.
pub(crate) struct CompilerPermit(u64);

impl CompilerPermit {
    /// Blocks until the owner may compile.
    pub(crate) fn wait(owner: &str, is_cancelled: &dyn Fn() -> bool) -> Result<Self, WasmError> {
        let full = || WasmError::Machine("too many modules wait for the compiler".into());
        let permit = Self(queue().join(owner).ok_or_else(full)?);
        while !is_cancelled() {
            let queue = queue();
            if queue.is_running(permit.0) {
                return Ok(permit);
            }
            drop(HAS_CHANGED.wait_timeout(queue, 10 * WASM_TICK));
        }
        Err(WasmError::Cancelled)
    }
}

impl Drop for CompilerPermit {
    fn drop(&mut self) {
        queue().leave(self.0);
        HAS_CHANGED.notify_all();
    }
}
