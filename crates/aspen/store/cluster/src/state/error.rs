//! Errors of the state's storage: I/O failures, corruption and unsupported format versions.

use std::io;

use aspen_api::Level;
use aspen_kv::StateError;
use aspen_kv::snapshot::RestoreError;
use net_lsm::TreeError;
use thiserror::Error;

/// Why the state cannot be opened, read or written.
#[derive(Debug, Error)]
pub enum StoreError {
    /// The medium failed.
    #[error("state storage failed: {0}")]
    Io(#[from] io::Error),
    /// The state is not what this program wrote. The node must not serve with it: remove its data
    /// folder and let it join again, or restore the folder.
    #[error("the state is damaged: {0}")]
    Damaged(String),
    /// The state, or an entry of the log, needs a newer program. Nothing of it was applied.
    #[error(
        "{what} needs feature level {level}, and this program, version {version}, understands level \
         {top}. The upgrade was finished, so there is no way back: install the version that the other members run",
        version = env!("CARGO_PKG_VERSION")
    )]
    TooNew {
        /// The state or the entry.
        what: String,
        /// The level that it needs.
        level: Level,
        /// The highest level that this program understands.
        top: Level,
    },
    /// The files of the state fail, or are not what this program wrote.
    #[error(transparent)]
    Tree(#[from] TreeError),
}

impl From<StateError<TreeError>> for StoreError {
    fn from(error: StateError<TreeError>) -> Self {
        match error {
            StateError::Tables(error) => error.into(),
            other => Self::Damaged(other.to_string()),
        }
    }
}

impl From<RestoreError<StoreError>> for StoreError {
    fn from(error: RestoreError<StoreError>) -> Self {
        match error {
            RestoreError::Sink(error) => error,
            other => Self::Damaged(other.to_string()),
        }
    }
}

impl StoreError {
    /// Whether a part of the state is missing or is not what was written.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Damaged(_) | Self::Tree(TreeError::Damaged { .. }) => true,
            Self::Tree(TreeError::Io { error, .. }) => error.kind() == io::ErrorKind::NotFound,
            Self::Io(_) | Self::Tree(TreeError::Version(_)) | Self::TooNew { .. } => false,
        }
    }

    pub(crate) fn into_io(self) -> io::Error {
        match self {
            Self::Io(error) | Self::Tree(TreeError::Io { error, .. }) => error,
            other => io::Error::new(io::ErrorKind::InvalidData, other),
        }
    }
}
