//! The issuer that the cluster trusts, and how a node gets its keys.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use ureq::Agent;

use super::keys::{Jwt, Key};
use super::{KeyCache, refused};
use crate::failure::{internal, invalid};
use crate::limits::{ISSUER_TIME, MAX_ISSUER_BYTES, MAX_JWT_KEYS};
use crate::{Arguments, Failure};

/// The fields have the names of Vault's arguments. Exactly one source of keys is set.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Issuer {
    jwt_validation_pubkeys: Vec<String>,
    pub(super) jwks_url: String,
    jwks_ca_pem: String,
    oidc_discovery_url: String,
    oidc_discovery_ca_pem: String,
    bound_issuer: String,
}

fn agent(ca_pem: &str) -> Result<Agent, String> {
    let blocks = pem::parse_many(ca_pem).unwrap_or_default();
    if blocks.is_empty() != ca_pem.is_empty() || blocks.iter().any(|it| it.tag() != "CERTIFICATE") {
        return Err("the CA must be certificates in PEM".to_owned());
    }
    let roots =
        (!blocks.is_empty()).then(|| blocks.into_iter().map(pem::Pem::into_contents).collect());
    let config = Agent::config_builder().tls_config(net_objects::client_tls(roots));
    Ok(config.https_only(true).max_redirects(0).timeout_global(Some(ISSUER_TIME)).build().into())
}

fn get(agent: &Agent, url: &str) -> Result<Value, String> {
    let failed = |error: ureq::Error| format!("{url:?}: {error}");
    let mut answer = agent.get(url).call().map_err(failed)?;
    if answer.status() != 200 {
        return Err(format!("{url:?} answers with status {}", answer.status()));
    }
    let body = answer.body_mut().with_config().limit(MAX_ISSUER_BYTES).read_to_vec();
    serde_json::from_slice(&body.map_err(failed)?).map_err(|_| format!("{url:?} has no JSON"))
}

impl Issuer {
    pub(crate) fn read(arguments: Arguments<'_>) -> Result<Self, Failure> {
        let text = |name| arguments.text(name).map(|text| text.unwrap_or_default().to_owned());
        // An authority without its URL stays unread, and so is rejected.
        let ca = |name, url| if arguments.is_set(url) { text(name) } else { Ok(String::new()) };
        let issuer = Self {
            jwt_validation_pubkeys: arguments.list("jwt_validation_pubkeys")?.unwrap_or_default(),
            jwks_url: text("jwks_url")?,
            jwks_ca_pem: ca("jwks_ca_pem", "jwks_url")?,
            oidc_discovery_url: text("oidc_discovery_url")?,
            oidc_discovery_ca_pem: ca("oidc_discovery_ca_pem", "oidc_discovery_url")?,
            bound_issuer: text("bound_issuer")?,
        };
        let sizes = [
            issuer.jwt_validation_pubkeys.len(),
            issuer.jwks_url.len(),
            issuer.oidc_discovery_url.len(),
        ];
        if sizes.iter().filter(|size| **size > 0).count() != 1 {
            return Err(invalid(
                "set exactly one of jwt_validation_pubkeys, jwks_url and oidc_discovery_url",
            ));
        }
        if !issuer.bound_issuer.is_empty() && !issuer.is_named(Some(&issuer.bound_issuer)) {
            return Err(invalid("bound_issuer differs from oidc_discovery_url: use jwks_url"));
        }
        Ok(issuer)
    }

    fn is_named(&self, name: Option<&str>) -> bool {
        let url = self.oidc_discovery_url.trim_end_matches('/');
        (self.bound_issuer.is_empty() || name == Some(&self.bound_issuer))
            && (url.is_empty() || name.is_some_and(|name| name.trim_end_matches('/') == url))
    }

    /// Fails unless the issuer has keys that work.
    pub(crate) async fn check_keys(&self) -> Result<(), Failure> {
        let issuer = self.clone();
        let keys = net_task::spawn_blocking(move || issuer.keys()).await;
        let why = match keys.map_err(|_| internal("the node is stopping"))? {
            Ok(keys) if keys.is_empty() => {
                "it has no RSA, P-256, P-384 or Ed25519 key for signatures".to_owned()
            }
            Ok(_) => return Ok(()),
            Err(why) => why,
        };
        Err(invalid(format!("cannot use the keys of the issuer: {why}")))
    }

    /// Blocks while it asks the issuer.
    fn keys(&self) -> Result<Vec<Key>, String> {
        let keys: Vec<_> = if self.jwt_validation_pubkeys.is_empty() {
            let set = self.fetch_set()?;
            let all = set["keys"].as_array().ok_or("its answer is no JSON Web Key Set")?;
            all.iter().filter_map(Key::from_jwk).collect()
        } else {
            let keys = self.jwt_validation_pubkeys.iter().map(|text| Key::from_pem(text));
            keys.collect::<Option<_>>().ok_or(
                "each must be one PUBLIC KEY in PEM: RSA of 2048 to 8192 bits, P-256, P-384 or Ed25519",
            )?
        };
        (keys.len() <= MAX_JWT_KEYS)
            .then_some(keys)
            .ok_or(format!("it has more than {MAX_JWT_KEYS}"))
    }

    fn fetch_set(&self) -> Result<Value, String> {
        if !self.jwks_url.is_empty() {
            return get(&agent(&self.jwks_ca_pem)?, &self.jwks_url);
        }
        let agent = agent(&self.oidc_discovery_ca_pem)?;
        let url = self.oidc_discovery_url.trim_end_matches('/');
        let found = get(&agent, &format!("{url}/.well-known/openid-configuration"))?;
        if !self.is_named(found["issuer"].as_str()) {
            return Err(format!("{url:?} names another issuer: use jwks_url and bound_issuer"));
        }
        get(&agent, found["jwks_uri"].as_str().ok_or("its answer has no jwks_uri")?)
    }

    /// The claims of a token that this issuer has signed.
    pub(crate) async fn verify(
        &self,
        text: &str,
        cache: &Arc<KeyCache>,
        now_ms: u64,
    ) -> Result<Value, Failure> {
        let jwt = Jwt::parse(text)?;
        let claims = if self.jwt_validation_pubkeys.is_empty() {
            cache.find(self, Self::keys, now_ms, |keys| jwt.claims(keys)).await?
        } else {
            jwt.claims(&self.keys().map_err(internal)?)
        };
        let claims = claims.ok_or_else(|| refused("no key of the issuer matches its signature"))?;
        if self.is_named(claims["iss"].as_str()) {
            Ok(claims)
        } else {
            Err(refused("it has another issuer (iss)"))
        }
    }
}
