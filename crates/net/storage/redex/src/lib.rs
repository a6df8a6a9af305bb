//! Replicated event logs on the mesh: programs append events to a named log, and follow it from any node.
//!
//! ```no_run
//! # async fn example(node: net_node::MeshNode) -> Result<(), Box<dyn std::error::Error>> {
//! use net_redex::{Position, Settings, Storage};
//!
//! let storage = Storage::start_first(&node, "data".as_ref()).await?; // other nodes call `start`
//! let logs = storage.logs();
//! let log = logs.create("sensors/temperature", Settings::replicas(3)).await?;
//! log.append("21.5").await?;
//! let mut tail = log.tail(Position::Start);
//! while let Some(event) = tail.next().await {
//!     println!("{:?}", event?.data);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Each log has replicas on a few nodes. [`net_replica`] elects a leader among them and replicates the entries,
//! and [`net_log`] stores them on disk. [`Logs`] is the client: it finds the replicas of a log by its name.
//!
//! Invariants:
//! - Sequence numbers start at 0, and only a recovery skips numbers.
//! - Readers see only events that a majority of the replicas has stored, so a visible event never disappears.

mod access;
mod admin;
mod balance;
mod batch;
mod compare;
pub mod consumers;
mod dataset;
mod error;
mod export;
mod gate;
mod gateway;
mod grouping;
pub mod limits;
mod list_exchange;
mod listing;
mod loads;
mod log;
mod logs;
mod maintenance;
mod manifest;
mod merge;
#[cfg(test)]
mod messages;
mod move_choice;
mod name_store;
mod names;
mod new_mesh;
mod pipeline;
mod plan;
mod policy;
mod protocol;
mod recovery;
mod registry;
mod replicate;
mod routing;
mod seek;
mod server;
mod services;
mod store;
mod tail;
mod usage;

pub use access::{Admission, Intent, Members, Use};
pub use admin::{ADMIN_LOG, Authority, EntryCheck, EntryStamp, NOTES_LOG, ReadAuthority};
pub use dataset::{NO_LEADER, gone_node};
pub use error::LogsError;
pub use export::{Entries, Entry};
pub use gate::{Gate, Renewal};
pub use log::{Appended, Log};
pub use logs::Logs;
pub use manifest::{Manifest, Settings};
pub use name_store::{NameChanges, NameStore};
pub use names::{
    Change as NameChange, Eviction, Listed, NAMES as NAMES_LOG, ReplicaPolicy, Retention,
};
pub use net_scrub::ScrubStatus;
pub use new_mesh::{claim_new_mesh, is_new_mesh, mark_new_mesh};
pub use pipeline::NewEvent;
pub use protocol::{LogSummary, Position, ReplicaReport, Report};
pub use server::{Storage, StorageOptions};
pub use store::{LedLog, has_older_logs};
pub use tail::{Event, Tail};
pub use usage::{ByNode, DamagedLog, Usage};

/// Everything that other nodes send and this crate decodes itself, for fuzzing: no input may panic.
pub fn decode_anything(bytes: &bytes::Bytes) {
    let _ = batch::decode(bytes);
}
