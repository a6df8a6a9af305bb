//! Adds names: the accounts of people and programs.

use std::sync::Arc;

use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, Lineage};
use aspen_auth::Capability;
use aspen_identity::limits::MAX_NAMES;
use aspen_identity::{AddName, Identity, IssueToken, IssuedToken, Principal, RenewToken};
use aspen_part::Site;
use net_types::EntityId;
use rand_core::{OsRng, RngCore};

use crate::rows::NAMES;
use crate::service::{Identities, guest_ticket};
use crate::tokens::Terms;

/// The start of each [`Principal::id`]. To find a key with it takes 2^128 attempts.
const ID_START: &[u8; 16] = b"aspen-name-id-v1";

fn new_id() -> EntityId {
    let mut id = [0; 32];
    let (start, rest) = id.split_at_mut(ID_START.len());
    start.copy_from_slice(ID_START);
    OsRng.fill_bytes(rest);
    EntityId(id)
}

/// The lineage of a credential that belongs to `owner`: it keeps each key behind its creator once, and no other
/// name. So the removal of an administrator leaves the credentials of others.
pub(crate) fn handed_to(mut lineage: Lineage, owner: &Principal) -> Lineage {
    lineage.sponsors.retain(|sponsor| !sponsor.key.0.starts_with(ID_START));
    // The latest time of a key comes first, and stays: fewer revocations keep it.
    lineage.sponsors.sort_by_key(|sponsor| (sponsor.key, u64::MAX - sponsor.since_ms));
    lineage.sponsors.dedup_by_key(|sponsor| sponsor.key);
    lineage.bound_to(owner.id)
}

/// The lineage of a credential that a caller creates under a name. The credential belongs to that name if the
/// cluster has it, and else to the caller.
#[net_task::boxed]
pub async fn lineage_for(site: &Site, caller: &Caller, name: &str) -> Result<Lineage, ApiError> {
    let lineage = site.lineage(caller).await?;
    let owner = if name.is_empty() { None } else { find(site, name).await? };
    Ok(match owner {
        Some(owner) => handed_to(lineage, &owner),
        None => lineage,
    })
}

pub(crate) async fn find(site: &Site, name: &str) -> Result<Option<Principal>, ApiError> {
    Ok(NAMES.get(&site.store, &name.to_owned()).await?.map(|row| row.value))
}

impl Identities {
    pub(crate) async fn names(&self) -> Result<Vec<Principal>, ApiError> {
        let rows = NAMES.scan().all(&self.site.store).await?.complete()?;
        Ok(rows.into_iter().map(|row| row.value).collect())
    }

    pub(crate) async fn named(&self, name: &str) -> Result<Principal, ApiError> {
        find(&self.site, name).await?.ok_or_else(|| {
            let text = format!(
                "no person or program is called {name:?}; list them with \"aspen user ls\""
            );
            ApiError::new(ErrorCode::NotFound, text)
        })
    }

    /// A name that is not stored yet.
    pub(crate) fn principal(
        &self,
        caller: &Caller,
        name: String,
        capabilities: Vec<Capability>,
    ) -> Principal {
        let of_request = |id: aspen_api::RequestId| {
            u128::from_le_bytes(id.client.0) as u64 ^ id.counter.rotate_left(32)
        };
        let id = new_id();
        let request = caller.request_id.map_or(0, of_request);
        let created_ms = self.site.member.wall().0;
        Principal {
            name,
            id,
            is_person: true,
            capabilities,
            created_ms,
            request,
            predecessors: Vec::new(),
        }
    }

    /// Issues a token of a new name. If the name exists and `may_exist` agrees, the token belongs to that one.
    async fn add(
        &self,
        (caller, ttl_seconds): (&Caller, u64),
        new: Principal,
        terms: Terms<'_>,
        may_exist: impl Fn(&Principal) -> bool,
    ) -> Result<IssuedToken, ApiError> {
        let _adding = self.adding.lock().await;
        let known = self.check_new(&new, may_exist).await?;
        self.issue(caller, (known.as_ref().unwrap_or(&new), known.is_none()), terms, ttl_seconds)
            .await
    }

    /// Fails unless a name can be added. Returns the stored name instead if `may_exist` accepts that.
    pub(crate) async fn check_new(
        &self,
        new: &Principal,
        may_exist: impl Fn(&Principal) -> bool,
    ) -> Result<Option<Principal>, ApiError> {
        let known = find(&self.site, &new.name).await?;
        if known.as_ref().is_some_and(|known| !may_exist(known)) {
            let name = &new.name;
            let command = if new.is_person { "user invite" } else { "token renew" };
            let text = format!(
                "the name {name} is taken. Give it new access with \"aspen {command} {name}\", or \
                 change its rights with \"aspen user set {name}\""
            );
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        if known.is_none()
            && NAMES.scan().keys(&self.site.store, MAX_NAMES).await?.len() >= MAX_NAMES
        {
            let text =
                format!("the cluster has {MAX_NAMES} names; remove some with \"aspen user rm\"");
            return Err(ApiError::new(ErrorCode::TooLarge, text));
        }
        Ok(known)
    }

    pub(crate) async fn add_name(
        self: Arc<Self>,
        caller: Caller,
        request: AddName,
    ) -> Result<IssuedToken, ApiError> {
        let AddName { name, is_person, capabilities, ttl_seconds } = request;
        let new = Principal { is_person, ..self.principal(&caller, name, capabilities) };
        let request = new.request;
        self.add((&caller, ttl_seconds), new, Terms::OfName, |known| {
            request != 0 && known.request == request
        })
        .await
    }

    pub(crate) async fn issue_token(
        self: Arc<Self>,
        caller: Caller,
        request: IssueToken,
    ) -> Result<IssuedToken, ApiError> {
        let new = self.principal(&caller, request.holder, request.capabilities.clone());
        self.add((&caller, request.ttl_seconds), new, Terms::Fixed(request.capabilities), |_| true)
            .await
    }

    pub(crate) async fn renew_token(
        self: Arc<Self>,
        caller: Caller,
        request: RenewToken,
    ) -> Result<IssuedToken, ApiError> {
        let _adding = self.adding.lock().await;
        let owner = self.named(&request.name).await?;
        self.issue(&caller, (&owner, false), Terms::OfName, request.ttl_seconds).await
    }

    pub(crate) async fn identify(&self, caller: &Caller) -> Result<Identity, ApiError> {
        let ticket = guest_ticket(&self.site).await?.map(|ticket| ticket.to_text());
        Ok(Identity { holder: self.token_of(caller).await?.map(|token| token.holder), ticket })
    }
}

#[cfg(test)]
mod tests {
    use aspen_api::Sponsor;

    use super::*;

    #[test]
    fn a_credential_keeps_the_keys_of_its_creator_and_only_its_own_name() {
        let key = EntityId([1; 32]);
        let creator = new_id();
        let at = |key, since_ms| Sponsor { key, since_ms };
        let name = String::new();
        let capabilities = Vec::new();
        let owner = Principal {
            name,
            id: new_id(),
            is_person: true,
            predecessors: Vec::new(),
            capabilities,
            created_ms: 0,
            request: 0,
        };
        let lineage = Lineage { sponsors: vec![at(key, 5), at(creator, 5), at(key, 9)] };
        assert_eq!(handed_to(lineage, &owner).sponsors, [at(key, 9), at(owner.id, Sponsor::BOUND)]);
    }
}
