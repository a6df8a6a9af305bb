//! The multi-version key-value store as a pure function of its log.
//!
//! [`Applier`] turns log entries into changes of ordered tables, [`View`] reads them at any
//! revision that is still kept. Tables are behind a trait ([`ReadTables`], [`WriteTables`]), so that
//! the same code runs over memory and over a file. No clock, no randomness, no I/O of its own: time
//! is the log's, and the index of a log entry is the store's revision, one command to an entry.
//!
//! Layouts are in `layout.rs`; the log's content in [`Proposal`]; the snapshot's in [`snapshot`].

mod applier;
mod command;
mod compare;
pub mod conformance;
mod dedup;
mod error;
pub mod export;
mod follow;
mod intercepted;
mod invariants;
mod layout;
mod leases;
mod lifetime;
pub mod limits;
mod log_clock;
mod maintenance;
mod memory_store;
mod quotas;
mod reach;
mod removal;
mod replicated_state;
mod reply;
mod resident;
mod rows;
mod scan;
mod service;
pub mod snapshot;
mod tables;
mod token;
mod transact;
mod versions;
mod view;
mod watchers;

pub use applier::{Applier, load_header};
pub use command::{Command, Mutation, Proposal, ProposalError};
pub use error::{ReadError, StateError};
pub use follow::wake_watchers;
pub use intercepted::Intercepted;
pub use invariants::check_invariants;
pub use layout::Header;
pub use log_clock::LogClock;
pub use maintenance::{HistoryPolicy, maintenance, may_be_due, next_maintenance_ms};
pub use memory_store::MemoryStore;
pub use quotas::{TeamQuota, TeamUsage, Usage};
pub use replicated_state::{ReplicatedState, Store, kept_alive};
pub use reply::{Renewal, Reply, StepResult, TickResult};
pub use resident::quick_cost;
pub(crate) use rows::{Fault, FaultRows, Rows};
pub use service::{KvService, LeaseService};
pub use tables::{MemoryRows, MemoryTables, ReadTables, TableId, WriteTables};
pub use view::{Query, View};
pub use watchers::{Waiter, Wakeup, Watchers};
