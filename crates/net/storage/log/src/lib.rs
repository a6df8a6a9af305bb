//! A write-ahead log for Raft: append-only segment files with checksums, a hash chain and group commit.
//!
//! [`Log`] stores entries, votes, truncations and purges as one sequence of records. A single writer owns the
//! files and syncs once per batch. Appends that arrive during a sync form the next batch. The newest entries
//! stay in memory for replication and apply; older entries are read from their segments. `docs/format-log.md`
//! describes the file format, and [`net_disk`] the guarantees that a disk must give.
//!
//! The log does not interpret entries, and knows nothing about leaders or the network.
//!
//! Each module uses only the modules before it: `entry`, `record`, `error`, `cache`, `index`, `segment`,
//! `search`, `recover`, `repair`, `executor`, `state`, `shared`, `read`, `scrub`, `writer`, `log`.

mod cache;
mod entry;
mod error;
mod executor;
mod index;
mod log;
mod read;
mod record;
mod recover;
#[cfg(test)]
mod removal_tests;
mod repair;
mod scrub;
mod search;
mod segment;
mod shared;
mod state;
mod writer;

#[cfg(test)]
mod tests;

pub use entry::{EntryId, Known, LogEntry, RecordKind, StoredVote};
pub use error::LogError;
pub use executor::{WriterDrive, WriterPool};
pub use log::{Log, Until};
pub use repair::{Hole, fill, read_damaged, repair};
pub use scrub::{Scrubbed, Soundness};
pub use state::{LogCounters, LogOptions};
pub use writer::Completion;
