//! Limits the memory for request bodies of authenticated clients. Unauthenticated clients are charged for their
//! bodies separately.

use hyper::HeaderMap;
use hyper::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use thiserror::Error;

use crate::client::Client;
use crate::limits::MAX_SMALL_BODY_BYTES;

/// The right to read the body of one HTTP/1.1 request into memory. Keep it until the request is answered.
pub struct BodyPermit(Option<Client>);

/// The listeners hold as many large bodies as they may.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("too many large requests are under way; try again")]
pub struct TooManyBodies;

/// Whether the body of an HTTP/1.1 request is large, or of unknown length.
pub fn has_large_body(headers: &HeaderMap) -> bool {
    let len = headers.get(CONTENT_LENGTH).and_then(|len| len.to_str().ok()?.parse::<u64>().ok());
    headers.contains_key(TRANSFER_ENCODING) || len.is_some_and(|len| len > MAX_SMALL_BODY_BYTES)
}

impl Client {
    /// Asks for the right to read the body of the request with these headers.
    pub fn admit_body(&self, headers: &HeaderMap) -> Result<BodyPermit, TooManyBodies> {
        if !self.is_known() || !has_large_body(headers) {
            return Ok(BodyPermit(None));
        }
        let permit = self.slots().begin_large_body(self).then(|| BodyPermit(Some(self.clone())));
        permit.ok_or(TooManyBodies)
    }
}

impl Drop for BodyPermit {
    fn drop(&mut self) {
        self.0.iter().for_each(|client| client.slots().end_large_body(client));
    }
}
