//! The Raft state machine's storage: the store's tables, the last applied entry and the membership.
//!
//! Raft log entries are applied in memory, on top of the files of the last checkpoint. The log makes the
//! entries durable. A periodic checkpoint writes the changes atomically to the files, and only then may older
//! log entries be purged. After a crash, the node replays the log from the last checkpoint. Reads see the state
//! after the last complete batch, and never wait.

mod apply;
mod checkpoint;
mod error;
mod layer;
mod progress;
mod row_key;
mod store;
mod tables;
#[cfg(test)]
mod tests;

pub(crate) use checkpoint::StateWriter;
pub use error::StoreError;
pub(crate) use progress::Progress;
pub use store::StoreView;
pub(crate) use store::{AppliedBatch, Store, next_of};
pub use tables::{Rows, Slice, StoreTables};
