//! The keys that sign the cluster's tokens.
//!
//! The leader records the public key of each member. The row stays when the member leaves, and it is in
//! backups, so the member's tokens stay valid. No private key leaves its machine.
//!
//! Invariant: rows are only added. The trust in a key ends with a revocation, which each request reads.

use std::time::Duration;

use aspen_api::cluster::{AddLearner, ListTokenKeys, TokenKey, TokenKeyList};
use aspen_api::kv::{BatchRead, Consistency};
use aspen_api::limits::MAX_LISTED_TOKEN_KEYS;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyValueStore, Lineage};
use aspen_auth::{key_revocation, lineage_of};
use aspen_table::{AnyStore, Update};
use net_types::{EntityId, lock};

use super::ClusterNode;
use super::members::Changed;
use crate::condition::ensure;
use crate::rows::{KeyOwner, TOKEN_KEYS};

/// Wait before the leader tries again to record keys.
const RECORD_PAUSE: Duration = Duration::from_millis(200);

impl ClusterNode {
    /// Tells the node which keys the store has, and records the keys of members while it leads. Returns when
    /// the node stops.
    #[net_task::boxed]
    pub async fn follow_token_keys(self) {
        let catch_up = async {
            self.learn_keys(Consistency::Linearizable, Until::Current).await;
            lock(&self.0.issuers).is_complete = true;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = catch_up => {}
            // The node's own copy needs no leader, so a member that is cut off still accepts tokens.
            () = self.learn_keys(Consistency::Stale, Until::Stopped) => {}
            () = self.record_while_leading() => {}
        }
    }

    async fn learn_keys(&self, consistency: Consistency, until: Until) {
        let mut watch = TOKEN_KEYS.watch(&AnyStore::new(self.store())).consistency(consistency);
        loop {
            match watch.next().await {
                Update::Rows(rows) => {
                    let keys = rows.iter().filter_map(|(_, row)| row.as_ref());
                    let keys = keys.filter_map(|row| row.key.parse::<EntityId>().ok());
                    lock(&self.0.issuers).keys.extend(keys);
                }
                Update::Current(_) if until == Until::Current => return,
                Update::Current(_) | Update::Reset => {}
                Update::Failed(error) => tracing::debug!(%error, "cannot read the keys of tokens"),
            }
        }
    }

    async fn record_while_leading(&self) {
        let mut changes = self.watch_members();
        loop {
            if self.is_leader()
                && let Err(error) = self.record_token_keys().await
            {
                tracing::debug!(%error, "cannot record the keys of members; retrying");
                tokio::time::sleep(RECORD_PAUSE).await;
            } else if !changes.changed().await {
                return;
            }
        }
    }

    /// Records the keys of the members that have no row yet.
    #[net_task::boxed]
    pub async fn record_token_keys(&self) -> Result<(), ApiError> {
        let store = self.store();
        for member in self.cluster_state().nodes {
            let key = member.addr.entity_id;
            let is_known = lock(&self.0.issuers).keys.contains(&key);
            if !is_known && TOKEN_KEYS.get(&store, &key.to_string()).await?.is_none() {
                let added_ms = self.wall().0;
                let lineage = Lineage::default();
                let machine = self.0.consensus.machine(member.node_id, key).map(|it| it.name);
                let owner = KeyOwner { node_id: member.node_id, added_ms, lineage, machine };
                store.write(vec![TOKEN_KEYS.set(&key.to_string(), &owner)?]).await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn list_token_keys(
        &self,
        list: ListTokenKeys,
    ) -> Result<TokenKeyList, ApiError> {
        self.ensure_members_sign()?;
        let store = self.store();
        let mut scan = TOKEN_KEYS.scan().limit(MAX_LISTED_TOKEN_KEYS);
        if let Some(after) = list.after {
            scan = scan.after(&after.to_string());
        }
        let rows = scan.page(&store).await?.complete()?.into_iter();
        let rows: Vec<(EntityId, _)> =
            rows.filter_map(|row| Some((row.key.parse().ok()?, row.value))).collect();
        if rows.is_empty() {
            return Ok(TokenKeyList { keys: Vec::new() });
        }
        let keys = rows.iter().map(|(key, _)| key_revocation(key)).collect();
        let read = BatchRead { keys, consistency: Consistency::Linearizable, revision: None };
        let marks = store.batch_read(read).await?.items;
        let keys = rows.into_iter().zip(marks).map(|((key, owner), mark)| TokenKey {
            key,
            node_id: owner.node_id,
            added_ms: owner.added_ms,
            is_member: self.0.consensus.is_member(key),
            is_revoked: mark.is_some(),
            machine: owner.machine,
        });
        Ok(TokenKeyList { keys: keys.collect() })
    }

    /// Adds a node whose key ends with the key behind the caller.
    pub(crate) async fn add_learner_for(&self, caller: &Caller, add: AddLearner) -> Changed {
        self.add_learner_of(add, self.lineage_of(caller).await?).await
    }

    pub(crate) async fn add_learner_of(&self, add: AddLearner, lineage: Lineage) -> Changed {
        self.0.members.add_learner(add.node_id, add.addr, Some(lineage)).await
    }

    /// The keys that the rights of a caller depend on. `UNAUTHORIZED` if it shows an invalid token.
    pub(super) async fn lineage_of(&self, caller: &Caller) -> Result<Lineage, ApiError> {
        let token = match &caller.token {
            Some(token) => Some(self.verify_token(caller.origin, token.0.clone()).await?),
            None => None,
        };
        Ok(lineage_of(token.as_ref(), caller.origin, self.0.consensus.config.addr.entity_id))
    }

    pub(super) fn ensure_members_sign(&self) -> Result<(), ApiError> {
        ensure(!self.0.consensus.config.authorizer.has_fixed_issuers(), || {
            let text = "the cluster trusts only the keys of --trusted-root-key; to end the trust in a key, \
                        remove it from that setting on all nodes";
            ApiError::new(ErrorCode::FeatureDisabled, text)
        })
    }
}

/// How long keys are read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Until {
    /// Until all rows were read once.
    Current,
    Stopped,
}
