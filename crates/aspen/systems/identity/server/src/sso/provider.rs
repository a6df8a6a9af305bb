//! Talks to the identity provider, with the crate `oauth2`. Each function that asks the provider blocks.
//!
//! Invariants: each endpoint has TLS, or all are on loopback; no redirect is followed; `UNAUTHORIZED` means
//! that the provider has refused the person, and never that it has failed.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::{pending, ready};
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode, SecretText, invalid, record};
use aspen_identity::limits::MAX_URL_BYTES;
use aspen_identity::sso::{Challenge, Proof, SsoSettings};
use futures_util::FutureExt;
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse,
    BasicTokenType,
};
use oauth2::{
    AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken,
    DeviceAuthorizationUrl, EndpointNotSet, EndpointSet, ErrorResponse, ExtraTokenFields,
    HttpRequest, HttpResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RefreshToken,
    RequestTokenError, Scope, StandardDeviceAuthorizationResponse, StandardRevocableToken,
    StandardTokenResponse, TokenResponse, TokenUrl,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use ureq::Agent;
use url::Url;

use super::profile::{Profile, texts};
use crate::limits::{MAX_PROVIDER_BYTES, PROVIDER_TIME};

#[derive(Debug, Deserialize, Serialize)]
pub(super) struct IdToken {
    id_token: Option<String>,
}

impl ExtraTokenFields for IdToken {}

type Tokens = StandardTokenResponse<IdToken, BasicTokenType>;
type Client<Urls = EndpointSet> = oauth2::Client<
    BasicErrorResponse,
    Tokens,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    Urls,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    Urls,
>;

record! {
    /// The settings, and what the provider's discovery document has said when they were set.
    pub struct Provider {
        /// With the issuer as the provider spells it.
        pub settings: SsoSettings,
        /// Absent for a public client.
        pub secret: Option<SecretText>,
        /// Whether the secret goes into a header, and not into the form.
        pub has_basic_auth: bool,
        /// The scopes to ask for, separated by spaces.
        pub scopes: String [2_048],
        /// The authorization endpoint.
        pub authorization_url: String [MAX_URL_BYTES],
        /// The token endpoint.
        pub token_url: String [MAX_URL_BYTES],
        /// The endpoint of the device flow.
        pub device_url: Option<String> [MAX_URL_BYTES],
        /// The UserInfo endpoint.
        pub userinfo_url: Option<String> [MAX_URL_BYTES],
    }
}

/// What the provider says to a [`Proof`].
pub(super) enum Answer {
    Pending {
        slower_ms: u64,
    },
    /// With the refresh token.
    Person(Profile, Option<SecretText>),
}

/// The code is not one that has clients try other members, since they all ask the same provider.
fn failed(why: impl std::fmt::Display) -> ApiError {
    ApiError::new(
        ErrorCode::InternalError,
        format!("cannot use the identity provider: {:.500}", why.to_string()),
    )
}

fn explain<T: ErrorResponse>(error: RequestTokenError<ureq::Error, T>) -> ApiError {
    match error {
        RequestTokenError::ServerResponse(answer) => {
            let answer = answer.to_string();
            if ["invalid_grant", "access_denied", "expired_token"]
                .iter()
                .any(|code| answer.starts_with(code))
            {
                ApiError::new(
                    ErrorCode::Unauthorized,
                    format!("the identity provider refuses: {answer:.500}"),
                )
            } else {
                failed(answer)
            }
        }
        RequestTokenError::Request(error) => failed(error),
        other => failed(other),
    }
}

fn is_loopback(url: &Url) -> bool {
    url.scheme() == "http" && matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"))
}

fn agent(settings: &SsoSettings) -> Result<Agent, ApiError> {
    let blocks = pem::parse_many(&settings.ca_pem).unwrap_or_default();
    if blocks.is_empty() != settings.ca_pem.is_empty()
        || blocks.iter().any(|it| it.tag() != "CERTIFICATE")
    {
        return Err(invalid("--ca-file must have only certificates, in PEM"));
    }
    let roots =
        (!blocks.is_empty()).then(|| blocks.into_iter().map(pem::Pem::into_contents).collect());
    let config = Agent::config_builder()
        .tls_config(net_objects::client_tls(roots))
        .http_status_as_error(false);
    Ok(config.max_redirects(0).timeout_global(Some(PROVIDER_TIME)).build().into())
}

fn send(agent: &Agent, request: HttpRequest) -> Result<HttpResponse, ureq::Error> {
    let (head, mut body) = agent.run(request)?.into_parts();
    Ok(HttpResponse::from_parts(head, body.with_config().limit(MAX_PROVIDER_BYTES).read_to_vec()?))
}

fn get(agent: &Agent, url: &str, access_token: Option<&str>) -> Result<Value, ApiError> {
    let mut request = agent.get(url).config().http_status_as_error(true).build();
    if let Some(token) = access_token {
        request = request.header("authorization", format!("Bearer {token}"));
    }
    let body = request
        .call()
        .and_then(|mut it| it.body_mut().with_config().limit(MAX_PROVIDER_BYTES).read_to_vec());
    let body = body.map_err(|error| failed(format!("{url}: {error}")))?;
    serde_json::from_slice(&body).map_err(|_| failed(format!("{url} has no JSON")))
}

/// Binds the ID token to the client that has begun the login, also if the provider ignores PKCE.
fn nonce(verifier: &str) -> String {
    blake3::hash(verifier.as_bytes()).to_string()
}

pub(super) fn refresh_token(tokens: &Tokens) -> Option<SecretText> {
    tokens.refresh_token().map(|token| SecretText::new(token.secret().clone()))
}

impl Provider {
    /// Reads the provider's discovery document (OpenID Connect Discovery, 4).
    pub(super) fn discover(mut settings: SsoSettings) -> Result<Self, ApiError> {
        let issuer = Url::parse(&settings.issuer)
            .ok()
            .filter(|url| url.scheme() == "https" || is_loopback(url));
        let issuer =
            issuer.ok_or_else(|| invalid("write the issuer like https://id.example.com"))?;
        let base = settings
            .issuer
            .trim_end_matches("/.well-known/openid-configuration")
            .trim_end_matches('/');
        let found =
            get(&agent(&settings)?, &format!("{base}/.well-known/openid-configuration"), None)?;
        let named = found["issuer"].as_str().filter(|it| it.trim_end_matches('/') == base);
        let named = named.ok_or_else(|| {
            failed(format!("it calls itself {}. Pass that as --issuer", found["issuer"]))
        })?;
        settings.issuer = named.to_owned();
        let is_safe =
            |url: Url| url.scheme() == "https" || is_loopback(&url) && is_loopback(&issuer);
        let optional = |name: &str| match found[name].as_str() {
            Some(url) if !Url::parse(url).is_ok_and(is_safe) => {
                Err(failed(format!("its {name} has no TLS")))
            }
            url => Ok(url.map(str::to_owned)),
        };
        let required =
            |name: &str| optional(name)?.ok_or_else(|| failed(format!("it has no {name}")));
        let offered = texts(&found["scopes_supported"]);
        let mut scopes: Vec<_> = settings.scopes.split_whitespace().collect();
        if scopes.is_empty() {
            scopes = vec!["profile", "email", "offline_access", "groups"];
            scopes.retain(|it| offered.contains(it) || offered.is_empty() && *it != "groups");
        }
        scopes.retain(|it| *it != "openid");
        scopes.insert(0, "openid");
        let methods = texts(&found["token_endpoint_auth_methods_supported"]);
        Ok(Self {
            secret: None,
            has_basic_auth: methods.is_empty() || methods.contains(&"client_secret_basic"),
            scopes: scopes.join(" "),
            authorization_url: required("authorization_endpoint")?,
            token_url: required("token_endpoint")?,
            device_url: optional("device_authorization_endpoint")?,
            userinfo_url: optional("userinfo_endpoint")?,
            settings,
        })
    }

    /// Names the provider and the cluster's client there.
    pub(super) fn id(&self) -> String {
        blake3::hash(format!("{} {}", self.settings.issuer, self.settings.client_id).as_bytes())
            .to_string()
    }

    fn client(&self) -> Result<Client, ApiError> {
        let client = Client::<EndpointNotSet>::new(ClientId::new(self.settings.client_id.clone()))
            .set_auth_uri(AuthUrl::new(self.authorization_url.clone()).map_err(failed)?)
            .set_token_uri(TokenUrl::new(self.token_url.clone()).map_err(failed)?)
            .set_auth_type(if self.has_basic_auth {
                AuthType::BasicAuth
            } else {
                AuthType::RequestBody
            });
        Ok(match &self.secret {
            Some(secret) => client.set_client_secret(ClientSecret::new(secret.expose().to_owned())),
            None => client,
        })
    }

    fn redirecting_client(&self, uri: String) -> Result<Client, ApiError> {
        let uri = RedirectUrl::new(uri).map_err(|_| invalid("the redirect URI is no URL"))?;
        Ok(self.client()?.set_redirect_uri(uri))
    }

    pub(super) fn code_challenge(&self, redirect_uri: String) -> Result<Challenge, ApiError> {
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let mut parameters = BTreeMap::new();
        // OpenID Connect Core, 11: without it, a provider may give no refresh token. With it, Entra would ask
        // for an administrator's approval at each login.
        if self.scopes.contains("offline_access")
            && !self.authorization_url.starts_with("https://login.microsoftonline.")
        {
            parameters.insert("prompt".to_owned(), "consent".to_owned());
        }
        parameters
            .extend(url::form_urlencoded::parse(self.settings.parameters.as_bytes()).into_owned());
        parameters.insert("nonce".to_owned(), nonce(verifier.secret()));
        let client = self.redirecting_client(redirect_uri)?;
        let request = client.authorize_url(CsrfToken::new_random).set_pkce_challenge(challenge);
        let (mut url, state) = request.add_scope(Scope::new(self.scopes.clone())).url();
        url.query_pairs_mut()
            .extend_pairs(parameters.iter().filter(|(_, value)| !value.is_empty()));
        Ok(Challenge::Code {
            url: url.into(),
            state: state.into_secret(),
            verifier: SecretText::new(verifier.into_secret()),
        })
    }

    pub(super) fn device_challenge(&self) -> Result<Challenge, ApiError> {
        let url = self.device_url.clone().ok_or_else(|| failed("it has no device flow"))?;
        let client = self
            .client()?
            .set_device_authorization_url(DeviceAuthorizationUrl::new(url).map_err(failed)?);
        let agent = agent(&self.settings)?;
        let mut request = client.exchange_device_code().add_scope(Scope::new(self.scopes.clone()));
        // Some providers look for the id only in the form.
        if self.has_basic_auth && self.secret.is_some() {
            request = request.add_extra_param("client_id", &self.settings.client_id);
        }
        let answer: StandardDeviceAuthorizationResponse =
            request.request(&|it| send(&agent, it)).map_err(explain)?;
        let complete = answer.verification_uri_complete().map(|url| url.secret().clone());
        Ok(Challenge::Device {
            url: complete.unwrap_or_else(|| answer.verification_uri().to_string()),
            user_code: answer.user_code().secret().clone(),
            device_code: SecretText::new(answer.device_code().secret().clone()),
            interval_ms: answer.interval().as_secs().clamp(1, 60) * 1_000,
        })
    }

    pub(super) fn redeem(&self, proof: Proof, now_ms: u64) -> Result<Answer, ApiError> {
        let agent = agent(&self.settings)?;
        let (tokens, nonce) = match proof {
            Proof::Code { code, verifier, redirect_uri } => {
                let tokens = self
                    .redirecting_client(redirect_uri)?
                    .exchange_code(AuthorizationCode::new(code.expose().to_owned()))
                    .set_pkce_verifier(PkceCodeVerifier::new(verifier.expose().to_owned()))
                    .request(&|it| send(&agent, it));
                (tokens.map_err(explain)?, Some(nonce(verifier.expose())))
            }
            Proof::Device { device_code } => match self.poll_device(&agent, &device_code)? {
                Ok(tokens) => (tokens, None),
                Err(pause) => return Ok(Answer::Pending { slower_ms: pause.as_millis() as u64 }),
            },
        };
        if tokens.extra_fields().id_token.is_none() {
            return Err(failed("it has sent no ID token"));
        }
        Ok(Answer::Person(self.profile(&tokens, nonce.as_deref(), now_ms)?, refresh_token(&tokens)))
    }

    /// Asks once, since the client does the waiting. Without tokens, returns how much longer it must pause.
    fn poll_device(
        &self,
        agent: &Agent,
        code: &SecretText,
    ) -> Result<Result<Tokens, Duration>, ApiError> {
        let begun = json!({
            "device_code": code.expose(), "user_code": "", "verification_uri": self.token_url,
            "expires_in": 60, "interval": 0,
        });
        let begun: StandardDeviceAuthorizationResponse =
            serde_json::from_value(begun).map_err(failed)?;
        let pause = Cell::new(Duration::ZERO);
        // The library's loop stops for good at its first pause.
        let sleep = |time| {
            pause.set(time);
            pending::<()>()
        };
        let http = |request| ready(send(agent, request));
        let client = self.client()?;
        let polled = client
            .exchange_device_access_token(&begun)
            .request_async(&http, sleep, None)
            .now_or_never();
        Ok(polled.transpose().map_err(explain)?.ok_or(pause.get()))
    }

    /// `None` if the provider does not know the token. Dex says that when a later login has replaced it.
    pub(super) fn refresh(&self, token: &SecretText) -> Result<Option<Tokens>, ApiError> {
        let agent = agent(&self.settings)?;
        let token = RefreshToken::new(token.expose().to_owned());
        let is_rejected = Cell::new(false);
        let http = |request| {
            send(&agent, request).inspect(|answer| is_rejected.set(answer.status() == 400))
        };
        match self.client()?.exchange_refresh_token(&token).request(&http) {
            // Glewlwyd gives no reason.
            Err(RequestTokenError::Other(_)) if is_rejected.get() => Ok(None),
            Err(RequestTokenError::ServerResponse(it))
                if it.error().as_ref() == "invalid_request" =>
            {
                Ok(None)
            }
            answer => answer.map(Some).map_err(explain),
        }
    }

    /// The claims of the ID token. Many providers tell the name or the groups only at their UserInfo endpoint.
    pub(super) fn profile(
        &self,
        tokens: &Tokens,
        nonce: Option<&str>,
        now_ms: u64,
    ) -> Result<Profile, ApiError> {
        let settings = &self.settings;
        let id_token = tokens.extra_fields().id_token.as_ref();
        let known =
            id_token.map(|it| Profile::of_id_token(it, nonce, settings, now_ms)).transpose()?;
        let is_complete = known.as_ref().is_some_and(|it| it.is_complete(settings));
        let Some(url) = self.userinfo_url.as_ref().filter(|_| !is_complete) else {
            return known.ok_or_else(|| failed("it has sent no ID token"));
        };
        let more = Profile::new(
            get(&agent(settings)?, url, Some(tokens.access_token().secret()))?,
            settings,
        )?;
        match known {
            Some(known) => known.and(more),
            None => Ok(more),
        }
    }
}
