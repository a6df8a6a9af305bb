//! Lets web pages of some other sites use presigned S3 URLs (CORS, as the Fetch standard defines it).
//!
//! Every request still needs its signature. The list only decides whether a browser sends it and shows the
//! answer.

use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    HeaderValue, ORIGIN, VARY,
};
use hyper::{HeaderMap, Uri};
use s3s::{Body, HttpResponse, S3Result, s3_error};

/// The allowed origins, such as `https://app.example.com`, or `*` for all.
pub(crate) struct Origins(Vec<String>);

/// An origin as browsers send it: without the default port.
fn as_sent(origin: &str) -> String {
    let origin = origin.to_ascii_lowercase();
    let port = if origin.starts_with("https:") { ":443" } else { ":80" };
    origin.strip_suffix(port).unwrap_or(&origin).to_owned()
}

impl Origins {
    /// The error is a text that is no origin.
    pub(crate) fn new(origins: &[String]) -> Result<Self, &str> {
        let is_origin = |text: &str| {
            let parts = text.parse::<Uri>().map(Uri::into_parts).unwrap_or_default();
            let site = parts
                .scheme
                .zip(parts.authority)
                .map(|(scheme, host)| format!("{scheme}://{host}"));
            !text.contains(['*', '@']) && site.is_some_and(|site| site.eq_ignore_ascii_case(text))
        };
        match origins.iter().find(|origin| *origin != "*" && !is_origin(origin)) {
            Some(invalid) => Err(invalid),
            None => Ok(Self(origins.iter().map(|origin| as_sent(origin)).collect())),
        }
    }

    /// The origin of a request, if it is allowed.
    pub(crate) fn allowed(&self, request: &HeaderMap) -> Option<HeaderValue> {
        let origin = request.get(ORIGIN)?;
        let is_it = |known: &String| {
            known == "*" || known.as_bytes().eq_ignore_ascii_case(origin.as_bytes())
        };
        self.0.iter().any(is_it).then(|| origin.clone())
    }

    /// Answers the `OPTIONS` request that a browser sends first.
    pub(crate) fn preflight(&self, request: &HeaderMap) -> S3Result<HttpResponse> {
        if self.allowed(request).is_none() {
            return Err(s3_error!(
                AccessDenied,
                "pages of this site may not use S3: add the site to --s3-origins"
            ));
        }
        let mut answer = HttpResponse::new(Body::empty());
        let headers = answer.headers_mut();
        headers.insert(
            ACCESS_CONTROL_ALLOW_METHODS,
            HeaderValue::from_static("GET, HEAD, PUT, POST, DELETE"),
        );
        headers.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("600"));
        if let Some(asked) = request.get(ACCESS_CONTROL_REQUEST_HEADERS) {
            headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, asked.clone());
        }
        Ok(answer)
    }

    /// Lets a page read an answer. `origin` is the result of [`Origins::allowed`].
    pub(crate) fn mark(&self, origin: Option<HeaderValue>, answer: &mut HeaderMap) {
        if !self.0.is_empty() {
            answer.append(VARY, HeaderValue::from_static("origin"));
        }
        if let Some(origin) = origin {
            answer.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            // Uploads in parts need the ETag of each part.
            answer.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_a_scheme_and_a_host() {
        for valid in ["*", "https://app.example.com", "http://localhost:3000"] {
            assert!(Origins::new(&[valid.to_owned()]).is_ok(), "{valid}");
        }
        for invalid in
            ["", "app.example.com", "https://app.example.com/", "https://*.example.com", "null"]
        {
            assert!(Origins::new(&[invalid.to_owned()]).is_err(), "{invalid}");
        }
    }
}
