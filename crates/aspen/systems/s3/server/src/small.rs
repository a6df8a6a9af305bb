//! Stores small objects, whose time is spent waiting for disks.
//!
//! | Size | Contents | Waits |
//! |---|---|---|
//! | up to [`MAX_INLINE_OBJECT_BYTES`] | in the object's row | the row |
//! | up to `MAX_SMALL_TRANSFER_BYTES` | a blob behind a [`Fence`] | the blob, then the row |
//!
//! Invariant: a row is written only after its blob is durable. If both were written at the same time, a crash
//! could leave a row without contents in place of an acknowledged object.

use std::io::Cursor;

use aspen_api::kv::Consistency;
use aspen_auth::s3::BLOB_NAME;
use aspen_blobs::Fence;
use aspen_table::Transactor;
use bytes::Bytes;
use net_blobs::{Blobs, KeepOptions};
use s3s::S3Result;

use crate::body;
use crate::catalog::{Catalog, failed};
use crate::conditions::WriteConditions;
use crate::history::VersionId;
use crate::limits::MAX_INLINE_OBJECT_BYTES;
use crate::rows::ObjectRow;

/// The write of one small object.
pub(crate) struct SmallPut<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) bucket: &'a str,
    pub(crate) name: &'a str,
    pub(crate) conditions: &'a WriteConditions,
}

impl SmallPut<'_> {
    /// Stores the contents and the row. Returns the id of the new version.
    pub(crate) async fn store(
        &self,
        blobs: &Blobs,
        mut object: ObjectRow,
        contents: Bytes,
    ) -> S3Result<VersionId> {
        if contents.len() <= MAX_INLINE_OBJECT_BYTES {
            object.inline = Some(contents);
            return match self.try_commit(&object, None).await? {
                Some(id) => Ok(id),
                None => self.commit(&object).await,
            };
        }
        let blobs = self.catalog.row_blobs(blobs);
        let options = KeepOptions::named(BLOB_NAME);
        let fenced = blobs.put_fenced(&self.catalog.0, contents.clone(), &options).await;
        let (stored, fence) = fenced.map_err(body::failed)?;
        object.data = stored.data;
        if let Some(id) = self.try_commit(&object, Some(fence)).await? {
            return Ok(id);
        }
        // A sweep may have released the blob. With a hold, this upload succeeds however often sweeps run.
        let (_, hold) = blobs.put(Cursor::new(contents), &options).await.map_err(body::failed)?;
        let id = self.commit(&object).await?;
        hold.end().await;
        Ok(id)
    }

    /// One attempt that reads this member's own rows, and so saves a round to the other members. The commit
    /// compares all of these rows. `None` if nothing was written.
    pub(crate) async fn try_commit(
        &self,
        object: &ObjectRow,
        fence: Option<Fence>,
    ) -> S3Result<Option<VersionId>> {
        let txn = Transactor::new(self.catalog.0.clone()).consistency(Consistency::Stale).begin();
        if let Some(fence) = fence {
            fence.guard(&txn);
        }
        let push = async {
            let history = self.catalog.history(txn.clone(), self.bucket, self.name).await?;
            history.push(Some(object.clone()), self.conditions).await
        };
        // Old rows may be the cause of an error, so only `commit` reports errors to the client.
        let Ok(id) = push.await else { return Ok(None) };
        Ok(txn.commit().await.map_err(failed)?.then_some(id))
    }

    async fn commit(&self, object: &ObjectRow) -> S3Result<VersionId> {
        self.catalog.put_object(self.bucket, self.name, Some(object), self.conditions).await
    }
}
