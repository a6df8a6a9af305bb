//! Daemons: small stateful programs that live on the mesh, not on one machine.
//!
//! A daemon reads the events of its input logs and appends outputs to its output log. All that it does is in
//! its history, a replicated log (`daemon/NAME`): which node is its host, how far it has read, what it has put
//! out, and where its state was saved. Each record is signed with the daemon's key and continues a chain.
//!
//! A node becomes the host by a record in the history, and every record is appended only where its author
//! believes the history to end ([`append_at`](net_redex::Log::append_at)). So a host that was replaced cannot
//! say anything more, and emits nothing. A daemon moves in the same way: the next host makes the same steps
//! beside the present one until that hands the daemon over.
//!
//! Invariants: of each input event the outputs are emitted once, whatever is lost, delayed, repeated or killed,
//! as long as a majority of the logs' replicas lives. A program that gets the same events in the same order has
//! the same state and outputs.

mod access;
mod backoff;
pub mod backup;
mod chain;
mod client;
mod controller;
mod create;
mod dependence;
mod forks;
mod group;
mod history;
mod host;
mod hosts;
mod inputs;
mod interventions;
mod journal;
mod key;
mod leave;
mod letter;
pub mod limits;
mod modules;
mod need;
mod node;
mod operator;
mod orders;
mod peers;
mod placement;
mod probe;
mod program;
mod protocol;
mod record;
mod replicas;
mod server;
mod show;
mod supervisor;
#[cfg(test)]
mod tests;
mod world;

pub use access::{Admission, Intent};
pub use client::{Daemons, history_of, is_chained, line_of};
pub use dependence::Dependence;
pub use forks::Ancestor;
pub use group::group_of;
pub use interventions::Interventions;
pub use net_wasm::run_compiler;
pub use node::Factory;
pub use placement::{Avoided, NodeScore, Placement};
pub use protocol::{DaemonInfo, DaemonsError, NewDaemon, NewFork, Progress};
pub use server::{DaemonHost, HostOptions};

/// Whether a name of a blob keeps the program or the state of a daemon.
pub fn is_blob_name(name: &str) -> bool {
    name.starts_with("program of ") || name.starts_with("state of ")
}
