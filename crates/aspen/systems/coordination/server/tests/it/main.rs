//! Coordination primitives over a store in memory.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod barrier;
mod counter;
mod election;
mod exclusion;
mod leaders;
mod limiter;
mod lock;
mod names;
mod node;
mod queue;
mod queue_model;
mod quotas;
mod registry;
mod requests;
mod rwlock;
mod semaphore;
mod sequence;
mod survey;
