//! A fencing row that names the node which currently runs coordination operations.
//!
//! A node may believe that it leads after another one has taken over: it was suspended, or cut off. The store
//! would forward its transactions to the new leader, and so carry out what was answered long ago. Therefore a
//! node sets the row before its first change, and each of its transactions compares the revision of the row.
//!
//! Invariant: while a node's transactions succeed, no other node has changed an object since it set the row. So
//! what it remembers is complete, also if it leads for the second time.

use aspen_api::kv::{Compare, CompareTarget, Relation};
use aspen_api::{ApiError, KeyValueStore, Revision};
use aspen_table::Only;
use tokio::sync::Mutex;

use crate::rows::LEADER;

/// The row that names the node which carries out operations. All executors of a node share it.
#[derive(Default)]
pub(crate) struct LeaderMark {
    /// The revision in which this node set the row, as far as it knows the last one to do so.
    revision: Mutex<Option<Revision>>,
}

impl LeaderMark {
    /// The revision in which this node set the row; `None` if it has to set it again.
    pub(crate) async fn known(&self) -> Option<Revision> {
        *self.revision.lock().await
    }

    /// Sets the row, unless this node was the last one to do so.
    pub(crate) async fn claim(&self, store: &impl KeyValueStore) -> Result<Revision, ApiError> {
        let mut known = self.revision.lock().await;
        if let Some(revision) = *known {
            return Ok(revision);
        }
        let revision = store.set(LEADER.key(&Only)?, "").await?.revision;
        *known = Some(revision);
        Ok(revision)
    }

    /// Notes that another node has set the row since `revision`.
    pub(crate) async fn lose(&self, revision: Revision) {
        let mut known = self.revision.lock().await;
        known.take_if(|known| *known == revision);
    }

    /// Holds as long as no other node has set the row since `revision`.
    pub(crate) fn compare(revision: Revision) -> Result<Compare, ApiError> {
        let target = CompareTarget::ModRevision { revision };
        Ok(Compare { key: LEADER.key(&Only)?, relation: Relation::Equal, target })
    }
}
