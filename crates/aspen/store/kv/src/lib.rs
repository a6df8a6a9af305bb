//! The multi-version (MVCC) key-value store: the deterministic state machine behind Raft.
//!
//! [`Applier`] applies log entries to ordered tables. [`View`] reads the tables at any revision that is not
//! compacted. The tables are behind traits ([`ReadTables`], [`WriteTables`]), so the same code runs in memory
//! and on disk.
//!
//! The state machine has no clock, randomness or I/O of its own. Time comes from the log. Each entry holds one
//! command, and its log index is the store's revision.
//!
//! For the formats, see `layout.rs` (rows), [`Proposal`] (log entries) and [`snapshot`].

mod applier;
mod changes;
mod command;
mod compare;
pub mod conformance;
mod dedup;
mod error;
pub mod export;
mod follow;
mod history;
mod inline_cost;
mod intercepted;
mod invariants;
mod layout;
mod lease_auth;
mod leases;
mod lifetime;
pub mod limits;
mod log_clock;
mod maintenance;
mod memory_store;
mod page_token;
mod quotas;
mod removal;
mod replicated_state;
mod reply;
mod rows;
mod scan;
mod service;
pub mod snapshot;
mod tables;
mod transact;
mod versions;
mod view;
mod watch_stream;
mod watchers;

pub use applier::{Applier, load_header};
pub use command::{Command, Mutation, Proposal, ProposalError};
pub use error::{ReadError, StateError};
pub use follow::wake_watchers;
pub use history::{History, HistoryKind};
pub use inline_cost::quick_cost;
pub use intercepted::Intercepted;
pub use invariants::check_invariants;
pub use layout::Header;
pub use log_clock::LogClock;
pub use maintenance::{HistoryPolicy, Holds, maintenance, may_be_due, next_maintenance_ms};
pub use memory_store::MemoryStore;
pub use quotas::{TeamQuota, TeamUsage, Usage};
pub use replicated_state::{ReplicatedState, Store, kept_alive};
pub use reply::{Renewal, Reply, StepResult, TickResult};
pub(crate) use rows::{Fault, FaultRows, Rows};
pub use service::{KvService, LeaseService};
pub use tables::{MemoryRows, MemoryTables, ReadTables, TableId, WriteTables};
pub use view::{Query, View};
pub use watch_stream::serve_watches;
pub use watchers::{Waiter, Wakeup, Watchers};
