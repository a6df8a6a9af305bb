//! Runs daemons: small stateful stream processors that fail over and migrate between the nodes of a mesh.
//!
//! A daemon reads events from its input logs and appends to its output log. Its *history* is the replicated log
//! `daemon/NAME`. The history records the current host node, the input positions, the outputs and the saved
//! states. Each record is signed with the daemon's key and linked to the previous record.
//!
//! A node becomes the host by appending a record. Every append is conditional on the end of the history
//! ([`append_at`](net_redex::Log::append_at)), which fences a replaced host: it can neither record nor emit
//! anything. To move a daemon, the next host replays the steps as a standby until the current host hands over.
//!
//! Invariants:
//! - The outputs of each input event are emitted exactly once, despite crashes and lost, late or duplicate
//!   messages. This needs a majority of each log's replicas.
//! - Programs must be deterministic: the same events in the same order give the same state and outputs.

mod access;
mod backoff;
pub mod backup;
mod chain;
mod client;
mod controller;
pub mod counter;
mod create;
mod dependencies;
mod drain;
mod forks;
mod group;
mod history;
mod host;
mod hosts;
mod inputs;
mod interventions;
mod journal;
mod letter;
pub mod limits;
mod modules;
mod node;
mod operator;
mod orders;
mod partition_key;
mod peers;
mod placement;
mod plan;
mod probe;
mod program;
mod protocol;
mod record;
mod remote;
mod replicas;
mod rewind;
mod server;
mod status;
mod supervisor;
#[cfg(test)]
mod tests;
mod world;

pub use access::{Admission, Intent};
pub use client::{Daemons, history_of, is_chained, line_of};
pub use dependencies::Dependence;
pub use forks::Ancestor;
pub use group::group_of;
pub use interventions::Interventions;
pub use net_wasm::run_compiler;
pub use node::Factory;
pub use placement::{Avoided, NodeScore, Placement};
pub use protocol::{DaemonInfo, DaemonsError, NewDaemon, NewFork, Progress};
pub use remote::{attach, hosting_nodes};
pub use server::{DaemonHost, HostOptions};

/// Whether a name of a blob keeps the program or the state of a daemon.
pub fn is_blob_name(name: &str) -> bool {
    name.starts_with("program of ") || name.starts_with("state of ")
}

/// The start of the reason why a daemon of an unknown native type does not run.
pub const UNKNOWN_TYPE: &str = "no node has daemons of the type";
