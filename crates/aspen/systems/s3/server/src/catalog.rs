//! Reads and writes the rows of S3 buckets and objects.
//!
//! Invariant: a row is written only if what the writer knew still holds, in one transaction.

use std::sync::Arc;

use aspen_api::kv::{Compare, CompareTarget, Relation, Transact, WriteOperation};
use aspen_api::service::Member;
use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, Revision};
use aspen_blobs::RowBlobs;
use aspen_table::{AnyStore, Transactor, Txn};
use net_blobs::Blobs;
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use crate::rows::{BUCKETS, BucketRow, OBJECTS, ObjectRow, object_key};

/// The rows of S3 in a store, and the member whose clock dates them.
#[derive(Clone)]
pub(crate) struct Catalog(pub(crate) AnyStore, pub(crate) Arc<dyn Member>);

/// What must hold of an object for a change of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Any,
    Absent,
    At(Revision),
}

/// What belongs to a change of an object.
#[derive(Default)]
pub(crate) struct ChangeOptions {
    /// What must hold too, and the error if it does not.
    pub(crate) needs: Option<(Compare, S3Error)>,
    /// Changes of other rows.
    pub(crate) changes: Vec<WriteOperation>,
}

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

    /// Checks that no object is in a bucket, not even a damaged one.
    pub(crate) async fn ensure_empty(&self, bucket: &str) -> S3Result<()> {
        let objects = OBJECTS.scan().under(&bucket.to_owned());
        if objects.keys(&self.0, 1).await.map_err(failed)?.is_empty() {
            Ok(())
        } else {
            Err(s3_error!(BucketNotEmpty, "{bucket} has objects: delete them first"))
        }
    }

    pub(crate) async fn object(&self, bucket: &str, name: &str) -> S3Result<(ObjectRow, Revision)> {
        match OBJECTS.get(&self.0, &object_key(bucket, name)?).await.map_err(failed)? {
            Some(row) => Ok((row.value, row.revision)),
            None => {
                self.ensure_bucket(bucket).await?;
                Err(s3_error!(NoSuchKey, "no object {name}"))
            }
        }
    }

    /// Writes or removes an object, with other changes that belong to it. This is no [`Txn`]: the client must
    /// learn which condition has failed, and the store tells that without a further request.
    pub(crate) async fn put_object(
        &self,
        bucket: &str,
        name: &str,
        object: Option<&ObjectRow>,
        condition: Condition,
        with: ChangeOptions,
    ) -> S3Result<()> {
        let path = object_key(bucket, name)?;
        let write =
            object.map_or_else(|| OBJECTS.delete(&path), |object| OBJECTS.set(&path, object));
        let write = write.map_err(failed)?;
        let mut compares = vec![exists(BUCKETS.key(&path.0).map_err(failed)?, true)];
        let needed = with.needs.as_ref().map(|_| 1);
        let (needs, fault) = with.needs.unzip();
        compares.extend(needs);
        match condition {
            Condition::Any => {}
            Condition::Absent => compares.push(exists(write.key().clone(), false)),
            Condition::At(revision) => compares.push(unchanged(write.key().clone(), revision)),
        }
        let changes = with.changes.into_iter().chain([write]);
        let transaction = Transact { compares, ..Transact::always(changes) };
        match self.0.transact(transaction).await.map_err(failed)?.failed_compare {
            None => Ok(()),
            Some(0) => Err(s3_error!(NoSuchBucket, "no bucket {bucket}")),
            failed if failed == needed => Err(fault.unwrap_or_else(|| s3_error!(InternalError))),
            Some(_) => Err(s3_error!(PreconditionFailed, "the object has changed or exists")),
        }
    }
}

/// Holds if the row still has this revision.
pub(crate) fn unchanged(key: Key, revision: Revision) -> Compare {
    let target = CompareTarget::ModRevision { revision };
    Compare { key, relation: Relation::Equal, target }
}

pub(crate) fn exists(key: Key, exists: bool) -> Compare {
    Compare { key, relation: Relation::Equal, target: CompareTarget::Exists { exists } }
}
