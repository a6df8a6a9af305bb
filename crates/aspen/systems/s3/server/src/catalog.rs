//! Reads the rows of S3 buckets and objects, and creates buckets. `history.rs` changes objects.

use std::sync::Arc;

use aspen_api::kv::Consistency;
use aspen_api::service::Member;
use aspen_api::{ApiError, ErrorCode, Revision};
use aspen_blobs::RowBlobs;
use aspen_table::{AnyStore, Transactor, Txn};
use net_blobs::Blobs;
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use crate::rows::{BUCKETS, BucketRow, OBJECTS, ObjectRow, VERSIONS, object_key};

/// The rows of S3 in a store, and the member whose clock dates them.
#[derive(Clone)]
pub(crate) struct Catalog(pub(crate) AnyStore, pub(crate) Arc<dyn Member>);

/// An error of the store for clients, which repeat requests that get a 503.
pub(crate) fn failed(error: ApiError) -> S3Error {
    match error.code {
        code if code.is_unavailable() => s3_error!(ServiceUnavailable, "{error}"),
        ErrorCode::RateLimited | ErrorCode::DiskFull => s3_error!(ServiceUnavailable, "{error}"),
        // The code and the status of Ceph. Clients do not repeat the request.
        ErrorCode::QuotaExceeded => {
            let code = S3ErrorCode::Custom("QuotaExceeded".into());
            let mut refusal = S3Error::with_message(code, error.message);
            refusal.set_status_code(hyper::StatusCode::FORBIDDEN);
            refusal
        }
        // Clients also repeat requests that get a 500.
        ErrorCode::InvalidRequest | ErrorCode::TooLarge => s3_error!(InvalidRequest, "{error}"),
        _ => s3_error!(InternalError, "{error}"),
    }
}

impl Catalog {
    /// The blobs for new objects and parts.
    pub(crate) fn row_blobs(&self, blobs: &Blobs) -> RowBlobs {
        RowBlobs::in_node(self.0.clone(), blobs)
    }

    /// The wall clock, in Unix milliseconds.
    pub(crate) fn now_ms(&self) -> u64 {
        self.1.wall().0
    }

    /// Begins a change of rows.
    pub(crate) fn begin(&self) -> Txn {
        Transactor::new(self.0.clone()).begin()
    }

    /// Writes the row of a bucket. `false` if the bucket exists.
    pub(crate) async fn create_bucket(&self, bucket: &str, row: &BucketRow) -> S3Result<bool> {
        let txn = self.begin();
        let bucket = bucket.to_owned();
        txn.expect(&BUCKETS, &bucket, Revision(0));
        txn.set(&BUCKETS, &bucket, row);
        txn.commit().await.map_err(failed)
    }

    pub(crate) async fn bucket(&self, bucket: &str) -> S3Result<Option<BucketRow>> {
        Ok(BUCKETS.get(&self.0, &bucket.to_owned()).await.map_err(failed)?.map(|row| row.value))
    }

    pub(crate) async fn ensure_bucket(&self, bucket: &str) -> S3Result<BucketRow> {
        self.bucket(bucket).await?.ok_or_else(|| s3_error!(NoSuchBucket, "no bucket {bucket}"))
    }

    /// Fails early, before a client sends its bytes. The write itself checks the bucket again.
    pub(crate) async fn expect_bucket(&self, bucket: &str) -> S3Result<()> {
        let known = BUCKETS.get_with(&self.0, &bucket.to_owned(), Consistency::Stale).await;
        if matches!(known, Ok(Some(_))) {
            Ok(())
        } else {
            self.ensure_bucket(bucket).await.map(drop)
        }
    }

    /// Checks that no object and no version is in a bucket, not even a damaged one.
    pub(crate) async fn ensure_empty(&self, bucket: &str) -> S3Result<()> {
        let bucket = &bucket.to_owned();
        let objects = OBJECTS.scan().under(bucket).limit(1).page(&self.0).await.map_err(failed)?;
        if !objects.rows.is_empty() || !objects.damaged.is_empty() {
            return Err(s3_error!(BucketNotEmpty, "{bucket} has objects: delete them first"));
        }
        // A version may move from one table to the other meanwhile.
        let versions = VERSIONS.scan().under(bucket).at(objects.revision);
        if versions.keys(&self.0, 1).await.map_err(failed)?.is_empty() {
            Ok(())
        } else {
            Err(s3_error!(
                BucketNotEmpty,
                "{bucket} has old versions or delete markers: delete them first"
            ))
        }
    }

    /// The latest version of an object.
    pub(crate) async fn object(&self, bucket: &str, name: &str) -> S3Result<ObjectRow> {
        match OBJECTS.get(&self.0, &object_key(bucket, name)?).await.map_err(failed)? {
            Some(row) => Ok(row.value),
            None => {
                self.ensure_bucket(bucket).await?;
                Err(s3_error!(NoSuchKey, "no object {name}"))
            }
        }
    }
}
