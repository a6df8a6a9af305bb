//! Protects the blob of a new row without a hold, which would cost two more writes to the store.
//!
//! Each sweep writes one row after it has listed the blobs, and before it reads the rows. A writer reads that
//! row before it names its blob, and commits only if the row is unchanged. So for each sweep, either the commit
//! came before the sweep's read, or the name is newer than the sweep's list.
//!
//! Invariant: a transaction with a fence never commits a blob that a sweep may release.

use aspen_api::kv::Consistency;
use aspen_api::{ApiError, KeyValueStore, Revision};
use aspen_table::{Only, Table, Txn};
use bytes::Bytes;

/// An empty row. Only its revision matters.
pub const SWEEP_FENCE: Table<Only, Bytes> = Table::raw("blob_sweep_fence", "_sys:blob-fence");

/// The last sweep that a writer knew before it named its blob.
#[derive(Clone, Copy, Debug)]
#[must_use = "guard the transaction that writes the blob's row"]
pub struct Fence(Revision);

impl Fence {
    /// Reads this member's own copy. An old copy is safe: the transaction then fails.
    pub async fn read(store: &impl KeyValueStore) -> Result<Self, ApiError> {
        let row = SWEEP_FENCE.get_with(store, &Only, Consistency::Stale).await?;
        Ok(Self(row.map_or(Revision(0), |row| row.revision)))
    }

    /// Invalidates all fences that were read so far. A sweep calls it between its list and its read.
    pub async fn advance(store: &impl KeyValueStore) -> Result<(), ApiError> {
        store.write(vec![SWEEP_FENCE.set(&Only, &Bytes::new())?]).await.map(drop)
    }

    /// Makes a transaction fail if a sweep has begun to read since. The writer then stores its blob again.
    pub fn guard(self, txn: &Txn) {
        txn.expect(&SWEEP_FENCE, &Only, self.0);
    }
}
