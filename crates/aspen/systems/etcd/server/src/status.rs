//! The errors of the etcd API. They have etcd's own codes and messages, because etcd clients compare the
//! messages. Clients compare the texts.

use std::borrow::Cow;

use aspen_api::{ApiError, ErrorCode, KeyError};

/// A gRPC status code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    Ok = 0,
    Unknown = 2,
    InvalidArgument = 3,
    NotFound = 5,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    Unauthenticated = 16,
}

impl Code {
    /// The HTTP status that the JSON gateway answers with.
    pub(crate) fn http(self) -> u16 {
        match self {
            Self::Ok => 200,
            Self::InvalidArgument | Self::FailedPrecondition | Self::OutOfRange => 400,
            Self::Unauthenticated => 401,
            Self::PermissionDenied => 403,
            Self::NotFound => 404,
            Self::ResourceExhausted => 429,
            Self::Unknown | Self::Internal => 500,
            Self::Unimplemented => 501,
            Self::Unavailable => 503,
        }
    }
}

/// An error for a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) code: Code,
    pub(crate) message: Cow<'static, str>,
}

macro_rules! errors {
    ($($(#[$meta:meta])* $name:ident = $code:ident $text:literal;)*) => {
        impl Status {
            $($(#[$meta])* pub(crate) const $name: Self =
                Self { code: Code::$code, message: Cow::Borrowed($text) };)*
        }
    };
}

errors! {
    EMPTY_KEY = InvalidArgument "etcdserver: key is not provided";
    KEY_NOT_FOUND = InvalidArgument "etcdserver: key not found";
    VALUE_PROVIDED = InvalidArgument "etcdserver: value is provided";
    LEASE_PROVIDED = InvalidArgument "etcdserver: lease is provided";
    TOO_MANY_OPERATIONS = InvalidArgument "etcdserver: too many operations in txn request";
    DUPLICATE_KEY = InvalidArgument "etcdserver: duplicate key given in txn request";
    INVALID_SORT = InvalidArgument "etcdserver: invalid sort option";
    TOO_LARGE = InvalidArgument "etcdserver: request is too large";
    ANSWER_TOO_LARGE = InvalidArgument
        "aspen: the answer is too large (2 GiB for a read in key order, otherwise 256 MiB); use a limit or a smaller range";
    USER_EMPTY = InvalidArgument "etcdserver: user name is empty";
    WRONG_PASSWORD = InvalidArgument
        "etcdserver: authentication failed, invalid user ID or password";
    COMPACTED = OutOfRange "etcdserver: mvcc: required revision has been compacted";
    FUTURE = OutOfRange "etcdserver: mvcc: required revision is a future revision";
    TTL_TOO_LARGE = OutOfRange "etcdserver: too large lease TTL";
    NO_SPACE = ResourceExhausted "etcdserver: mvcc: database space exceeded";
    TOO_MANY_REQUESTS = ResourceExhausted "etcdserver: too many requests";
    LEASE_NOT_FOUND = NotFound "etcdserver: requested lease not found";
    LEASE_EXISTS = FailedPrecondition "etcdserver: lease already exists";
    AUTH_DISABLED = FailedPrecondition "etcdserver: authentication is not enabled";
    BAD_TRANSFEREE = FailedPrecondition "etcdserver: bad leader transferee";
    PERMISSION_DENIED = PermissionDenied "etcdserver: permission denied";
    INVALID_TOKEN = Unauthenticated "etcdserver: invalid auth token";
    NO_LEADER = Unavailable "etcdserver: no leader";
    TIMED_OUT = Unavailable "etcdserver: request timed out";
    STOPPED = Unavailable "etcdserver: server stopped";
    ELECTION_NO_LEADER = Unknown "election: no leader";
    ELECTION_NOT_LEADER = Unknown "election: not leader";
    LEADER_MISSING = Unknown "\"leader\" field must be provided";
}

impl Status {
    pub(crate) fn new(code: Code, message: impl Into<Cow<'static, str>>) -> Self {
        Self { code, message: message.into() }
    }

    /// The answer to a call that another program does here.
    pub(crate) fn unimplemented(instead: &str) -> Self {
        Self::new(Code::Unimplemented, format!("aspen does not serve this call; use `{instead}`"))
    }

    /// Converts an error of the node. `has_token` says whether the caller sent a token.
    pub(crate) fn of(error: ApiError, has_token: bool) -> Self {
        match error.code {
            ErrorCode::Unauthorized if has_token => Self::INVALID_TOKEN,
            ErrorCode::Unauthorized => Self::USER_EMPTY,
            ErrorCode::Forbidden => Self::PERMISSION_DENIED,
            ErrorCode::NotLeader | ErrorCode::NoQuorum | ErrorCode::NotInitialized => {
                Self::NO_LEADER
            }
            ErrorCode::Timeout | ErrorCode::SessionExpired => Self::TIMED_OUT,
            ErrorCode::Compacted => Self::COMPACTED,
            ErrorCode::DiskFull | ErrorCode::QuotaExceeded => Self::NO_SPACE,
            ErrorCode::RateLimited | ErrorCode::AtCapacity => Self::TOO_MANY_REQUESTS,
            ErrorCode::ServiceUnavailable | ErrorCode::PluginLoading => {
                Self::new(Code::Unavailable, format!("etcdserver: {}", error.message))
            }
            ErrorCode::NotFound => Self::new(Code::NotFound, error.message),
            ErrorCode::InvalidRequest | ErrorCode::InvalidToken | ErrorCode::TooLarge => {
                Self::new(Code::InvalidArgument, format!("etcdserver: {}", error.message))
            }
            ErrorCode::Conflict | ErrorCode::HandingOver => {
                Self::new(Code::FailedPrecondition, error.message)
            }
            ErrorCode::Unsupported
            | ErrorCode::FeatureDisabled
            | ErrorCode::CapabilityUnavailable => Self::new(Code::Unimplemented, error.message),
            ErrorCode::InternalError => Self::new(Code::Internal, error.message),
        }
    }

    /// The error as text with its code, as etcd writes it into the last answer of a watch.
    pub(crate) fn with_code(self) -> String {
        format!("rpc error: code = {:?} desc = {}", self.code, self.message)
    }

    /// The same error from the services for locks and elections.
    pub(crate) fn of_coordination(self) -> Self {
        match self.code {
            Code::Unavailable | Code::PermissionDenied | Code::Unauthenticated => self,
            _ => Self { code: Code::Unknown, ..self },
        }
    }
}

impl From<KeyError> for Status {
    fn from(error: KeyError) -> Self {
        match error {
            KeyError::Empty => Self::EMPTY_KEY,
            KeyError::TooLong(_) => {
                Self::new(Code::InvalidArgument, format!("etcdserver: {error}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_know_the_errors_of_the_store_by_their_texts() {
        let of = |code| Status::of(ApiError::new(code, "why"), false);
        assert_eq!(of(ErrorCode::DiskFull), Status::NO_SPACE);
        assert_eq!(of(ErrorCode::QuotaExceeded), Status::NO_SPACE);
        assert_eq!(of(ErrorCode::NoQuorum), Status::NO_LEADER);
        assert_eq!(of(ErrorCode::Timeout), Status::TIMED_OUT);
        assert_eq!(of(ErrorCode::Compacted), Status::COMPACTED);
        assert_eq!(of(ErrorCode::Unauthorized), Status::USER_EMPTY);
        let shown = Status::of(ApiError::new(ErrorCode::Unauthorized, "why"), true);
        assert_eq!(shown, Status::INVALID_TOKEN);
    }
}
