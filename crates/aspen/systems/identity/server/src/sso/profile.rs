//! Reads what the provider says of a person, without I/O.

use aspen_api::{ApiError, ErrorCode};
use aspen_auth::limits::MAX_HOLDER_NAME_BYTES;
use aspen_identity::sso::SsoSettings;
use data_encoding::BASE64URL_NOPAD;
use serde_json::{Map, Value};

/// How far the provider's clock may be behind.
const CLOCK_SKEW_SECONDS: f64 = 300.0;

/// The claims of an account.
pub(super) struct Profile {
    /// The issuer and the claim `sub`. Only these two identify an account.
    pub(super) subject: String,
    claims: Map<String, Value>,
}

fn refused(why: &str) -> ApiError {
    ApiError::new(
        ErrorCode::Unauthorized,
        format!("the answer of the identity provider is invalid: {why}"),
    )
}

impl Profile {
    pub(super) fn new(claims: Value, settings: &SsoSettings) -> Result<Self, ApiError> {
        let Value::Object(claims) = claims else { return Err(refused("it has no claims")) };
        let subject =
            claims.get("sub").and_then(Value::as_str).filter(|it| (1..=255).contains(&it.len()));
        let subject = subject.ok_or_else(|| refused("it names no account (sub)"))?;
        Ok(Self { subject: format!("{}#{subject}", settings.issuer), claims })
    }

    /// Checks an ID token as OpenID Connect Core, 3.1.3.7, asks. It must come straight from the token endpoint:
    /// TLS then stands in for its signature (step 6).
    pub(super) fn of_id_token(
        token: &str,
        nonce: Option<&str>,
        settings: &SsoSettings,
        now_ms: u64,
    ) -> Result<Self, ApiError> {
        let body =
            token.split('.').nth(1).and_then(|it| BASE64URL_NOPAD.decode(it.as_bytes()).ok());
        let claims: Value = body
            .and_then(|it| serde_json::from_slice(&it).ok())
            .ok_or_else(|| refused("the ID token is no JWT"))?;
        let client = settings.client_id.as_str();
        let now = (now_ms / 1_000) as f64;
        let checks = [
            (claims["iss"] == settings.issuer, "another issuer has made the ID token"),
            (texts(&claims["aud"]).contains(&client), "the ID token is for another client"),
            (
                claims["azp"].as_str().is_none_or(|it| it == client),
                "another client has asked for the ID token",
            ),
            (
                claims["exp"].as_f64().is_some_and(|end| now < end + CLOCK_SKEW_SECONDS),
                "the ID token has expired",
            ),
            (nonce.is_none_or(|it| claims["nonce"] == it), "the ID token belongs to another login"),
        ];
        match checks.iter().find(|(holds, _)| !holds) {
            Some((_, why)) => Err(refused(why)),
            None => Self::new(claims, settings),
        }
    }

    /// Adds the claims of the UserInfo endpoint.
    pub(super) fn and(self, mut more: Self) -> Result<Self, ApiError> {
        more.claims.extend(self.claims);
        (more.subject == self.subject)
            .then_some(more)
            .ok_or_else(|| refused("it names two accounts"))
    }

    /// The name of a claim may have dots itself, such as `https://example.com/groups`.
    fn claim(&self, path: &str) -> Option<&Value> {
        let mut steps = path.split('.');
        self.claims.get(path).or_else(|| {
            let first = self.claims.get(steps.next()?)?;
            steps.try_fold(first, |value, step| value.get(step))
        })
    }

    /// Whether it has a name and groups.
    pub(super) fn is_complete(&self, settings: &SsoSettings) -> bool {
        self.claim(&settings.groups_claim).is_some() && self.name(settings).is_ok()
    }

    /// The name that a new person gets.
    pub(super) fn name(&self, settings: &SsoSettings) -> Result<String, ApiError> {
        let is_unverified =
            self.claim("email_verified").is_some_and(|it| *it == false || it == "false");
        let text = |claim| {
            self.claim(claim)?
                .as_str()
                .filter(|it| !(it.is_empty() || claim == "email" && is_unverified))
        };
        let name = match settings.name_claim.as_str() {
            "" => text("preferred_username")
                .filter(|it| it.is_ascii())
                .or_else(|| text("email"))
                .or_else(|| text("preferred_username")),
            claim => text(claim),
        };
        let name = name.ok_or_else(|| {
            let known: Vec<_> = self.claims.keys().take(50).collect();
            let text = format!(
                "the identity provider gives no name or verified email. An administrator chooses a claim with \
                 \"aspen sso set --name-claim\" among {known:?}"
            );
            ApiError::new(ErrorCode::Forbidden, text)
        })?;
        let plain = |c: char| {
            if c.is_ascii_alphanumeric() || "._-@".contains(c) {
                c.to_ascii_lowercase()
            } else {
                '-'
            }
        };
        let simple: String = name.chars().map(plain).collect();
        if name.is_ascii() && name.len() <= MAX_HOLDER_NAME_BYTES && !simple.starts_with('-') {
            return Ok(simple);
        }
        // What is left of such a name may be another person's too.
        let start = Some(simple.trim_matches('-')).filter(|it| !it.is_empty()).unwrap_or("user");
        Ok(format!("{start:.32}-{:.6}", blake3::hash(self.subject.as_bytes()).to_hex().as_str()))
    }

    pub(super) fn groups(&self, settings: &SsoSettings) -> Vec<&str> {
        self.claim(&settings.groups_claim).map(texts).unwrap_or_default()
    }
}

/// A claim that is one text, or a list of them.
pub(super) fn texts(value: &Value) -> Vec<&str> {
    let all = value.as_array().map_or(core::slice::from_ref(value), Vec::as_slice);
    all.iter().filter_map(Value::as_str).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn settings() -> SsoSettings {
        SsoSettings {
            issuer: "https://id".into(),
            client_id: "aspen".into(),
            groups_claim: "realm.roles".into(),
            ..SsoSettings::default()
        }
    }

    fn read(claim: &str, value: Value) -> Result<Profile, ApiError> {
        let mut claims = json!({"iss": "https://id", "aud": ["aspen"], "exp": 1_000, "nonce": "n", "sub": "7", "email": "Al B@x"});
        claims[claim] = value;
        let token = format!("e30.{}.", BASE64URL_NOPAD.encode(claims.to_string().as_bytes()));
        Profile::of_id_token(&token, Some("n"), &settings(), 900_000)
    }

    #[test]
    fn an_id_token_of_another_issuer_client_or_login_is_refused() {
        assert!(read("aud", json!("aspen")).is_ok());
        for claim in ["iss", "aud", "azp", "nonce"] {
            assert!(read(claim, json!("other")).is_err(), "{claim}");
        }
        for claim in ["iss", "aud", "exp", "nonce", "sub"] {
            assert!(read(claim, Value::Null).is_err(), "{claim}");
        }
        assert!(read("exp", json!(500)).is_err());
    }

    #[test]
    fn nested_groups_are_read_and_an_unverified_email_gives_no_name() {
        let profile = read("realm", json!({"roles": ["dev", "ops"]})).unwrap();
        assert_eq!(profile.groups(&settings()), ["dev", "ops"]);
        assert_eq!(profile.name(&settings()).unwrap(), "al-b@x");
        assert_eq!(
            read("preferred_username", json!("Иван")).unwrap().name(&settings()).unwrap(),
            "al-b@x"
        );
        let other = read("email_verified", json!(false)).unwrap();
        assert!(other.name(&settings()).is_err() && other.groups(&settings()).is_empty());
        assert!(profile.and(read("sub", json!("8")).unwrap()).is_err());
    }
}
