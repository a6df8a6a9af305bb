//! The login method `kubernetes`: a pod shows the token of its service account.
//!
//! Invariant: each login asks the API server with a `TokenReview`, and only its answer names the account. So
//! the token of a deleted pod or account stops working before it expires.

use aspen_secrets::Operation;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::login::{Login, Method, User};
use super::owned::{Owned, OwnedTable, Role};
use super::{System, Task};
use crate::failure::{invalid, missing};
use crate::identity::denied;
use crate::jwt::{Jwt, Key, agent, items, read_answer};
use crate::pki::name::matches;
use crate::reply::Outcome;
use crate::rows::{Name, sealed_with_lineage};
use crate::{Arguments, Failure};

pub(super) const CONFIG: OwnedTable<Config> = sealed_with_lineage::<Name, Owned<Config>>(
    "kubernetes_config",
    "__secrets:system/kubernetes/config/{}/{}",
)
.credentials("Kubernetes login", |(_, path), row| (path, row.lineage));
pub(super) const ROLES: OwnedTable<Role<Accounts>> =
    sealed_with_lineage::<Name, Owned<Role<Accounts>>>(
        "kubernetes_roles",
        "__secrets:system/kubernetes/role/{}/{}",
    )
    .credentials("Kubernetes role", |(_, name), row| (name, row.lineage));

/// The issuer of the tokens that Kubernetes stores in its secrets.
const LEGACY_ISSUER: &str = "kubernetes/serviceaccount";

/// The fields have the names of Vault's arguments.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Config {
    kubernetes_host: String,
    kubernetes_ca_cert: String,
    /// If it is empty, each token reviews itself.
    token_reviewer_jwt: String,
    pem_keys: Vec<String>,
    issuer: String,
    disable_iss_validation: bool,
    /// These two change nothing: a node reads no credentials of its own pod, and no annotations.
    disable_local_ca_jwt: bool,
    use_annotations_as_alias_metadata: bool,
}

#[derive(Default, Serialize, Deserialize)]
enum AliasSource {
    #[default]
    #[serde(rename = "serviceaccount_uid")]
    Uid,
    #[serde(rename = "serviceaccount_name")]
    Name,
}

/// The service accounts that a role admits. The fields have the names of Vault's arguments.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Accounts {
    bound_service_account_names: Vec<String>,
    bound_service_account_namespaces: Vec<String>,
    audience: String,
    alias_name_source: AliasSource,
}

fn refused(why: &str) -> Failure {
    Failure { text: format!("permission denied: {why}"), ..denied() }
}

impl Config {
    fn read(arguments: Arguments<'_>) -> Result<Self, Failure> {
        let text = |name| arguments.text(name).map(|text| text.unwrap_or_default().to_owned());
        let flag = |name| arguments.flag(name).map(Option::unwrap_or_default);
        // A read shows it in place of the token.
        arguments.accept(&["token_reviewer_jwt_set"]);
        arguments.ignore(&["use_annotations_as_alias_metadata"]);
        let config = Self {
            kubernetes_host: text("kubernetes_host")?,
            kubernetes_ca_cert: text("kubernetes_ca_cert")?,
            token_reviewer_jwt: text("token_reviewer_jwt")?.trim().to_owned(),
            pem_keys: arguments.restriction("pem_keys")?.unwrap_or_default(),
            issuer: text("issuer")?,
            disable_iss_validation: arguments.flag("disable_iss_validation")?.unwrap_or(true),
            disable_local_ca_jwt: flag("disable_local_ca_jwt")?,
            use_annotations_as_alias_metadata: flag("use_annotations_as_alias_metadata")?,
        };
        if !config.kubernetes_host.starts_with("https://") {
            return Err(invalid("kubernetes_host must be like https://kube.example.com:6443"));
        }
        if config.kubernetes_ca_cert.is_empty() {
            arguments.warn(
                "without kubernetes_ca_cert, each node trusts the authorities of its machine"
                    .into(),
            );
        } else {
            agent(&config.kubernetes_ca_cert).map_err(invalid)?;
        }
        if config.token_reviewer_jwt.is_empty() {
            arguments.warn(
                "without token_reviewer_jwt, each account needs the role system:auth-delegator"
                    .into(),
            );
        }
        config.keys()?;
        Ok(config)
    }

    fn keys(&self) -> Result<Vec<Key>, Failure> {
        Key::from_pems(&self.pem_keys).map_err(|why| invalid(format!("invalid pem_keys: {why}")))
    }

    /// The settings without their secret.
    fn shown(&self) -> Value {
        let mut shown = json!(self);
        if let Value::Object(fields) = &mut shown {
            fields.remove("token_reviewer_jwt");
        }
        shown["token_reviewer_jwt_set"] = json!(!self.token_reviewer_jwt.is_empty());
        shown
    }

    /// Checks what needs no request. The claims count only after the review.
    fn claims(&self, text: &str) -> Result<Value, Failure> {
        let jwt = Jwt::parse(text)?;
        let claims = if self.pem_keys.is_empty() {
            jwt.unverified_claims()
        } else {
            jwt.claims(&self.keys()?)
        };
        let claims =
            claims.ok_or_else(|| refused("the token is damaged, or matches no pem_keys"))?;
        let issuer = if self.issuer.is_empty() { LEGACY_ISSUER } else { &self.issuer };
        if self.disable_iss_validation || claims["iss"] == issuer {
            Ok(claims)
        } else {
            Err(refused("the token has another issuer (iss). Set issuer or disable_iss_validation"))
        }
    }

    /// The `status` of a token's review. Blocks while it asks the API server.
    fn review(&self, jwt: &str, audiences: &[Value]) -> Result<Result<Value, Failure>, String> {
        let host = self.kubernetes_host.trim_end_matches('/');
        let url = format!("{host}/apis/authentication.k8s.io/v1/tokenreviews");
        let reviews_itself = self.token_reviewer_jwt.is_empty();
        let bearer = if reviews_itself { jwt } else { &self.token_reviewer_jwt };
        let answer = agent(&self.kubernetes_ca_cert)?
            .post(&url)
            .header("authorization", format!("Bearer {bearer}"))
            .content_type("application/json")
            .send(json!({ "spec": { "token": jwt, "audiences": audiences } }).to_string());
        match read_answer(&url, answer)? {
            (200 | 201, review) => Ok(Ok(review["status"].clone())),
            (401 | 403, _) if reviews_itself => Ok(Err(refused(
                "the token is invalid, or may not review itself. Set token_reviewer_jwt",
            ))),
            (401 | 403, _) => Err(format!(
                "{url:?} rejects token_reviewer_jwt: it has expired, or lacks system:auth-delegator"
            )),
            (status, _) => Err(format!("{url:?} answers with status {status}")),
        }
    }
}

impl Accounts {
    fn update(&mut self, arguments: Arguments<'_>) -> Result<(), Failure> {
        arguments.reject("bound_service_account_namespace_selector", "list the namespaces")?;
        for (field, name) in [
            (&mut self.bound_service_account_names, "bound_service_account_names"),
            (&mut self.bound_service_account_namespaces, "bound_service_account_namespaces"),
        ] {
            arguments.assign(Arguments::list, [(&mut *field, name)])?;
            if field.is_empty() {
                return Err(invalid(format!("a role needs {name}; * stands for any text")));
            }
        }
        if let Some(source) = arguments.value("alias_name_source").filter(|it| *it != "") {
            self.alias_name_source = AliasSource::deserialize(source).map_err(|_| {
                invalid("alias_name_source must be serviceaccount_uid or serviceaccount_name")
            })?;
        }
        arguments.assign(Arguments::text, [(&mut self.audience, "audience")])
    }

    /// The account in the `status` of a review, if the role admits it.
    fn user(&self, status: &Value) -> Result<User, Failure> {
        // A server that knows no audiences accepts the token, and names none.
        let is_for_us = self.audience.is_empty()
            || items(&status["audiences"]).iter().any(|it| *it == self.audience);
        if status["authenticated"] != true || !is_for_us {
            return Err(refused(
                "Kubernetes rejects the token: it has ended, or is not for the role's audience",
            ));
        }
        let text = |name| status["user"][name].as_str().filter(|text| !text.is_empty());
        let account = text("username")
            .and_then(|it| it.strip_prefix("system:serviceaccount:")?.split_once(':'));
        let ((namespace, name), uid) = account
            .zip(text("uid"))
            .ok_or_else(|| refused("the token is of no service account"))?;
        if !self.bound_service_account_namespaces.iter().any(|own| matches(own, namespace)) {
            return Err(refused("namespace not authorized"));
        }
        if !self.bound_service_account_names.iter().any(|own| matches(own, name)) {
            return Err(refused("service account name not authorized"));
        }
        let meta = [("name", name), ("namespace", namespace), ("uid", uid)];
        Ok(User {
            alias: match self.alias_name_source {
                AliasSource::Uid => uid.to_owned(),
                AliasSource::Name => format!("{namespace}/{name}"),
            },
            display_name: format!("{namespace}-{name}"),
            meta: meta
                .map(|(key, text)| (format!("service_account_{key}"), text.to_owned()))
                .into(),
        })
    }
}

impl System {
    pub(super) async fn kubernetes(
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
                self.save_config(task, (&CONFIG, key), &Config::read(task.arguments())?).await
            }
            _ => self.owned_roles(task, (method, path), &ROLES, Accounts::update).await,
        }
    }

    /// Checks the name of a role and the token of a service account.
    pub(super) async fn pod_login(
        &self,
        task: &Task<'_>,
        method: Method<'_>,
    ) -> Result<Login, Failure> {
        let jwt = task.required("jwt")?.trim().to_owned();
        let Owned { settings, lineage } = self.login_config(&CONFIG, method).await?;
        let claims = settings.claims(&jwt)?;
        let role =
            self.login_role(task, (&ROLES, method), task.required("role")?, &lineage).await?;
        let audiences: Vec<_> = match role.bounds.audience.as_str() {
            // As in Vault, such a role takes a token for any audience.
            "" => items(&claims["aud"]).iter().filter(|it| it.is_string()).cloned().collect(),
            audience => vec![json!(audience)],
        };
        let remote = self.remotes.of(method.mount, method.mounts);
        let status = remote.ask("Kubernetes", move || settings.review(&jwt, &audiences)).await??;
        if let Some(name) = status["user"]["username"].as_str() {
            task.trail().name_user(name);
        }
        let user = role.bounds.user(&status)?;
        self.admit(task, role, user)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_review_must_confirm_the_account_and_the_audience() {
        let role = Accounts {
            bound_service_account_names: vec!["*".to_owned()],
            bound_service_account_namespaces: vec!["*".to_owned()],
            audience: "aspen".to_owned(),
            ..Accounts::default()
        };
        let user = json!({ "username": "system:serviceaccount:shop:web", "uid": "1" });
        let good = json!({ "authenticated": true, "audiences": ["aspen"], "user": user });
        assert!(role.user(&good).is_ok());
        for (field, value) in [
            ("authenticated", Value::Null),
            ("audiences", Value::Null),
            ("audiences", json!(["other"])),
            ("user", json!({ "username": "shop:web", "uid": "1" })),
        ] {
            let mut status = good.clone();
            status[field] = value;
            assert!(role.user(&status).is_err(), "{status}");
        }
    }
}
