//! Handles invitations of new nodes on existing members. See [`aspen_identity::invitations`].

use std::sync::Arc;

use aspen_api::cluster::{AddLearner, Done};
use aspen_api::kv::{Consistency, Lifetime};
use aspen_api::service::{Caller, Family, Origin, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, KeyValueStore, family, invalid};
use aspen_cluster::ClusterNode;
use aspen_identity::invitations::{
    CreateInvitation, CreatedInvitation, EnterCluster, INVITATIONS, INVITE, INVITED, Invitation,
    InvitedNode, REDEEM_DOMAIN, RedeemInvitation, RedeemedInvitation,
};
use aspen_identity::limits::{INVITATION_LIFE, MAX_INVITATION_LIFE};
use aspen_identity::settings::{SETTINGS, SettingList};
use aspen_identity_server::guest_ticket;
use aspen_part::{Site, has_ended};
use aspen_table::{Only, Txn};
use data_encoding::HEXLOWER;

use crate::node::agents::{AGENTS, AgentService};
use crate::node::identity::random;

/// Answers the requests about invitations.
pub(crate) struct Invitations {
    pub(crate) site: Site,
    pub(crate) node: ClusterNode,
    pub(crate) agents: Arc<AgentService>,
}

impl Service for Invitations {
    fn family(&self) -> Family {
        Family { number: family::INVITATION, name: "invitations", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default().on(&self, Self::create).on(&self, Self::redeem).on(&self, Self::enter)
    }
}

fn row_of(secret: &str) -> String {
    blake3::hash(secret.as_bytes()).to_string()
}

fn ended() -> ApiError {
    let text = "the invitation has expired, was revoked, or another node has used it. Create a new one with: \
                aspen cluster invite";
    ApiError::new(ErrorCode::Unauthorized, text)
}

impl Invitations {
    async fn create(
        self: Arc<Self>,
        caller: Caller,
        CreateInvitation { ttl_seconds, is_for_agent }: CreateInvitation,
    ) -> Result<CreatedInvitation, ApiError> {
        let site = &self.site;
        if !(1..=MAX_INVITATION_LIFE.as_secs()).contains(&ttl_seconds) {
            return Err(invalid(
                "an invitation is valid for at least one second and at most a day",
            ));
        }
        let ticket = guest_ticket(site).await?.ok_or_else(|| {
            let text = "only a cluster that requires tokens has invitations. Start the new node with --ticket, and \
                        add it with \"aspen cluster add-learner\"";
            ApiError::new(ErrorCode::FeatureDisabled, text)
        })?;
        let inviter = match &caller.token {
            Some(token) => (site.check_token)(caller.origin, token.0.clone()).await?.holder,
            None => "a member".to_owned(),
        };
        self.forget_former_nodes().await?;
        let secret = HEXLOWER.encode(&random()[..16]);
        let ttl_ms = ttl_seconds * 1_000;
        let lineage = site.lineage(&caller).await?;
        let expires_ms = site.member.wall().0 + ttl_ms;
        let invitation = Invitation { inviter, lineage, expires_ms, used_by: None, is_for_agent };
        let row = (&row_of(&secret), &invitation);
        let store = async |txn: Txn| {
            // New members are the way out of full disks.
            txn.allow_on_full_disk();
            txn.set_with_lifetime(&INVITATIONS, row.0, row.1, Lifetime::Ttl { ttl_ms });
            Ok::<(), ApiError>(())
        };
        site.transactor().run(store).await?;
        Ok(CreatedInvitation { text: ticket.with_credential(INVITE, &secret), expires_ms })
    }

    /// Deletes the rows of nodes that have left, or have never arrived.
    async fn forget_former_nodes(&self) -> Result<(), ApiError> {
        let store = &self.site.store;
        for row in INVITED.scan().all(store).await?.complete()? {
            // The invitation goes after its node is a member, so it is read first.
            let is_open = INVITATIONS.get(store, &row.value.invitation).await?.is_some();
            let members = self.site.member.member_entities();
            if !is_open && members.iter().all(|member| member.to_string() != row.key) {
                store.write(vec![INVITED.delete(&row.key)?]).await?;
            }
        }
        Ok(())
    }

    async fn if_valid(&self, invitation: Option<Invitation>) -> Result<Invitation, ApiError> {
        let now_ms = self.site.member.latest_wall().0;
        let invitation = invitation.filter(|it| now_ms < it.expires_ms).ok_or_else(ended)?;
        if has_ended(&invitation.lineage, &self.site.store, Consistency::Linearizable).await? {
            Err(ended())
        } else {
            Ok(invitation)
        }
    }

    async fn redeem(
        self: Arc<Self>,
        _: Caller,
        RedeemInvitation { secret, key, signature, is_agent }: RedeemInvitation,
    ) -> Result<RedeemedInvitation, ApiError> {
        let own = &*self;
        let id = &row_of(secret.expose());
        let secret = secret.expose().as_bytes();
        let signature = &signature[..];
        let claim = |txn: Txn| async move {
            let invitation = own.if_valid(txn.get(&INVITATIONS, id).await?).await?;
            // The key of a node is public, so it alone would let others repeat the request.
            let signature = signature.try_into().map_err(|_| ended())?;
            net_crypto::verify(&key, REDEEM_DOMAIN, secret, signature).map_err(|_| ended())?;
            if invitation.is_for_agent && !is_agent && invitation.used_by.is_none_or(|it| it == key)
            {
                let text = "this invitation is for an agent. Add --agent";
                return Err(ApiError::new(ErrorCode::Unauthorized, text));
            }
            if let Some(used_by) = invitation.used_by {
                let is_repeated = used_by == key && invitation.is_for_agent == is_agent;
                return if is_repeated { Ok(()) } else { Err(ended()) };
            }
            let ttl_ms = INVITATION_LIFE.as_millis() as u64;
            let expires_ms = own.site.member.wall().0 + ttl_ms;
            let used =
                Invitation { used_by: Some(key), expires_ms, is_for_agent: is_agent, ..invitation };
            txn.allow_on_full_disk();
            txn.set_with_lifetime(&INVITATIONS, id, &used, Lifetime::Ttl { ttl_ms });
            txn.set(&INVITED, &key.to_string(), &InvitedNode { invitation: id.clone() });
            Ok(())
        };
        self.site.transactor().run(claim).await?;
        let settings = SETTINGS.get(&self.site.store, &Only).await?;
        let settings = settings.map_or(SettingList { settings: Vec::new() }, |row| row.value);
        Ok(RedeemedInvitation { ticket: self.node.ticket()?.to_text(), settings })
    }

    async fn enter(
        self: Arc<Self>,
        caller: Caller,
        EnterCluster { node_id, addr }: EnterCluster,
    ) -> Result<Done, ApiError> {
        let store = &self.site.store;
        let key = addr.entity_id;
        if caller.origin != Origin::Mesh(key) {
            return Err(ended());
        }
        if AGENTS.get(store, &key.to_string()).await?.is_some() {
            return Ok(Done {});
        }
        let id = INVITED.get(store, &key.to_string()).await?.ok_or_else(ended)?.value.invitation;
        if !self.site.member.member_entities().contains(&key) {
            let row = INVITATIONS.get(store, &id).await?.map(|row| row.value);
            let Invitation { inviter, lineage, is_for_agent, .. } = self.if_valid(row).await?;
            if is_for_agent {
                return self.agents.add((node_id, addr), (&id, &inviter)).await.map(|()| Done {});
            }
            self.agents.ensure_no_agent(node_id)?;
            let add = AddLearner { node_id, addr };
            self.node.add_invited(&Caller::process(), add, (&inviter, lineage)).await?;
        }
        store.write(vec![INVITATIONS.delete(&id)?]).await.map(|_| Done {})
    }
}
