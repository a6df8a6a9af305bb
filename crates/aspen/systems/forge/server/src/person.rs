//! Identifies the caller, and checks the caller's role in a repository.

use aspen_api::service::{Caller, Origin};
use aspen_api::{ApiError, ErrorCode, Scope, record};
use aspen_auth::Grant;
use aspen_forge::{Credential, Holder, RepoName, Role};
use aspen_listener::Credentials;
use aspen_part::TokenPolicy;
use axum::http::HeaderMap;
use bytes::Bytes;

use crate::{ApiResult, Forge, approvals};

/// A caller of the forge.
#[derive(Clone, Debug)]
pub enum Person {
    /// The holder of a valid token, and the token's team unless it is an administrator's.
    Holder(Holder, Grant, Credential, Option<String>),
    /// A client of the mesh without a token, on a node that needs none: an administrator without a name.
    Administrator,
    /// A program of this machine at the HTTP port without a token, on a node that needs none. It may only read.
    Visitor,
}

record! {
    /// A person as the store remembers them: who made a change, or pushed a branch.
    pub struct Actor {
        /// Their name.
        pub name: Holder,
        /// Whether their token had the capability `pipelines`.
        pub may_run_commands: bool,
    }
}

fn unauthorized(text: &str) -> ApiError {
    let advice = "Get one with \"aspen repo login\"; git and browsers take it as the password";
    ApiError::new(ErrorCode::Unauthorized, format!("{text}. {advice}"))
}

impl Person {
    /// Whether the person has a role in a repository, which need not exist.
    pub fn may(&self, role: Role, repo: &RepoName) -> bool {
        match self {
            Self::Holder(_, grant, ..) => grant.allows(role, Scope::Repos, repo.as_str()),
            Self::Administrator => true,
            Self::Visitor => role == Role::Read,
        }
    }

    /// `FORBIDDEN` unless the person has a role in a repository; `UNAUTHORIZED` for a visitor.
    pub fn ensure(&self, role: Role, repo: &RepoName) -> ApiResult<()> {
        if self.may(role, repo) {
            return Ok(());
        }
        let holder = self.holder()?;
        let role = role.name();
        let text = format!("the token of {holder} lacks the capability repo-{role}:{repo}");
        Err(ApiError::new(ErrorCode::Forbidden, text))
    }

    /// The person's name. `UNAUTHORIZED` without a token.
    pub fn holder(&self) -> ApiResult<&Holder> {
        Ok(self.token()?.0)
    }

    /// The name and the ids in the person's token. `UNAUTHORIZED` without a token.
    pub(crate) fn token(&self) -> ApiResult<(&Holder, &Credential)> {
        match self {
            Self::Holder(holder, _, credential, _) => Ok((holder, credential)),
            Self::Administrator | Self::Visitor => {
                Err(unauthorized("pushes and reviews need a token, which says who you are"))
            }
        }
    }

    /// Whose quota of the node's permits the person uses.
    pub(crate) fn quota_name(&self) -> &str {
        self.holder().map_or("", Holder::person)
    }

    /// The team whose blob quota the person uses.
    pub(crate) fn team(&self) -> Option<&str> {
        match self {
            Self::Holder(.., team) => team.as_deref(),
            Self::Administrator | Self::Visitor => None,
        }
    }

    /// The person as the author of a change. `UNAUTHORIZED` without a token.
    pub(crate) fn actor(&self) -> ApiResult<Actor> {
        Ok(Actor { name: self.holder()?.clone(), may_run_commands: self.may_run_commands() })
    }

    /// Whether the person may have pipelines run commands.
    pub fn may_run_commands(&self) -> bool {
        match self {
            Self::Holder(_, grant, ..) => grant.allows(Role::Write, Scope::Pipelines, ""),
            Self::Administrator => true,
            Self::Visitor => false,
        }
    }
}

impl Forge {
    /// The caller of a request, whose rights the node has checked. `UNAUTHORIZED` if its token is not valid.
    #[net_task::boxed]
    pub async fn caller(&self, caller: &Caller) -> ApiResult<Person> {
        match &caller.token {
            Some(token) => self.holder(caller.origin, token.0.clone()).await,
            None => Ok(Person::Administrator),
        }
    }

    /// The caller of a page that is open to everyone. `UNAUTHORIZED` if its token is not valid, or if it has
    /// none and the node requires tokens, other machines reach its HTTP port, or a proxy has passed the request
    /// on.
    #[net_task::boxed]
    pub async fn visitor(&self, headers: &HeaderMap) -> ApiResult<Person> {
        if let Some(token) = Credentials::or_password(headers)?.token() {
            return self.holder(Origin::Listener("http"), token.clone()).await;
        }
        let is_proxied = ["forwarded", "x-forwarded-for", "x-real-ip", "via"]
            .iter()
            .any(|name| headers.contains_key(*name));
        match self.site.ports.tokens.at(self.site.ports.host) {
            Some(TokenPolicy::Ignored | TokenPolicy::Optional) if !is_proxied => {
                Ok(Person::Visitor)
            }
            _ => Err(unauthorized("a token is required")),
        }
    }

    pub(crate) async fn holder(&self, origin: Origin, token: Bytes) -> ApiResult<Person> {
        let verified = (self.site.check_token)(origin, token.clone()).await.map_err(|error| {
            let is_session =
                || aspen_auth::Token::decode(token).is_ok_and(|it| it.claims().session().is_some());
            if error.code == ErrorCode::Unauthorized && is_session() {
                return ApiError::new(error.code, "your session has ended. Run: aspen login");
            }
            error
        })?;
        let holder =
            verified.holder.parse().map_err(|_| unauthorized("the token has no valid name"))?;
        let credential = approvals::credential(&verified);
        Ok(Person::Holder(holder, verified.grant, credential, verified.team))
    }
}
