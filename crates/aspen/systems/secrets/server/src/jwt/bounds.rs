//! The claims that a role requires.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::refused;
use crate::failure::invalid;
use crate::limits::MAX_JWT_USER_BYTES;
use crate::pki::name::matches;
use crate::{Arguments, Failure};

/// Milliseconds by which the issuer's clock may be ahead.
const LEEWAY_MS: f64 = 60_000.0;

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
}

/// The items of a list, or a single value.
fn items(value: &Value) -> &[Value] {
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

impl Bounds {
    /// Takes over what the arguments have.
    pub(crate) fn update(&mut self, arguments: Arguments<'_>) -> Result<(), Failure> {
        if let Some(audiences) = arguments.restriction("bound_audiences")? {
            self.bound_audiences = audiences;
        }
        for (field, name) in
            [(&mut self.bound_subject, "bound_subject"), (&mut self.user_claim, "user_claim")]
        {
            if let Some(text) = arguments.text(name)? {
                text.clone_into(field);
            }
        }
        if let Some(claims) = arguments.value("bound_claims") {
            self.bound_claims = bound_claims(claims)?;
        }
        if let Some(kind) = arguments.value("bound_claims_type") {
            self.bound_claims_type = Comparison::deserialize(kind)
                .map_err(|_| invalid("bound_claims_type must be string or glob"))?;
        }
        if self.user_claim.is_empty() {
            return Err(invalid("a role needs a user_claim, such as sub"));
        }
        if self.bound_audiences.is_empty()
            && self.bound_subject.is_empty()
            && self.bound_claims.is_empty()
        {
            return Err(invalid("a role needs bound_audiences, bound_subject or bound_claims"));
        }
        Ok(())
    }

    /// The name of the user.
    pub(crate) fn user<'c>(&self, claims: &'c Value) -> Result<&'c str, Failure> {
        let name = &self.user_claim;
        let user = claims[name].as_str().filter(|it| (1..=MAX_JWT_USER_BYTES).contains(&it.len()));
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
        for name in ["nbf", "iat"].into_iter().filter(|name| claims.get(name).is_some()) {
            let has_begun = ms(name).is_some_and(|at| at <= now_ms as f64 + LEEWAY_MS);
            require(has_begun, &format!("it is not valid yet ({name})"))?;
        }
        let is_for_us = match claims.get("aud") {
            Some(named) => {
                items(named).iter().any(|it| self.bound_audiences.iter().any(|own| it == own))
            }
            None => self.bound_audiences.is_empty(),
        };
        require(is_for_us, "its audience (aud) is not in bound_audiences")?;
        let is_subject = self.bound_subject.is_empty() || claims["sub"] == self.bound_subject;
        require(is_subject, "its subject (sub) is not the bound_subject")?;
        self.bound_claims.iter().try_for_each(|(name, wanted)| {
            let found = if name.starts_with('/') { claims.pointer(name) } else { claims.get(name) };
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
    fn neither_clock_makes_a_token_last_longer() {
        let claims = serde_json::json!({ "nbf": 100, "exp": 200 });
        let times = [(39_999, 150_000), (40_000, 40_000), (199_999, 199_999), (150_000, 200_000)];
        let valid =
            times.map(|(now, latest)| Bounds::default().check(&claims, now, latest).is_ok());
        assert_eq!(valid, [false, true, true, false]);
    }
}
