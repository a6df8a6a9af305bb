//! The errors of remote calls.
//!
//! Invariants: the words of [`RpcError::KINDS`] are stable, since programs and dashboards read
//! them; the text of an error begins with its word.

use bytes::Bytes;
use net_types::{Exit, Failure};
use net_wire::rpc::Status;
use thiserror::Error;

/// Why a call has no reply. The variant says what the caller can do.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RpcError {
    /// No session with the peer, and none could be made: try another peer.
    #[error("nrpc:no_route: {0}")]
    NoRoute(String),
    /// The deadline passed; the server may have done the work.
    #[error("nrpc:timeout: no reply before the deadline")]
    Timeout,
    /// The server answered with an error.
    #[error("nrpc:server_error: {detail} (status {:#06x}, {kind})", status.0)]
    ServerError {
        /// The status.
        status: Status,
        /// A stable word for programs.
        kind: String,
        /// A text for people.
        detail: String,
        /// What the handler attached.
        body: Bytes,
    },
    /// The session ended while the call was open; the server may have done the work.
    #[error(
        "nrpc:transport: the session ended during the call: call again if doing its work twice does no harm"
    )]
    Transport,
    /// The call was cancelled on this side.
    #[error("nrpc:cancelled: the call was cancelled")]
    Cancelled,
    /// This side has too many open calls or too much queued: wait.
    #[error("nrpc:backpressure: too many calls or bytes are waiting on this side")]
    Backpressure,
    /// The body or a header is above its limit: send less.
    #[error("nrpc:codec_encode: {0}")]
    TooLarge(String),
    /// The answer is not of the type that the caller expects: the two programs differ.
    #[error("nrpc:codec_decode: {0}")]
    BadReply(String),
}

impl RpcError {
    /// The error of a call whose server sent a failure. Both sides watch the same deadline, and the server may
    /// be the first to see it pass: the caller gets [`RpcError::Timeout`] either way.
    pub(crate) fn answered(status: Status, kind: String, detail: String, body: Bytes) -> Self {
        if status == Status::TIMEOUT && kind == TIMED_OUT {
            return Self::Timeout;
        }
        Self::ServerError { status, kind, detail, body }
    }

    /// The stable word for the kind of error, with which its text begins.
    pub fn kind(&self) -> &'static str {
        Self::KINDS[self.kind_index()]
    }

    /// All words of [`RpcError::kind`].
    pub const KINDS: [&'static str; 8] = [
        "no_route",
        "timeout",
        "server_error",
        "transport",
        "cancelled",
        "backpressure",
        "codec_encode",
        "codec_decode",
    ];

    /// Which of [`RpcError::KINDS`] it is.
    pub fn kind_index(&self) -> usize {
        match self {
            Self::NoRoute(_) => 0,
            Self::Timeout => 1,
            Self::ServerError { .. } => 2,
            Self::Transport => 3,
            Self::Cancelled => 4,
            Self::Backpressure => 5,
            Self::TooLarge(_) => 6,
            Self::BadReply(_) => 7,
        }
    }

    /// What happened and what to do, for people who use a service and do not know its calls.
    pub fn explanation(&self) -> String {
        let again = |why: &str| format!("{why}. It may be restarting: try again");
        match self {
            Self::NoRoute(why) => again(&format!("the node cannot be reached ({why})")),
            Self::Timeout => again("the node does not answer"),
            Self::Transport | Self::Cancelled => again("the connection to the node has ended"),
            Self::ServerError { status: Status::NOT_FOUND, .. } => {
                again("the node does not offer this service now")
            }
            Self::ServerError { detail, .. } => {
                format!("the node has refused the request: {detail}")
            }
            Self::Backpressure => {
                "too many requests are waiting for the node. Try again".to_owned()
            }
            Self::TooLarge(why) => format!("the request is too large: {why}"),
            Self::BadReply(why) => {
                format!(
                    "the node's answer cannot be read ({why}). Use the same version as the node"
                )
            }
        }
    }

    /// Whether the same call may succeed when repeated. It may also run twice.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Timeout | Self::Transport | Self::Backpressure | Self::NoRoute(_) => true,
            Self::ServerError { status, .. } => status.is_retryable(),
            Self::Cancelled | Self::TooLarge(_) | Self::BadReply(_) => false,
        }
    }
}

/// What a handler answers when it cannot answer.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{kind}: {detail}")]
pub struct RpcFailure {
    /// The status, never [`Status::OK`].
    pub status: Status,
    /// A stable word for programs, at most 255 bytes.
    pub kind: &'static str,
    /// A text for people, at most 1 KiB.
    pub detail: String,
    /// Anything else the caller can use.
    pub body: Bytes,
}

impl RpcFailure {
    /// A failure without a body.
    pub fn new(status: Status, kind: &'static str, detail: impl Into<String>) -> Self {
        Self { status, kind, detail: detail.into(), body: Bytes::new() }
    }

    /// What a service refuses by its own rules. Callers tell refusals apart by `kind`.
    pub fn refused(kind: &'static str, detail: impl Into<String>) -> Self {
        Self::new(Status::TYPED_HANDLER_ERROR, kind, detail)
    }

    /// The time of the call is up. Its caller gets [`RpcError::Timeout`].
    pub fn timed_out(detail: impl Into<String>) -> Self {
        Self::new(Status::TIMEOUT, TIMED_OUT, detail)
    }

    /// The node stops and takes no more calls. Calls to any node of a service go to another one.
    pub fn stopping() -> Self {
        Self::new(Status::BACKPRESSURE, STOPPING, "the node stops")
    }

    /// A failure of the service that its caller can do nothing about, for `map_err`.
    pub fn internal(error: impl core::fmt::Display) -> Self {
        Self::new(Status::INTERNAL, "internal", error.to_string())
    }
}

/// The word for a failure because the time of the call is up.
const TIMED_OUT: &str = "timeout";

/// The word for a refusal because the node stops.
pub const STOPPING: &str = "stopping";

/// The word for a handler's failure because a call that it made itself failed. Its caller does not repeat the
/// call: the handler has begun, and tried its own as often as was worth it.
pub const UPSTREAM: &str = "upstream";

/// What a handler answers when a call that it made fails: the status stays, so that a deadline is one for all.
impl From<RpcError> for RpcFailure {
    fn from(error: RpcError) -> Self {
        let (status, kind) = match &error {
            RpcError::Timeout => (Status::TIMEOUT, TIMED_OUT),
            RpcError::Cancelled => (Status::CANCELLED, "cancelled"),
            RpcError::Backpressure => (Status::BACKPRESSURE, UPSTREAM),
            RpcError::ServerError { status, .. } => (*status, UPSTREAM),
            RpcError::NoRoute(_)
            | RpcError::Transport
            | RpcError::TooLarge(_)
            | RpcError::BadReply(_) => (Status::INTERNAL, UPSTREAM),
        };
        Self::new(status, kind, error.to_string())
    }
}

impl From<RpcError> for Failure {
    fn from(error: RpcError) -> Self {
        let exit = match error {
            RpcError::Timeout => Exit::Timeout,
            RpcError::NoRoute(_) | RpcError::Transport => Exit::NotConnected,
            RpcError::ServerError { .. }
            | RpcError::Cancelled
            | RpcError::Backpressure
            | RpcError::TooLarge(_)
            | RpcError::BadReply(_) => Exit::Failed,
        };
        Self::new(exit, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_begins_with_its_kind() {
        let status = Status::INTERNAL;
        let kind = String::new();
        let errors = [
            RpcError::NoRoute(String::new()),
            RpcError::Timeout,
            RpcError::ServerError { status, kind, detail: String::new(), body: Bytes::new() },
            RpcError::Transport,
            RpcError::Cancelled,
            RpcError::Backpressure,
            RpcError::TooLarge(String::new()),
            RpcError::BadReply(String::new()),
        ];
        for (error, kind) in errors.iter().zip(RpcError::KINDS) {
            assert!(error.to_string().starts_with(&format!("nrpc:{kind}:")), "{error}");
            assert_eq!(error.kind(), kind);
        }
    }
}
