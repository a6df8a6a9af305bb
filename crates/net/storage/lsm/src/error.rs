//! Why the tree cannot be read or written.

use std::io;

use thiserror::Error;

/// Why the tree cannot be read or written.
#[derive(Debug, Error)]
pub enum TreeError {
    /// The medium failed. Data that was not written stays unchanged.
    #[error("{file}: {error}")]
    Io {
        /// The file.
        file: String,
        /// What the medium says.
        error: io::Error,
    },
    /// A file is not what was written: the medium is damaged, or the folder was changed by hand.
    #[error("{file} is damaged at byte {offset}: {what}")]
    Damaged {
        /// The file.
        file: String,
        /// The first byte that does not fit.
        offset: u64,
        /// The kind of damage.
        what: &'static str,
    },
    /// The folder was written by another version of this format.
    #[error("the state has format {0}, which this program does not read")]
    Version(u32),
}

impl TreeError {
    /// The error that names the file of a failed call.
    pub(crate) fn io(file: &str) -> impl FnOnce(io::Error) -> Self {
        let file = file.to_owned();
        move |error| Self::Io { file, error }
    }
}
