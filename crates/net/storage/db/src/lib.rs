//! State that is computed from a log, and a small database of typed collections on it.
//!
//! A [`Fold`] turns events into state, one after the other. [`Folded`] runs it on a node: it follows the log,
//! keeps the state in memory and saves it, so that a restart does not read the whole log again.
//!
//! ```no_run
//! use std::collections::BTreeMap;
//!
//! use net_db::{Fold, FoldError, FoldOptions, Folded};
//! use net_redex::{Event, Log};
//!
//! /// How often each text was appended.
//! #[derive(Default, serde::Serialize, serde::Deserialize)]
//! struct Counts(BTreeMap<String, u64>);
//!
//! impl Fold for Counts {
//!     const NAME: &str = "counts";
//!
//!     fn apply(&mut self, event: &Event) -> Result<(), FoldError> {
//!         let text = String::from_utf8_lossy(&event.data).into_owned();
//!         *self.0.entry(text).or_default() += 1;
//!         Ok(())
//!     }
//! }
//!
//! # async fn example(log: Log) -> Result<(), Box<dyn std::error::Error>> {
//! let counts = Folded::<Counts>::open(&log, FoldOptions::default()).await?;
//! log.append("open").await?;
//! counts.refresh().await?; // everything that was appended until now, on any node
//! println!("{:?}", counts.read(|counts| counts.0.get("open").copied()));
//! # Ok(())
//! # }
//! ```
//!
//! [`NetDb`] has collections of tasks, of memories and of any other type, whose changes are events of logs:
//! every node has the same rows, and reads them from its own memory.
//!
//! Invariants: state and position change together; what was skipped is listed; a saved state of another form is
//! never taken for one of this form.

mod collection;
mod db;
mod error;
mod fold;
mod folded;
mod memories;
mod model;
mod query;
mod records;
mod snapshot;
mod tasks;
#[cfg(test)]
mod tests;
mod texts;
mod token;

pub use collection::Write;
pub use db::NetDb;
pub use error::DbError;
pub use fold::{Fold, FoldError, OnError, Positioned};
pub use folded::{Changes, FoldOptions, Folded, Progress};
pub use memories::{Memories, Memory, MemoryQuery, MemoryState};
pub use model::{Change, Model, Stored};
pub use query::Order;
pub use records::{RecordState, Records};
pub use snapshot::{Bundle, SavedState, SnapshotError};
pub use tasks::{Task, TaskQuery, TaskState, Tasks};
pub use texts::Texts;
pub use token::{TokenError, WriteToken};
