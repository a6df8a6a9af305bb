//! A durable log of consensus entries: append-only segments, checksummed and hash-chained, with
//! one sync for each batch of appends.
//!
//! [`Log`] stores entries, votes, truncations and purges as records of one sequence. One writer
//! owns the files. It syncs after each batch, and what is appended during a sync becomes the next
//! batch. The newest entries stay in memory for replication and apply; older entries are read from
//! their segments. `docs/format-log.md` describes the bytes, and [`net_disk`] what a disk must promise.
//!
//! The log does not know what an entry means, who its leader is, or how members talk.
//!
//! Modules form a chain; each names only those before it: `entry`, `record`, `error`, `cache`, `index`,
//! `segment`, `search`, `recover`, `repair`, `executor`, `state`, `shared`, `read`, `scrub`, `writer`, `log`.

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
