//! Why a query fails.

use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

/// The result of work for a query.
pub type QueryResult<T> = Result<T, QueryError>;

/// The kinds of failure that callers treat differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ErrorKind {
    /// The text is not a valid query.
    Invalid,
    /// The statement would change something.
    ReadOnly,
    /// A table or a log does not exist.
    NotFound,
    /// The caller lacks a valid token, or a right.
    Denied,
    /// Some data cannot be read now, or the node is busy. A later attempt may succeed.
    Unavailable,
    /// The node lacks the engine, or the engine lacks a feature.
    Unsupported,
    /// The query needs more memory than it may use.
    TooLarge,
    /// The time is over, or the caller has cancelled.
    Interrupted,
    /// The computation failed, for example in a cast.
    Failed,
}

impl ErrorKind {
    /// An error of this kind.
    pub fn error(self, message: impl Into<String>) -> QueryError {
        QueryError { kind: self, message: message.into() }
    }

    /// The code in appendix A of PostgreSQL's manual.
    pub fn sqlstate(self) -> &'static str {
        match self {
            Self::Invalid => "42601",
            Self::ReadOnly => "25006",
            Self::NotFound => "42P01",
            Self::Denied => "28000",
            Self::Unavailable => "58000",
            Self::Unsupported => "0A000",
            Self::TooLarge => "53200",
            Self::Interrupted => "57014",
            Self::Failed => "22000",
        }
    }
}

/// A failed query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryError {
    /// Its kind.
    pub kind: ErrorKind,
    /// What failed, why, and what to do.
    pub message: String,
}

impl QueryError {
    /// The error of a query whose time is over.
    pub fn timeout(limit: Duration) -> Self {
        ErrorKind::Interrupted.error(format!(
            "the query took longer than {limit:?}. Narrow it, or allow more with --timeout or SET statement_timeout"
        ))
    }
}

impl fmt::Display for QueryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl core::error::Error for QueryError {}
