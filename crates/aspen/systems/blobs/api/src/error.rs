//! Errors of the blob client.

use aspen_api::{ApiError, ErrorCode};
use net_blobs::BlobError;
use net_types::Failure;
use thiserror::Error;

/// A failure to use the blobs of a cluster.
#[derive(Debug, Error)]
pub enum BlobsError {
    /// A member refused or did not answer a request.
    #[error(transparent)]
    Request(#[from] ApiError),
    /// The members that store blobs could not do it.
    #[error(transparent)]
    Blob(#[from] BlobError),
}

impl From<BlobsError> for ApiError {
    fn from(error: BlobsError) -> Self {
        let error = match error {
            BlobsError::Request(error) => return error,
            BlobsError::Blob(error) => error,
        };
        let code = match error {
            BlobError::Invalid(_)
            | BlobError::Malformed(_)
            | BlobError::IsFolder(_)
            | BlobError::IsFile(_) => ErrorCode::InvalidRequest,
            BlobError::NotFound(_) => ErrorCode::NotFound,
            BlobError::Exists(_) | BlobError::InUse(_) => ErrorCode::Conflict,
            BlobError::DiskFull(_) => ErrorCode::DiskFull,
            BlobError::QuotaExceeded(_) => ErrorCode::QuotaExceeded,
            BlobError::Incomplete(_)
            | BlobError::TooFewReplicas { .. }
            | BlobError::Denied(_)
            | BlobError::Storage(_)
            | BlobError::Unreachable(_) => ErrorCode::ServiceUnavailable,
        };
        Self::new(code, error.to_string())
    }
}

impl From<BlobsError> for Failure {
    fn from(error: BlobsError) -> Self {
        match error {
            BlobsError::Request(error) => error.into(),
            BlobsError::Blob(error) => error.into(),
        }
    }
}
