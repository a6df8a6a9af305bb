//! [`ApiError`] and its codes: the error type of every request.

use core::fmt;

use net_types::{AtCapacity, PeerAddr, QuotaExceeded};

use crate::codec::DecodeError;
use crate::limits::MAX_ERROR_MESSAGE_BYTES;
use crate::{Revision, numbers, record};

numbers! {
    /// What the caller can do about an error.
    ///
    /// `TIMEOUT`, `SESSION_EXPIRED` and `INTERNAL_ERROR` leave open whether a write was or will be
    /// carried out. Every other error means that the node did not even propose it, or that it had
    /// no effect.
    pub enum ErrorCode {
        /// The node does not lead; ask the leader.
        NotLeader = 1 as "NOT_LEADER",
        /// The node belongs to no cluster yet.
        NotInitialized = 2 as "NOT_INITIALIZED",
        /// The node cannot serve now; ask another.
        ServiceUnavailable = 3 as "SERVICE_UNAVAILABLE",
        /// The cluster has no provider of the request's family.
        CapabilityUnavailable = 4 as "CAPABILITY_UNAVAILABLE",
        /// The provider is being loaded; ask again.
        PluginLoading = 5 as "PLUGIN_LOADING",
        /// A token is required or is not valid.
        Unauthorized = 6 as "UNAUTHORIZED",
        /// The caller may not do this.
        Forbidden = 7 as "FORBIDDEN",
        /// The request cannot succeed as it is.
        InvalidRequest = 8 as "INVALID_REQUEST",
        /// The continuation token is damaged or belongs to another scan.
        InvalidToken = 9 as "INVALID_TOKEN",
        /// A key, value, batch or answer exceeds its limit.
        TooLarge = 10 as "TOO_LARGE",
        /// The caller asks too often.
        RateLimited = 11 as "RATE_LIMITED",
        /// No outcome is known: time ran out, or the node stopped or lost the lead. A write may have
        /// happened and may still happen; one with a request id may be repeated at any node.
        Timeout = 12 as "TIMEOUT",
        /// The revision is no longer kept.
        Compacted = 13 as "COMPACTED",
        /// The named object does not exist.
        NotFound = 14 as "NOT_FOUND",
        /// The named object is in a state that forbids this.
        Conflict = 15 as "CONFLICT",
        /// The request's name is too old to say whether an earlier attempt was carried out; this one was
        /// not. A request that had no other may be asked again under a new name.
        SessionExpired = 16 as "SESSION_EXPIRED",
        /// The feature is switched off on the server.
        FeatureDisabled = 17 as "FEATURE_DISABLED",
        /// The server does not know the request.
        Unsupported = 18 as "UNSUPPORTED",
        /// A fault of the server.
        InternalError = 19 as "INTERNAL_ERROR",
        /// So many voters do not answer that no leader can act. Another member may see more of them;
        /// if none does, asking again is of no use until they are back.
        NoQuorum = 20 as "NO_QUORUM",
        /// The node has no free permit for the caller, such as a slot or memory. Retry, or ask another member.
        AtCapacity = 21 as "AT_CAPACITY",
        /// The data disks lack space for what was to be written. What frees space is still carried out, and
        /// other writes as soon as there is space.
        DiskFull = 22 as "DISK_FULL",
        /// The members do not change yet, since some hand over their data first. They continue while the
        /// request is repeated.
        HandingOver = 23 as "HANDING_OVER",
        /// The caller's team would store more than its quota allows. A retry does not help: the message says
        /// what to delete, or which setting to raise.
        QuotaExceeded = 24 as "QUOTA_EXCEEDED",
    }
}

impl ErrorCode {
    /// Whether the cluster cannot serve now, for example during an election. The same request may succeed
    /// within seconds, without any action.
    pub fn is_unavailable(self) -> bool {
        match self {
            Self::NotLeader
            | Self::NotInitialized
            | Self::ServiceUnavailable
            | Self::PluginLoading
            | Self::NoQuorum
            | Self::AtCapacity
            | Self::Timeout
            | Self::SessionExpired => true,
            Self::CapabilityUnavailable
            | Self::Unauthorized
            | Self::Forbidden
            | Self::InvalidRequest
            | Self::InvalidToken
            | Self::TooLarge
            | Self::RateLimited
            | Self::Compacted
            | Self::NotFound
            | Self::Conflict
            | Self::FeatureDisabled
            | Self::Unsupported
            | Self::InternalError
            | Self::HandingOver
            | Self::QuotaExceeded
            | Self::DiskFull => false,
        }
    }

    /// Whether a write was rejected for lack of space: on the disks, or in the team's quota. Deletions still
    /// work.
    pub fn is_out_of_space(self) -> bool {
        matches!(self, Self::DiskFull | Self::QuotaExceeded)
    }

    /// Whether the same request may succeed later: the cluster is unavailable, a limit is reached, or the
    /// server had a fault. Repeat a write only with its request id, or if it is harmless to repeat.
    pub fn is_retryable(self) -> bool {
        use ErrorCode::{Compacted, DiskFull, InternalError, RateLimited};
        self.is_unavailable() || matches!(self, RateLimited | Compacted | InternalError | DiskFull)
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

record! {
    /// An error as it travels. Messages name no paths, secrets or inner structure of the server.
    pub struct ApiError {
        /// What the caller can do.
        pub code: ErrorCode,
        /// What happened, for people.
        pub message: String [MAX_ERROR_MESSAGE_BYTES],
        /// With `NOT_LEADER`, the leader as far as it is known and the caller may know it.
        pub leader_hint: Option<PeerAddr>,
    }
}

/// The message of [`ApiError::compacted`] before the revision.
const COMPACTED: &str = "the revision is no longer kept; the oldest that is kept is ";

/// An `INVALID_REQUEST` error.
pub fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

impl ApiError {
    /// An error; a message above 1 KiB is cut.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        let mut message = message.into();
        if message.len() > MAX_ERROR_MESSAGE_BYTES {
            let end = message.floor_char_boundary(MAX_ERROR_MESSAGE_BYTES);
            message.truncate(end);
        }
        Self { code, message, leader_hint: None }
    }

    /// The answer to a read of a revision that is no longer kept.
    pub fn compacted(oldest: Revision) -> Self {
        Self::new(ErrorCode::Compacted, format!("{COMPACTED}{oldest}"))
    }

    /// The oldest revision at which the read would succeed, if this error is from [`ApiError::compacted`].
    pub fn oldest_kept(&self) -> Option<Revision> {
        self.message.strip_prefix(COMPACTED)?.parse().ok().map(Revision)
    }

    /// The answer of a node that does not lead.
    pub fn not_leader(leader: Option<PeerAddr>) -> Self {
        let message = match leader {
            Some(_) => "this node is not the leader",
            None => "this node is not the leader and knows of none",
        };
        Self { leader_hint: leader, ..Self::new(ErrorCode::NotLeader, message) }
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

impl core::error::Error for ApiError {}

impl From<QuotaExceeded> for ApiError {
    fn from(error: QuotaExceeded) -> Self {
        Self::new(ErrorCode::QuotaExceeded, error.0)
    }
}

impl From<AtCapacity> for ApiError {
    fn from(error: AtCapacity) -> Self {
        Self::new(ErrorCode::AtCapacity, error.to_string())
    }
}

impl From<DecodeError> for ApiError {
    fn from(error: DecodeError) -> Self {
        let code = match error {
            DecodeError::BadLength { .. } => ErrorCode::TooLarge,
            DecodeError::Truncated { .. }
            | DecodeError::TrailingBytes(_)
            | DecodeError::UnknownTag { .. }
            | DecodeError::UnknownVersion(_)
            | DecodeError::BadValue(_) => ErrorCode::InvalidRequest,
        };
        Self::new(code, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_names_are_pinned() {
        let listed: Vec<_> = ErrorCode::ALL.iter().map(|c| (*c as u8, c.name())).collect();
        assert_eq!(listed.len(), 24);
        assert_eq!(listed[0], (1, "NOT_LEADER"));
        assert_eq!(listed[7], (8, "INVALID_REQUEST"));
        assert_eq!(listed[12], (13, "COMPACTED"));
        assert_eq!(listed[18], (19, "INTERNAL_ERROR"));
        assert_eq!(listed[20], (21, "AT_CAPACITY"));
        assert_eq!(listed[21..], [(22, "DISK_FULL"), (23, "HANDING_OVER"), (24, "QUOTA_EXCEEDED")]);
        assert_eq!(ErrorCode::QuotaExceeded.name(), QuotaExceeded::CODE);
        assert!(!ErrorCode::QuotaExceeded.is_retryable() && ErrorCode::AtCapacity.is_retryable());
    }

    #[test]
    fn long_messages_are_cut_at_a_character() {
        let error = ApiError::new(ErrorCode::InternalError, "ä".repeat(1_000));
        assert_eq!(error.message.len(), MAX_ERROR_MESSAGE_BYTES);
    }
}
