//! The write path: timestamps commands, batches them and proposes them to Raft.
//!
//! Invariant: every command enters the log through [`Proposer`], which checks the feature level and disk space.

mod group_commit;
mod keepalives;
mod level;
mod log_time;
mod propose;
mod throttle;

pub(super) use keepalives::Keepalives;
pub(super) use level::next_level;
pub(super) use propose::Proposer;
