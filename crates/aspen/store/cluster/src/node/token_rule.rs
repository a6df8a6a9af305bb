//! Whether the cluster requires tokens.
//!
//! Members trust each other, so one member that checks no tokens opens the data of all. A member that requires
//! tokens therefore writes a row. With that row in its store, no node starts without requiring them too.
//!
//! Invariant: only a restore removes the row, before the new cluster has a second member.

use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_api::kv::{Consistency, ReadKey};
use aspen_api::{ApiError, KeyValueStore};
use aspen_kv::ReadError;
use aspen_table::{AnyStore, Only};
use bytes::Bytes;

use super::ClusterNode;
use super::consensus::Consensus;
use super::errors::StartError;
use crate::condition::ensure;
use crate::rows::TOKENS_REQUIRED;
use crate::state::StoreError;

/// Wait before a node tries again to read or write the row.
const PAUSE: Duration = Duration::from_millis(200);

/// Fails if the node's store has the row, and its settings would open the data.
pub(super) fn ensure_obeyed(Consensus { config, store, .. }: &Consensus) -> Result<(), StartError> {
    // A restore has the row of another cluster.
    if !config.authorizer.trusts_mesh() || config.backup.is_some() {
        return Ok(());
    }
    let key = TOKENS_REQUIRED.key(&Only).expect("shorter than a key");
    let row = store.view()?.view().read(&ReadKey::newest(key)).map_err(|error| match error {
        ReadError::State(error) => error.into(),
        other => StoreError::Damaged(other.to_string()),
    })?;
    ensure(row.item.is_none(), || StartError::TokensRequired)
}

impl ClusterNode {
    /// Whether this node requires tokens, or has learned that its cluster does.
    pub fn requires_tokens(&self) -> bool {
        !self.trusts_mesh() || self.0.has_token_rule.load(Ordering::Relaxed)
    }

    fn trusts_mesh(&self) -> bool {
        self.0.consensus.config.authorizer.trusts_mesh()
    }

    /// Makes the row agree with this node's settings. For the first member of a new or restored cluster.
    pub async fn set_token_rule(&self) -> Result<(), ApiError> {
        let store = self.store();
        let has_row = TOKENS_REQUIRED.get(&store, &Only).await?.is_some();
        let change = match (has_row, self.trusts_mesh()) {
            (false, false) => TOKENS_REQUIRED.set(&Only, &Bytes::new())?,
            (true, true) => TOKENS_REQUIRED.delete(&Only)?,
            _ => return Ok(()),
        };
        store.write(vec![change]).await.map(drop)
    }

    /// Returns once the cluster has the row. A node that requires tokens writes it; another one waits for it.
    pub async fn follow_token_rule(self) {
        let store = AnyStore::new(self.store());
        let mut watch = TOKENS_REQUIRED.watch(&store).consistency(Consistency::Stale);
        loop {
            match TOKENS_REQUIRED.get_with(&store, &Only, Consistency::Stale).await {
                Ok(Some(_)) => break,
                Ok(None) if self.trusts_mesh() => watch.changed().await,
                Ok(None) if self.is_initialized() && self.set_token_rule().await.is_ok() => return,
                _ => tokio::time::sleep(PAUSE).await,
            }
        }
        self.0.has_token_rule.store(true, Ordering::Relaxed);
        if self.trusts_mesh() {
            // The log learns of a commit only with its next entry, and the next start must find the row.
            self.0.consensus.applied.checkpoint.announce();
        }
    }
}
