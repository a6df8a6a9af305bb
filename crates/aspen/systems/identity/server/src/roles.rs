//! Changes the rights that tokens follow: roles, the rights of names, and protected keys.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::codec::Wire;
use aspen_api::kv::{Consistency, Lifetime, WriteOperation};
use aspen_api::limits::MAX_TOKEN_CAPABILITIES;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, Lineage, Prefix, invalid};
use aspen_auth::limits::{MAX_PROTECTED_PREFIXES, MAX_ROLE_NAME_BYTES};
use aspen_auth::rights::{
    GetRights, ProtectKeys, Rights, RoleDefinition, change_key, is_role_name,
};
use aspen_auth::{Capability, Grant};
use aspen_identity::invitations::INVITATIONS;
use aspen_identity::limits::{MAX_RIGHTS_BYTES, MAX_ROLES};
use aspen_identity::{
    ChangeName, ChangeRole, ListRoles, Principal, RemoveRole, RightsChange, RoleList,
};
use aspen_part::TokenPolicy;
use aspen_table::{AnyStore, Only, Txn, end_credentials};

use crate::people::WELCOMES;
use crate::rows::{NAMES, PROTECTED, ROLES};
use crate::service::Identities;

/// Has all nodes resolve their tokens again. Rights must be able to shrink on a full disk too.
pub(crate) fn note_change(txn: &Txn) {
    txn.allow_on_full_disk();
    txn.write(Ok(WriteOperation::Set {
        key: change_key(),
        value: Default::default(),
        lifetime: Lifetime::Forever {},
    }));
}

/// What the owner of a credential may do with named things, by this node's copy of the rows. `None` once that
/// name is removed.
#[net_task::boxed]
pub async fn grant_of(
    store: &AnyStore,
    owner: &str,
    lineage: &Lineage,
) -> Result<Option<Grant>, ApiError> {
    let row = NAMES.get_with(store, &owner.to_owned(), Consistency::Stale).await?;
    let Some(row) = row.filter(|row| lineage.has(row.value.id)) else { return Ok(None) };
    let rights = Rights::of(row.value.capabilities);
    Ok(Some(Grant::of(with_roles(store, rights, Consistency::Stale).await?)))
}

/// Adds the definitions of the cluster's own roles.
async fn with_roles(
    store: &AnyStore,
    mut rights: Rights,
    consistency: Consistency,
) -> Result<Rights, ApiError> {
    for name in rights.undefined_roles() {
        rights.roles.extend(ROLES.get_with(store, &name, consistency).await?.map(|row| row.value));
    }
    Ok(rights)
}

fn no_role(name: &str) -> ApiError {
    ApiError::new(
        ErrorCode::NotFound,
        format!("there is no role {name}; list them with \"aspen role ls\""),
    )
}

fn ensure_custom(name: &str) -> Result<(), ApiError> {
    if RoleDefinition::built_in(name).is_some() {
        return Err(invalid(format!(
            "the role {name} is built in. Copy it with \"aspen role create NAME --from {name}\""
        )));
    }
    is_role_name(name).then_some(()).ok_or_else(|| {
        invalid(format!(
            "the name of a role has 1 to {MAX_ROLE_NAME_BYTES} small letters, digits, - and _"
        ))
    })
}

/// To revoke a policy can give rights too, since it may deny something.
fn touched(change: &RightsChange) -> Vec<Capability> {
    [&change.grant[..], &change.revoke].concat()
}

/// Changes the capabilities of the role or the name `owner`.
pub(crate) fn apply(
    owner: &str,
    all: &mut Vec<Capability>,
    change: &RightsChange,
) -> Result<(), ApiError> {
    if let Some(absent) = change.revoke.iter().find(|it| !all.contains(it)) {
        let own: Vec<_> = all.iter().map(ToString::to_string).collect();
        let text =
            format!("cannot revoke {absent}: {owner} has \"{}\". Name one of these", own.join(" "));
        return Err(ApiError::new(ErrorCode::NotFound, text));
    }
    change.grant.iter().try_for_each(crate::tokens::check_capability)?;
    all.retain(|own| !change.revoke.contains(own));
    for new in &change.grant {
        if !all.contains(new) {
            all.push(new.clone());
        }
    }
    let bytes: usize = all.iter().map(|it| it.to_bytes().len()).sum();
    if all.len() > MAX_TOKEN_CAPABILITIES || bytes > MAX_RIGHTS_BYTES {
        let text = format!(
            "{owner} can have {MAX_TOKEN_CAPABILITIES} capabilities with {MAX_RIGHTS_BYTES} bytes in all. Put \
             some into another role"
        );
        return Err(ApiError::new(ErrorCode::TooLarge, text));
    }
    Ok(())
}

impl Identities {
    pub(crate) async fn ensure_roles_exist(
        &self,
        capabilities: &[Capability],
    ) -> Result<(), ApiError> {
        for name in Rights::of(capabilities.to_vec()).undefined_roles() {
            ROLES.get(&self.site.store, &name).await?.ok_or_else(|| no_role(&name))?;
        }
        Ok(())
    }

    async fn roles(&self) -> Result<Vec<RoleDefinition>, ApiError> {
        let rows = ROLES.scan().all(&self.site.store).await?.complete()?;
        Ok(RoleDefinition::all_built_in().chain(rows.into_iter().map(|row| row.value)).collect())
    }

    pub(crate) async fn list_roles(
        self: Arc<Self>,
        _: Caller,
        _: ListRoles,
    ) -> Result<RoleList, ApiError> {
        Ok(RoleList { roles: self.roles().await? })
    }

    pub(crate) async fn change_role(
        self: Arc<Self>,
        caller: Caller,
        request: ChangeRole,
    ) -> Result<RoleDefinition, ApiError> {
        let ChangeRole { name, is_new, change } = &request;
        ensure_custom(name)?;
        if let Some(inner) = change.grant.iter().find_map(Capability::role_name) {
            return Err(invalid(format!(
                "a role cannot have the role {inner}. Give people both roles"
            )));
        }
        self.issuer(&caller, &touched(change)).await?;
        let _adding = self.adding.lock().await;
        if *is_new && self.roles().await?.len() >= MAX_ROLES {
            let text =
                format!("the cluster has {MAX_ROLES} roles; remove some with \"aspen role rm\"");
            return Err(ApiError::new(ErrorCode::TooLarge, text));
        }
        let update = |txn: Txn| async move {
            let mut role = match (txn.get(&ROLES, name).await?, is_new) {
                (None, true) => RoleDefinition { name: name.clone(), capabilities: Vec::new() },
                (Some(role), false) => role,
                (None, false) => return Err(no_role(name)),
                (Some(_), true) => {
                    let text = format!("the role {name} exists. Change it with \"aspen role set\"");
                    return Err(ApiError::new(ErrorCode::Conflict, text));
                }
            };
            apply(name, &mut role.capabilities, change)?;
            txn.set(&ROLES, name, &role);
            note_change(&txn);
            Ok(role)
        };
        self.site.update(caller.request_id, update).await
    }

    pub(crate) async fn remove_role(
        self: Arc<Self>,
        caller: Caller,
        request: RemoveRole,
    ) -> Result<Done, ApiError> {
        let name = &request.name;
        ensure_custom(name)?;
        let _adding = self.adding.lock().await;
        if self
            .provider()
            .await?
            .is_some_and(|it| it.settings.roles.iter().any(|rule| rule.role == *name))
        {
            let text = format!("a group has the role {name}. Change that with \"aspen sso set\"");
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        let mut holders = self.names().await?;
        holders.retain(|it| it.capabilities.iter().any(|own| own.role_name() == Some(name)));
        if !holders.is_empty() {
            let some: Vec<_> = holders.iter().take(10).map(|it| it.name.as_str()).collect();
            let text = format!(
                "the role {name} is in use by {}. Take it away with \"aspen user set NAME --revoke role:{name}\"",
                some.join(", ")
            );
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        let remove = |txn: Txn| async move {
            txn.get(&ROLES, name).await?.ok_or_else(|| no_role(name))?;
            txn.delete(&ROLES, name);
            note_change(&txn);
            Ok(Done {})
        };
        self.site.update(caller.request_id, remove).await
    }

    pub(crate) async fn change_name(
        self: Arc<Self>,
        caller: Caller,
        request: ChangeName,
    ) -> Result<Principal, ApiError> {
        let ChangeName { name, change } = &request;
        self.issuer(&caller, &touched(change)).await?;
        let _adding = self.adding.lock().await;
        self.ensure_roles_exist(&change.grant).await?;
        let id = self.named(name).await?.id;
        let is_own = self.token_of(&caller).await?.is_some_and(|own| own.sponsors.has(id));
        let is_demoted = change.revoke.contains(&Capability::ClusterAdmin {});
        if is_own && is_demoted {
            let text =
                "you would lose the role admin. Ask another administrator to change your roles";
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        let update = |txn: Txn| async move {
            let changed =
                || ApiError::new(ErrorCode::Conflict, "the name has just changed; try again");
            let mut owner =
                txn.get(&NAMES, name).await?.filter(|it| it.id == id).ok_or_else(changed)?;
            apply(name, &mut owner.capabilities, change)?;
            txn.set(&NAMES, name, &owner);
            note_change(&txn);
            Ok(owner)
        };
        let owner = self.site.update(caller.request_id, update).await?;
        if is_demoted {
            self.end_invitations(id).await?;
        }
        Ok(owner)
    }

    /// With an invitation, a former administrator could add a node or become another person.
    pub(crate) async fn end_invitations(&self, id: net_types::EntityId) -> Result<(), ApiError> {
        let owns = |lineage: &Lineage| lineage.sponsors.iter().find(|it| it.key == id).cloned();
        end_credentials(&self.site.store, &[&INVITATIONS, &WELCOMES], &owns, false).await.map(drop)
    }

    pub(crate) async fn protect_keys(
        self: Arc<Self>,
        caller: Caller,
        request: ProtectKeys,
    ) -> Result<Done, ApiError> {
        let ProtectKeys { prefix, is_protected } = &request;
        if *prefix == Prefix::ALL {
            return Err(invalid("name the start of the keys, such as /registry/"));
        }
        let update = |txn: Txn| async move {
            let mut row = txn.get(&PROTECTED, &Only).await?.unwrap_or_default();
            match (
                row.prefixes.binary_search_by(|it| it.as_bytes().cmp(prefix.as_bytes())),
                is_protected,
            ) {
                (Ok(_), true) => return Ok(Done {}),
                (Ok(at), false) => drop(row.prefixes.remove(at)),
                (Err(_), true) if row.prefixes.len() >= MAX_PROTECTED_PREFIXES => {
                    let text = format!(
                        "{MAX_PROTECTED_PREFIXES} prefixes are protected; use fewer and shorter ones"
                    );
                    return Err(ApiError::new(ErrorCode::TooLarge, text));
                }
                (Err(at), true) => row.prefixes.insert(at, prefix.clone()),
                (Err(_), false) => {
                    let text = format!(
                        "{prefix} is not among the prefixes that \"aspen kv protect\" lists"
                    );
                    return Err(ApiError::new(ErrorCode::NotFound, text));
                }
            }
            txn.set(&PROTECTED, &Only, &row);
            note_change(&txn);
            Ok(Done {})
        };
        self.site.update(caller.request_id, update).await
    }

    pub(crate) async fn rights(
        self: Arc<Self>,
        caller: Caller,
        request: GetRights,
    ) -> Result<Rights, ApiError> {
        let store = &self.site.store;
        // This read comes first, so that the caller's token is resolved from a state as fresh.
        let protected = PROTECTED.get_with(store, &Only, request.consistency).await?;
        let unlimited = || Rights::of(vec![Capability::ClusterAdmin {}]);
        let rights = match &request.name {
            Some(name) => Rights::of(self.named(name).await?.capabilities),
            None if self.site.ports.tokens == TokenPolicy::Ignored => unlimited(),
            None => self
                .token_of(&caller)
                .await?
                .map_or_else(unlimited, |own| own.grant.rights().clone()),
        };
        let rights = with_roles(store, rights, request.consistency).await?;
        Ok(Rights { protected: protected.map(|row| row.value).unwrap_or_default(), ..rights })
    }
}
