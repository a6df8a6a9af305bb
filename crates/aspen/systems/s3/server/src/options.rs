//! Parses the options of an S3 request: query parameters and headers.
//!
//! Invariant: the signature covers every header that changes what the request does. The user of a presigned URL
//! could otherwise turn it into another request.

use std::borrow::Cow;
use std::collections::BTreeSet;

use aspen_api::Action;
use hyper::header::AUTHORIZATION;
use hyper::{HeaderMap, Uri};
use s3s::{S3Result, s3_error};

use crate::operations::is_harmless;

/// The query parameters and headers of a request.
pub(crate) struct Options<'a> {
    query: Vec<(Cow<'a, str>, Cow<'a, str>)>,
    headers: &'a HeaderMap,
}

/// The name of an option. Names of headers ignore case, also in a URL.
fn canonical(name: &str) -> Cow<'_, str> {
    if name.get(..6).is_some_and(|start| start.eq_ignore_ascii_case("x-amz-")) {
        name.to_ascii_lowercase().into()
    } else {
        name.into()
    }
}

/// Whether a parameter of a presigned URL says which body may be sent. A CRC-32 does not: Amazon's SDK for
/// JavaScript adds that of an empty body to each URL.
fn is_signed_digest(name: &str, value: &str) -> bool {
    match name.strip_prefix("x-amz-checksum-") {
        Some(algorithm) => ["sha256", "sha1", "crc32c", "crc64nvme"].contains(&algorithm),
        None => name == "x-amz-content-sha256" && value != "UNSIGNED-PAYLOAD",
    }
}

impl<'a> Options<'a> {
    pub(crate) fn new(uri: &'a Uri, headers: &'a HeaderMap) -> Self {
        let query = uri.query().unwrap_or_default();
        Self { query: form_urlencoded::parse(query.as_bytes()).collect(), headers }
    }

    pub(crate) fn parameter(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(known, _)| known == name).map(|(_, value)| &**value)
    }

    /// Whether it is a presigned URL of version 2, whose signature covers only some parameters.
    pub(crate) fn is_old_link(&self) -> bool {
        self.parameter("AWSAccessKeyId").is_some()
    }

    /// Headers in a presigned URL. Clients put them there, and do not send them again.
    pub(crate) fn presigned(&self) -> impl Iterator<Item = (Cow<'_, str>, &str)> {
        let is_presigned =
            self.parameter("X-Amz-Signature").or(self.parameter("Signature")).is_some();
        let all = self.query.iter().filter(move |_| is_presigned);
        let all = all.map(|(name, value)| (canonical(name), &**value));
        all.filter(|(name, value)| {
            name.starts_with("x-amz-") && (!is_harmless(name) || is_signed_digest(name, value))
        })
    }

    /// The names and values of all options.
    pub(crate) fn all(&self, action: Action) -> impl Iterator<Item = (Cow<'_, str>, Cow<'_, str>)> {
        let query = self.query.iter().map(|(name, value)| (canonical(name), Cow::from(&**value)));
        // boto3 repeats these signed headers in a URL of version 2.
        let is_old_link = self.is_old_link();
        let query = query.filter(move |(name, _)| {
            !(is_old_link && ["content-type", "content-md5"].contains(&&**name))
        });
        let headers = self.headers.iter().map(|(name, value)| {
            (Cow::from(name.as_str()), String::from_utf8_lossy(value.as_bytes()))
        });
        // An answer to a read may have more than was asked for. A change must not happen unless its conditions
        // hold.
        let is_option = move |name: &str| {
            let is_condition = name.starts_with("if-") || name == "content-range";
            name.starts_with("x-amz-") || (is_condition && action != Action::Read)
        };
        query.chain(headers.filter(move |(name, _)| is_option(name)))
    }

    /// The names of the signed headers, or `None` if the signature covers all.
    fn signed_headers(&self) -> S3Result<Option<&str>> {
        let in_url = ["Signature", "X-Amz-Signature"].map(|name| self.parameter(name).is_some());
        let signatures = self.headers.get_all(AUTHORIZATION).iter().count();
        // The dates of one signature could be checked, and the text of the other.
        if signatures + in_url.into_iter().filter(|is_there| *is_there).count() > 1 {
            return Err(s3_error!(InvalidArgument, "a request may have only one signature"));
        }
        if self.parameter("Signature").is_some() {
            return Ok(None);
        }
        if self.parameter("X-Amz-Signature").is_some() {
            return Ok(Some(self.parameter("X-Amz-SignedHeaders").unwrap_or_default()));
        }
        let authorization = self.headers.get(AUTHORIZATION).and_then(|text| text.to_str().ok());
        let authorization = authorization.unwrap_or_default();
        // Its date is not checked, so that a copy of the request would work for ever.
        if authorization.starts_with("AWS ") {
            return Err(s3_error!(
                InvalidRequest,
                "signature version 2 is not supported: use AWS4-HMAC-SHA256 (version 4)"
            ));
        }
        // The library must find the same list of headers. It takes any first word for the algorithm.
        let is_clear = authorization.starts_with("AWS4-HMAC-SHA256 ")
            && authorization.matches("SignedHeaders=").count() == 1;
        if signatures > 0 && !is_clear {
            return Err(s3_error!(AuthorizationHeaderMalformed, "sign with AWS4-HMAC-SHA256"));
        }
        // The options in a presigned URL would not apply if its user moved the signature into a header.
        if signatures > 0 && self.parameter("X-Amz-Credential").is_some() {
            return Err(s3_error!(AccessDenied, "a presigned URL needs its own signature"));
        }
        let signed = authorization.split_once("SignedHeaders=").map(|(_, rest)| rest);
        Ok(Some(signed.and_then(|rest| rest.split(',').next()).unwrap_or_default().trim()))
    }

    /// Refuses a request whose signature does not cover all headers.
    pub(crate) fn check_signed(&self) -> S3Result<()> {
        // A signature of version 2 leaves out a parameter that is there twice.
        let mut names = BTreeSet::new();
        if let Some((name, _)) = self.query.iter().find(|(name, _)| !names.insert(name)) {
            return Err(s3_error!(InvalidArgument, "the parameter {name} is there twice"));
        }
        let Some(signed) = self.signed_headers()? else { return Ok(()) };
        for (name, value) in self.headers {
            let name = name.as_str();
            let is_in_url = || {
                self.presigned()
                    .any(|(known, text)| known == name && text.as_bytes() == value.as_bytes())
            };
            if name.starts_with("x-amz-")
                && !is_harmless(name)
                && !signed.split(';').any(|known| known == name)
                && !is_in_url()
            {
                return Err(s3_error!(
                    AccessDenied,
                    "the signature does not cover the header {name}"
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use hyper::header::{HeaderName, HeaderValue};

    use super::*;

    const LINK: &str = "/b/k?X-Amz-Expires=60&X-Amz-SignedHeaders=host&X-Amz-Signature=0";

    /// The code of the error, or nothing.
    fn check(uri: &str, headers: &[(&'static str, &'static str)]) -> String {
        let uri: Uri = uri.parse().unwrap();
        let pair = |(name, value): &(&'static str, &'static str)| {
            (HeaderName::from_static(name), HeaderValue::from_static(value))
        };
        let headers: HeaderMap = headers.iter().map(pair).collect();
        let checked = Options::new(&uri, &headers).check_signed();
        checked.err().map_or_else(String::new, |error| error.code().as_str().to_owned())
    }

    #[test]
    fn the_signature_of_a_link_does_not_work_in_a_header() {
        let twice = "SignedHeaders=host;x-amz-acl, Credential=a, SignedHeaders=host, Signature=0";
        let headers = [("authorization", twice), ("x-amz-acl", "public-read")];
        assert_eq!(check("/b/k", &headers), "AuthorizationHeaderMalformed");
        let moved =
            [("authorization", "AWS4-HMAC-SHA256 Credential=a, SignedHeaders=host, Signature=0")];
        assert_eq!(check("/b/k?X-Amz-Credential=a&x-amz-tagging=a", &moved), "AccessDenied");
    }

    #[test]
    fn a_link_does_not_do_what_its_signer_did_not_sign() {
        assert_eq!(check(LINK, &[("content-type", "text/plain"), ("x-amz-date", "a")]), "");
        assert_eq!(check(LINK, &[("x-amz-copy-source", "/b/private")]), "AccessDenied");
        assert_eq!(check(LINK, &[("x-amz-meta-a", "b")]), "AccessDenied");
        assert_eq!(check("/b/k?Signature=0&uploads&uploads", &[]), "InvalidArgument");
        let signed = LINK.replace("=host", "=host%3Bx-amz-meta-a");
        assert_eq!(check(&signed, &[("x-amz-meta-a", "b")]), "");
        let in_url = format!("{LINK}&X-Amz-Meta-A=b");
        assert_eq!(check(&in_url, &[("x-amz-meta-a", "b")]), "");
        assert_eq!(check(&in_url, &[("x-amz-meta-a", "c")]), "AccessDenied");
    }

    #[test]
    fn a_signed_request_does_not_do_more_with_another_header() {
        let signature =
            "AWS4-HMAC-SHA256 Credential=a/b, SignedHeaders=host;x-amz-acl, Signature=0";
        let signed = [("authorization", signature), ("x-amz-acl", "private")];
        assert_eq!(check("/b/k", &signed), "");
        let more = [&signed[..], &[("x-amz-copy-source", "/b/private")]].concat();
        assert_eq!(check("/b/k", &more), "AccessDenied");
        assert_eq!(check("/b/k?X-Amz-Copy-Source=/b/private", &more), "AccessDenied");
    }

    #[test]
    fn what_would_work_for_ever_is_refused() {
        assert_eq!(check("/b/k", &[("authorization", "AWS a:b")]), "InvalidRequest");
        assert_eq!(check(LINK, &[("authorization", "AWS a:b")]), "InvalidArgument");
        assert_eq!(check(&format!("{LINK}&Signature=0"), &[]), "InvalidArgument");
    }
}
