//! A member of the cluster: log, state, consensus and the answers to clients.
//!
//! [`ClusterNode`] is the handle of parts with one matter each, and each matter has a module. Pure functions
//! make the decisions (`membership`, `level`, `health`, `checkpoint`, `log_time`); the parts that use them ask,
//! wait and call openraft.
//!
//! Invariant: a module names only those before it, in the order `consensus`, `search`, `read`, `write`,
//! `replica`, `members`, `upkeep`, `handle`, `member`, `report`, `revocations`, `token_keys`,
//! `token_rule`, `key_revocation`, `folder`, `start`.

mod audit;
mod auth;
mod config;
mod consensus;
mod errors;
mod folder;
mod handle;
mod key_revocation;
mod member;
mod members;
mod quotas;
mod read;
mod replica;
mod report;
mod revocations;
mod search;
mod start;
#[cfg(test)]
mod tests;
mod token_keys;
mod token_rule;
mod upkeep;
mod write;

pub use auth::{AuthContext, Authorizer, CheckTokens, Permit, TrustMesh};
pub use config::{CheckpointPolicy, ClusterConfig, MachineNames, Timing};
pub use consensus::MembersWatch;
pub use errors::StartError;
pub use folder::{BackupRows, Recovered, recover};
pub use handle::ClusterNode;
pub use replica::{Forwarding, NodeStore};
