//! Why a backup cannot be made, checked or restored.

use net_blobs::BlobError;
use net_objects::ObjectsError;
use net_redex::LogsError;
use net_types::{Exit, Failure};
use thiserror::Error;

/// Why work on an archive has failed. The archive is as sound as before.
#[derive(Clone, Debug, Error)]
pub enum BackupError {
    /// The folder or the server fails.
    #[error(transparent)]
    Objects(#[from] ObjectsError),
    /// The key is missing, or it is not that of the archive.
    #[error("{0}")]
    Key(String),
    /// There is no such archive, backup or log.
    #[error("{0}")]
    NotFound(String),
    /// The request cannot be meant so.
    #[error("{0}")]
    Invalid(String),
    /// A restore would overwrite something.
    #[error("{0}")]
    Exists(String),
    /// Files of the archive are missing or changed.
    #[error("{0}. `aspen backup verify` names the damaged files, and the backups that are intact")]
    Damaged(String),
    /// Another process uses the archive, or this process has failed.
    #[error("{0}")]
    Interrupted(String),
    /// Blobs cannot be read or stored.
    #[error(transparent)]
    Blobs(#[from] BlobError),
    /// Logs cannot be read or stored.
    #[error(transparent)]
    Logs(#[from] LogsError),
}

impl From<tokio::task::JoinError> for BackupError {
    fn from(error: tokio::task::JoinError) -> Self {
        Self::Interrupted(error.to_string())
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        let exit = match error {
            BackupError::Objects(error) => return error.into(),
            BackupError::Blobs(error) => return error.into(),
            BackupError::Logs(error) => return error.into(),
            BackupError::Key(_) => Exit::Denied,
            BackupError::NotFound(_) => Exit::NotFound,
            BackupError::Invalid(_) => Exit::Usage,
            BackupError::Exists(_) => Exit::Exists,
            BackupError::Damaged(_) | BackupError::Interrupted(_) => Exit::Failed,
        };
        Self::new(exit, error.to_string())
    }
}
