//! Records that a cluster was restored from a backup or recovered from one member. Each such event starts an
//! *era*.
//!
//! A restored cluster is *quiet*: it starts no work with outside effects. The old cluster may still run, or may
//! have done that work already.
//!
//! Invariant: a cluster becomes quiet only before its first request, so running work never has to stop.

use aspen_api::kv::Consistency;
use aspen_api::{ApiError, KeyValueStore, Revision};
use aspen_table::{AnyStore, Only, Table};
use bytes::Bytes;

use crate::Site;

/// The row that the newest restore or recovery has written. It is empty, unless the members of earlier eras are
/// to join again.
pub const ERA: Table<Only, Bytes> = Table::raw("era", "_sys:era/begun");
/// The id of the backup, until an operator releases the restored cluster.
pub const QUIET: Table<Only, Bytes> = Table::raw("quiet", "_sys:era/quiet");

/// Returns once the cluster is not quiet.
#[net_task::boxed]
pub async fn released(store: &AnyStore) {
    let mut watch = QUIET.watch(store);
    loop {
        watch.changed().await;
        loop {
            match QUIET.get(store, &Only).await {
                Ok(None) => return,
                Ok(Some(_)) => break,
                Err(_) => tokio::time::sleep(core::time::Duration::from_millis(200)).await,
            }
        }
    }
}

impl Site {
    /// Notes a recovery, or the restore of a backup, which also makes the cluster quiet.
    #[net_task::boxed]
    pub async fn begin_era(
        &self,
        backup: Option<&str>,
        keeps_members: bool,
    ) -> Result<(), ApiError> {
        let era = Bytes::from(if keeps_members { "keeps members" } else { "" });
        let quiet = backup.map(|id| QUIET.set(&Only, &Bytes::from(id.to_owned())));
        let rows = [ERA.set(&Only, &era)].into_iter().chain(quiet);
        self.store.write(rows.collect::<Result<_, _>>()?).await.map(drop)
    }

    /// The revision of the newest restore or recovery; 0 if there was none. It is higher than any number that
    /// the cluster has counted up to before, also in an earlier restore.
    #[net_task::boxed]
    pub async fn era(&self) -> Result<Revision, ApiError> {
        let row = ERA.get_with(&self.store, &Only, Consistency::Stale).await?;
        Ok(row.map(|row| row.revision).unwrap_or_default())
    }

    /// Whether the cluster was restored, and is not released yet. Only the leader is sure of it.
    #[net_task::boxed]
    pub async fn is_quiet(&self) -> Result<bool, ApiError> {
        Ok(QUIET.get_with(&self.store, &Only, Consistency::Stale).await?.is_some())
    }

    /// Like [`Site::while_leading`], for work that others notice: it waits while the cluster is quiet.
    pub async fn while_active<F>(&self, work: impl Fn(u64) -> F + Send + Sync)
    where
        F: Future<Output = ()> + Send,
    {
        let work = &work;
        self.while_leading(|term| async move {
            released(&self.store).await;
            work(term).await;
        })
        .await;
    }
}
