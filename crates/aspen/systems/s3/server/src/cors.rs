//! The CORS rules of a bucket, which let web pages of other sites use it (<https://fetch.spec.whatwg.org/>).
//!
//! Rules give no rights: a request still needs a signature, or a public object.

use hyper::header::{self, HeaderValue};
use hyper::{HeaderMap, Method};
use s3s::dto::{CORSConfiguration, CORSRule};
use s3s::{S3Result, s3_error};
use wildmatch::WildMatch;

const METHODS: [&str; 5] = ["GET", "HEAD", "PUT", "POST", "DELETE"];

pub(crate) fn check(configuration: &CORSConfiguration) -> S3Result<()> {
    let mut methods = configuration.cors_rules.iter().flat_map(|rule| &rule.allowed_methods);
    match methods.find(|method| !METHODS.contains(&method.as_str())) {
        Some(other) => Err(s3_error!(InvalidRequest, "{other} is not one of {METHODS:?}")),
        None => Ok(()),
    }
}

fn has(patterns: &[String], text: &str) -> bool {
    // People copy origins from the address bar, which adds a slash.
    let matches =
        |it: &String| WildMatch::new_case_insensitive(it.trim_end_matches('/')).matches(text);
    patterns.iter().any(matches)
}

/// The headers that allow a request of a page, or its preflight request. `None` if no rule allows it.
pub(crate) fn allow(rules: &[CORSRule], method: &Method, request: &HeaderMap) -> Option<HeaderMap> {
    let text = |name| request.get(name).and_then(|value| value.to_str().ok());
    let origin = text(header::ORIGIN)?;
    let is_preflight = *method == Method::OPTIONS;
    let method =
        if is_preflight { text(header::ACCESS_CONTROL_REQUEST_METHOD)? } else { method.as_str() };
    let asked = text(header::ACCESS_CONTROL_REQUEST_HEADERS).unwrap_or_default();
    let rule = rules.iter().find(|rule| {
        let mut names = asked.split(',').map(str::trim).filter(|name| !name.is_empty());
        has(&rule.allowed_origins, origin)
            && rule.allowed_methods.iter().any(|allowed| allowed == method)
            && names.all(|name| has(rule.allowed_headers.as_deref().unwrap_or_default(), name))
    })?;
    let is_any = rule.allowed_origins.iter().any(|pattern| pattern == "*");
    let headers = [
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, Some(if is_any { "*" } else { origin }.to_owned())),
        (header::ACCESS_CONTROL_ALLOW_CREDENTIALS, (!is_any).then(|| "true".to_owned())),
        (header::ACCESS_CONTROL_ALLOW_METHODS, Some(rule.allowed_methods.join(", "))),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, (!asked.is_empty()).then(|| asked.to_owned())),
        (
            header::ACCESS_CONTROL_EXPOSE_HEADERS,
            rule.expose_headers.as_ref().map(|it| it.join(", ")),
        ),
        (header::ACCESS_CONTROL_MAX_AGE, rule.max_age_seconds.map(|seconds| seconds.to_string())),
    ];
    let headers = headers.into_iter();
    Some(
        headers
            .filter_map(|(name, text)| Some((name, HeaderValue::try_from(text?).ok()?)))
            .collect(),
    )
}
