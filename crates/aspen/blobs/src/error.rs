//! Why a client could not use the blobs of a cluster.

use aspen_api::{ApiError, ErrorCode};
use net_blobs::BlobError;
use thiserror::Error;

/// See the module.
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
        match error {
            BlobsError::Request(error) => error,
            BlobsError::Blob(BlobError::Invalid(text)) => {
                Self::new(ErrorCode::InvalidRequest, text)
            }
            BlobsError::Blob(error) => Self::new(ErrorCode::ServiceUnavailable, error.to_string()),
        }
    }
}
