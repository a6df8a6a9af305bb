//! Signed administrative commands for a mesh: operators cordon nodes, start maintenances and freeze the mesh.
//!
//! All commands are signed entries of the replicated log `sys/admin`. Every storage node follows this log
//! ([`Operators`]), folds it into an [`Admin`] state, and applies that state. Operator tools append entries
//! with [`AdminLog`]. Audit notes of nodes and refused commands go to `sys/notes`, which drops old events.
//!
//! Invariants:
//! - The first entry creates the admin log, and the log keeps all entries. Until then, a node sends no traffic
//!   for it after startup.
//! - Each node verifies the signatures itself, and trusts no other node's judgement.

mod active;
mod client;
pub mod describe;
mod follower;
pub mod limits;
mod orders;
mod record;
mod shared;
mod state;
#[cfg(test)]
mod tests;
mod verdict;

pub use client::{AdminLog, Notes};
pub use orders::{Executor, Order};
pub use record::{Command, Entry, EntryId, MeshKey, Remaining, Stamp, Statement};
pub use shared::{Operators, RemainingWork, STOPPING};
pub use state::{Admin, Maintenance, Waiting};
pub use verdict::{Applied, Author, Refusal, Verdict};
