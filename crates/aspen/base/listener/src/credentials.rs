//! Maps the credentials of foreign protocols, such as HTTP's `Authorization`, to capability tokens.
//!
//! Each listener picks the mapping for its protocol. An invalid credential is an error, and never counts as
//! anonymous access.

use core::str::FromStr;

use aspen_api::{ApiError, ErrorCode};
use aspen_auth::{Token, TokenError};
use axum::extract::FromRequestParts;
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue};
use bytes::Bytes;
use data_encoding::BASE64;
use thiserror::Error;

use crate::refusal::Refusal;

/// The capability token of a caller, or none. Handlers of HTTP pages take it as an argument.
#[derive(Clone)]
pub struct Credentials(Option<Bytes>);

/// Why credentials stand for no token.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CredentialsError {
    /// The scheme is not `Bearer`, or the text is not ASCII.
    #[error("credentials must have the form \"Bearer TOKEN\"")]
    Scheme,
    /// There is more than one.
    #[error("the request has more than one set of credentials")]
    Several,
    /// The text is not a capability token.
    #[error(transparent)]
    Token(#[from] TokenError),
}

impl From<CredentialsError> for ApiError {
    fn from(error: CredentialsError) -> Self {
        Self::new(ErrorCode::Unauthorized, error.to_string())
    }
}

impl Credentials {
    /// The mapping of HTTP's `Authorization: Bearer TOKEN` (RFC 6750). `headers` are the values of all
    /// `Authorization` headers of a request.
    pub fn bearer<'h>(
        headers: impl IntoIterator<Item = &'h [u8]>,
    ) -> Result<Self, CredentialsError> {
        let mut headers = headers.into_iter();
        let Some(header) = headers.next() else { return Ok(Self(None)) };
        if headers.next().is_some() {
            return Err(CredentialsError::Several);
        }
        let text = str::from_utf8(header).map_err(|_| CredentialsError::Scheme)?;
        match text.trim().split_once(' ') {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token.parse(),
            _ => Err(CredentialsError::Scheme),
        }
    }

    /// Like [`Credentials::of`], and also the password of `Authorization: Basic` (RFC 7617), which git and
    /// browsers send. The user name is ignored.
    ///
    /// Browsers send such a password by themselves, so use this only where a form cannot change anything.
    pub fn or_password(headers: &HeaderMap) -> Result<Self, CredentialsError> {
        let header = headers.get(AUTHORIZATION).and_then(|header| header.to_str().ok());
        let basic = header.and_then(|header| header.trim().split_once(' '));
        let Some((_, encoded)) = basic.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))
        else {
            return Self::of(headers);
        };
        if headers.get_all(AUTHORIZATION).iter().count() > 1 {
            return Err(CredentialsError::Several);
        }
        let pair = BASE64.decode(encoded.trim().as_bytes()).map_err(|_| TokenError::Foreign)?;
        let pair = String::from_utf8(pair).map_err(|_| TokenError::Foreign)?;
        pair.split_once(':').ok_or(TokenError::Foreign)?.1.parse()
    }

    /// The token in the headers of an HTTP request.
    pub fn of(headers: &HeaderMap) -> Result<Self, CredentialsError> {
        Self::bearer(headers.get_all(AUTHORIZATION).iter().map(HeaderValue::as_bytes))
    }

    /// The record to pass to [`Services::call`](aspen_api::service::Services::call).
    pub fn token(&self) -> Option<&Bytes> {
        self.0.as_ref()
    }
}

impl<S: Sync> FromRequestParts<S> for Credentials {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Refusal> {
        Ok(Self::of(&parts.headers)?)
    }
}

impl FromStr for Credentials {
    type Err = CredentialsError;

    /// Reads the text of a capability token.
    fn from_str(text: &str) -> Result<Self, CredentialsError> {
        let token: Token = text.trim().parse()?;
        Ok(Self(Some(token.record().clone())))
    }
}
