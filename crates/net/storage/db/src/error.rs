//! Errors of folds and collections.

use net_redex::LogsError;
use thiserror::Error;

use crate::SnapshotError;

/// Why something with a fold or a collection failed.
#[derive(Debug, Error)]
pub enum DbError {
    /// The log failed.
    #[error(transparent)]
    Log(#[from] LogsError),
    /// The fold has stopped; its state stays as it was.
    #[error("the state of {log} stopped before event {at}: {reason}")]
    Stopped {
        /// The log.
        log: String,
        /// Sequence number of the event that was not applied.
        at: u64,
        /// Why.
        reason: String,
    },
    /// The event was skipped, since it could not be applied.
    #[error("event {0} was skipped: it cannot be applied")]
    Skipped(u64),
    /// The event is not applied yet.
    #[error(
        "timeout: event {wanted} is not applied yet; the state has the events before {reached}"
    )]
    Timeout {
        /// Sequence number of the event.
        wanted: u64,
        /// Events that are applied.
        reached: u64,
    },
    /// The token is of another collection.
    #[error("the token belongs to a collection that is not open here")]
    WrongLog,
    /// Too many callers wait.
    #[error("too many callers wait for events; try again later")]
    TooManyWaiters,
    /// There is no such row.
    #[error("no {what} {key}")]
    NotFound {
        /// The kind of the row.
        what: &'static str,
        /// Its key.
        key: String,
    },
    /// A value cannot be stored.
    #[error("{0}")]
    Invalid(String),
    /// A saved state cannot be used.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
}
