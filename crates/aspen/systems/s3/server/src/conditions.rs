//! Evaluates the conditions of S3 requests (RFC 9110, section 13), on reads and on writes.

use hyper::header::{ETAG, HeaderValue};
use s3s::dto::{ETag, ETagCondition, Timestamp};
use s3s::{S3Result, s3_error};

use crate::catalog::{Catalog, Condition};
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
    Timestamp::from(std::time::UNIX_EPOCH + std::time::Duration::from_secs(unix_ms / 1_000))
}

fn is(condition: &ETagCondition, object: &ObjectRow) -> bool {
    condition.is_any() || condition.as_etag().is_some_and(|etag: &ETag| etag.value() == object.etag)
}

impl ReadConditions {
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
pub(crate) async fn of_write(
    catalog: &Catalog,
    bucket: &str,
    name: &str,
    if_match: Option<&ETagCondition>,
    if_none_match: Option<&ETagCondition>,
) -> S3Result<Condition> {
    if let Some(condition) = if_match {
        let (object, revision) = catalog.object(bucket, name).await?;
        return if is(condition, &object) {
            Ok(Condition::At(revision))
        } else {
            Err(s3_error!(PreconditionFailed, "the object has another ETag"))
        };
    }
    match if_none_match {
        Some(condition) if condition.is_any() => Ok(Condition::Absent),
        Some(_) => Err(s3_error!(NotImplemented, "If-None-Match of a write takes only *")),
        None => Ok(Condition::Any),
    }
}
