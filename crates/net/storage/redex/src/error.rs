//! Errors of log operations. Nodes send these errors to each other.

use net_node::{InvalidMetadata, NameError, RpcError};
use net_types::{Exit, Failure, QuotaExceeded};
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Why something with a log failed.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum LogsError {
    /// The name is none.
    #[error("{0}")]
    Name(String),
    /// No node holds a log of this name.
    #[error("no log {name:?}")]
    NotFound {
        /// The name.
        name: String,
    },
    /// The log has no consumer group of this name.
    #[error(
        "the log {log:?} has no consumer group {group:?}. List them with: aspen log consumers {log}"
    )]
    NoGroup {
        /// The log.
        log: String,
        /// The group.
        group: String,
    },
    /// There is a log of this name.
    #[error("the log {name:?} already exists")]
    Exists {
        /// The name.
        name: String,
    },
    /// The mesh has too few nodes that take new logs.
    #[error(
        "too few nodes take new logs: the mesh has {have}. Start more nodes, end a cordon, or ask for fewer replicas"
    )]
    TooFewNodes {
        /// Nodes that take new logs.
        have: usize,
        /// Replicas that were asked for.
        need: usize,
    },
    /// Too few replicas are there; nothing was appended.
    #[error(
        "only {have} of {all} replicas of {name:?} can be reached, and {need} are needed. Start the others"
    )]
    UnderReplicated {
        /// The log.
        name: String,
        /// Replicas that answer.
        have: usize,
        /// Replicas that must.
        need: usize,
        /// Replicas of the log.
        all: usize,
    },
    /// Another replica leads; retried by [`Logs`](crate::Logs).
    #[error("another replica leads the log")]
    NotLeader {
        /// Its node id, if it is known.
        leader: Option<u64>,
    },
    /// An event, or events that are appended together, are too large.
    #[error("the events have {found} bytes; {limit} can be appended at once")]
    TooLarge {
        /// Bytes.
        found: usize,
        /// Bytes that fit.
        limit: usize,
    },
    /// Another log has the name now.
    #[error(
        "another log has the name {name:?} now: the log was removed and created again, or lost its name in a merge"
    )]
    Replaced {
        /// The name.
        name: String,
    },
    /// Others have appended to the log meanwhile, so nothing was appended.
    #[error("the log continues with event {next}, not with {asked}")]
    Moved {
        /// Where the events were to be.
        asked: u64,
        /// The sequence number of the next event.
        next: u64,
    },
    /// A recovery has lost events that the reader has read. Only [`Log::follow`](crate::Log::follow) says so.
    #[error("the log {name:?} was recovered, and has lost its events from {from} on")]
    Lost {
        /// The name.
        name: String,
        /// The sequence number of the first lost event.
        from: u64,
    },
    /// The caller may not do this.
    #[error("{0}")]
    Denied(String),
    /// A setting is impossible.
    #[error("{0}")]
    Settings(String),
    /// The disk of the leader is full. Nothing was appended.
    #[error("the disk of the log's leader is full. Free space, or drop old events with `log trim`")]
    DiskFull,
    /// The log's team would exceed its quota of a node's disk, or of its logs. Nothing was appended or created.
    #[error("{0}")]
    QuotaExceeded(String),
    /// A replica cannot read or write its files.
    #[error("{0}")]
    Storage(String),
    /// No answer came in time. Events may have been appended.
    #[error("no answer in time: {0}")]
    Timeout(String),
    /// The events may have been appended, or not: an answer was lost too long ago to tell.
    #[error("{0}")]
    Uncertain(String),
    /// A node cannot be reached.
    #[error("{0}")]
    Unreachable(String),
    /// The node that was asked is stopping.
    #[error("the node is stopping")]
    Stopping,
}

impl LogsError {
    /// Whether the same request can succeed once nodes are back, or have free space again.
    pub fn is_outage(&self) -> bool {
        self.is_transient()
            || matches!(
                self,
                Self::TooFewNodes { have: 0, .. } | Self::Uncertain(_) | Self::DiskFull
            )
    }

    /// Whether another replica, or the same one a moment later, may do what was asked.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::NotLeader { .. }
                | Self::UnderReplicated { .. }
                | Self::Timeout(_)
                | Self::Unreachable(_)
                | Self::Storage(_)
                | Self::Stopping
        )
    }
}

impl From<RpcError> for LogsError {
    fn from(error: RpcError) -> Self {
        match error {
            RpcError::Timeout => Self::Timeout(error.explanation()),
            _ => Self::Unreachable(error.explanation()),
        }
    }
}

impl From<NameError> for LogsError {
    fn from(error: NameError) -> Self {
        Self::Name(error.to_string())
    }
}

impl From<InvalidMetadata> for LogsError {
    fn from(error: InvalidMetadata) -> Self {
        Self::Settings(error.to_string())
    }
}

impl From<QuotaExceeded> for LogsError {
    fn from(error: QuotaExceeded) -> Self {
        Self::QuotaExceeded(error.0)
    }
}

impl From<LogsError> for Failure {
    fn from(error: LogsError) -> Self {
        if let LogsError::NotFound { name } = &error {
            let message = format!("no log {name:?}. List logs with: aspen log ls");
            return Self::new(Exit::NotFound, message);
        }
        let exit = match error {
            LogsError::Name(_) | LogsError::Settings(_) | LogsError::TooLarge { .. } => Exit::Usage,
            LogsError::NotFound { .. } | LogsError::NoGroup { .. } => Exit::NotFound,
            LogsError::Denied(_) => Exit::Denied,
            LogsError::QuotaExceeded(text) => return QuotaExceeded(text).into(),
            LogsError::Exists { .. } | LogsError::Moved { .. } => Exit::Exists,
            LogsError::Unreachable(_) | LogsError::Stopping => Exit::NotConnected,
            LogsError::Timeout(_) | LogsError::Uncertain(_) | LogsError::UnderReplicated { .. } => {
                Exit::Timeout
            }
            LogsError::TooFewNodes { .. }
            | LogsError::NotLeader { .. }
            | LogsError::Replaced { .. }
            | LogsError::Lost { .. }
            | LogsError::DiskFull
            | LogsError::Storage(_) => Exit::Failed,
        };
        Self::new(exit, error.to_string())
    }
}
