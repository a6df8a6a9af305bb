//! The errors of JetStream. Clients decide by their numbers, and some by their texts.

use std::fmt::Display;

use aspen_api::{ApiError, ErrorCode};
use net_redex::LogsError;
use serde_json::{Value, json};

pub(super) type JsResult<T> = Result<T, JsError>;

/// An HTTP status, and JetStream's number of an error.
pub(super) type Code = (u16, u16);

pub(super) const BAD_REQUEST: Code = (400, 10003);
pub(super) const UNAVAILABLE: Code = (503, 10008);
pub(super) const CONSUMER_CREATE_FAILED: Code = (500, 10012);
pub(super) const CONSUMER_NOT_FOUND: Code = (404, 10014);
pub(super) const INSUFFICIENT_RESOURCES: Code = (503, 10023);
pub(super) const INVALID_JSON: Code = (400, 10025);
pub(super) const TOO_MANY_CONSUMERS: Code = (400, 10026);
pub(super) const TOO_MANY_STREAMS: Code = (400, 10027);
pub(super) const NO_MESSAGE: Code = (404, 10037);
/// NATS itself has no error of JetStream for a missing right. This is its general number.
pub(super) const FORBIDDEN: Code = (403, 10051);
pub(super) const MESSAGE_TOO_LARGE: Code = (400, 10054);
pub(super) const NAME_IN_USE: Code = (400, 10058);
pub(super) const STREAM_NOT_FOUND: Code = (404, 10059);
pub(super) const WRONG_STREAM: Code = (400, 10060);
pub(super) const SUBJECTS_OVERLAP: Code = (400, 10065);
pub(super) const WRONG_LAST_ID: Code = (400, 10070);
pub(super) const WRONG_LAST_SEQUENCE: Code = (400, 10071);
pub(super) const QUEUE_NEEDS_ACKS: Code = (400, 10098);
pub(super) const QUEUE_HAS_CONSUMER: Code = (400, 10099);
pub(super) const QUEUE_FILTERS_OVERLAP: Code = (400, 10100);
pub(super) const QUEUE_NEEDS_ALL: Code = (400, 10101);
pub(super) const CONSUMER_EXISTS: Code = (400, 10148);
pub(super) const CONSUMER_MISSING: Code = (400, 10149);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct JsError {
    pub(super) code: Code,
    pub(super) description: String,
}

impl JsError {
    pub(super) fn new(code: Code, description: impl Display) -> Self {
        Self { code, description: description.to_string() }
    }

    pub(super) fn invalid(description: impl Display) -> Self {
        Self::new(BAD_REQUEST, description)
    }

    pub(super) fn unsupported(what: impl Display) -> Self {
        Self::invalid(format_args!("Aspen does not support {what}"))
    }

    pub(super) fn no_stream() -> Self {
        Self::new(STREAM_NOT_FOUND, "stream not found")
    }

    pub(super) fn no_consumer() -> Self {
        Self::new(CONSUMER_NOT_FOUND, "consumer not found")
    }

    pub(super) fn no_message() -> Self {
        Self::new(NO_MESSAGE, "no message found")
    }

    pub(super) fn wrong_last_sequence(actual: u64) -> Self {
        Self::new(WRONG_LAST_SEQUENCE, format_args!("wrong last sequence: {actual}"))
    }

    pub(super) fn to_json(&self) -> Value {
        json!({"error": {"code": self.code.0, "err_code": self.code.1, "description": self.description}})
    }
}

/// Fails with a bad request unless a condition holds.
pub(super) fn ensure(condition: bool, description: &str) -> JsResult<()> {
    if condition { Ok(()) } else { Err(JsError::invalid(description)) }
}

impl From<ApiError> for JsError {
    fn from(error: ApiError) -> Self {
        let code = match error.code {
            ErrorCode::Forbidden | ErrorCode::Unauthorized => FORBIDDEN,
            ErrorCode::InvalidRequest | ErrorCode::TooLarge | ErrorCode::Conflict => BAD_REQUEST,
            code if code.is_out_of_space() => INSUFFICIENT_RESOURCES,
            _ => UNAVAILABLE,
        };
        Self::new(code, error.message)
    }
}

impl From<LogsError> for JsError {
    fn from(error: LogsError) -> Self {
        let code = match error {
            LogsError::NotFound { .. } | LogsError::Replaced { .. } => return Self::no_stream(),
            LogsError::NoGroup { .. } => return Self::no_consumer(),
            LogsError::Moved { next, .. } => return Self::wrong_last_sequence(next),
            LogsError::Name(_) | LogsError::Settings(_) | LogsError::Exists { .. } => BAD_REQUEST,
            LogsError::TooLarge { .. } => MESSAGE_TOO_LARGE,
            LogsError::Denied(_) => FORBIDDEN,
            LogsError::DiskFull | LogsError::QuotaExceeded(_) | LogsError::TooFewNodes { .. } => {
                INSUFFICIENT_RESOURCES
            }
            LogsError::UnderReplicated { .. }
            | LogsError::NotLeader { .. }
            | LogsError::Lost { .. }
            | LogsError::Storage(_)
            | LogsError::Timeout(_)
            | LogsError::Uncertain(_)
            | LogsError::Unreachable(_)
            | LogsError::Stopping => UNAVAILABLE,
        };
        Self::new(code, error)
    }
}
