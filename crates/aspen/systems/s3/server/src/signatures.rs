//! Checks the dates of S3 request signatures against the cluster's clock.
//!
//! The crate `s3s` knows only the machine's clock. The server turns off its check of signatures in headers, and
//! moves the signature of a presigned URL into headers. Both forms sign the same text, so `s3s` still checks
//! the signature itself, which covers the dates.
//!
//! Invariant: a presigned URL ends when its signer said so, also if its user moves the signature into headers.

use hyper::header::{AUTHORIZATION, DATE, HeaderName, HeaderValue};
use hyper::{Request, Uri};
use jiff::civil::DateTime;
use jiff::tz::Offset;
use s3s::{S3Result, s3_error};

use crate::limits::{MAX_S3_LINK_SECONDS, MAX_S3_SKEW_SECONDS};
use crate::options::Options;

const AMZ_DATE: HeaderName = HeaderName::from_static("x-amz-date");
const AMZ_DIGEST: HeaderName = HeaderName::from_static("x-amz-content-sha256");

/// The cluster's time, in Unix seconds.
#[derive(Clone, Copy)]
pub(crate) struct Now {
    pub(crate) wall: u64,
    /// The time for the ends of URLs: the later one, if the members cannot tell which clock is right.
    pub(crate) latest: u64,
}

/// Unix seconds of a date such as `20130524T000000Z`.
fn seconds(date: Option<&str>) -> S3Result<u64> {
    let parse = |text| {
        let time = Offset::UTC.to_timestamp(DateTime::strptime("%Y%m%dT%H%M%SZ", text).ok()?);
        u64::try_from(time.ok()?.as_second()).ok()
    };
    date.and_then(parse)
        .ok_or_else(|| s3_error!(AccessDenied, "x-amz-date must be a date like 20130524T000000Z"))
}

/// Refuses a signed request that is too old or too new.
pub(crate) fn check_dates<B>(request: &Request<B>, now: Now) -> S3Result<()> {
    let options = Options::new(request.uri(), request.headers());
    let number = |name| options.parameter(name).and_then(|text| text.parse::<u64>().ok());
    let skewed = || {
        s3_error!(
            RequestTimeTooSkewed,
            "the date of the request differs from the cluster's time by more than \
             {MAX_S3_SKEW_SECONDS} seconds: set the client's clock"
        )
    };
    let end = if options.parameter("Signature").is_some() {
        number("Expires").unwrap_or(0)
    } else if options.parameter("X-Amz-Signature").or(options.parameter("X-Amz-Expires")).is_some()
    {
        let Some(life) = number("X-Amz-Expires").filter(|life| *life <= MAX_S3_LINK_SECONDS) else {
            return Err(s3_error!(
                AuthorizationQueryParametersError,
                "X-Amz-Expires must be at most a week, {MAX_S3_LINK_SECONDS} seconds"
            ));
        };
        let date = seconds(options.parameter("X-Amz-Date"))?;
        if date > now.wall + MAX_S3_SKEW_SECONDS {
            return Err(skewed());
        }
        date + life
    } else if request.headers().contains_key(AUTHORIZATION) {
        let date = seconds(request.headers().get(AMZ_DATE).and_then(|date| date.to_str().ok()))?;
        return if date.abs_diff(now.wall) > MAX_S3_SKEW_SECONDS { Err(skewed()) } else { Ok(()) };
    } else {
        return Ok(());
    };
    if now.latest >= end { Err(s3_error!(AccessDenied, "Request has expired")) } else { Ok(()) }
}

/// Moves the signature of a presigned URL into headers. Call it after [`check_dates`].
///
/// It leaves a request alone that has one of these headers already, or that is malformed. `s3s` then checks
/// the URL by the machine's clock too.
pub(crate) fn move_into_headers<B>(request: &mut Request<B>) {
    let Some((uri, headers)) = header_form(request) else { return };
    *request.uri_mut() = uri;
    for (name, value) in headers {
        request.headers_mut().insert(name, value);
    }
}

fn header_form<B>(request: &Request<B>) -> Option<(Uri, Vec<(HeaderName, HeaderValue)>)> {
    let options = Options::new(request.uri(), request.headers());
    let value = |name| options.parameter(name);
    let name = ["Signature", "X-Amz-Signature"].into_iter().find(|name| value(name).is_some())?;
    if [AUTHORIZATION, AMZ_DATE, AMZ_DIGEST].iter().any(|name| request.headers().contains_key(name))
    {
        return None;
    }
    let signature = value(name)?;
    let headers = match name {
        "Signature" => vec![
            (AUTHORIZATION, format!("AWS {}:{signature}", value("AWSAccessKeyId")?)),
            (DATE, value("Expires")?.to_owned()),
        ],
        _ => {
            value("X-Amz-Algorithm").filter(|name| *name == "AWS4-HMAC-SHA256")?;
            let key = value("X-Amz-Credential")?;
            let signed = value("X-Amz-SignedHeaders")?;
            let parts = format!("Credential={key}, SignedHeaders={signed}, Signature={signature}");
            vec![
                (AUTHORIZATION, format!("AWS4-HMAC-SHA256 {parts}")),
                (AMZ_DATE, value("X-Amz-Date")?.to_owned()),
                (AMZ_DIGEST, "UNSIGNED-PAYLOAD".to_owned()),
            ]
        }
    };
    let headers = headers.into_iter().map(|(name, text)| Some((name, text.try_into().ok()?)));
    Some((without(request.uri(), name)?, headers.collect::<Option<_>>()?))
}

/// The URI without a parameter. The other parameters keep their spelling.
fn without(uri: &Uri, name: &str) -> Option<Uri> {
    let is_other =
        |pair: &&str| form_urlencoded::parse(pair.as_bytes()).all(|(known, _)| known != name);
    let query: Vec<&str> = uri.query()?.split('&').filter(is_other).collect();
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(format!("{}?{}", uri.path(), query.join("&")).parse().ok()?);
    Uri::from_parts(parts).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: &str = "19700102T000000Z";

    /// The code of the error at a time after [`DAY`], or nothing.
    fn check(query: &str, headers: &[(&str, &str)], after: i64) -> String {
        let request = Request::builder().uri(format!("/b/k?{query}"));
        let request = headers.iter().fold(request, |all, (name, value)| all.header(*name, *value));
        let wall = 86_400u64.saturating_add_signed(after);
        let checked = check_dates(&request.body(()).unwrap(), Now { wall, latest: wall });
        checked.err().map_or_else(String::new, |error| error.code().as_str().to_owned())
    }

    #[test]
    fn a_link_ends_in_time_wherever_its_signature_is() {
        let query = format!("X-Amz-Date={DAY}&X-Amz-Expires=60");
        let link = format!("{query}&X-Amz-Signature=0");
        let moved = [("authorization", "AWS4-HMAC-SHA256"), ("x-amz-date", DAY)];
        for (query, headers) in [(&link, &[][..]), (&query, &moved)] {
            let at = [-901, -900, 59, 60].map(|after| check(query, headers, after));
            assert_eq!(at, ["RequestTimeTooSkewed", "", "", "AccessDenied"]);
        }
        let long = link.replace("=60", "=604801");
        assert_eq!(check(&long, &[], 0), "AuthorizationQueryParametersError");
        let old = [59, 60].map(|after| check("Signature=0&Expires=86460", &[], after));
        assert_eq!(old, ["", "AccessDenied"]);
    }

    #[test]
    fn a_signature_in_headers_holds_for_a_quarter_of_an_hour() {
        let headers = [("authorization", "AWS4-HMAC-SHA256"), ("x-amz-date", DAY)];
        let at = [-901, -900, 900, 901].map(|after| check("", &headers, after));
        assert_eq!(at, ["RequestTimeTooSkewed", "", "", "RequestTimeTooSkewed"]);
        assert_eq!(check("", &headers[..1], 0), "AccessDenied");
    }
}
