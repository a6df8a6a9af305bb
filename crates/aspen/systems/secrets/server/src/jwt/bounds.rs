//! The claims that a role requires.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::refused;
use crate::failure::invalid;
use crate::limits::{MAX_CLAIM_MAPPINGS, MAX_JWT_USER_BYTES};
use crate::pki::name::matches;
use crate::{Arguments, Failure};

/// Seconds by which the issuer's clock may be ahead, unless a role says otherwise.
const LEEWAY_SECONDS: u64 = 60;

/// How the users of a role log in.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum RoleType {
    /// With a token that they have.
    #[default]
    Jwt,
    /// In a browser.
    Oidc,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Comparison {
    #[default]
    String,
    Glob,
}

/// The fields have the names of Vault's arguments.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Bounds {
    bound_audiences: Vec<String>,
    bound_subject: String,
    bound_claims: Map<String, Value>,
    bound_claims_type: Comparison,
    user_claim: String,
    user_claim_json_pointer: bool,
    role_type: RoleType,
    /// The keys in the metadata of a token, by their claims.
    claim_mappings: BTreeMap<String, String>,
    allowed_redirect_uris: Vec<String>,
    pub(super) oidc_scopes: Vec<String>,
    /// A token must have this claim, as in Vault. Its groups give no policies.
    groups_claim: String,
    clock_skew_leeway: u64,
    /// These three change nothing. Terraform compares them.
    expiration_leeway: u64,
    not_before_leeway: u64,
    verbose_oidc_logging: bool,
}

/// The items of a list, or a single value.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn bound_claims(given: &Value) -> Result<Map<String, Value>, Failure> {
    // The command line sends JSON in a text.
    let claims: Option<Map<_, _>> = match given {
        Value::String(text) => serde_json::from_str(text).ok(),
        other => other.as_object().cloned(),
    };
    let is_plain = |value: &Value| value.is_string() || value.is_boolean() || value.is_number();
    let is_valid = |value: &Value| !items(value).is_empty() && items(value).iter().all(is_plain);
    claims.filter(|claims| claims.values().all(is_valid)).ok_or_else(|| {
        invalid(r#"bound_claims must be like {"ref": "main", "/a/nested/claim": ["one", "other"]}"#)
    })
}

/// Reads an object. The command line sends JSON in a text, or texts such as `email=mail`.
fn claim_mappings(given: &Value) -> Result<BTreeMap<String, String>, Failure> {
    let pair = |item: &Value| {
        let (claim, key) = item.as_str()?.split_once('=')?;
        Some((claim.to_owned(), key.to_owned()))
    };
    let all: Option<BTreeMap<String, String>> = match given {
        Value::Object(_) => BTreeMap::deserialize(given).ok(),
        Value::String(text) if text.starts_with('{') => serde_json::from_str(text).ok(),
        _ => items(given).iter().filter(|item| *item != "").map(pair).collect(),
    };
    let all = all.ok_or_else(|| invalid(r#"claim_mappings must be like {"claim": "key"}"#))?;
    let keys: BTreeSet<_> = all.values().map(String::as_str).collect();
    if keys.len() < all.len() || keys.contains("role") || keys.len() > MAX_CLAIM_MAPPINGS {
        return Err(invalid(format!(
            "claim_mappings must have at most {MAX_CLAIM_MAPPINGS} different keys, without role"
        )));
    }
    Ok(all)
}

/// A claim by its name, or by a JSON pointer.
fn claim<'c>(claims: &'c Value, name: &str) -> Option<&'c Value> {
    if name.starts_with('/') { claims.pointer(name) } else { claims.get(name) }
}

/// A loopback address as its host and its path. A program may choose any port there (RFC 8252, 7.3).
fn without_port(uri: &str) -> Option<(&str, &str)> {
    ["http://localhost:", "http://127.0.0.1:", "http://[::1]:"].into_iter().find_map(|host| {
        let (port, path) = uri.strip_prefix(host)?.split_once('/')?;
        port.parse::<u16>().is_ok().then_some((host, path))
    })
}

impl Bounds {
    /// Takes over what the arguments have.
    pub(crate) fn update(&mut self, arguments: Arguments<'_>) -> Result<(), Failure> {
        self.update_type(arguments)?;
        let lists = [
            (&mut self.bound_audiences, "bound_audiences"),
            (&mut self.allowed_redirect_uris, "allowed_redirect_uris"),
            (&mut self.oidc_scopes, "oidc_scopes"),
        ];
        arguments.assign(Arguments::restriction, lists)?;
        let texts = [
            (&mut self.bound_subject, "bound_subject"),
            (&mut self.user_claim, "user_claim"),
            (&mut self.groups_claim, "groups_claim"),
        ];
        arguments.assign(Arguments::text, texts)?;
        let times = [
            (&mut self.clock_skew_leeway, "clock_skew_leeway"),
            (&mut self.expiration_leeway, "expiration_leeway"),
            (&mut self.not_before_leeway, "not_before_leeway"),
        ];
        arguments.assign(Arguments::seconds, times)?;
        let flags = [
            (&mut self.user_claim_json_pointer, "user_claim_json_pointer"),
            (&mut self.verbose_oidc_logging, "verbose_oidc_logging"),
        ];
        arguments.assign(Arguments::flag, flags)?;
        arguments.ignore(&["expiration_leeway", "not_before_leeway", "verbose_oidc_logging"]);
        if arguments.is_set("groups_claim") {
            arguments.warn(
                "groups give no policies here: bind a role to a group with bound_claims".into(),
            );
        }
        if let Some(mappings) = arguments.value("claim_mappings") {
            self.claim_mappings = claim_mappings(mappings)?;
        }
        if let Some(claims) = arguments.value("bound_claims") {
            self.bound_claims = bound_claims(claims)?;
        }
        if let Some(kind) = arguments.value("bound_claims_type") {
            self.bound_claims_type = Comparison::deserialize(kind)
                .map_err(|_| invalid("bound_claims_type must be string or glob"))?;
        }
        self.check_settings()
    }

    fn update_type(&mut self, arguments: Arguments<'_>) -> Result<(), Failure> {
        let is_new = self.user_claim.is_empty();
        if let Some(kind) = arguments.value("role_type").filter(|kind| *kind != "") {
            self.role_type = RoleType::deserialize(kind)
                .map_err(|_| invalid("role_type must be jwt or oidc"))?;
        } else if is_new && arguments.is_set("allowed_redirect_uris") {
            self.role_type = RoleType::Oidc;
        }
        Ok(())
    }

    fn check_settings(&self) -> Result<(), Failure> {
        if self.role_type == RoleType::Oidc && self.allowed_redirect_uris.is_empty() {
            return Err(invalid("the role_type oidc needs allowed_redirect_uris"));
        }
        if self.user_claim.is_empty() {
            return Err(invalid("a role needs a user_claim, such as sub"));
        }
        if self.role_type == RoleType::Jwt
            && self.bound_audiences.is_empty()
            && self.bound_subject.is_empty()
            && self.bound_claims.is_empty()
        {
            return Err(invalid("a role needs bound_audiences, bound_subject or bound_claims"));
        }
        Ok(())
    }

    /// Rejects the other kind of login. A role for people may have no bounds, so it must take no bare JWT.
    pub(crate) fn require(&self, kind: RoleType) -> Result<(), Failure> {
        (self.role_type == kind)
            .then_some(())
            .ok_or_else(|| invalid("the role_type of the role does not allow this kind of login"))
    }

    /// Checks that the role is for people, and that the provider may send them to an address.
    pub(crate) fn check_redirect(&self, uri: &str) -> Result<(), Failure> {
        self.require(RoleType::Oidc)?;
        let local = without_port(uri);
        let fits = |own: &String| own == uri || (local.is_some() && without_port(own) == local);
        if self.allowed_redirect_uris.iter().any(fits) {
            Ok(())
        } else {
            Err(invalid(format!("{uri:?} is not in the allowed_redirect_uris of the role")))
        }
    }

    /// The claims that `claim_mappings` names, as far as a token has them.
    pub(crate) fn metadata(&self, claims: &Value) -> Result<BTreeMap<String, String>, Failure> {
        let mut all = BTreeMap::new();
        for (name, key) in &self.claim_mappings {
            let text = match claim(claims, name) {
                None | Some(Value::Null) => continue,
                Some(Value::String(text)) if text.len() <= MAX_JWT_USER_BYTES => text.clone(),
                Some(value @ (Value::Bool(_) | Value::Number(_))) => value.to_string(),
                Some(_) => {
                    return Err(refused(&format!(
                        "claim {name:?} must be a string of at most {MAX_JWT_USER_BYTES} bytes"
                    )));
                }
            };
            all.insert(key.clone(), text);
        }
        Ok(all)
    }

    /// The name of the user.
    pub(crate) fn user<'c>(&self, claims: &'c Value) -> Result<&'c str, Failure> {
        let name = &self.user_claim;
        let user =
            if self.user_claim_json_pointer { claim(claims, name) } else { claims.get(name) };
        let user =
            user.and_then(Value::as_str).filter(|it| (1..=MAX_JWT_USER_BYTES).contains(&it.len()));
        user.ok_or_else(|| {
            refused(&format!("claim {name:?} must be a string of 1 to {MAX_JWT_USER_BYTES} bytes"))
        })
    }

    /// Checks the claims of a token with a valid signature. Its end is judged by `latest_ms`.
    pub(crate) fn check(&self, claims: &Value, now_ms: u64, latest_ms: u64) -> Result<(), Failure> {
        let require = |holds: bool, why: &str| holds.then_some(()).ok_or_else(|| refused(why));
        let ms = |name| claims[name].as_f64().map(|seconds| seconds * 1_000.0);
        let end = ms("exp").ok_or_else(|| refused("it has no expiry (exp)"))?;
        require(end > latest_ms as f64, "it has expired (exp)")?;
        let leeway =
            if self.clock_skew_leeway > 0 { self.clock_skew_leeway } else { LEEWAY_SECONDS };
        for name in ["nbf", "iat"].into_iter().filter(|name| claims.get(name).is_some()) {
            let has_begun =
                ms(name).is_some_and(|at| at <= now_ms as f64 + leeway as f64 * 1_000.0);
            require(has_begun, &format!("it is not valid yet ({name})"))?;
        }
        let is_for_us = match claims.get("aud") {
            // The client has checked that the token is for it.
            _ if self.role_type == RoleType::Oidc && self.bound_audiences.is_empty() => true,
            Some(named) => {
                items(named).iter().any(|it| self.bound_audiences.iter().any(|own| it == own))
            }
            None => self.bound_audiences.is_empty(),
        };
        require(is_for_us, "its audience (aud) is not in bound_audiences")?;
        let is_subject = self.bound_subject.is_empty() || claims["sub"] == self.bound_subject;
        require(is_subject, "its subject (sub) is not the bound_subject")?;
        let has_groups =
            self.groups_claim.is_empty() || claim(claims, &self.groups_claim).is_some();
        require(has_groups, "it lacks the groups_claim")?;
        self.bound_claims.iter().try_for_each(|(name, wanted)| {
            let found = claim(claims, name);
            let is_wanted = |found| items(wanted).iter().any(|wanted| self.fits(wanted, found));
            let holds = found.is_some_and(|found| items(found).iter().any(is_wanted));
            require(holds, &format!("claim {name:?} does not match bound_claims"))
        })
    }

    fn fits(&self, wanted: &Value, found: &Value) -> bool {
        match (&self.bound_claims_type, wanted, found) {
            (Comparison::Glob, Value::String(pattern), Value::String(text)) => {
                matches(pattern, text)
            }
            _ => wanted == found,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_port_of_a_loopback_address_may_differ() {
        let allowed = ["http://localhost:8250/back", "https://app:1/back"];
        let role = Bounds {
            role_type: RoleType::Oidc,
            allowed_redirect_uris: allowed.map(str::to_owned).into(),
            ..Bounds::default()
        };
        for uri in [allowed[0], allowed[1], "http://localhost:9/back"] {
            assert!(role.check_redirect(uri).is_ok(), "{uri}");
        }
        for uri in
            ["http://localhost:1@thief/back", "http://localhost:8250/x", "https://app:2/back"]
        {
            assert!(role.check_redirect(uri).is_err(), "{uri}");
        }
    }

    #[test]
    fn neither_clock_makes_a_token_last_longer() {
        let claims = serde_json::json!({ "nbf": 100, "exp": 200 });
        let times = [(39_999, 150_000), (40_000, 40_000), (199_999, 199_999), (150_000, 200_000)];
        let valid =
            times.map(|(now, latest)| Bounds::default().check(&claims, now, latest).is_ok());
        assert_eq!(valid, [false, true, true, false]);
    }
}
