//! A cluster member: its log, state machine, Raft instance and request handling.
//!
//! [`ClusterNode`] is a handle to components that each have one job and one module. Pure functions make the
//! decisions (`membership`, `level`, `health`, `checkpoint`, `log_time`). The components around them do the I/O
//! and call openraft.
//!
//! Invariant: a module names only those before it, in the order `consensus`, `discovery`, `read`, `write`,
//! `replica`, `members`, `maintenance`, `handle`, `member`, `report`, `revocations`, `token_keys`,
//! `token_rule`, `key_revocation`, `history`, `folder`, `start`.

mod audit;
mod auth;
mod config;
mod consensus;
mod discovery;
mod errors;
mod folder;
mod handle;
mod history;
mod key_revocation;
mod maintenance;
mod member;
mod members;
mod quotas;
mod read;
mod replica;
mod report;
mod revocations;
mod rights;
mod start;
#[cfg(test)]
mod tests;
mod token_keys;
mod token_rule;
mod write;

pub use auth::{AuthContext, Authorizer, CheckTokens, Permit, TrustMesh};
pub use config::{CheckpointPolicy, ClusterConfig, MachineNames, Timing};
pub use consensus::MembersWatch;
pub use errors::StartError;
pub use folder::{BackupRows, Recovered, recover};
pub use handle::ClusterNode;
pub use replica::{Forwarding, NodeStore};
