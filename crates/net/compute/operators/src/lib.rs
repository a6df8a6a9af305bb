//! Operators of a mesh: people with keys, who take nodes out of service and freeze the mesh.
//!
//! What they command is in one replicated log, `sys/admin`. Each entry is signed. Every node that stores logs
//! follows it ([`Operators`]) and obeys what [`Admin`] makes of it. Programs of operators append entries with
//! [`AdminLog`]. What only the audit shows, notes of nodes and refused commands, is in `sys/notes`, which drops
//! old events.
//!
//! Invariants: the admin log is created by its first entry, and keeps all of them. Before that, a node sends
//! nothing for it after its start. No node asks another one whether a command holds: each checks the signatures
//! itself.

mod active;
mod client;
mod follower;
pub mod limits;
mod orders;
mod record;
mod shared;
mod state;
#[cfg(test)]
mod tests;
mod verdict;
pub mod words;

pub use client::{AdminLog, Notes};
pub use orders::{Executor, Order};
pub use record::{Command, Entry, EntryId, MeshKey, Remaining, Stamp, Statement};
pub use shared::{Operators, RemainingWork, STOPPING};
pub use state::{Admin, Maintenance, Waiting};
pub use verdict::{Applied, Author, Refusal, Verdict};
