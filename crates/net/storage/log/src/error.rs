//! Errors of opening, reading and writing a log. The variants separate corruption, which needs an operator,
//! from an I/O failure, which a restart may fix.

use std::io;

use net_wire::DecodeError;
use thiserror::Error;

use crate::entry::Known;
use crate::segment::file_name;

/// Why the log cannot be opened, read or written.
#[derive(Debug, Error)]
pub enum LogError {
    /// The medium failed or is full. The log takes no more writes until it is opened again.
    #[error("log storage failed: {0}")]
    Io(#[from] io::Error),
    /// Durable bytes differ from what was written. The node must not vote with this log: restore
    /// the folder, or remove the node from the cluster and let it join empty.
    #[error(
        "the log is damaged in {}, byte {offset}: {what}; at most the entries from {from} on are lost",
        file_name(*sequence)
    )]
    Corrupt {
        /// Segment.
        sequence: u64,
        /// Byte in the segment.
        offset: u64,
        /// What was found.
        what: &'static str,
        /// Index of the first entry that may be lost.
        from: u64,
    },
    /// The first bytes of a segment are not a header that this build reads.
    #[error(
        "the log is damaged in {}, byte 0: bad header: {reason}; at most the entries from {from} on \
         are lost",
        file_name(*sequence)
    )]
    BadSegmentHeader {
        /// Segment.
        sequence: u64,
        /// What was found.
        reason: DecodeError,
        /// Index of the first entry that may be lost.
        from: u64,
    },
    /// A log that has been opened before is not there.
    #[error("the log has no files, though it was opened {known} times")]
    Missing {
        /// How often it was opened.
        known: u64,
    },
    /// The log is an older copy of what it was, or has lost its newest files.
    #[error(
        "the log is older than it was: its files end with opening {} and before entry {}; they had \
         opening {} and the entries before {}",
        found.opening, found.next, known.opening, known.next
    )]
    Outdated {
        /// What it has.
        found: Known,
        /// What it had.
        known: Known,
    },
    /// The log belongs to another node.
    #[error("the log belongs to another node")]
    Foreign,
    /// An entry does not follow the last one; a bug of the caller.
    #[error("entry {found} appended where {expected} must follow")]
    Gap {
        /// The index that must follow.
        expected: u64,
        /// The index given.
        found: u64,
    },
    /// An earlier write failed; what is durable is unknown until the log is opened again.
    #[error("log is closed after a failed write")]
    Closed,
}

impl LogError {
    /// The error as an `io::Error`; damage has the kind `InvalidData`.
    pub fn into_io(self) -> io::Error {
        match self {
            Self::Io(error) => error,
            Self::Corrupt { .. }
            | Self::BadSegmentHeader { .. }
            | Self::Missing { .. }
            | Self::Outdated { .. }
            | Self::Foreign => io::Error::new(io::ErrorKind::InvalidData, self),
            Self::Gap { .. } | Self::Closed => io::Error::other(self),
        }
    }
}
