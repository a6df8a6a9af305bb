//! The [`Adapter`] trait: the backend that stores the events of a bus and serves them to consumers.
//!
//! Invariants:
//! - A batch that is retried after an error or a timeout is stored once.
//! - An acknowledged event can be read back.
//! - An adapter that has lost a stream reports the loss, and does not silently create the stream again.

use std::future::Future;
use std::pin::Pin;

use crate::batch::{Batch, Stored};

/// Work of an adapter under way. It may be given up at any point.
pub type AdapterFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What stores the batches of a bus and serves its consumers.
pub trait Adapter: Send + Sync + 'static {
    /// Names the format of its positions, which cursors carry.
    fn name(&self) -> &'static str;

    /// What an event survives once it counts as dispatched.
    fn ack(&self) -> Ack;

    /// Connects. Returns the shards that it has events of: the highest number and one.
    fn init(&self) -> AdapterFuture<'_, Result<u16, AdapterError>>;

    /// The sequence after the last one that `shard` holds, with which the bus continues.
    fn resume(&self, shard: u16) -> AdapterFuture<'_, Result<u64, AdapterError>>;

    /// Stores all events of `batch`, or fails. The bus has one batch of a shard under way.
    fn on_batch(&self, batch: Batch) -> AdapterFuture<'_, Result<(), AdapterError>>;

    /// Up to `limit` events of `shard` from `from` on, or from the oldest. A record that cannot be read ends
    /// the page before it and is the error of the next.
    fn poll_shard(
        &self,
        shard: u16,
        from: Option<Position>,
        limit: usize,
    ) -> AdapterFuture<'_, Result<Page, ReadError>>;

    /// Makes everything that was stored as safe as [`Adapter::ack`] says.
    fn flush(&self) -> AdapterFuture<'_, Result<(), AdapterError>>;

    /// Whether a batch could be stored now.
    fn is_healthy(&self) -> AdapterFuture<'_, bool>;

    /// Closes connections; later calls fail, until [`Adapter::init`].
    fn shutdown(&self) -> AdapterFuture<'_, Result<(), AdapterError>>;
}

/// What a dispatched event survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ack {
    /// The end of the bus's process at most. A loss of power may take it.
    Memory,
    /// A loss of power: it was synced to a disk before it counted.
    Disk,
}

/// Why a batch is not stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdapterError {
    /// It may work later: the batch is offered again.
    #[error("{0}")]
    Transient(String),
    /// It never works: the batch is dropped and counted.
    #[error("{0}")]
    Fatal(String),
    /// The backend came back with less than it had acknowledged. The adapter stores nothing until it is told
    /// to take what there is.
    #[error("the backend lost data: it had {from} and has {to}")]
    LostData {
        /// The last sequence of the backend that was acknowledged.
        from: u64,
        /// The last that it has now.
        to: u64,
    },
}

/// A position in a shard, as its backend counts: the next event is the first that is not before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(pub u64, pub u64);

/// Events of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The events in order, each with the position after it.
    pub events: Vec<(Stored, Position)>,
    /// Whether more follow now.
    pub has_more: bool,
    /// Events between the position that was asked for and the first of these that are gone, as far as the
    /// backend can tell.
    pub missing: u64,
}

/// Why a shard cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// It may work later.
    #[error("{0}")]
    Transient(String),
    /// The cursor is beyond the end: the backend lost events that were read. Nothing comes until the consumer
    /// decides where to continue, with [`crate::CompositeCursor::set`].
    #[error("the cursor is beyond the end of the events")]
    CursorAhead {
        /// Where the next event will stand.
        end: Position,
    },
    /// The next record is not one of ours, or damaged.
    #[error("a record cannot be read: {0}")]
    Damaged(String),
}
