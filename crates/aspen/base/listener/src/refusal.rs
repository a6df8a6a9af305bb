//! Converts API errors to HTTP responses.

use aspen_api::{ApiError, ErrorCode};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

/// The HTTP answer that says why a request failed. Handlers return it with `?`.
#[derive(Debug)]
pub struct Refusal(pub ApiError);

impl<E: Into<ApiError>> From<E> for Refusal {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let status = status(self.0.code);
        let text = format!("{}\n", self.0);
        match status {
            StatusCode::UNAUTHORIZED => {
                (status, [(header::WWW_AUTHENTICATE, "Bearer")], text).into_response()
            }
            _ => (status, text).into_response(),
        }
    }
}

fn status(code: ErrorCode) -> StatusCode {
    match code {
        ErrorCode::InvalidRequest | ErrorCode::InvalidToken => StatusCode::BAD_REQUEST,
        ErrorCode::Unauthorized => StatusCode::UNAUTHORIZED,
        ErrorCode::Forbidden => StatusCode::FORBIDDEN,
        ErrorCode::NotFound => StatusCode::NOT_FOUND,
        ErrorCode::Conflict | ErrorCode::HandingOver | ErrorCode::SessionExpired => {
            StatusCode::CONFLICT
        }
        ErrorCode::Compacted => StatusCode::GONE,
        ErrorCode::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        ErrorCode::RateLimited => StatusCode::TOO_MANY_REQUESTS,
        ErrorCode::InternalError => StatusCode::INTERNAL_SERVER_ERROR,
        ErrorCode::CapabilityUnavailable | ErrorCode::FeatureDisabled | ErrorCode::Unsupported => {
            StatusCode::NOT_IMPLEMENTED
        }
        ErrorCode::Timeout => StatusCode::GATEWAY_TIMEOUT,
        ErrorCode::DiskFull | ErrorCode::QuotaExceeded => StatusCode::INSUFFICIENT_STORAGE,
        ErrorCode::NotLeader
        | ErrorCode::NotInitialized
        | ErrorCode::ServiceUnavailable
        | ErrorCode::PluginLoading
        | ErrorCode::NoQuorum
        | ErrorCode::AtCapacity => StatusCode::SERVICE_UNAVAILABLE,
    }
}
