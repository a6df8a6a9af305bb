//! Buckets and objects for the web console, whose people have tokens and no access keys. This works on every
//! member, also without an S3 port.
//!
//! Invariant: each method checks the person's role for its bucket first.

use std::io;

use aspen_api::{ApiError, ErrorCode, Needs, Role, Scope, invalid};
use aspen_auth::{Grant, Verified};
use aspen_part::Site;
use bytes::Bytes;
use futures_util::stream;
use net_blobs::{Blobs, Part};
use s3s::dto::StreamingBlob;
use s3s::path::check_bucket_name;
use s3s::{S3Error, S3ErrorCode};
use tokio::sync::mpsc::Receiver;

use crate::body::{Expected, store};
use crate::catalog::Catalog;
use crate::conditions::WriteConditions;
use crate::controls::Controls;
use crate::history::VersionId;
use crate::listing::Query;
use crate::rows::{BUCKETS, BucketRow, OBJECTS, ObjectRow, Properties, object_key};

/// The buckets as one person may use them.
pub struct Buckets {
    catalog: Catalog,
    blobs: Blobs,
    grant: Option<Grant>,
    team: Option<String>,
}

/// A bucket, a folder or an object.
pub struct Listed {
    /// Its whole name. That of a folder ends with a slash.
    pub name: String,
    /// The size of an object.
    pub bytes: Option<u64>,
    /// When it was written, in Unix milliseconds. Folders have no date.
    pub time_ms: Option<u64>,
}

/// The contents of an object.
pub struct Contents {
    /// Their size, and their blob unless they are inline.
    pub data: Part,
    /// The contents of a tiny object, which has no blob.
    pub inline: Option<Bytes>,
}

pub(crate) fn failed(error: S3Error) -> ApiError {
    let code = match error.code() {
        S3ErrorCode::NoSuchBucket | S3ErrorCode::NoSuchKey => ErrorCode::NotFound,
        S3ErrorCode::PreconditionFailed => ErrorCode::Conflict,
        S3ErrorCode::ServiceUnavailable => ErrorCode::ServiceUnavailable,
        S3ErrorCode::InternalError => ErrorCode::InternalError,
        code if code.as_str() == "QuotaExceeded" => ErrorCode::QuotaExceeded,
        _ => ErrorCode::InvalidRequest,
    };
    ApiError::new(code, error.message().unwrap_or(error.code().as_str()).to_owned())
}

impl Buckets {
    /// For the holder of a token. `None` has all rights.
    pub fn new(site: &Site, token: Option<&Verified>) -> Self {
        let team = token.and_then(|token| token.team.clone());
        let catalog = Catalog(site.store.for_team(team.as_deref()), site.member.clone());
        Self { catalog, blobs: site.blobs.clone(), grant: token.map(|it| it.grant.clone()), team }
    }

    fn require(&self, role: Role, bucket: &str) -> Result<(), ApiError> {
        if !check_bucket_name(bucket) {
            return Err(invalid(
                "a bucket's name has 3 to 63 small letters, digits, dots and hyphens",
            ));
        }
        let Some(grant) = &self.grant else { return Ok(()) };
        let verdict = grant.permits(&Needs::role(role, Scope::Buckets, bucket));
        verdict.map(drop).map_err(|denied| ApiError::new(ErrorCode::Forbidden, denied.to_string()))
    }

    /// Up to `limit` buckets that the person may read, after a name.
    #[net_task::boxed]
    pub async fn list(
        &self,
        mut after: Option<String>,
        limit: usize,
    ) -> Result<Vec<Listed>, ApiError> {
        let mut found = Vec::new();
        loop {
            let page = BUCKETS.scan().continuing(after.as_ref()).page(&self.catalog.0).await?;
            after.clone_from(&page.next);
            for row in page.complete()? {
                if found.len() < limit && self.require(Role::Read, &row.key).is_ok() {
                    found.push(Listed {
                        name: row.key,
                        bytes: None,
                        time_ms: Some(row.value.created_ms),
                    });
                }
            }
            if after.is_none() || found.len() == limit {
                return Ok(found);
            }
        }
    }

    /// Creates a bucket. `CONFLICT` if it exists.
    #[net_task::boxed]
    pub async fn create(&self, bucket: &str) -> Result<(), ApiError> {
        self.require(Role::Admin, bucket)?;
        let row = BucketRow::new(self.catalog.now_ms());
        let is_new = self.catalog.create_bucket(bucket, &row).await.map_err(failed)?;
        let taken = || ApiError::new(ErrorCode::Conflict, format!("the bucket {bucket} exists"));
        is_new.then_some(()).ok_or_else(taken)
    }

    /// A page of the folders and objects with a prefix, and the `after` of the next page.
    #[net_task::boxed]
    pub async fn folder(
        &self,
        bucket: &str,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<Listed>, Option<String>), ApiError> {
        self.require(Role::Read, bucket)?;
        self.catalog.ensure_bucket(bucket).await.map_err(failed)?;
        let query = Query { bucket, prefix, delimiter: Some("/"), after, limit, revision: None };
        let page = self.catalog.list(OBJECTS, &query).await.map_err(failed)?;
        let folders =
            page.shared.into_iter().map(|name| Listed { name, bytes: None, time_ms: None });
        let objects = page.rows.into_iter().map(|row| Listed {
            name: row.key.1,
            bytes: Some(row.value.data.bytes),
            time_ms: Some(row.value.modified_ms),
        });
        Ok((folders.chain(objects).collect(), page.next))
    }

    /// The contents of an object.
    #[net_task::boxed]
    pub async fn contents(&self, bucket: &str, name: &str) -> Result<Contents, ApiError> {
        self.require(Role::Read, bucket)?;
        let ObjectRow { data, inline, .. } =
            self.catalog.object(bucket, name).await.map_err(failed)?;
        Ok(Contents { data, inline })
    }

    /// Stores an object once the sender of its pieces is dropped. To abort, drop this future first.
    #[net_task::boxed]
    pub async fn put(
        &self,
        bucket: &str,
        name: &str,
        content_type: Option<&str>,
        may_replace: bool,
        mut pieces: Receiver<io::Result<Bytes>>,
    ) -> Result<(), ApiError> {
        self.require(Role::Write, bucket)?;
        object_key(bucket, name).map_err(failed)?;
        self.catalog.ensure_bucket(bucket).await.map_err(failed)?;
        let blobs = self.blobs.with_free_space().await.for_team(self.team.as_deref());
        let blobs = self.catalog.row_blobs(&blobs);
        let body = StreamingBlob::wrap(stream::poll_fn(move |cx| pieces.poll_recv(cx)));
        let received =
            store(&blobs, Some(body), Expected::default(), None).await.map_err(failed)?;
        let content_type = content_type.unwrap_or("binary/octet-stream").to_owned();
        let headers = [("content-type".to_owned(), content_type)].into();
        let object = ObjectRow {
            data: received.data,
            inline: None,
            etag: received.etag(),
            modified_ms: self.catalog.now_ms(),
            properties: Properties { headers, ..Properties::default() },
            parts: 0,
            checksum: None,
            version: VersionId::default(),
            controls: Controls::default(),
        };
        let conditions = WriteConditions { if_match: None, is_new: !may_replace };
        self.catalog.put_object(bucket, name, Some(&object), &conditions).await.map_err(failed)?;
        received.hold.end().await;
        Ok(())
    }

    /// Deletes an object. A bucket with versions keeps it behind a delete marker.
    #[net_task::boxed]
    pub async fn delete(&self, bucket: &str, name: &str) -> Result<(), ApiError> {
        self.require(Role::Write, bucket)?;
        let conditions = WriteConditions::default();
        self.catalog.put_object(bucket, name, None, &conditions).await.map(drop).map_err(failed)
    }
}
