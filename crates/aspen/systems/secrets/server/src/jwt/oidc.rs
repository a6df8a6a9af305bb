//! Logins of people: the code flow of OpenID Connect, with PKCE (RFC 7636).
//!
//! Invariant: the cluster stores nothing before a person has logged in. The `state` carries the attempt with a
//! MAC, and the nonce and the verifier are derived from it with the mount's key. So any node can finish a
//! login. The provider accepts each code once.

use data_encoding::{BASE64, BASE64URL_NOPAD};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::remote::Remote;
use super::{Bounds, Issuer, agent, items, read_answer, refused};
use crate::cipher::SecretKey;
use crate::failure::invalid;
use crate::limits::OIDC_LOGIN_MS;
use crate::random::hex_id;
use crate::{Arguments, Failure};

/// The cluster as a client of a provider.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct OidcClient {
    pub(crate) id: String,
    /// Empty for a public client.
    secret: String,
    /// New with each write of the settings, which so ends the attempts under the old settings.
    key: [u8; 32],
    provider: Provider,
}

/// What the provider said about itself when the settings were written.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Provider {
    authorization_endpoint: String,
    token_endpoint: String,
    userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

/// A login that has started.
#[derive(Serialize, Deserialize)]
pub(crate) struct Attempt {
    id: String,
    pub(crate) role: String,
    pub(crate) redirect_uri: String,
    ends_ms: u64,
}

impl OidcClient {
    /// Reads the settings, if they name a client. Call [`Self::discover`] next.
    pub(crate) fn read(arguments: Arguments<'_>) -> Result<Option<Self>, Failure> {
        let Some(id) = arguments.text("oidc_client_id")?.filter(|id| !id.is_empty()) else {
            return Ok(None);
        };
        if !arguments.is_set("oidc_discovery_url") {
            return Err(invalid("oidc_client_id needs oidc_discovery_url"));
        }
        let secret = arguments.text("oidc_client_secret")?.unwrap_or_default().to_owned();
        if secret.is_empty() {
            arguments.warn("without oidc_client_secret, only a public client works".to_owned());
        }
        let key = *SecretKey::random().as_bytes();
        Ok(Some(Self { id: id.to_owned(), secret, key, provider: Provider::default() }))
    }

    /// Asks the provider for its addresses, and blocks meanwhile.
    pub(crate) fn discover(&mut self, issuer: &Issuer) -> Result<(), String> {
        let found = issuer.discover(&agent(&issuer.oidc_discovery_ca_pem)?)?;
        let provider = Provider::deserialize(found).ok();
        self.provider = provider
            .filter(|provider| provider.authorization_endpoint.starts_with("https://"))
            .ok_or("the issuer names no HTTPS addresses for logins: remove oidc_client_id")?;
        Ok(())
    }

    fn derive(&self, parts: &[&str]) -> blake3::Hash {
        blake3::keyed_hash(&self.key, json!(parts).to_string().as_bytes())
    }

    fn nonce(&self, attempt: &Attempt) -> String {
        self.derive(&["nonce", &attempt.id]).to_string()
    }

    fn verifier(&self, attempt: &Attempt) -> String {
        self.derive(&["verifier", &attempt.id]).to_string()
    }

    /// The address at which a person logs in. Only a caller with the same `client_nonce` can finish the login.
    pub(crate) fn auth_url(
        &self,
        (role, bounds): (&str, &Bounds),
        redirect_uri: &str,
        client_nonce: &str,
        now_ms: u64,
    ) -> String {
        let attempt = Attempt {
            id: hex_id(),
            role: role.to_owned(),
            redirect_uri: redirect_uri.to_owned(),
            ends_ms: now_ms.saturating_add(OIDC_LOGIN_MS),
        };
        let text = BASE64URL_NOPAD.encode(json!(attempt).to_string().as_bytes());
        let state = format!("{text}.{}", self.derive(&["state", &text, client_nonce]));
        let challenge = digest(&SHA256, self.verifier(&attempt).as_bytes());
        let mut scopes = vec!["openid"];
        scopes.extend(bounds.oidc_scopes.iter().map(String::as_str).filter(|it| *it != "openid"));
        let query = form_urlencoded::Serializer::new(String::new())
            .append_pair("response_type", "code")
            .append_pair("client_id", &self.id)
            .append_pair("redirect_uri", redirect_uri)
            .append_pair("scope", &scopes.join(" "))
            .append_pair("state", &state)
            .append_pair("nonce", &self.nonce(&attempt))
            .append_pair("code_challenge", &BASE64URL_NOPAD.encode(challenge.as_ref()))
            .append_pair("code_challenge_method", "S256")
            .finish();
        let url = &self.provider.authorization_endpoint;
        format!("{url}{}{query}", if url.contains('?') { '&' } else { '?' })
    }

    /// The attempt in a `state` of this client.
    pub(crate) fn resume(
        &self,
        state: &str,
        client_nonce: &str,
        now_ms: u64,
    ) -> Result<Attempt, Failure> {
        let (text, mac) = state.split_once('.').unwrap_or_default();
        // Hashes are compared in constant time.
        let is_ours = blake3::Hash::from_hex(mac)
            .is_ok_and(|mac| mac == self.derive(&["state", text, client_nonce]));
        let json = BASE64URL_NOPAD.decode(text.as_bytes()).ok().filter(|_| is_ours);
        json.and_then(|json| serde_json::from_slice::<Attempt>(&json).ok())
            .filter(|attempt| now_ms < attempt.ends_ms)
            .ok_or_else(|| invalid("the state has expired, or is of another login: log in again"))
    }

    /// The verified claims of the person for whom the provider has issued a code.
    pub(crate) async fn claims(
        &self,
        (issuer, remote): (&Issuer, &Remote),
        attempt: Attempt,
        code: &str,
        now_ms: u64,
    ) -> Result<Value, Failure> {
        let nonce = self.nonce(&attempt);
        let client = self.clone();
        let ca_pem = issuer.oidc_discovery_ca_pem.clone();
        let code = code.to_owned();
        let (answer, info) =
            remote.ask("the provider", move || client.redeem(&ca_pem, &attempt, &code)).await?;
        let id_token = answer["id_token"].as_str().ok_or_else(|| {
            let why = answer["error"].as_str().unwrap_or("no ID token");
            invalid(format!("the provider rejects the login: {why:.64}"))
        })?;
        self.complete(issuer.verify(id_token, &remote.keys, now_ms).await?, info, &nonce)
    }

    /// The provider's answer to a code, and what else it tells about the person. Blocks meanwhile.
    fn redeem(
        &self,
        ca_pem: &str,
        attempt: &Attempt,
        code: &str,
    ) -> Result<(Value, Value), String> {
        let agent = agent(ca_pem)?;
        let url = &self.provider.token_endpoint;
        let verifier = self.verifier(attempt);
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", attempt.redirect_uri.as_str()),
            ("code_verifier", verifier.as_str()),
        ];
        let mut request = agent.post(url).header("accept", "application/json");
        let methods = self.provider.token_endpoint_auth_methods_supported.as_ref();
        if self.secret.is_empty() {
            form.push(("client_id", &self.id));
        } else if methods.is_none_or(|all| all.iter().any(|it| it == "client_secret_basic")) {
            let encode =
                |text: &str| String::from_iter(form_urlencoded::byte_serialize(text.as_bytes()));
            let both = format!("{}:{}", encode(&self.id), encode(&self.secret));
            request = request
                .header("authorization", format!("Basic {}", BASE64.encode(both.as_bytes())));
        } else {
            form.extend([("client_id", self.id.as_str()), ("client_secret", self.secret.as_str())]);
        }
        let answer = match read_answer(url, request.send_form(form))? {
            (200 | 400 | 401 | 403, answer) => answer,
            (status, _) => return Err(format!("{url:?} answers with status {status}")),
        };
        // Some providers refuse this request. A missing claim never gives more rights.
        let info = self.provider.userinfo_endpoint.as_ref().and_then(|url| {
            let bearer = format!("Bearer {}", answer["access_token"].as_str()?);
            let (status, info) =
                read_answer(url, agent.get(url).header("authorization", bearer).call()).ok()?;
            (status == 200).then_some(info)
        });
        Ok((answer, info.unwrap_or_default()))
    }

    /// Checks that an ID token is for this login, and adds the claims that only `info` has.
    fn complete(&self, mut claims: Value, info: Value, nonce: &str) -> Result<Value, Failure> {
        let is_for_us = items(&claims["aud"]).iter().any(|it| *it == self.id)
            && claims.get("azp").is_none_or(|party| *party == self.id);
        if !is_for_us || claims["nonce"] != nonce {
            return Err(refused("it is for another client or login (aud, azp, nonce)"));
        }
        if claims["sub"].is_string()
            && info["sub"] == claims["sub"]
            && let (Value::Object(all), Value::Object(more)) = (&mut claims, info)
        {
            for (name, value) in more {
                all.entry(name).or_insert(value);
            }
        }
        Ok(claims)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_holds_for_one_mount_one_caller_and_a_short_time() {
        let client = OidcClient::default();
        let url = client.auth_url(("web", &Bounds::default()), "back", "mine", 0);
        let (_, state) = form_urlencoded::parse(url.as_bytes()).find(|it| it.0 == "state").unwrap();
        let attempt = client.resume(&state, "mine", OIDC_LOGIN_MS - 1).unwrap();
        assert!(!url.contains(&client.verifier(&attempt)));
        assert!(client.resume(&state, "mine", OIDC_LOGIN_MS).is_err());
        assert!(client.resume(&state, "", 0).is_err());
        let forged = json!(Attempt { role: "admin".to_owned(), ..attempt }).to_string();
        let forged = BASE64URL_NOPAD.encode(forged.as_bytes()) + &state[state.find('.').unwrap()..];
        assert!(client.resume(&forged, "mine", 0).is_err());
        assert!(OidcClient { key: [1; 32], ..client }.resume(&state, "mine", 0).is_err());
    }

    #[test]
    fn claims_must_be_for_this_login_and_this_person() {
        let client = OidcClient { id: "us".to_owned(), ..OidcClient::default() };
        let good = json!({ "aud": ["us"], "nonce": "n", "sub": "ann", "team": "a" });
        for info in [json!({ "sub": "bob", "admin": true }), json!({ "sub": "ann", "team": "b" })] {
            assert_eq!(client.complete(good.clone(), info, "n").unwrap(), good);
        }
        for name in ["aud", "azp", "nonce"] {
            let mut claims = good.clone();
            claims[name] = json!("other");
            assert!(client.complete(claims, Value::Null, "n").is_err(), "{name}");
        }
    }
}
