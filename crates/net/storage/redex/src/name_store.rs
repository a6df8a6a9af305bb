//! [`NameStore`]: keeps the names of logs in a consistent store, such as a cluster's, instead of the log
//! `sys/names`.

use futures_util::future::BoxFuture;

use crate::LogsError;
use crate::names::{Change, Listed};

/// A store that decides which log has a name, in place of the log `sys/names`.
pub trait NameStore: Send + Sync + 'static {
    /// Names this store, with 32 hexadecimal digits that are the same on all nodes. Fails while the node does
    /// not know them.
    fn id(&self) -> BoxFuture<'_, Result<String, LogsError>>;

    /// Gives a name to a log, unless another log has it.
    fn add(&self, log: Listed) -> BoxFuture<'_, Result<(), LogsError>>;

    /// [Updates](Listed::update) the entry of a log.
    fn update(&self, log: Listed) -> BoxFuture<'_, Result<(), LogsError>>;

    /// Takes a name from the log with an id, if that log has it.
    fn remove(&self, name: String, id: String) -> BoxFuture<'_, Result<(), LogsError>>;

    /// Tells what has changed since a version; from version 0 on, all names. If it `waits`, it waits for a
    /// change for a while. Otherwise the answer has everything that was decided until now.
    fn changes(&self, since: u64, waits: bool) -> BoxFuture<'_, Result<NameChanges, LogsError>>;
}

/// Changes of the list of names, as [`NameStore::changes`] returns them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NameChanges {
    /// The version that the names have after these changes.
    pub version: u64,
    /// The changes in order, each with the version that made it.
    pub changes: Vec<(u64, Change)>,
}
