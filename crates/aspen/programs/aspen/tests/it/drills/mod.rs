//! Drills: each does one kind of harm to a cluster of three, while the probes of all systems write to it.
//!
//! A drill names no system, and a probe names no drill. `docs/design/drills.md` says how to add either.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a drill reports what it has seen")]

mod agents;
mod backup;
mod cluster;
mod faults;
mod harness;
mod health;
mod keys;
mod members;
mod probe;
mod proof;
mod releases;
mod revocation;
mod theft;
mod upgrade;
mod upgrade_sdk;

use std::time::{Duration, Instant};

/// Time for anything to come about while all probes keep a slow machine busy.
const WAIT_TIMEOUT: Duration = Duration::from_secs(240);

/// Time between two attempts, which leaves the processors to the nodes.
const PAUSE: Duration = Duration::from_millis(200);

/// Repeats an attempt until it succeeds. Returns its last error once `max_wait` is over.
fn within<T>(
    max_wait: Duration,
    mut attempt: impl FnMut() -> Result<T, String>,
) -> Result<T, String> {
    let begun = Instant::now();
    loop {
        let outcome = attempt();
        if outcome.is_ok() || begun.elapsed() >= max_wait {
            return outcome;
        }
        std::thread::sleep(PAUSE);
    }
}

/// Repeats an attempt until it succeeds, or fails the drill with its last error.
fn retry<T>(what: &str, attempt: impl FnMut() -> Result<T, String>) -> T {
    within(WAIT_TIMEOUT, attempt).unwrap_or_else(|why| panic!("gave up waiting for {what}: {why}"))
}
