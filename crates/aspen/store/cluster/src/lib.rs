//! A Raft cluster member: openraft over the Net mesh, with a durable log and state machine.
//!
//! [`ClusterNode`] opens its data folder ([`disk`]) and keeps the replicated log ([`log`]) and the applied
//! state ([`StoreView`]). It runs Raft over a [`Transport`], and answers the requests of [`aspen_api`].
//!
//! A write is durable once a quorum has appended it to the log and synced. Periodic checkpoints save the state,
//! so that older log entries can be purged. `docs/format-log.md` describes the log's format.
//!
//! Time, randomness, the network and the disk are all injected. So a whole cluster can run on one thread from
//! one seed ([`seed_this_thread`]).

pub mod clock;
mod condition;
mod disk_space;
pub mod limits;
mod member_file;
mod net;
mod node;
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
