//! Adds a learner to the cluster.
//!
//! Invariant: the new node stores the cluster's id before the membership lists the node.

use std::collections::BTreeMap;

use aspen_api::cluster::{GetClusterState, GetNodeInfo};
use aspen_api::kv::Consistency;
use aspen_api::{ApiError, ErrorCode, KeyValueStore, Lineage, MemberId};
use aspen_auth::{Rejection, has_ended};
use aspen_kv::Store;
use aspen_table::Only;
use bytes::Bytes;
use net_types::{EntityId, PeerAddr, lock};
use net_wire::Class;
use openraft::ChangeMembers;

use super::membership::{
    self, conflict, ensure_fits, ensure_no_other_cluster, ensure_same_token_rule, silent, taken,
};
use super::{ANSWER_TIMEOUT, Changed, Members, left_key};
use crate::condition::ensure;
use crate::limits::MAX_WITNESSES;
use crate::net::Refusal;
use crate::rows::{GUARDED_MEMBERS, KeyOwner, TOKEN_KEYS, TOKENS_REQUIRED};
use crate::types::{Member, Membership};

impl Members {
    /// `lineage` belongs to the caller that asks for it, if one does.
    pub(in crate::node) async fn add_learner(
        &self,
        id: MemberId,
        addr: PeerAddr,
        lineage: Option<Lineage>,
    ) -> Changed {
        self.consensus.ensure_leader()?;
        let _gate = self.level_gate.read().await;
        let is_rejoin =
            self.consensus.members(|members| membership::is_rejoin(members, id, &addr))?;
        self.consensus.peers.transport.add_peer(&addr);
        if !is_rejoin {
            self.ensure_not_expunged(&addr.entity_id).await?;
            self.ensure_can_join(id, &addr).await?;
        }
        let entity = addr.entity_id;
        let _keys = self.keys_gate.read().await;
        if let Some(lineage) = lineage.filter(|_| !is_rejoin) {
            self.record_key(id, entity, lineage).await?;
        }
        let member = BTreeMap::from([(id.0, Member(addr))]);
        let change = if is_rejoin {
            ChangeMembers::SetNodes(member)
        } else {
            // Another node may have been given the number while this one was asked for its own.
            ChangeMembers::AddNodes(member)
        };
        self.consensus.change(change, true).await?;
        let is_listed =
            |members: &Membership| members.get_node(&id.0).is_some_and(|m| m.0.entity_id == entity);
        ensure(self.consensus.members(is_listed), || taken(id))?;
        Ok(self.state())
    }

    /// Records who adds a node, before its key counts. A revocation may have come while the node was asked.
    async fn record_key(
        &self,
        node_id: MemberId,
        key: EntityId,
        lineage: Lineage,
    ) -> Result<(), ApiError> {
        let store = Store(self.replica.clone());
        let name = key.to_string();
        self.ensure_not_expunged(&key).await?;
        ensure(!has_ended(&lineage, &store, Consistency::Linearizable).await?, || {
            ApiError::new(ErrorCode::Unauthorized, Rejection::Revoked.to_string())
        })?;
        if TOKEN_KEYS.get(&store, &name).await?.is_none() {
            let now = self.consensus.peers.agreed.latest_wall();
            let machine = self.consensus.machine(node_id, key).map(|it| it.name);
            let owner =
                KeyOwner { node_id, added_ms: now.0, lineage: lineage.derive(now), machine };
            store.write(vec![TOKEN_KEYS.set(&name, &owner)?]).await?;
        }
        Ok(())
    }

    async fn ensure_can_join(&self, id: MemberId, addr: &PeerAddr) -> Result<(), ApiError> {
        let peers = &self.consensus.peers;
        let info = peers.ask(addr, Class::Foreground, ANSWER_TIMEOUT, &GetNodeInfo {}).await;
        let info = info.and_then(Result::ok).ok_or_else(|| silent(id))?;
        ensure_fits(id, &info, self.consensus.applied.level())?;
        let requires_tokens = !self.consensus.config.authorizer.trusts_mesh()
            || TOKENS_REQUIRED.get(&Store(self.replica.clone()), &Only).await?.is_some();
        ensure_same_token_rule(id, &info, requires_tokens)?;
        let state = peers.ask(addr, Class::Foreground, ANSWER_TIMEOUT, &GetClusterState {}).await;
        self.consensus
            .members(|members| ensure_no_other_cluster(members, id, addr.entity_id, state))?;
        self.ask_to_join(id, addr).await?;
        // Before it is a member, so that health never takes it for an open one.
        if requires_tokens {
            let row = GUARDED_MEMBERS.set(&addr.entity_id.to_string(), &Bytes::new())?;
            Store(self.replica.clone()).write(vec![row]).await?;
            lock(&self.token_rule).guarded.insert(addr.entity_id);
        }
        Ok(())
    }

    /// Has the node note this cluster. A former member must not return empty: a voter that has missed its
    /// removal would count its vote.
    async fn ask_to_join(&self, id: MemberId, addr: &PeerAddr) -> Result<(), ApiError> {
        let left = Store(self.replica.clone()).get(left_key(id.0)).await?.item;
        let is_return = left.is_some_and(|it| it.value == addr.entity_id.to_string());
        let witnesses = self.consensus.members(|members| {
            let voters = members.voter_ids().filter_map(|voter| members.get_node(&voter));
            voters.take(MAX_WITNESSES).map(|voter| voter.0.clone()).collect()
        });
        let dialer = &self.consensus.greeter.dialer;
        let answer = dialer.ask_to_join(id.0, addr.clone(), is_return, witnesses).await;
        answer.ok_or_else(|| silent(id))?.map_err(|reason| {
            let why = match reason {
                Refusal::LostData => "has the key of a former member, but not its data",
                Refusal::OtherCluster | Refusal::Diverged => "belongs to another cluster",
                _ => "cannot write to its data folder",
            };
            conflict(format!(
                "node {id} {why}. Start it on an empty folder, with this cluster's ticket"
            ))
        })
    }
}
