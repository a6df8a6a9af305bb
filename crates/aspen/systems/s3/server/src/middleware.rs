//! Middleware around the crate `s3s`: checks requests before it, and completes its responses.
//!
//! Invariant: no body is read before the signature is checked.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aspen_api::service::Member;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Frame, Incoming};
use hyper::header::{
    AUTHORIZATION, CONNECTION, CONTENT_RANGE, CONTENT_TYPE, EXPECT, HeaderName, HeaderValue,
    TRANSFER_ENCODING,
};
use hyper::{HeaderMap, Method, Request, StatusCode};
use s3s::service::S3Service;
use s3s::{Body, HttpResponse, S3Error, S3Result, s3_error};

use crate::operations::is_harmless;
use crate::options::Options;
use crate::origins::Origins;
use crate::signatures::{self, Now};

/// Where clients find the number of a request, which they print with errors.
const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");

/// Checks requests before `s3s`, and completes its answers.
pub(crate) struct Middleware {
    service: S3Service,
    origins: Origins,
    member: Arc<dyn Member>,
    next_id: AtomicU64,
}

impl Middleware {
    pub(crate) fn new(service: S3Service, origins: Origins, member: Arc<dyn Member>) -> Self {
        // Numbers of a later start are greater.
        Self { service, origins, next_id: AtomicU64::new(member.wall().0 << 20), member }
    }

    /// Refuses a request whose signature is out of date or does not cover all its options.
    fn admit(&self, request: &mut Request<Incoming>) -> S3Result<()> {
        take_presigned(request);
        Options::new(request.uri(), request.headers()).check_signed()?;
        let wall = self.member.wall().0 / 1_000;
        let latest = self.member.latest_wall().0 / 1_000;
        signatures::check_dates(request, Now { wall, latest })?;
        signatures::move_into_headers(request);
        Ok(())
    }

    pub(crate) async fn answer(&self, mut request: Request<Incoming>) -> HttpResponse {
        let is_head = request.method() == Method::HEAD;
        let is_body_awaited = request.headers().contains_key(EXPECT);
        let origin = self.origins.allowed(request.headers());
        let answer = match check(request.method(), request.headers()) {
            Ok(()) if request.method() == Method::OPTIONS => {
                let answer = self.origins.preflight(request.headers());
                answer.or_else(S3Error::to_http_response).map_err(|error| error.to_string())
            }
            Ok(()) => match self.admit(&mut request) {
                Ok(()) => {
                    let answer = self.service.call(request.map(Body::from)).await;
                    answer.map_err(|error| format!("{error:?}"))
                }
                Err(error) => error.to_http_response().map_err(|error| error.to_string()),
            },
            Err(error) => error.to_http_response().map_err(|error| error.to_string()),
        };
        let mut answer = answer.unwrap_or_else(|error| {
            tracing::warn!(error, "an S3 request has no answer");
            let mut answer = HttpResponse::new(Body::empty());
            *answer.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
            answer
        });
        if is_body_awaited && !answer.status().is_success() {
            // The client may never send its body, and its next request would be taken for that body.
            answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        self.origins.mark(origin, answer.headers_mut());
        let id = format!("{:016X}", self.next_id.fetch_add(1, Ordering::Relaxed));
        if let Ok(id) = HeaderValue::from_str(&id) {
            answer.headers_mut().insert(REQUEST_ID, id);
        }
        if is_head && answer.headers().contains_key(CONTENT_RANGE) {
            *answer.status_mut() = StatusCode::PARTIAL_CONTENT;
        }
        // Only answers that begin before their end is known have this.
        if answer.headers().contains_key(TRANSFER_ENCODING) {
            answer.map(one_document)
        } else {
            answer
        }
    }
}

/// Refuses requests of which the crate reads the body to find the signature.
fn check(method: &Method, headers: &HeaderMap) -> S3Result<()> {
    let is_form = |kind: &HeaderValue| {
        kind.as_bytes().get(..10).is_some_and(|start| start.eq_ignore_ascii_case(b"multipart/"))
    };
    if *method == Method::POST && headers.get_all(CONTENT_TYPE).iter().any(is_form) {
        return Err(s3_error!(
            NotImplemented,
            "uploads by HTML forms are not supported: use a presigned URL and PUT"
        ));
    }
    let mut digests = headers.get_all("x-amz-content-sha256").iter();
    let has_digest = digests.next().is_some_and(|digest| digest.to_str().is_ok());
    if headers.contains_key(AUTHORIZATION) && (!has_digest || digests.next().is_some()) {
        return Err(s3_error!(
            InvalidRequest,
            "sign the request with signature version 4, and send the header x-amz-content-sha256"
        ));
    }
    Ok(())
}

/// Adds the headers that a presigned URL has as parameters.
fn take_presigned(request: &mut Request<Incoming>) {
    let options = Options::new(request.uri(), request.headers());
    let header = |(name, value): (Cow<'_, str>, &str)| {
        Some((HeaderName::try_from(&*name).ok()?, HeaderValue::from_str(value).ok()?))
    };
    let found: Vec<(HeaderName, HeaderValue)> = options.presigned().filter_map(header).collect();
    for (name, value) in found {
        // A header that differs is refused later, unless it may be there without being signed.
        if is_harmless(name.as_str()) {
            request.headers_mut().insert(name, value);
        } else {
            request.headers_mut().entry(name).or_insert(value);
        }
    }
}

/// Removes the second XML declaration from an answer that ends with an error. Parsers refuse it.
fn one_document(body: Body) -> Body {
    let mut is_declared = false;
    let mut rest = move |data: Bytes| {
        let is_second = data.starts_with(b"<?xml") && std::mem::replace(&mut is_declared, true);
        let end = data.windows(2).position(|pair| pair == b"?>").filter(|_| is_second);
        end.map_or(data.clone(), |end| data.slice(end + 2..))
    };
    Body::http_body_unsync(body.map_frame(move |frame| match frame.into_data() {
        Ok(data) => Frame::data(rest(data)),
        Err(frame) => frame,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_late_error_is_part_of_one_document() {
        let declared = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>";
        let frames = [declared, " ", &format!("{declared}<Error></Error>")];
        let frames =
            frames.map(|text| Ok::<_, std::io::Error>(Frame::data(Bytes::from(text.to_owned()))));
        let body = http_body_util::StreamBody::new(futures_util::stream::iter(frames));
        let body = one_document(Body::http_body_unsync(body)).collect().await.unwrap().to_bytes();
        assert_eq!(body, format!("{declared} <Error></Error>"));
    }

    #[test]
    fn no_body_of_an_outsider_is_read() {
        let check = |headers: &[(&'static str, &'static str)]| {
            let pair = |(name, value): &(&'static str, &'static str)| {
                (HeaderName::from_static(name), HeaderValue::from_static(value))
            };
            check(&Method::POST, &headers.iter().map(pair).collect()).is_ok()
        };
        assert!(!check(&[("content-type", "Multipart/Form-Data; boundary=a")]));
        assert!(!check(&[(
            "authorization",
            "AWS4-HMAC-SHA256 Credential=a/20130524/b/sts/aws4_request"
        )]));
        assert!(check(&[("authorization", "a"), ("x-amz-content-sha256", "UNSIGNED-PAYLOAD")]));
    }
}
