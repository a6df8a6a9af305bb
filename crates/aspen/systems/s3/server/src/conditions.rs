//! Evaluates the conditions of S3 requests (RFC 9110, section 13), on reads and on writes.

use hyper::header::{ETAG, HeaderValue};
use s3s::dto::{ETag, ETagCondition, Timestamp};
use s3s::{S3ErrorCode, S3Result, s3_error};
use time::OffsetDateTime;

use crate::catalog::Catalog;
use crate::rows::ObjectRow;

/// The conditions of a read. An ETag counts more than a time.
pub(crate) struct ReadConditions {
    pub(crate) if_match: Option<ETagCondition>,
    pub(crate) if_none_match: Option<ETagCondition>,
    pub(crate) if_modified_since: Option<Timestamp>,
    pub(crate) if_unmodified_since: Option<Timestamp>,
}

/// A time of a row. S3 tells times in whole seconds.
pub(crate) fn time(unix_ms: u64) -> Timestamp {
    exact_time(unix_ms / 1_000 * 1_000)
}

pub(crate) fn exact_time(unix_ms: u64) -> Timestamp {
    // The end of the year 9999. A client can name a later time by its time zone, and the library would panic.
    let unix_ms = unix_ms.min(253_402_300_799_999);
    Timestamp::from(std::time::UNIX_EPOCH + std::time::Duration::from_millis(unix_ms))
}

/// A time of a client. A date before 1970 is 0.
pub(crate) fn unix_ms(date: &Timestamp) -> u64 {
    let nanoseconds = OffsetDateTime::from(date.clone()).unix_timestamp_nanos();
    u64::try_from(nanoseconds / 1_000_000).unwrap_or(0)
}

fn is(condition: &ETagCondition, object: &ObjectRow) -> bool {
    condition.is_any() || condition.as_etag().is_some_and(|etag: &ETag| etag.value() == object.etag)
}

impl ReadConditions {
    /// Checks the source of a copy, for which "not modified" is a failure too.
    pub(crate) fn check_source(&self, object: &ObjectRow) -> S3Result<()> {
        self.check(object).map_err(|_| s3_error!(PreconditionFailed, "the source has changed"))
    }

    pub(crate) fn check(&self, object: &ObjectRow) -> S3Result<()> {
        let modified = time(object.modified_ms);
        let is_right = match (&self.if_match, &self.if_unmodified_since) {
            (Some(condition), _) => is(condition, object),
            (None, Some(time)) => modified <= *time,
            (None, None) => true,
        };
        if !is_right {
            return Err(s3_error!(PreconditionFailed, "the object has changed"));
        }
        let is_known = match (&self.if_none_match, &self.if_modified_since) {
            (Some(condition), _) => is(condition, object),
            (None, Some(time)) => modified <= *time,
            (None, None) => false,
        };
        if !is_known {
            return Ok(());
        }
        let mut error = s3_error!(NotModified);
        // Caches that hold several versions learn which one is current.
        let etag = HeaderValue::from_str(&format!("\"{}\"", object.etag));
        error.set_headers(etag.into_iter().map(|etag| (ETAG, etag)).collect());
        Err(error)
    }
}

/// What must hold of an object when it is written.
#[derive(Default)]
pub(crate) struct WriteConditions {
    pub(crate) if_match: Option<ETagCondition>,
    pub(crate) is_new: bool,
}

impl WriteConditions {
    pub(crate) fn new(
        if_match: Option<ETagCondition>,
        if_none_match: Option<&ETagCondition>,
    ) -> S3Result<Self> {
        if if_none_match.is_some_and(|condition| !condition.is_any()) {
            return Err(s3_error!(NotImplemented, "If-None-Match of a write takes only *"));
        }
        Ok(Self { if_match, is_new: if_none_match.is_some() })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.if_match.is_none() && !self.is_new
    }

    pub(crate) fn check(&self, object: Option<&ObjectRow>) -> S3Result<()> {
        match (&self.if_match, object) {
            (Some(_), None) => Err(s3_error!(NoSuchKey, "the object does not exist")),
            (Some(condition), Some(object)) if !is(condition, object) => {
                Err(s3_error!(PreconditionFailed, "the object has another ETag"))
            }
            (_, Some(_)) if self.is_new => Err(s3_error!(PreconditionFailed, "the object exists")),
            _ => Ok(()),
        }
    }

    /// Fails early, before a client sends its bytes. The write itself checks the conditions again.
    pub(crate) async fn expect(&self, catalog: &Catalog, bucket: &str, name: &str) -> S3Result<()> {
        if self.is_empty() {
            return catalog.expect_bucket(bucket).await;
        }
        match catalog.object(bucket, name).await {
            Err(error) if *error.code() == S3ErrorCode::NoSuchKey => self.check(None),
            found => self.check(Some(&found?)),
        }
    }
}
