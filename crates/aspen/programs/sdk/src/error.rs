//! Converts the cluster's errors to SDK errors.

use aspen_api::{ApiError, ErrorCode, KeyError};
use aspen_blobs::BlobsError;
use net_sdk::{Error, ErrorKind};

fn judge(code: ErrorCode) -> (ErrorKind, &'static str) {
    match code {
        ErrorCode::NotLeader
        | ErrorCode::NotInitialized
        | ErrorCode::ServiceUnavailable
        | ErrorCode::PluginLoading
        | ErrorCode::RateLimited
        | ErrorCode::AtCapacity => (ErrorKind::Unavailable, "Try again later"),
        ErrorCode::NoQuorum => (ErrorKind::Unavailable, "Start the missing nodes of the cluster"),
        ErrorCode::DiskFull => (ErrorKind::Unavailable, "Free space on the disks of the cluster"),
        ErrorCode::QuotaExceeded => (ErrorKind::Denied, ""),
        ErrorCode::CapabilityUnavailable | ErrorCode::FeatureDisabled | ErrorCode::Unsupported => {
            (ErrorKind::Unavailable, "Enable the feature on the nodes, or upgrade them")
        }
        ErrorCode::Unauthorized => {
            (ErrorKind::Denied, "Pass a valid token when you connect, or set ASPEN_TOKEN")
        }
        ErrorCode::Forbidden => {
            (ErrorKind::Denied, "Ask an operator of the cluster for a token with this right")
        }
        ErrorCode::InvalidRequest | ErrorCode::InvalidToken | ErrorCode::TooLarge => {
            (ErrorKind::InvalidArgument, "")
        }
        ErrorCode::Timeout | ErrorCode::SessionExpired => {
            (ErrorKind::TimedOut, "A write may have happened: read the key before you repeat it")
        }
        ErrorCode::Compacted => (ErrorKind::NotFound, "Read the keys, and watch from then on"),
        ErrorCode::NotFound => (ErrorKind::NotFound, ""),
        ErrorCode::Conflict | ErrorCode::HandingOver => (ErrorKind::Conflict, ""),
        ErrorCode::InternalError => (ErrorKind::Internal, ""),
    }
}

pub(crate) fn of_cluster(error: ApiError) -> Error {
    let (kind, hint) = judge(error.code);
    Error::new(kind, error.message).with_code(error.code.name()).with_hint(hint)
}

pub(crate) fn of_blobs(error: BlobsError) -> Error {
    match error {
        BlobsError::Request(error) => of_cluster(error),
        BlobsError::Blob(error) => error.into(),
    }
}

pub(crate) fn of_key(error: KeyError) -> Error {
    Error::new(ErrorKind::InvalidArgument, error.to_string())
}

/// The error of every operation on a closed connection.
pub(crate) fn closed() -> Error {
    Error::new(ErrorKind::Closed, "the connection to the cluster is closed")
        .with_hint("Connect again")
}
