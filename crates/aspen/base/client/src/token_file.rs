//! Reads an access token from an argument or from a private file.

use std::path::{Path, PathBuf};

use aspen_auth::{Token, TokenError};
use thiserror::Error;

use crate::{TicketFileError, read_secret_file};

/// Why what was given is no token, or a file with a token cannot be used.
#[derive(Debug, Error)]
pub enum TokenFileError {
    /// It is the text of a token, which is not repeated here, but not a whole one.
    #[error(transparent)]
    Text(TokenError),
    /// It is neither a token nor an existing file.
    #[error("{}, or be a file that exists", TokenError::Foreign)]
    Neither,
    /// The file cannot be read, or others can read it.
    #[error(transparent)]
    File(#[from] TicketFileError),
    /// The file does not hold a token.
    #[error("{}: {source}", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: TokenError,
    },
}

/// The token that a setting gives, as its text or as the name of a file that only this user can read.
pub fn token_from(given: &str) -> Result<Token, TokenFileError> {
    let given = given.trim();
    match given.parse() {
        Ok(token) => return Ok(token),
        Err(TokenError::Foreign) => {}
        Err(error) => return Err(TokenFileError::Text(error)),
    }
    let path = Path::new(given);
    let text = read_secret_file(path)?.ok_or(TokenFileError::Neither)?;
    let malformed = |source| TokenFileError::Malformed { path: path.to_owned(), source };
    text.expose().trim().parse().map_err(malformed)
}
