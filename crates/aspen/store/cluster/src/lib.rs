//! Consensus: openraft on Net with a durable log and state.
//!
//! [`ClusterNode`] is a member: it opens its data folder ([`disk`]), keeps the replicated log
//! ([`log`]) and the state that the log leads to ([`StoreView`]), takes part in consensus over a
//! [`Transport`], and answers the requests of [`aspen_api`].
//!
//! What makes a write durable is one synced append to the log of each member of a quorum; the state
//! is checkpointed from time to time, so that the log before it can go. `docs/format-log.md` describes
//! the log's bytes. Everything that touches time, randomness, the network or a disk is an argument,
//! so that a whole cluster runs on one thread from one seed ([`seed_this_thread`]).

pub mod clock;
mod condition;
pub mod limits;
mod member_file;
mod net;
mod node;
mod room;
mod rows;
mod runtime;
mod server;
mod services;
mod snapshot;
mod state;
mod storage;
#[cfg(test)]
mod testing;
mod types;

pub use aspen_kv::HistoryPolicy;
pub use member_file::has_older_rows;
pub use net::{
    MeshTransport, Refused, Transport, TransportError, TransportFuture, decode_anything,
};
pub use net_disk as disk;
pub use net_log as log;
pub use node::{
    AuthContext, Authorizer, BackupRows, CheckTokens, CheckpointPolicy, ClusterConfig, ClusterNode,
    Forwarding, MachineNames, MembersWatch, NodeStore, Permit, Recovered, StartError, Timing,
    TrustMesh, recover,
};
pub use rows::TABLES;
pub use runtime::{Blocking, seed_this_thread};
pub use server::{ClusterServices, RequestServer};
pub use services::{MemberGuard, MembersService, NodeService, Proposal, core_services};
pub use snapshot::ROWS_VERSION;
pub use state::{Rows, Slice, StoreError, StoreTables, StoreView};
