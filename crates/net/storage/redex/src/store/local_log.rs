//! An entry in this node's table of logs: the local replica, whether or not it runs.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use net_node::NodeId;

use super::ReplicaHandle;
use crate::protocol::{LogSummary, ReplicaReport};
use crate::{LogsError, Manifest};

/// This node's part of a log.
pub(crate) enum LocalLog {
    Running(ReplicaHandle),
    /// Its files cannot be read; the fault says why.
    Damaged(Arc<Manifest>, PathBuf, String),
    /// Other nodes keep the log now. This one remembers who, for those that ask.
    Moved(Arc<Manifest>, PathBuf),
}

impl LocalLog {
    pub(crate) fn manifest(&self) -> Arc<Manifest> {
        match self {
            Self::Running(handle) => handle.manifest(),
            Self::Damaged(manifest, ..) | Self::Moved(manifest, _) => manifest.clone(),
        }
    }

    /// The folder.
    pub(crate) fn dir(&self) -> &Path {
        match self {
            Self::Running(handle) => handle.dir(),
            Self::Damaged(_, dir, _) | Self::Moved(_, dir) => dir,
        }
    }

    /// The replica, if it can be used.
    pub(crate) fn running(&self) -> Result<&ReplicaHandle, LogsError> {
        match self {
            Self::Running(handle) => Ok(handle),
            Self::Damaged(.., fault) => Err(LogsError::Storage(fault.clone())),
            Self::Moved(manifest, _) => Err(LogsError::NotFound { name: manifest.name.clone() }),
        }
    }

    /// What is wrong with the log, as this replica sees it.
    pub(crate) fn fault(&self) -> Option<String> {
        match self {
            Self::Running(handle) => handle.fault(),
            Self::Damaged(.., fault) => Some(fault.clone()),
            Self::Moved(..) => None,
        }
    }

    /// What this replica does for the log, as one word or two.
    pub(crate) fn role(&self) -> String {
        match self {
            Self::Running(handle) => handle.role(),
            Self::Damaged(..) => "damaged".to_owned(),
            Self::Moved(..) => "moved".to_owned(),
        }
    }

    /// How the log and this replica of it are.
    pub(crate) fn inspect(&self, own: NodeId) -> (LogSummary, ReplicaReport) {
        if let Self::Running(handle) = self {
            return handle.inspect();
        }
        let manifest = (*self.manifest()).clone();
        let log = LogSummary::unread(manifest);
        (log, ReplicaReport::unread(own, self.role(), self.fault()))
    }
}
