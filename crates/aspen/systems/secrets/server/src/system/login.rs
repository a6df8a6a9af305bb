//! Routes the paths below `auth/` to their login methods, and issues the tokens of logins.

use std::collections::BTreeMap;

use aspen_api::Lineage;
use aspen_api::team::TeamName;
use aspen_secrets::Operation;

use super::role::shorter;
use super::token_settings::TokenSettings;
use super::{Allowed, System, Task, jwt, kubernetes, role, token_roles};
use crate::Failure;
use crate::failure::{invalid, unknown_path};
use crate::mounts::{AUTH, Mount, Mounts};
use crate::policy::Alias;
use crate::reply::Outcome;
use crate::rows::{Name, Tables};
use crate::state::View;
use crate::token::Token;

/// The tables whose keys begin with the mount of a login method.
pub(super) const TABLES: Tables = &[
    &role::ROLES,
    &role::ROLE_IDS,
    &role::SECRET_IDS,
    &jwt::CONFIG,
    &jwt::ROLES,
    &kubernetes::CONFIG,
    &kubernetes::ROLES,
];

/// A login method that is enabled.
#[derive(Clone, Copy)]
pub(super) struct Method<'v> {
    /// Such as `auth/github/`.
    pub(super) path: &'v str,
    pub(super) mount: &'v Mount,
    /// All mounts of the cluster.
    pub(super) mounts: &'v Mounts,
}

impl<'v> Method<'v> {
    /// The method of a path, and the rest of the path.
    fn find<'p>(view: &'v View, path: &'p str) -> Option<(Self, &'p str)> {
        let (path, mount, rest) = view.mounts.find(path)?;
        mount.is_login().then_some((Self { path, mount, mounts: &view.mounts }, rest))
    }

    pub(super) fn key(self, name: &str) -> Name {
        (self.mount.id.clone(), name.to_owned())
    }

    /// The key of its settings. It has their path, so that a list of a person's credentials can show it.
    pub(super) fn config_key(self) -> Name {
        self.key(&format!("{}config", self.path))
    }
}

/// Who has logged in.
pub(super) struct User {
    /// The name in templates.
    pub(super) alias: String,
    pub(super) display_name: String,
    pub(super) meta: BTreeMap<String, String>,
}

/// A login that its method has accepted.
pub(super) struct Login {
    pub(super) role: String,
    pub(super) tokens: TokenSettings,
    pub(super) user: User,
    pub(super) lineage: Lineage,
}

impl System {
    /// Everything below `auth/` that needs a token.
    pub(super) async fn auth(&self, allowed: &Allowed<'_>) -> Result<Outcome, Failure> {
        let task = allowed.task;
        let (method, rest) = Method::find(allowed.view, task.path).ok_or_else(|| {
            let unknown = unknown_path(task.path);
            Failure { text: format!("{unknown}: enable the login method first"), ..unknown }
        })?;
        let parts: Vec<_> = rest.split('/').collect();
        match method.mount.kind.as_str() {
            "token" => self.tokens(allowed, &parts).await,
            "approle" => self.approle(task, method, &parts).await,
            "kubernetes" => self.kubernetes(task, method, &parts).await,
            _ => self.jwt(task, method, &parts).await,
        }
    }

    /// Answers a call below `auth/` if it belongs to a login, and so needs no token.
    pub(super) async fn log_in(&self, task: &Task<'_>) -> Result<Option<Outcome>, Failure> {
        if !["/login", "/auth_url", "/callback"].iter().any(|end| task.path.ends_with(end)) {
            return Ok(None);
        }
        let view = self.view().await?;
        let Some((method, rest)) = Method::find(&view, task.path) else { return Ok(None) };
        let login = match (method.mount.kind.as_str(), rest, task.operation) {
            ("approle", "login", Operation::Write) => self.approle_login(task, method).await?,
            ("kubernetes", "login", Operation::Write) => self.pod_login(task, method).await?,
            ("jwt" | "oidc", "login", Operation::Write) => self.jwt_login(task, method).await?,
            ("jwt" | "oidc", "oidc/auth_url", Operation::Write) => {
                return self.auth_url(task, method).await.map(Some);
            }
            ("jwt" | "oidc", "oidc/callback", Operation::Read) => {
                self.oidc_login(task, method).await?
            }
            _ => return Ok(None),
        };
        self.issue_login(task, method, login).await.map(Some)
    }

    async fn issue_login(
        &self,
        task: &Task<'_>,
        method: Method<'_>,
        login: Login,
    ) -> Result<Outcome, Failure> {
        let Login { role, tokens, user, lineage } = login;
        let path = method.path.strip_prefix(AUTH).unwrap_or_default();
        // Logins have a quota of their own, so that a team with too many secrets can log in and delete some.
        task.team.get_or_init(|| Some(TeamName::new(&format!("of the logins of {path}{role}"))));
        let display_name = path.replace('/', "-") + &user.display_name;
        let token = Token {
            path: task.path.to_owned(),
            role: Some(role),
            display_name: display_name.trim_end_matches('-').to_owned(),
            alias: Some(Alias {
                mount: method.mount.id.clone(),
                accessor: method.mount.accessor(),
                name: user.alias,
                metadata: user.meta.clone(),
            }),
            meta: user.meta,
            lineage,
            ..tokens.token(method.mount.lifetimes(), task.now_ms)
        };
        task.within_quota(self.issue(token, task)).await
    }

    /// The settings that a role gives to its tokens, if the role exists.
    async fn role_tokens(
        &self,
        method: Method<'_>,
        name: &str,
    ) -> Result<Option<TokenSettings>, Failure> {
        let key = &method.key(name);
        let rows = &self.rows;
        Ok(match method.mount.kind.as_str() {
            "token" => rows.get(&token_roles::ROLES, &key.1).await?.map(|it| it.tokens),
            "approle" => rows.get(&role::ROLES, key).await?.map(|it| it.tokens),
            "kubernetes" => rows.get(&kubernetes::ROLES, key).await?.map(|it| it.settings.tokens),
            _ => rows.get(&jwt::ROLES, key).await?.map(|it| it.settings.tokens),
        })
    }

    /// Whether a write below `auth/` changes something that exists. Only roles can be absent.
    pub(super) async fn role_exists(&self, path: &str, view: &View) -> Result<bool, Failure> {
        let Some((method, rest)) = Method::find(view, path) else { return Ok(true) };
        match rest.split_once('/') {
            Some(("role" | "roles", name)) if !name.contains('/') => {
                Ok(self.role_tokens(method, name).await?.is_some())
            }
            _ => Ok(true),
        }
    }

    /// Gives a token the period that its role has now, and returns the longest life that the role and the mount
    /// allow now; 0 is none. Fails if the role was deleted.
    pub(super) async fn follow_role(&self, token: &mut Token, view: &View) -> Result<u64, Failure> {
        let Some((method, _)) = Method::find(view, &token.path) else { return Ok(0) };
        let role = match &token.role {
            None => TokenSettings::default(),
            Some(name) => {
                let gone = || invalid(format!("role {name:?} does not exist during renewal"));
                self.role_tokens(method, name).await?.ok_or_else(gone)?
            }
        };
        let (period, longest) = role.token_times(method.mount.lifetimes());
        if token.role.is_none() && token.period > 0 {
            token.period = shorter(token.period, longest);
            return Ok(0);
        }
        token.period = period;
        Ok(longest)
    }
}
