//! Handlers for the requests that list and change the cluster's members.

use std::sync::Arc;

use aspen_api::cluster::{
    AcceptClusterSize, AddLearner, AddPeer, ChangeMembership, Done, ExpungeNode, GetClusterState,
    GetClusterTicket, GetMembers, InitCluster, ListTokenKeys, PromoteLearner, RemoveMember,
    RevokeTokenKey, TransferLeader, TriggerSnapshot,
};
use aspen_api::service::{Family, Origin, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};
use net_types::PeerAddr;

use crate::node::ClusterNode;

/// The members of the cluster of a node.
pub struct MembersService(pub ClusterNode);

/// `CONFLICT` if the number or the identity belongs to another member.
fn ensure_one_member(node: &ClusterNode, request: &AddPeer) -> Result<(), ApiError> {
    let id = request.node_id;
    let entity = request.addr.entity_id;
    let nodes = node.cluster_state().nodes;
    let other = nodes.iter().find(|one| (one.node_id == id) != (one.addr.entity_id == entity));
    other.map_or(Ok(()), |one| {
        let text = format!("node {} has the identity {}", one.node_id, one.addr.entity_id);
        Err(ApiError::new(ErrorCode::Conflict, text))
    })
}

impl Service for MembersService {
    fn family(&self) -> Family {
        Family { number: family::CLUSTER, name: "members", tier: Tier::Core }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self, |s, _, _: InitCluster| async move { s.0.init().await })
            .on(&self, |s, _, _: GetClusterState| async move {
                s.0.ensure_initialized()?;
                Ok(s.0.cluster_state())
            })
            .on(&self, |s, caller, request: GetMembers| async move {
                s.0.ensure_initialized()?;
                // A member speaks for itself alone.
                let is_own = |addr: &PeerAddr| caller.origin == Origin::Mesh(addr.entity_id);
                let asker = request.asker.filter(is_own);
                if let Some(asker) = asker.filter(|a| s.0.consensus().is_member(a.entity_id)) {
                    s.0.note_address(&asker);
                }
                Ok(s.0.members())
            })
            .on(
                &self,
                |s, caller, _: GetClusterTicket| async move { s.0.ticket_text(caller.origin) },
            )
            .on(&self, |s, by, add: AddLearner| async move { s.0.add_guarded(&by, add).await })
            .on(
                &self,
                |s, by, it: PromoteLearner| async move { s.0.promote_guarded(&by, it).await },
            )
            .on(
                &self,
                |s, by, it: ChangeMembership| async move { s.0.change_guarded(&by, it).await },
            )
            .on(&self, |s, by, it: RemoveMember| async move { s.0.remove_guarded(&by, it).await })
            .on(&self, |s, by, it: ExpungeNode| async move { s.0.expunge_guarded(&by, it).await })
            .on(&self, |s, _, request: AddPeer| async move {
                ensure_one_member(&s.0, &request)?;
                s.0.meet(&request.addr);
                Ok(Done {})
            })
            .on(&self, |s, _, request: TransferLeader| async move {
                s.0.transfer_leader(request.target).await.map(|()| Done {})
            })
            .on(&self, |s, _, _: AcceptClusterSize| async move { s.0.accept_size().await })
            .on(&self, |s, _, list: ListTokenKeys| async move { s.0.list_token_keys(list).await })
            .on(&self, |s, caller, request: RevokeTokenKey| async move {
                s.0.revoke_token_key(&caller, request).await
            })
            .on(&self, |s, _, _: TriggerSnapshot| async move {
                s.0.ensure_initialized()?;
                s.0.snapshot().await
            })
    }
}
