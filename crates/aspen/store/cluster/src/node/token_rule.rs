//! Whether the cluster requires tokens.
//!
//! Members trust each other, so one member that checks no tokens opens the data of all. A member that requires
//! tokens therefore writes a row. With that row in its store, no node starts without requiring them too. A
//! node that still runs without them ends as soon as the others have a quorum without it.
//!
//! Invariant: only a restore removes the row, before the new cluster has a second member.

use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_api::cluster::{ClusterMember, GetNodeInfo};
use aspen_api::kv::{Consistency, ReadKey};
use aspen_api::{ApiError, KeyValueStore};
use aspen_kv::ReadError;
use aspen_table::{AnyStore, Only};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use net_wire::Class;

use super::ClusterNode;
use super::consensus::Consensus;
use super::errors::StartError;
use crate::condition::ensure;
use crate::rows::TOKENS_REQUIRED;
use crate::state::StoreError;

/// Wait before a node tries again to read or write the row.
const PAUSE: Duration = Duration::from_millis(200);
/// Time for a voter to say whether it requires tokens.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);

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

    /// Whether this node requires no tokens, but a majority of the voters says that it does. The node can tell
    /// that before it has the row.
    pub async fn is_outvoted(&self) -> bool {
        if !self.trusts_mesh() {
            return false;
        }
        let voters: Vec<_> =
            self.cluster_state().nodes.into_iter().filter(|it| it.is_voter).collect();
        let (peers, majority) = (&self.0.consensus.peers, voters.len() / 2 + 1);
        let others = voters.iter().filter(|voter| voter.node_id != self.member_id());
        let ask = |voter: &ClusterMember| {
            peers.ask(&voter.addr, Class::Foreground, ASK_TIMEOUT, &GetNodeInfo {})
        };
        let (mut answers, mut guarded) = (others.map(ask).collect::<FuturesUnordered<_>>(), 0);
        while guarded < majority && guarded + answers.len() >= majority {
            let info = answers.next().await.flatten().and_then(Result::ok);
            guarded += usize::from(info.is_some_and(|info| info.requires_tokens));
        }
        guarded >= majority
    }

    /// Writes the row if this node requires tokens, and otherwise waits for it. Returns when the node must end.
    pub async fn follow_token_rule(&self) {
        let store = AnyStore::new(self.store());
        let mut watch = TOKENS_REQUIRED.watch(&store).consistency(Consistency::Stale);
        loop {
            match TOKENS_REQUIRED.get_with(&store, &Only, Consistency::Stale).await {
                Ok(Some(_)) => break,
                Ok(None) if self.trusts_mesh() => watch.changed().await,
                Ok(None) if self.is_initialized() && self.set_token_rule().await.is_ok() => break,
                _ => tokio::time::sleep(PAUSE).await,
            }
        }
        drop(watch);
        if !self.trusts_mesh() {
            return std::future::pending().await;
        }
        self.0.has_token_rule.store(true, Ordering::Relaxed);
        tracing::warn!(
            "the cluster requires tokens now. Restart this node with --require-token-auth"
        );
        // The log learns of a commit only with its next entry, and the next start must find the row.
        self.0.consensus.applied.checkpoint.announce();
        while !self.is_outvoted().await {
            tokio::time::sleep(PAUSE).await;
        }
    }
}
