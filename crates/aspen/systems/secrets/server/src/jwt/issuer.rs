//! The issuer that a mount trusts, and how a node gets its keys.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use ureq::Agent;

use super::keys::{Jwt, Key};
use super::{KeyCache, agent, read_answer, refused};
use crate::failure::{internal, invalid};
use crate::limits::MAX_JWT_KEYS;
use crate::{Arguments, Failure};

/// The algorithms that Vault knows. No key here verifies `ES512`.
const ALGORITHMS: [&str; 10] =
    ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"];

/// The fields have the names of Vault's arguments. Exactly one source of keys is set.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Issuer {
    jwt_validation_pubkeys: Vec<String>,
    pub(super) jwks_url: String,
    jwks_ca_pem: String,
    oidc_discovery_url: String,
    pub(super) oidc_discovery_ca_pem: String,
    bound_issuer: String,
    /// An empty list allows all.
    jwt_supported_algs: Vec<String>,
}

fn get(agent: &Agent, url: &str) -> Result<Value, String> {
    match read_answer(url, agent.get(url).call())? {
        (200, Value::Null) => Err(format!("{url:?} has no JSON")),
        (200, document) => Ok(document),
        (status, _) => Err(format!("{url:?} answers with status {status}")),
    }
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
            jwt_supported_algs: arguments.restriction("jwt_supported_algs")?.unwrap_or_default(),
        };
        if !issuer.jwt_supported_algs.iter().all(|name| ALGORITHMS.contains(&name.as_str())) {
            return Err(invalid(format!(
                "jwt_supported_algs must be among {}",
                ALGORITHMS.join(", ")
            )));
        }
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

    /// Fails unless the issuer has keys that work. Blocks while it asks the issuer.
    pub(crate) fn check_keys(&self) -> Result<(), Failure> {
        let why = match self.keys() {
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
        if !self.jwt_validation_pubkeys.is_empty() {
            return Key::from_pems(&self.jwt_validation_pubkeys);
        }
        let set = self.fetch_set()?;
        let all = set["keys"].as_array().ok_or("its answer is no JSON Web Key Set")?;
        let keys: Vec<_> = all.iter().filter_map(Key::from_jwk).collect();
        (keys.len() <= MAX_JWT_KEYS)
            .then_some(keys)
            .ok_or(format!("it has more than {MAX_JWT_KEYS}"))
    }

    fn fetch_set(&self) -> Result<Value, String> {
        if !self.jwks_url.is_empty() {
            return get(&agent(&self.jwks_ca_pem)?, &self.jwks_url);
        }
        let agent = agent(&self.oidc_discovery_ca_pem)?;
        get(
            &agent,
            self.discover(&agent)?["jwks_uri"].as_str().ok_or("its answer has no jwks_uri")?,
        )
    }

    /// The document in which an OpenID provider describes itself.
    pub(super) fn discover(&self, agent: &Agent) -> Result<Value, String> {
        let url = self.oidc_discovery_url.trim_end_matches('/');
        let found = get(agent, &format!("{url}/.well-known/openid-configuration"))?;
        if !self.is_named(found["issuer"].as_str()) {
            return Err(format!("{url:?} names another issuer: use jwks_url and bound_issuer"));
        }
        Ok(found)
    }

    /// The claims of a token that this issuer has signed.
    pub(crate) async fn verify(
        &self,
        text: &str,
        cache: &Arc<KeyCache>,
        now_ms: u64,
    ) -> Result<Value, Failure> {
        let jwt = Jwt::parse(text)?;
        let allowed = &self.jwt_supported_algs;
        if !allowed.is_empty() && !allowed.iter().any(|name| jwt.has_algorithm(name)) {
            return Err(refused("its algorithm is not in jwt_supported_algs"));
        }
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
