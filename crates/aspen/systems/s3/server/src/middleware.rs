//! Middleware around the crate `s3s`: checks requests before it, and completes its responses.
//!
//! Invariants: no body but the fields of a form is read before the signature is checked; no object runs a
//! script as a page of a host name that other buckets or the console share.

use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Frame, Incoming};
use hyper::header::{
    AUTHORIZATION, CONNECTION, CONTENT_RANGE, CONTENT_SECURITY_POLICY, CONTENT_TYPE, EXPECT,
    HeaderName, HeaderValue, ORIGIN, TRANSFER_ENCODING, VARY,
};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, Request, StatusCode};
use s3s::dto::CORSConfiguration;
use s3s::service::S3Service;
use s3s::{Body, HttpResponse, S3Error, S3Result, s3_error};

use crate::names::{Names, Target};
use crate::operations::is_harmless;
use crate::options::Options;
use crate::service::Objects;
use crate::settings::from_xml;
use crate::signatures::{self, Now};
use crate::versions::Document;
use crate::{cors, forms};

/// Where clients find the number of a request, which they print with errors.
const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");

/// Without `allow-same-origin`, a page has no origin: it can neither read nor set the cookies of its host.
const SANDBOX: &str = "sandbox allow-downloads allow-forms allow-modals allow-popups allow-scripts";

/// Checks requests before `s3s`, and completes its answers.
pub(crate) struct Middleware {
    service: S3Service,
    objects: Objects,
    names: Names,
    has_tls: bool,
    next_id: AtomicU64,
}

impl Middleware {
    pub(crate) fn new(service: S3Service, objects: Objects, names: Names, has_tls: bool) -> Self {
        // Numbers of a later start are greater.
        Self {
            service,
            names,
            has_tls,
            next_id: AtomicU64::new(objects.catalog.now_ms() << 20),
            objects,
        }
    }

    /// Refuses a request whose signature is out of date or does not cover all its options.
    fn admit(&self, request: &mut Request<Incoming>) -> S3Result<()> {
        take_presigned(request);
        Options::new(request.uri(), request.headers()).check_signed()?;
        let wall = self.objects.catalog.now_ms() / 1_000;
        let latest = self.objects.catalog.1.latest_wall().0 / 1_000;
        signatures::check_dates(request, Now { wall, latest })?;
        signatures::move_into_headers(request);
        Ok(())
    }

    /// The headers with which the rules of a bucket allow the request of a web page, if they do.
    async fn cors(&self, request: &Parts, target: Option<&Target>) -> S3Result<Option<HeaderMap>> {
        let Some(target) = target.filter(|_| request.headers.contains_key(ORIGIN)) else {
            return Ok(None);
        };
        let text = self.objects.catalog.bucket(&target.bucket).await?.and_then(|row| row.cors);
        let rules: Option<CORSConfiguration> = text.as_deref().map(from_xml).transpose()?;
        Ok(rules.and_then(|it| cors::allow(&it.cors_rules, &request.method, &request.headers)))
    }

    async fn route(
        &self,
        mut request: Request<Incoming>,
        target: Option<&Target>,
        is_allowed: bool,
    ) -> S3Result<HttpResponse> {
        if request.method() == Method::OPTIONS {
            let why = "no CORS rule of the bucket allows this origin, method and headers";
            let answer = is_allowed.then(|| HttpResponse::new(Body::empty()));
            return answer.ok_or_else(|| s3_error!(AccessDenied, "{why}: see put-bucket-cors"));
        } else if is_form(request.method(), request.headers()) {
            let target = target.filter(|target| !target.has_key);
            let target =
                target.ok_or_else(|| s3_error!(MethodNotAllowed, "send a form to its bucket"))?;
            let text = |name| request.headers().get(name).and_then(|value| value.to_str().ok());
            let has_tls = self.has_tls || text("x-forwarded-proto") == Some("https");
            let scheme = if has_tls { "https" } else { "http" };
            let url =
                format!("{scheme}://{}{}", text("host").unwrap_or_default(), request.uri().path());
            return forms::upload(&self.objects, &url, &target.bucket, request).await;
        }
        check(request.headers())?;
        self.admit(&mut request)?;
        let answer = self.service.call(request.map(Body::from)).await;
        answer.map_err(|error| s3_error!(InternalError, "{error:?}"))
    }

    pub(crate) async fn answer(&self, request: Request<Incoming>) -> HttpResponse {
        let is_head = request.method() == Method::HEAD;
        let is_body_awaited = request.headers().contains_key(EXPECT);
        let target = self.names.target(&request);
        let (head, body) = request.into_parts();
        let (answer, cors) = match self.cors(&head, target.as_ref()).await {
            Ok(cors) => {
                let request = Request::from_parts(head, body);
                (self.route(request, target.as_ref(), cors.is_some()).await, cors)
            }
            Err(error) => (Err(error), None),
        };
        let mut answer = answer.or_else(S3Error::to_http_response).unwrap_or_else(|error| {
            tracing::warn!(%error, "an S3 request has no answer");
            let mut answer = HttpResponse::new(Body::empty());
            *answer.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
            answer
        });
        if is_body_awaited && !answer.status().is_success() {
            // The client may never send its body, and its next request would be taken for that body.
            answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        answer.headers_mut().extend(cors.unwrap_or_default());
        // A cache must not give a page the answer that it has stored for a request without an origin.
        answer.headers_mut().append(VARY, HeaderValue::from_static("origin"));
        if let Some(Document(text)) = answer.extensions_mut().remove() {
            *answer.body_mut() = Body::from(text);
        }
        if !target.is_some_and(|target| target.has_own_host) && may_be_page(&answer) {
            answer.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(SANDBOX));
        }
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

/// Whether a browser might run scripts of a response. Browsers show no PDF and no video in a sandbox.
fn may_be_page(response: &HttpResponse) -> bool {
    // A browser adds the headers of a 304 to those that it has stored.
    if response.status() == StatusCode::NOT_MODIFIED {
        return false;
    }
    let kind = response
        .headers()
        .get(CONTENT_TYPE)
        .and_then(|kind| kind.to_str().ok())
        .unwrap_or_default();
    let is_media = kind.starts_with("video/") || kind.starts_with("audio/");
    // A browser takes the last type of a list, and runs the scripts in any kind of XML.
    let is_plain = kind.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-.".contains(&byte));
    !(kind == "application/pdf" || (is_media && is_plain))
}

fn is_form(method: &Method, headers: &HeaderMap) -> bool {
    let is_multipart = |kind: &HeaderValue| {
        kind.as_bytes().get(..10).is_some_and(|start| start.eq_ignore_ascii_case(b"multipart/"))
    };
    *method == Method::POST && headers.get_all(CONTENT_TYPE).iter().any(is_multipart)
}

/// Refuses requests of which the crate reads the body to find the signature.
fn check(headers: &HeaderMap) -> S3Result<()> {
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
fn take_presigned<B>(request: &mut Request<B>) {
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

/// Parses a request as before the check of its signature, and its body as a policy. For fuzzing: no input may
/// panic.
pub fn decode_anything(mut request: Request<Bytes>) {
    let _ = crate::policy::Policy::parse("b", &String::from_utf8_lossy(request.body()));
    let _ = Names::new(&[]).ok().and_then(|names| names.target(&request));
    take_presigned(&mut request);
    let _ = Options::new(request.uri(), request.headers()).check_signed();
    let _ = signatures::check_dates(&request, Now { wall: 0, latest: 0 });
    signatures::move_into_headers(&mut request);
    let _ = check(request.headers());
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
    fn the_library_reads_no_body_of_an_outsider() {
        let check = |headers: &[(&'static str, &'static str)]| {
            let pair = |(name, value): &(&'static str, &'static str)| {
                (HeaderName::from_static(name), HeaderValue::from_static(value))
            };
            let headers = headers.iter().map(pair).collect();
            !is_form(&Method::POST, &headers) && check(&headers).is_ok()
        };
        assert!(!check(&[("content-type", "Multipart/Form-Data; boundary=a")]));
        assert!(!check(&[(
            "authorization",
            "AWS4-HMAC-SHA256 Credential=a/20130524/b/sts/aws4_request"
        )]));
        assert!(check(&[("authorization", "a"), ("x-amz-content-sha256", "UNSIGNED-PAYLOAD")]));
    }
}
