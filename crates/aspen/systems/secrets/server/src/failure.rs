//! Errors that all secrets engines share.

use crate::Failure;

/// A wrong argument.
pub(crate) fn invalid(text: impl Into<String>) -> Failure {
    Failure { status: 400, text: text.into() }
}

/// There is nothing at the path.
pub(crate) fn missing() -> Failure {
    Failure { status: 404, text: String::new() }
}

/// The engine has no such path.
pub(crate) fn unknown_path(path: &str) -> Failure {
    Failure { status: 404, text: format!("no handler for route {path:?}") }
}

/// The path cannot be used so.
pub(crate) fn unsupported() -> Failure {
    Failure { status: 405, text: "unsupported operation".to_owned() }
}

/// Stored data cannot be read, or the system has no random bytes.
pub(crate) fn internal(text: impl Into<String>) -> Failure {
    Failure { status: 500, text: text.into() }
}
