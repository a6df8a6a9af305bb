//! Revokes a former member's signing key, and the keys and credentials that descend from it.
//!
//! Invariants:
//! - The revocation rows decide, since each use of a credential reads them. Deleting credentials only cleans
//!   up.
//! - A member whose key is revoked is expunged before another node can join.
//! - A retry finishes an interrupted revocation.

use std::collections::{BTreeMap, BTreeSet};

use aspen_api::cluster::{EndedCredentials, KeyRevocation, RevokeTokenKey};
use aspen_api::codec::Wire;
use aspen_api::kv::WriteOperation;
use aspen_api::limits::MAX_BATCH_OPERATIONS;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyValueStore, Lineage, MemberId, Sponsor, invalid};
use aspen_auth::{kept_before, key_revocation};
use aspen_kv::Store;
use aspen_table::{AnyStore, AnyTable, end_credentials};
use bytes::Bytes;
use net_types::EntityId;

use super::ClusterNode;
use crate::condition::ensure;
use crate::rows::{EXPUNGED, KeyOwner, TOKEN_KEYS};

/// How far the clock of another member may be ahead, if the caller has read the time there.
const CLOCK_SKEW_MS: u64 = 60_000;

/// The keys that a request revokes, each with the time before which its credentials are kept.
struct Revoked(BTreeMap<EntityId, u64>);

impl Revoked {
    /// The sponsor that ends a credential, if one does.
    fn ends<'l>(&self, lineage: &'l Lineage) -> Option<&'l Sponsor> {
        let ends = |one: &&Sponsor| self.0.get(&one.key).is_some_and(|time| one.ends(*time));
        lineage.sponsors.iter().filter(ends).max_by_key(|one| one.since_ms)
    }

    /// Adds the keys of the nodes that these keys have added, and so on. Returns them.
    fn spread(&mut self, mut others: BTreeMap<EntityId, KeyOwner>) -> EndedCredentials {
        let mut ended = EndedCredentials::none_of("key of a node");
        loop {
            let before = others.len();
            others.retain(|key, owner| {
                let Some(sponsor) = self.ends(&owner.lineage) else { return true };
                ended.add(format!("{key} of node {}", owner.node_id), sponsor);
                self.0.insert(*key, 0);
                false
            });
            if others.len() == before {
                return ended;
            }
        }
    }
}

fn conflict(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Conflict, text)
}

impl ClusterNode {
    /// Tells the node the tables of all systems, before its first request. Later calls do nothing.
    pub fn find_credentials_in(&self, tables: &[&'static dyn AnyTable]) {
        self.0.credentials.get_or_init(|| tables.to_vec());
    }

    pub(crate) async fn revoke_token_key(
        &self,
        caller: &Caller,
        mut request: RevokeTokenKey,
    ) -> Result<KeyRevocation, ApiError> {
        self.ensure_members_sign()?;
        // The gate holds only on this node, so nothing below is passed on to another leader.
        let gate = self.0.members.keys_gate.write().await;
        request.keep_before_ms = self.safe_time(&request).await?;
        let (revoked, keys) = self.plan(&request).await?;
        let (leaving, members) = self.leaving(&revoked, request.should_expunge)?;
        ensure(revoked.ends(&self.lineage_of(caller).await?).is_none(), || {
            conflict(
                "this would end your own token. First create another one on a member, and use it here: \
                 aspen token create --key-file DATA_DIR/node_key --capability admin",
            )
        })?;
        if !request.accepts_loss {
            self.check_expunging(&leaving).await?;
        }
        if !request.is_dry_run {
            self.write_revocations(&revoked).await?;
            let key = request.key;
            let keep_before_ms = request.keep_before_ms;
            tracing::info!(entity_id = %key, keep_before_ms, "the tokens of a key are revoked");
            for id in leaving {
                // A thief's node must not wait for a handover. So the guard only notes it.
                let how = if request.accepts_loss { ", by force" } else { "" };
                let what = format!("expunge {}, whose key was revoked{how}", self.member_name(id));
                let change = Box::pin(self.0.members.expunge(id));
                match &self.0.consensus.config.member_guard {
                    Some(guard) => guard.note(caller, what, change).await?,
                    None => change.await?,
                };
            }
        }
        drop(gate);
        let mut ended = vec![members, keys];
        ended.retain(|kind| kind.count > 0);
        let store = AnyStore::new(self.store());
        let tables = self.0.credentials.get();
        let ends = |lineage: &Lineage| revoked.ends(lineage).cloned();
        let tables = tables.map_or(&[][..], |all| all);
        ended.extend(end_credentials(&store, tables, &ends, request.is_dry_run).await?);
        Ok(KeyRevocation { ended, keep_before_ms: request.keep_before_ms })
    }

    /// The time before which credentials are kept. A repetition with a later time brings nothing back.
    async fn safe_time(&self, request: &RevokeTokenKey) -> Result<u64, ApiError> {
        ensure(request.keep_before_ms <= self.wall().0 + CLOCK_SKEW_MS, || {
            invalid(
                "--keep-before is in the future of the cluster's clock; give a time before the theft",
            )
        })?;
        let earlier = Store(self.0.replica.clone()).get(key_revocation(&request.key)).await?.item;
        Ok(earlier.map_or(u64::MAX, |row| kept_before(&row)).min(request.keep_before_ms))
    }

    /// The members whose keys end, also for people. Only the operator knows whether they belong to a thief.
    fn leaving(
        &self,
        revoked: &Revoked,
        should_expunge: bool,
    ) -> Result<(Vec<MemberId>, EndedCredentials), ApiError> {
        let mut ids = Vec::new();
        let mut ended = EndedCredentials::none_of("member");
        for member in self.cluster_state().nodes {
            let id = member.node_id;
            let key = member.addr.entity_id;
            if revoked.0.contains_key(&key) {
                ids.push(id);
                ended.add(format!("node {id}"), &Sponsor { key, since_ms: Sponsor::BOUND });
            }
        }
        ensure(should_expunge || ids.is_empty(), || {
            let ids: Vec<_> = ids.iter().map(ToString::to_string).collect();
            conflict(format!(
                "the key has added members, and a member may do everything. Name those that you know with \
                 --keep-member, and pass --expunge-others to remove the rest. The members: {}",
                ids.join(",")
            ))
        })?;
        let own = self.member_id();
        ensure(!ids.contains(&own), || {
            conflict(format!(
                "this would expunge node {own}, which leads. Name it with --keep-member if you know it; else \
                 first run \"aspen cluster expunge {own}\""
            ))
        })?;
        Ok((ids, ended))
    }

    /// Checks a request. Returns all keys that it revokes, and the added ones among them for people.
    async fn plan(
        &self,
        request: &RevokeTokenKey,
    ) -> Result<(Revoked, EndedCredentials), ApiError> {
        let RevokeTokenKey { key, keep_before_ms, keep_members, keep_keys, .. } = request;
        let store = Store(self.0.replica.clone());
        let rows = TOKEN_KEYS.scan().all(&store).await?.complete()?.into_iter();
        let mut others: BTreeMap<EntityId, _> =
            rows.filter_map(|row| Some((row.key.parse().ok()?, row.value))).collect();
        let members = self.cluster_state().nodes.into_iter();
        let members: BTreeMap<_, _> =
            members.map(|one| (one.node_id, one.addr.entity_id)).collect();
        if let Some((id, _)) = members.iter().find(|(_, own)| *own == key) {
            return Err(conflict(format!(
                "this is the key of node {id}, and a member may do everything. First run \"aspen \
                 cluster expunge {id}\""
            )));
        }
        let mut kept = keep_keys.clone();
        for id in keep_members {
            let recorded = others.iter().filter(|(_, owner)| owner.node_id == *id);
            kept.push(only_key(
                *id,
                recorded.map(|(key, _)| key).chain(members.get(id)).collect(),
            )?);
        }
        ensure(others.remove(key).is_some(), || {
            let text = "the cluster has no such key; list the keys with \"aspen token keys\"";
            ApiError::new(ErrorCode::NotFound, text)
        })?;
        if let Some(unknown) = kept.iter().find(|key| !others.contains_key(key)) {
            return Err(invalid(format!(
                "--keep-member: {unknown} is not the key of another node"
            )));
        }
        others.retain(|key, _| !kept.contains(key));
        let mut revoked = Revoked(BTreeMap::from([(*key, *keep_before_ms)]));
        let keys = revoked.spread(others);
        Ok((revoked, keys))
    }

    async fn write_revocations(&self, revoked: &Revoked) -> Result<(), ApiError> {
        let mut writes = Vec::new();
        for (key, keep_before_ms) in &revoked.0 {
            writes.push(WriteOperation::set(key_revocation(key), keep_before_ms.to_bytes()));
            // As a member, its owner could do everything without a token.
            writes.push(EXPUNGED.set(&key.to_string(), &Bytes::new())?);
        }
        for batch in writes.chunks(MAX_BATCH_OPERATIONS) {
            Store(self.0.replica.clone()).write(batch.to_vec()).await?;
        }
        Ok(())
    }
}

/// The key that a node's number means. Who adds a node chooses its number, so a thief can reuse one.
fn only_key(id: MemberId, mut keys: BTreeSet<&EntityId>) -> Result<EntityId, ApiError> {
    let unknown = || invalid(format!("--keep-member: the cluster has never had a node {id}"));
    let key = *keys.pop_first().ok_or_else(unknown)?;
    ensure(keys.is_empty(), || {
        conflict(format!(
            "--keep-member: several keys have had the number {id}, and one may be a thief's. Pass the key in \
             place of the number. Take it from your own machine: its node prints it as entity_id when it starts"
        ))
    })?;
    Ok(key)
}
