//! Client-side load balancing: chooses the node for a call to a service, and decides about retries.
//!
//! A [`Pool`] tracks how the providers of one service have answered, and picks a provider for each attempt.
//! [`Attempts`] decides for one call when each attempt starts, and when the call has failed. Both are state
//! machines that get the time and randomness as arguments.
//!
//! Invariants:
//! - A failing provider gets only single probes. While all providers fail, calls fail at once.
//! - Retries are limited to a fraction of the first attempts.
//! - A call makes no attempt after its deadline, and returns its last failure.

mod attempts;
pub mod limits;
mod pool;
mod provider;
mod retries;

pub use attempts::{Attempts, Failure, Plan, Step};
pub use pool::{Pick, Pool, Routing, Unavailable};
pub use provider::Outcome;
