//! Signs tokens for the users of applications, and keeps their grants.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, NamedRight, Role, Scope, invalid};
use aspen_auth::limits::MAX_USER_GRANTS;
use aspen_auth::{AppUser, Capability, Ceiling, UserGrants, Verified};
use aspen_identity::app_users::{ChangeGrants, GetGrants, SignUserToken, UserToken};
use aspen_identity::limits::{MAX_CHANNEL_GRANTS, MAX_USER_TOKEN_LIFE};
use aspen_table::Txn;

use crate::rows::GRANTS;
use crate::service::Identities;

/// The caller. Without a token it may do everything, as on a cluster for development.
struct Backend(Option<Verified>);

impl Backend {
    fn name(&self) -> &str {
        self.0.as_ref().map_or("app", |token| &token.holder)
    }

    fn ensure_has(&self, wanted: &Capability) -> Result<(), ApiError> {
        if self.0.as_ref().is_none_or(|token| token.grant.covers(wanted)) {
            return Ok(());
        }
        let text = format!(
            "{} cannot give {wanted} to a user: it lacks that capability itself",
            self.name()
        );
        Err(ApiError::new(ErrorCode::Forbidden, text))
    }

    fn user(&self, user: String) -> AppUser {
        let capabilities = match &self.0 {
            Some(token) if token.follows_name => None,
            Some(token) => Some(token.grant.rights().assigned.clone()),
            None => Some(vec![Capability::ClusterAdmin {}]),
        };
        let chain = self.0.iter().flat_map(|token| &token.chain).flat_map(|id| id.0).collect();
        let ceiling = capabilities.map(|capabilities| Ceiling { capabilities });
        AppUser { backend: self.name().to_owned(), user, chain, ceiling }
    }
}

fn is_delegated(token: &Verified) -> bool {
    let signer = aspen_auth::TokenId::of_issuer(&token.root);
    token.chain.iter().any(|id| ![token.id, signer].contains(id))
}

/// Backends put ids into prefixes, and `rooms/7` is also the start of `rooms/70`.
fn check_end(capability: &Capability) -> Result<(), ApiError> {
    crate::tokens::check_capability(capability)?;
    let text = capability.to_string();
    if capability.is_in(&[Scope::Documents, Scope::Call]) || !text.ends_with(char::is_alphanumeric)
    {
        return Ok(());
    }
    let for_nats = if capability.is_in(&[Scope::Logs]) {
        format!(", or {text}$ for one stream of NATS")
    } else if capability.is_in(&[Scope::Publish, Scope::Subscribe]) {
        format!(", or {text}.> for subjects of NATS")
    } else {
        String::new()
    };
    Err(invalid(format!(
        "{text} would include {text}2. Give {text}/, and use names below that{for_nats}"
    )))
}

fn check_grant(right: &NamedRight) -> Result<(), ApiError> {
    match right.scope {
        Scope::Documents | Scope::Publish | Scope::Subscribe => check_end(&right.clone().into()),
        _ => Err(invalid(format!(
            "cannot grant {right}: grants are for documents, publish and subscribe"
        ))),
    }
}

fn apply(all: &mut Vec<NamedRight>, change: &ChangeGrants) -> Result<(), ApiError> {
    for right in &change.rights {
        if change.is_revoked {
            all.retain(|old| !right.allows(Role::Read, old.scope, &old.prefix));
        } else {
            all.retain(|old| (old.scope, &old.prefix) != (right.scope, &right.prefix));
            all.push(right.clone());
        }
    }
    let channels = all.iter().filter(|it| it.scope != Scope::Documents).count();
    if all.len() > MAX_USER_GRANTS || channels > MAX_CHANNEL_GRANTS {
        let text = format!(
            "a user can have {MAX_USER_GRANTS} grants, {MAX_CHANNEL_GRANTS} of them to channels. Grant a folder \
             such as team/ in place of its parts"
        );
        return Err(ApiError::new(ErrorCode::TooLarge, text));
    }
    Ok(())
}

impl Identities {
    async fn backend(&self, caller: &Caller, user: &str) -> Result<Backend, ApiError> {
        if user.is_empty() || user.contains(char::is_control) {
            return Err(invalid("the id of a user is not empty, and has no control characters"));
        }
        let backend = Backend(self.token_of(caller).await?);
        // A narrower token that the backend has handed on must not reach the grants of its users.
        if backend.0.as_ref().is_some_and(|it| it.app_user.is_some() || is_delegated(it)) {
            let text = "this token cannot have users. Give the backend a token of \"aspen token create NAME\"";
            return Err(ApiError::new(ErrorCode::Forbidden, text));
        }
        Ok(backend)
    }

    pub(crate) async fn sign_user_token(
        self: Arc<Self>,
        caller: Caller,
        request: SignUserToken,
    ) -> Result<UserToken, ApiError> {
        let SignUserToken { user, capabilities, ttl_seconds } = request;
        if !(1..=MAX_USER_TOKEN_LIFE.as_secs()).contains(&ttl_seconds) {
            return Err(invalid("the token of a user lasts at least a second and at most an hour"));
        }
        let backend = self.backend(&caller, &user).await?;
        if let Some(other) = capabilities.iter().find(|it| !AppUser::can_have(it)) {
            return Err(invalid(format!(
                "the token of a user cannot have {other}. It can have rights to documents, keys and logs, and \
                 publish, subscribe and call"
            )));
        }
        capabilities
            .iter()
            .try_for_each(|it| backend.ensure_has(it).and_then(|()| check_end(it)))?;
        let mut claims = self
            .claims(backend.name(), capabilities, ttl_seconds)?
            .for_app_user(&backend.user(user));
        if let Some(own) = &backend.0 {
            claims.expires_at = claims.expires_at.min(own.valid.1);
            claims = claims.sponsored(&own.sponsors);
        }
        let token = self.sign(claims)?;
        self.ensure_trusted(&token).await?;
        Ok(UserToken { token: token.to_text() })
    }

    pub(crate) async fn change_grants(
        self: Arc<Self>,
        caller: Caller,
        request: ChangeGrants,
    ) -> Result<Done, ApiError> {
        let backend = self.backend(&caller, &request.user).await?;
        // The name itself can also take back what it has lost meanwhile.
        let is_name = backend.0.as_ref().is_some_and(|token| token.follows_name);
        for right in &request.rights {
            check_grant(right)?;
            if !(request.is_revoked && is_name) {
                backend.ensure_has(&right.clone().into())?;
            }
        }
        let key = &AppUser::row_name(backend.name(), &request.user);
        let request = &request;
        let update = |txn: Txn| async move {
            let mut row = txn.get(&GRANTS, key).await?.unwrap_or_default();
            apply(&mut row.rights, request)?;
            if row.rights.is_empty() {
                txn.delete(&GRANTS, key);
            } else {
                txn.set(&GRANTS, key, &row);
            }
            Ok(Done {})
        };
        self.site.update(caller.request_id, update).await
    }

    pub(crate) async fn grants(
        self: Arc<Self>,
        caller: Caller,
        request: GetGrants,
    ) -> Result<UserGrants, ApiError> {
        let backend = self.backend(&caller, &request.user).await?;
        let row =
            GRANTS.get(&self.site.store, &AppUser::row_name(backend.name(), &request.user)).await?;
        Ok(row.map(|row| row.value).unwrap_or_default())
    }
}
