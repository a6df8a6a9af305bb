//! The [`World`] trait: the logs, blobs and peers that a daemon's host uses. Tests implement it without a
//! network, and inject faults.

use std::future::Future;

use bytes::Bytes;
use net_redex::Event;
use net_types::NodeId;
use thiserror::Error;

use crate::program::Program;
use crate::record::State;

/// Why something with a log or a program failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum Fault {
    /// Others have appended to the log. It continues with this event.
    #[error("the log continues with event {0}")]
    Moved(u64),
    /// It may work a moment later. An append may have been done, or not.
    #[error("{0}")]
    Passing(String),
    /// A state does not fit into the quota of its team, until an operator frees space.
    #[error("{0}")]
    Full(String),
    /// There is no such log.
    #[error("it does not exist")]
    Missing,
    /// A recovery of the log has lost events that the reader has read.
    #[error("a recovery has lost events that were read")]
    Lost,
    /// It will not work.
    #[error("{0}")]
    Final(String),
}

impl Fault {
    /// Says which log it is about. A missing log may be created later.
    pub(crate) fn of(self, log: &str) -> Self {
        match self {
            Self::Missing => {
                Self::Passing(format!("{log} does not exist. Create it with `log create`"))
            }
            Self::Passing(reason) => Self::Passing(format!("{log}: {reason}")),
            Self::Final(reason) => Self::Final(format!("{log}: {reason}")),
            Self::Moved(_) | Self::Full(_) | Self::Lost => self,
        }
    }
}

/// Consecutive events of a log.
pub(crate) type Events = Vec<Event>;

/// A log.
pub(crate) trait Journal: Clone + Send + Sync + 'static {
    type Tail: Follow;

    /// Tells the log from others that had its name, or will have it.
    fn id(&self) -> &str;

    /// Whether this node knows that another log has the name now.
    fn is_replaced(&self) -> bool;

    /// The nodes that keep the log and seem to be alive. Asks no other node.
    fn live_holders(&self) -> Vec<NodeId>;

    /// Appends events if the log ends at `at`. Returns the number of the first event, which is higher after a
    /// recovery.
    fn append_at(
        &self,
        at: u64,
        events: Vec<Bytes>,
    ) -> impl Future<Output = Result<u64, Fault>> + Send;

    /// Appends an event wherever the log ends.
    fn append(&self, event: Bytes) -> impl Future<Output = Result<(), Fault>> + Send;

    /// The sequence number after the last event.
    fn end(&self) -> impl Future<Output = Result<u64, Fault>> + Send;

    /// The sequence number from which on no event was dropped.
    fn first(&self) -> impl Future<Output = Result<u64, Fault>> + Send;

    /// The events from a sequence number on, also those to come.
    fn tail(&self, from: u64) -> Self::Tail;

    /// The same for a reader that has the events before `next`. Fails with [`Fault::Lost`] if the log loses
    /// some of them.
    fn follow(&self, next: u64) -> Self::Tail;
}

/// Reads a log.
pub(crate) trait Follow: Send + 'static {
    /// The next events, once there are some. Nothing is lost if the caller stops waiting.
    fn next(&mut self) -> impl Future<Output = Result<Events, Fault>> + Send;
}

/// The logs, blobs and peers that a host uses.
pub(crate) trait World: Clone + Send + Sync + 'static {
    type Log: Journal;

    /// Node id of this node.
    fn own(&self) -> u64;

    /// The secret of a daemon's key.
    fn seed(&self, daemon: &str) -> [u8; 32];

    /// A log that exists.
    fn open(&self, name: &str) -> impl Future<Output = Result<Self::Log, Fault>> + Send;

    /// A log, which is created for a team if there is none.
    fn log(&self, name: &str, team: &str) -> impl Future<Output = Result<Self::Log, Fault>> + Send;

    /// Appends events to a log if it ends at `at`, or does nothing if any node has done
    /// so with this id before.
    fn append_once(
        &self,
        log: &Self::Log,
        id: [u8; 16],
        at: u64,
        events: Vec<Bytes>,
    ) -> impl Future<Output = Result<(), Fault>> + Send;

    /// Starts a program.
    fn start(&self, program: &str) -> impl Future<Output = Result<Box<dyn Program>, Fault>> + Send;

    /// Keeps a state where other nodes find it.
    fn save(
        &self,
        daemon: &str,
        team: &str,
        state: Bytes,
    ) -> impl Future<Output = Result<State, Fault>> + Send;

    /// Gets a state.
    fn load(&self, state: &State) -> impl Future<Output = Result<Bytes, Fault>> + Send;

    /// Keeps a blob no longer by a name.
    fn release(&self, name: &str, hash: &str) -> impl Future<Output = ()> + Send;

    /// Does work that takes long.
    fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send;
}
