//! Maps each error to an exit code, and to a hint for the user of the command line.

use net_types::{Exit, Failure};

use crate::{ApiError, ErrorCode};

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        let exit = match error.code {
            ErrorCode::NotLeader
            | ErrorCode::NotInitialized
            | ErrorCode::ServiceUnavailable
            | ErrorCode::NoQuorum
            | ErrorCode::AtCapacity
            | ErrorCode::RateLimited
            | ErrorCode::PluginLoading => Exit::NotConnected,
            ErrorCode::Timeout | ErrorCode::SessionExpired => Exit::Timeout,
            ErrorCode::CapabilityUnavailable
            | ErrorCode::FeatureDisabled
            | ErrorCode::Unsupported => Exit::Unavailable,
            ErrorCode::Unauthorized | ErrorCode::Forbidden => Exit::Denied,
            ErrorCode::InvalidRequest | ErrorCode::InvalidToken | ErrorCode::TooLarge => {
                Exit::Usage
            }
            ErrorCode::NotFound => Exit::NotFound,
            ErrorCode::Conflict
            | ErrorCode::HandingOver
            | ErrorCode::Compacted
            | ErrorCode::DiskFull
            | ErrorCode::QuotaExceeded
            | ErrorCode::InternalError => Exit::Failed,
        };
        let advice = match error.code {
            ErrorCode::NotInitialized => {
                "; wait until its \"aspen join\" has finished, or repeat that command. The log of the \
                 node says what it waits for"
            }
            ErrorCode::NotLeader => {
                "; no leader was found. A majority of the voters may be down. Check with \
                 \"aspen cluster status\" and \"aspen cluster health\""
            }
            ErrorCode::Compacted => "; use a newer revision, or none",
            ErrorCode::NoQuorum => {
                "; start them again. If they are lost for good, start a new cluster from a remaining member: \
                 see \"aspen cluster recover --help\""
            }
            ErrorCode::Unauthorized => "; pass a token with --token or ASPEN_TOKEN",
            ErrorCode::Timeout => "; allow more time with --timeout",
            _ => "",
        };
        Self { exit, code: error.code.name(), message: format!("{}{advice}", error.message) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_code_has_its_exit_code() {
        let exits: Vec<_> = ErrorCode::ALL
            .iter()
            .map(|code| Failure::from(ApiError::new(*code, "")).exit.code())
            .collect();
        // In the order of the codes' numbers.
        assert_eq!(exits, [6, 6, 6, 9, 6, 5, 5, 2, 2, 2, 6, 7, 1, 3, 1, 7, 9, 9, 1, 6, 6, 1, 1, 1]);
    }
}
