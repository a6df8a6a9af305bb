//! Routes the requests about names and tokens to their handlers.

use std::sync::{Arc, Mutex};

use aspen_api::cluster::{GetClusterTicket, HealthReason};
use aspen_api::service::{Caller, Family, Routes, Service, Tier};
use aspen_api::{ApiError, ClusterTicket, ErrorCode, MeshKey, family};
use aspen_auth::Verified;
use aspen_identity::{ListNames, ListTokens, LogIn, NameList, TokenList, WhoAmI};
use aspen_part::{InvalidSetting, Part, Site, TokenPolicy};
use net_types::lock;
use tokio::sync::Semaphore;

use crate::limits::MAX_PROVIDER_CALLS;
use crate::rows::TABLES;

/// There are none.
pub type Settings = ();

/// The names and tokens of a cluster.
pub(crate) struct Identities {
    pub(crate) site: Site,
    /// Held while rows are counted and added.
    pub(crate) adding: tokio::sync::Mutex<()>,
    /// About tokens that end soon, while this node leads.
    pub(crate) warnings: Mutex<Vec<String>>,
    /// Why the last renewal of a session has failed.
    pub(crate) provider_problem: Mutex<Option<String>>,
    /// Limits the logins that wait for the identity provider.
    pub(crate) provider_calls: Arc<Semaphore>,
}

/// Names and tokens as a part of a node.
pub fn part(site: &Site, (): Settings) -> Result<Part, InvalidSetting> {
    let (adding, warnings, provider_problem) = Default::default();
    let provider_calls = Arc::new(Semaphore::new(MAX_PROVIDER_CALLS));
    let service = Arc::new(Identities {
        site: site.clone(),
        adding,
        warnings,
        provider_problem,
        provider_calls,
    });
    let mut part = Part::default()
        .tables(TABLES)
        .work(service.clone().watch_expiry())
        .work(service.clone().renew_sessions());
    part.services.push(service);
    Ok(part)
}

/// The cluster's ticket without its secret; `None` if this node admits no guests.
#[net_task::boxed]
pub async fn guest_ticket(site: &Site) -> Result<Option<ClusterTicket>, ApiError> {
    if site.ports.tokens != TokenPolicy::Required {
        return Ok(None);
    }
    let ticket = site.others.ask(&GetClusterTicket {}).await?.ticket.expose().parse();
    let ticket: ClusterTicket =
        ticket.map_err(|_| ApiError::new(ErrorCode::InternalError, "the node has no ticket"))?;
    Ok(Some(ticket.for_guests(MeshKey(*site.mesh.secrets().guest_key().as_bytes()))))
}

impl Identities {
    /// The token that a caller shows, also on a node that needs none.
    pub(crate) async fn token_of(&self, caller: &Caller) -> Result<Option<Verified>, ApiError> {
        let Some(token) = &caller.token else { return Ok(None) };
        (self.site.check_token)(caller.origin, token.0.clone()).await.map(Some)
    }
}

impl Service for Identities {
    fn family(&self) -> Family {
        Family { number: family::IDENTITY, name: "identity", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self, Self::add_name)
            .on(&self, Self::issue_token)
            .on(&self, Self::renew_token)
            .on(&self, Self::revoke_token)
            .on(&self, Self::remove_name)
            .on(&self, Self::change_name)
            .on(&self, Self::list_roles)
            .on(&self, Self::change_role)
            .on(&self, Self::remove_role)
            .on(&self, Self::protect_keys)
            .on(&self, Self::rights)
            .on(&self, Self::sign_user_token)
            .on(&self, Self::change_grants)
            .on(&self, Self::grants)
            .on(&self, Self::invite_person)
            .on(&self, Self::accept_invitation)
            .on(&self, Self::log_out)
            .on(&self, Self::get_sso)
            .on(&self, Self::set_sso)
            .on(&self, Self::link_name)
            .on(&self, Self::begin_sign_on)
            .on(&self, Self::finish_sign_on)
            .on(
                &self,
                |own, _, _: ListNames| async move { Ok(NameList { names: own.names().await? }) },
            )
            .on(&self, |own, _, _: ListTokens| async move {
                Ok(TokenList { tokens: own.tokens().await? })
            })
            .on(&self, |own, caller, _: WhoAmI| async move { own.identify(&caller).await })
            .on(&self, |own, caller, _: LogIn| async move { own.identify(&caller).await })
    }

    fn health_problems(&self) -> Vec<HealthReason> {
        let warning = |text: &String| HealthReason { prevents: None, text: text.clone() };
        let provider =
            lock(&self.provider_problem).clone().filter(|_| self.site.member.is_leader());
        lock(&self.warnings).iter().chain(&provider).map(warning).collect()
    }
}
