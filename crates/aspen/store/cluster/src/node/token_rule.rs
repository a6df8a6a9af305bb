//! Enforces the cluster-wide rule that clients need tokens, and tracks the members that do not enforce it yet.
//!
//! Members trust each other, so one member that checks no tokens exposes all data. The first member that
//! requires tokens stores the rule. A node that can know of the rule refuses to start without that setting. A
//! member counts as open until a row says that it started with the setting.
//!
//! Invariant: only a restore removes the rule, before the new cluster has a second member.

use std::future::ready;
use std::time::Duration;

use aspen_api::cluster::ClusterMember;
use aspen_api::kv::{Consistency, ReadKey, WriteOperation};
use aspen_api::{ApiError, KeyValueStore, MemberId};
use aspen_kv::ReadError;
use aspen_table::{AnyStore, Only};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use net_types::{EntityId, lock};
use net_wire::Class;

use super::ClusterNode;
use super::consensus::Consensus;
use super::errors::StartError;
use crate::condition::ensure;
use crate::rows::{GUARDED_MEMBERS, TOKENS_REQUIRED};
use crate::state::StoreError;

/// Wait before a node tries again to read or write the rows.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Time for another member to say whether it has the rule.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);

fn read_rule() -> ReadKey {
    let key = TOKENS_REQUIRED.key(&Only).expect("shorter than a key");
    ReadKey { consistency: Consistency::Stale, ..ReadKey::newest(key) }
}

/// Fails if the node's store has the rule, and its settings would open the data.
pub(super) fn ensure_obeyed(Consensus { config, store, .. }: &Consensus) -> Result<(), StartError> {
    // A restore has the rule of another cluster.
    if !config.authorizer.trusts_mesh() || config.backup.is_some() {
        return Ok(());
    }
    let row = store.view()?.view().read(&read_rule()).map_err(|error| match error {
        ReadError::State(error) => error.into(),
        other => StoreError::Damaged(other.to_string()),
    })?;
    ensure(row.item.is_none(), || StartError::TokensRequired)
}

impl ClusterNode {
    /// Whether this node requires tokens, or has learned that its cluster does.
    pub fn requires_tokens(&self) -> bool {
        !self.trusts_mesh() || lock(&self.0.members.token_rule).exists
    }

    /// If the cluster requires tokens: the members, running or not, that have never started with that setting.
    pub fn open_members(&self) -> Vec<MemberId> {
        let members = self.cluster_state().nodes;
        let rule = lock(&self.0.members.token_rule);
        let is_open =
            |it: &&ClusterMember| rule.exists && !rule.guarded.contains(&it.addr.entity_id);
        members.iter().filter(is_open).map(|it| it.node_id).collect()
    }

    fn own_row(&self) -> Result<WriteOperation, ApiError> {
        GUARDED_MEMBERS.set(&self.0.consensus.config.addr.entity_id.to_string(), &Bytes::new())
    }

    fn trusts_mesh(&self) -> bool {
        self.0.consensus.config.authorizer.trusts_mesh()
    }

    /// Makes the rows agree with this node's settings. Only the first member of a new or restored cluster may
    /// call this without the need for tokens.
    #[net_task::boxed]
    pub async fn set_token_rule(&self) -> Result<(), ApiError> {
        let store = self.store();
        let has_rule = TOKENS_REQUIRED.get(&store, &Only).await?.is_some();
        let changes = match (has_rule, self.trusts_mesh()) {
            (false, false) => vec![TOKENS_REQUIRED.set(&Only, &Bytes::new())?, self.own_row()?],
            (true, false) => vec![self.own_row()?],
            (true, true) => vec![TOKENS_REQUIRED.delete(&Only)?],
            (false, true) => return Ok(()),
        };
        store.write(changes).await.map(drop)
    }

    /// Whether this node requires no tokens, and another member has a rule that was written while it was down.
    #[net_task::boxed]
    pub async fn has_missed_token_rule(&self) -> bool {
        let Consensus { store, peers, .. } = &*self.0.consensus;
        // Consensus has not published its members yet.
        let members = store.progress().membership;
        let own = self.member_id().0;
        let others = members.nodes().filter(|(id, _)| **id != own && self.trusts_mesh());
        let answers = others.map(|(_, member)| {
            peers.transport.add_peer(&member.0);
            peers.ask(&member.0, Class::Foreground, ASK_TIMEOUT, &read_rule())
        });
        // No majority ends the wait early, since the voters may have changed too.
        let answers: FuturesUnordered<_> = answers.collect();
        answers.any(|answer| ready(matches!(answer, Some(Ok(read)) if read.item.is_some()))).await
    }

    /// Keeps the rule and this node's row true. Never returns.
    #[net_task::boxed]
    pub async fn follow_token_rule(self) {
        let store = AnyStore::new(self.store());
        let mut rule = TOKENS_REQUIRED.watch(&store).consistency(Consistency::Stale);
        let mut guarded = GUARDED_MEMBERS.watch(&store).consistency(Consistency::Stale);
        loop {
            if let Err(error) = self.obey_token_rule(&store).await {
                tracing::trace!(%error, "cannot follow the need for tokens yet");
                tokio::time::sleep(RETRY_INTERVAL).await;
                continue;
            }
            tokio::select! {
                () = rule.changed() => {}
                () = guarded.changed() => {}
            }
        }
    }

    async fn obey_token_rule(&self, store: &AnyStore) -> Result<(), ApiError> {
        let exists = store.read(read_rule()).await?.item.is_some();
        let rows =
            GUARDED_MEMBERS.scan().consistency(Consistency::Stale).all(store).await?.complete()?;
        let (is_news, has_row) = {
            let mut rule = lock(&self.0.members.token_rule);
            rule.guarded.extend(rows.iter().filter_map(|row| row.key.parse::<EntityId>().ok()));
            let has_row = rule.guarded.contains(&self.0.consensus.config.addr.entity_id);
            (!std::mem::replace(&mut rule.exists, exists) && exists, has_row)
        };
        if !self.trusts_mesh() && !has_row {
            self.ensure_initialized()?;
            self.set_token_rule().await?;
        } else if self.trusts_mesh() && is_news {
            tracing::warn!(
                "the cluster requires tokens now. Restart this node with --require-token-auth"
            );
            // The log learns of a commit only with its next entry, and the next start must find the rule.
            self.0.consensus.applied.checkpoint.announce();
        }
        Ok(())
    }
}
