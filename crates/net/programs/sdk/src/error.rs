//! How operations fail, in a form that every language can turn into its own errors.
//!
//! Invariants: the kind says what the program can do, the message what failed and why, the hint what a person
//! can do. Programs never have to read a message.

use net_node::{PublishError, RpcError, ServeError, Status, SubscribeError};
use thiserror::Error;

/// What a program can do about an error. Each SDK has one class of errors for each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ErrorKind {
    /// An argument is invalid: correct it.
    InvalidArgument,
    /// What was named does not exist.
    NotFound,
    /// Another program uses or has changed it.
    Conflict,
    /// The caller lacks a permission, or would exceed its quota.
    Denied,
    /// No answer came in time. The work may have been done.
    TimedOut,
    /// The other side cannot be reached, or has too much to do: try again later.
    Unavailable,
    /// The service answered with an error of its own, which [`Error::code`] names.
    CallFailed,
    /// The node or the connection is closed.
    Closed,
    /// A fault of this software or of the system below it.
    Internal,
    /// The server stopped or was lost during a call. The call may have run.
    Interrupted,
}

impl ErrorKind {
    const ALL: [Self; 10] = [
        Self::InvalidArgument,
        Self::NotFound,
        Self::Conflict,
        Self::Denied,
        Self::TimedOut,
        Self::Unavailable,
        Self::CallFailed,
        Self::Closed,
        Self::Internal,
        Self::Interrupted,
    ];

    /// The name of the class that languages with exceptions have for it.
    pub fn class(self) -> &'static str {
        match self {
            Self::InvalidArgument => "InvalidArgument",
            Self::NotFound => "NotFound",
            Self::Conflict => "Conflict",
            Self::Denied => "Denied",
            Self::TimedOut => "TimedOut",
            Self::Unavailable => "Unavailable",
            Self::CallFailed => "CallFailed",
            Self::Closed => "Closed",
            Self::Internal => "InternalError",
            Self::Interrupted => "CallInterrupted",
        }
    }

    /// The kind of a class. Classes of the program itself are errors of a call.
    pub fn of_class(class: &str) -> Self {
        Self::ALL.into_iter().find(|kind| kind.class() == class).unwrap_or(Self::CallFailed)
    }
}

/// A failed operation, in a form that each language converts.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{message}{}{hint}", if hint.is_empty() { "" } else { ". " })]
pub struct Error {
    /// What the program can do.
    pub kind: ErrorKind,
    /// A stable word of the service or the cluster, such as `NO_QUORUM`; empty if there is none.
    pub code: String,
    /// What failed, and why.
    pub message: String,
    /// What a person can do about it; empty if nothing is known to help.
    pub hint: String,
}

impl Error {
    /// An error without a code and a hint.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, code: String::new(), message: message.into(), hint: String::new() }
    }

    /// Adds what to do.
    #[must_use]
    pub fn with_hint(self, hint: impl Into<String>) -> Self {
        Self { hint: hint.into(), ..self }
    }

    /// Adds the word for programs.
    #[must_use]
    pub fn with_code(self, code: impl Into<String>) -> Self {
        Self { code: code.into(), ..self }
    }

    /// The error of every operation on a closed node.
    pub fn closed() -> Self {
        Self::new(ErrorKind::Closed, "the node is closed").with_hint("Start another node")
    }

    /// The error of a call of `method`.
    pub(crate) fn of_call(method: &str, error: RpcError) -> Self {
        let (kind, code) = match &error {
            RpcError::ServerError { status, kind, .. } => (kind_of(*status), kind.clone()),
            RpcError::Timeout => (ErrorKind::TimedOut, String::new()),
            RpcError::Cancelled => return Self::closed(),
            RpcError::TooLarge(_) => (ErrorKind::InvalidArgument, String::new()),
            RpcError::BadReply(_) => (ErrorKind::Internal, String::new()),
            RpcError::Transport => (ErrorKind::Interrupted, String::new()),
            RpcError::NoRoute(_) | RpcError::Backpressure => {
                (ErrorKind::Unavailable, String::new())
            }
        };
        let is_of_server = matches!(error, RpcError::ServerError { .. });
        let message = match error {
            RpcError::ServerError { detail, .. } => format!("{method}: {detail}"),
            RpcError::Timeout => format!("{method}: no answer in time"),
            RpcError::TooLarge(text) | RpcError::BadReply(text) | RpcError::NoRoute(text) => {
                format!("{method}: {text}")
            }
            RpcError::Transport => format!("{method}: the connection ended during the call"),
            _ => format!("{method}: too many calls are waiting"),
        };
        let hint = match kind {
            ErrorKind::TimedOut => {
                "The service may have done the work. Allow more time with a timeout"
            }
            ErrorKind::Unavailable => "Try again later",
            ErrorKind::Interrupted => {
                "The call may have run. If it may run twice, mark it as idempotent"
            }
            ErrorKind::Internal if is_of_server => {
                "The log of the program that serves it says more"
            }
            _ => "",
        };
        Self::new(kind, message).with_code(code).with_hint(hint)
    }
}

fn kind_of(status: Status) -> ErrorKind {
    match status {
        Status::NOT_FOUND => ErrorKind::NotFound,
        Status::UNAUTHORIZED | Status::CAPABILITY_DENIED => ErrorKind::Denied,
        Status::TIMEOUT => ErrorKind::TimedOut,
        Status::CANCELLED => ErrorKind::Interrupted,
        Status::BACKPRESSURE => ErrorKind::Unavailable,
        Status::TYPED_BAD_REQUEST => ErrorKind::InvalidArgument,
        Status::INTERNAL => ErrorKind::Internal,
        _ => ErrorKind::CallFailed,
    }
}

impl From<PublishError> for Error {
    fn from(error: PublishError) -> Self {
        match error {
            PublishError::TooLarge { .. } => {
                Self::new(ErrorKind::InvalidArgument, error.to_string())
                    .with_hint("Publish several smaller events")
            }
            PublishError::Closed => Self::closed(),
        }
    }
}

impl From<SubscribeError> for Error {
    fn from(error: SubscribeError) -> Self {
        let kind = match error {
            SubscribeError::Closed => return Self::closed(),
            SubscribeError::Refused(_) | SubscribeError::NoRight(_) => ErrorKind::Denied,
            SubscribeError::TooMany => ErrorKind::Unavailable,
            SubscribeError::Name(_) | SubscribeError::Group => ErrorKind::InvalidArgument,
        };
        Self::new(kind, error.to_string())
    }
}

impl From<ServeError> for Error {
    fn from(error: ServeError) -> Self {
        let kind = match error {
            ServeError::NoRight(_) => ErrorKind::Denied,
            ServeError::Taken { .. } => ErrorKind::Conflict,
            ServeError::Name(_) | ServeError::Offer(_) => ErrorKind::InvalidArgument,
        };
        Self::new(kind, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_says_what_to_do_if_that_is_known() {
        let error = Error::new(ErrorKind::NotFound, "no node serves a.b");
        assert_eq!(error.to_string(), "no node serves a.b");
        assert_eq!(error.with_hint("Start it").to_string(), "no node serves a.b. Start it");
    }

    #[test]
    fn errors_of_services_keep_their_word() {
        let kind = "no_name".to_owned();
        let detail = "whom?".to_owned();
        let status = Status::TYPED_HANDLER_ERROR;
        let error = RpcError::ServerError { status, kind, detail, body: Default::default() };
        let error = Error::of_call("greeter.hello", error);
        assert_eq!((error.kind, &error.code[..]), (ErrorKind::CallFailed, "no_name"));
        assert_eq!(error.to_string(), "greeter.hello: whom?");
        assert_eq!(Error::of_call("a.b", RpcError::Timeout).kind, ErrorKind::TimedOut);
    }
}
