//! The login methods `jwt` and `oidc`: a program shows a token of an outside issuer, or a person logs in there.

use aspen_secrets::Operation;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::login::{Login, Method, User};
use super::owned::{LoginRole, Owned, OwnedTable, Role};
use super::{System, Task};
use crate::failure::{internal, invalid, missing};
use crate::jwt::{Bounds, Issuer, OidcClient, RoleType};
use crate::reply::Outcome;
use crate::rows::{Name, sealed_with_lineage};
use crate::{Arguments, Failure};

pub(super) const CONFIG: OwnedTable<Config> =
    sealed_with_lineage::<Name, Owned<Config>>("jwt_config", "__secrets:system/jwt/config/{}/{}")
        .credentials("JWT issuer", |(_, path), row| (path, row.lineage));
pub(super) const ROLES: OwnedTable<Role<Bounds>> =
    sealed_with_lineage::<Name, Owned<Role<Bounds>>>(
        "jwt_roles",
        "__secrets:system/jwt/role/{}/{}",
    )
    .credentials("JWT role", |(_, name), row| (name, row.lineage));

/// The settings of a mount.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Config {
    issuer: Issuer,
    client: Option<OidcClient>,
    default_role: String,
    /// These three change nothing. Terraform compares them.
    namespace_in_state: bool,
    oidc_response_mode: String,
    oidc_response_types: Vec<String>,
}

impl Config {
    /// Reads the settings, and tries them with the issuer.
    async fn read(arguments: Arguments<'_>) -> Result<Self, Failure> {
        arguments.only("oidc_response_mode", &["query"])?;
        arguments.only("oidc_response_types", &["code"])?;
        let mut config = Self {
            issuer: Issuer::read(arguments)?,
            client: OidcClient::read(arguments)?,
            default_role: arguments.text("default_role")?.unwrap_or_default().to_owned(),
            namespace_in_state: arguments.flag("namespace_in_state")?.unwrap_or(true),
            oidc_response_mode: arguments.text("oidc_response_mode")?.unwrap_or_default().into(),
            oidc_response_types: arguments.list("oidc_response_types")?.unwrap_or_default(),
        };
        arguments.check()?;
        let check = move || {
            config.issuer.check_keys()?;
            if let Some(client) = &mut config.client {
                client.discover(&config.issuer).map_err(invalid)?;
            }
            Ok(config)
        };
        net_task::spawn_blocking(check).await.map_err(|_| internal("the node is stopping"))?
    }

    /// The settings without their secrets.
    fn shown(&self) -> Value {
        let mut shown = json!(self.issuer);
        shown["oidc_client_id"] = json!(self.client.as_ref().map_or("", |client| &client.id));
        shown["default_role"] = json!(self.default_role);
        shown["namespace_in_state"] = json!(self.namespace_in_state);
        shown["oidc_response_mode"] = json!(self.oidc_response_mode);
        shown["oidc_response_types"] = json!(self.oidc_response_types);
        shown
    }

    fn role_name<'a>(&'a self, task: &Task<'a>) -> Result<&'a str, Failure> {
        let names = [task.arguments().text("role")?.unwrap_or_default(), &self.default_role];
        names.into_iter().find(|name| !name.is_empty()).ok_or_else(|| invalid("missing role"))
    }

    fn client(&self) -> Result<&OidcClient, Failure> {
        let client = self.client.as_ref();
        client.ok_or_else(|| invalid("logins in a browser are off: set oidc_client_id"))
    }
}

impl System {
    pub(super) async fn jwt(
        &self,
        task: &Task<'_>,
        method: Method<'_>,
        path: &[&str],
    ) -> Result<Outcome, Failure> {
        let key = &method.config_key();
        match (path, task.operation) {
            (["config"], Operation::Read) => {
                let config = self.in_force(&CONFIG, key).await?.ok_or_else(missing)?;
                Ok(Outcome::data(config.settings.shown()))
            }
            (["config"], Operation::Write) => {
                self.save_config(task, (&CONFIG, key), &Config::read(task.arguments()).await?).await
            }
            (["config"], Operation::Delete) => {
                self.rows.delete(&CONFIG, key).await.map(|()| Outcome::DONE)
            }
            _ => self.owned_roles(task, (method, path), &ROLES, Bounds::update).await,
        }
    }

    /// Checks the name of a role and a JWT.
    pub(super) async fn jwt_login(
        &self,
        task: &Task<'_>,
        method: Method<'_>,
    ) -> Result<Login, Failure> {
        let jwt = task.required("jwt")?.trim();
        let Owned { settings, lineage } = self.login_config(&CONFIG, method).await?;
        let name = settings.role_name(task)?;
        let remote = self.remotes.of(method.mount, method.mounts);
        // The signature comes first, so that unauthenticated clients learn nothing about roles.
        let claims = settings.issuer.verify(jwt, &remote.keys, task.now_ms).await?;
        let role = self.login_role(task, (&ROLES, method), name, &lineage).await?;
        role.bounds.require(RoleType::Jwt)?;
        self.admit_claims(task, role, &claims)
    }

    /// Starts the login of a person. It stores nothing, and sends no request.
    pub(super) async fn auth_url(
        &self,
        task: &Task<'_>,
        method: Method<'_>,
    ) -> Result<Outcome, Failure> {
        let Owned { settings, lineage } = self.login_config(&CONFIG, method).await?;
        let client = settings.client()?;
        let role =
            self.login_role(task, (&ROLES, method), settings.role_name(task)?, &lineage).await?;
        let uri = task.required("redirect_uri")?;
        role.bounds.check_redirect(uri)?;
        let client_nonce = task.arguments().text("client_nonce")?.unwrap_or_default();
        let url = client.auth_url((&role.name, &role.bounds), uri, client_nonce, task.now_ms);
        Ok(Outcome::data(json!({ "auth_url": url })))
    }

    /// Checks the code with which the provider has sent a person back.
    pub(super) async fn oidc_login(
        &self,
        task: &Task<'_>,
        method: Method<'_>,
    ) -> Result<Login, Failure> {
        let Owned { settings, lineage } = self.login_config(&CONFIG, method).await?;
        let client = settings.client()?;
        let arguments = task.arguments();
        // hvac repeats the nonce, which the state determines.
        arguments.accept(&["nonce"]);
        let client_nonce = arguments.text("client_nonce")?.unwrap_or_default();
        let attempt =
            client.resume(task.required("state")?, client_nonce, self.latest_ms(task.now_ms))?;
        let code = task.required("code")?;
        arguments.check()?;
        let role = self.login_role(task, (&ROLES, method), &attempt.role, &lineage).await?;
        role.bounds.check_redirect(&attempt.redirect_uri)?;
        let remote = self.remotes.of(method.mount, method.mounts);
        let claims = client.claims((&settings.issuer, &remote), attempt, code, task.now_ms).await?;
        self.admit_claims(task, role, &claims)
    }

    fn admit_claims(
        &self,
        task: &Task<'_>,
        role: LoginRole<Bounds>,
        claims: &Value,
    ) -> Result<Login, Failure> {
        let name = role.bounds.user(claims)?;
        task.trail().name_user(name);
        role.bounds.check(claims, task.now_ms, self.latest_ms(task.now_ms))?;
        let meta = role.bounds.metadata(claims)?;
        self.admit(task, role, User { alias: name.to_owned(), display_name: name.to_owned(), meta })
    }
}
