//! Middleware around each handler of the web console: authenticates the user, and adds the layout and the
//! security headers.

use std::sync::Arc;

use aspen_api::service::Services;
use aspen_api::{ApiError, ErrorCode};
use aspen_listener::{Access, Credentials, Web};
use aspen_part::Site;
use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use net_listener::Client;
use percent_encoding::percent_decode_str;

use crate::audit::{Recorder, SharedAction, error_of};
use crate::limits::SESSION_LIFE;
use crate::page::NOTE;
use crate::session::Pass;
use crate::visit::Admission;
use crate::{Page, Person, Stop, assets, frame, live};

/// Pages for people who have logged in, below a path such as `/keys`.
#[track_caller]
pub fn pages(site: &Site, path: &'static str, routes: Router<Services>) -> Web {
    Guard { site: Arc::new(site.clone()), path, is_open: false }.before(routes)
}

/// Pages whose handlers decide what an [anonymous user](Person::Anonymous) gets.
#[track_caller]
pub fn open_pages(site: &Site, path: &'static str, routes: Router<Services>) -> Web {
    Guard { site: Arc::new(site.clone()), path, is_open: true }.before(routes)
}

/// With this prefix, no other host of the domain can set the cookie (RFC 6265bis, 4.1.3).
fn cookie_name(site: &Site) -> &'static str {
    if site.ports.has_tls { "__Host-aspen-session" } else { "aspen-session" }
}

impl Pass {
    /// The header `Set-Cookie` for the secret of a session. An empty secret removes the cookie.
    pub fn cookie(site: &Site, secret: &str) -> String {
        let seconds = if secret.is_empty() { 0 } else { SESSION_LIFE.as_secs() };
        let secure = if site.ports.has_tls { "; Secure" } else { "" };
        format!(
            "{}={secret}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}",
            cookie_name(site)
        )
    }
}

/// The value of a cookie of a request.
pub fn cookie(headers: &HeaderMap, name: &str) -> Option<String> {
    let pairs = headers
        .get_all(header::COOKIE)
        .iter()
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut pairs = pairs.filter_map(|pair| str::from_utf8(pair).ok());
    pairs.find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
}

#[derive(Clone)]
pub(crate) struct Guard {
    pub(crate) site: Arc<Site>,
    path: &'static str,
    is_open: bool,
}

impl Guard {
    #[track_caller]
    fn before(self, routes: Router<Services>) -> Web {
        let path = self.path;
        let layer = from_fn(move |request, next| Box::pin(self.clone().answer(request, next)));
        Web::new(path, routes.layer(layer)).open_to(Access::Everyone)
    }

    /// The path and the query as the browser has sent them. The router has removed the path's start.
    fn address(&self, request: &Request) -> String {
        let path = format!("{}{}", self.path, request.uri().path());
        let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
        format!("/{}{query}", path.trim_matches('/'))
    }

    /// The person, and the secret of the session if a cookie has named the person.
    async fn identify(
        &self,
        method: &Method,
        headers: &HeaderMap,
    ) -> Result<(Person, Option<String>), ApiError> {
        // Browsers add a password by themselves, also to a form of another site.
        let shown = if method.is_safe() {
            Credentials::or_password(headers)
        } else {
            Credentials::of(headers)
        };
        if let Some(token) = shown?.token() {
            return Ok((Person::of(&self.site, Some(token.clone())).await?, None));
        }
        let Some(secret) = cookie(headers, cookie_name(&self.site)) else {
            return Ok((Person::Anonymous, None));
        };
        // The listener has rejected all other origins.
        if !method.is_safe() && !headers.contains_key(header::ORIGIN) {
            return Err(ApiError::new(
                ErrorCode::Forbidden,
                "a form must come from a page of the console",
            ));
        }
        match Pass::Session.redeem(&self.site, &secret).await {
            // An old cookie must not prevent a new login.
            Err(_) if self.is_open => Ok((Person::Anonymous, None)),
            person => Ok((person?, Some(secret))),
        }
    }

    /// Runs the handler for the caller.
    pub(crate) async fn run(&self, mut request: Request, next: Next) -> (Person, Response) {
        let (person, session) = match self.identify(request.method(), request.headers()).await {
            Ok(found) => found,
            Err(error) => return (Person::Anonymous, Stop::from(error).into_response()),
        };
        // The listener knows no cookies, so it has taken a new connection for that of an unauthenticated
        // client.
        let client =
            request.extensions().get::<Client>().filter(|it| session.is_some() && !it.is_known());
        let permit = client
            .inspect(|client| client.prove())
            .map(|client| client.admit_body(request.headers()));
        let permit = permit
            .transpose()
            .map_err(|full| ApiError::new(ErrorCode::AtCapacity, full.to_string()));
        let action: SharedAction = request.extensions().get().cloned().unwrap_or_default();
        net_types::lock(&action).person = Some(person.clone());
        let admission = Admission {
            action,
            site: self.site.clone(),
            person: person.clone(),
            session,
            address: self.address(&request),
        };
        request.extensions_mut().insert(admission);
        match if self.is_open { permit } else { person.require_login().and(permit) } {
            Ok(_permit) => (person, next.run(request).await),
            Err(error) => (person, Stop::from(error).into_response()),
        }
    }

    async fn has_sso(&self) -> bool {
        let request =
            aspen_identity::sso::GetSso { consistency: aspen_api::kv::Consistency::Stale };
        self.site.others.ask(&request).await.is_ok_and(|status| status.settings.is_some())
    }

    async fn answer(self, mut request: Request, next: Next) -> Response {
        let is_get = request.method() == Method::GET;
        if is_get
            && request.headers().get(header::ACCEPT).is_some_and(|it| it == "text/event-stream")
        {
            return protect(live::follow(self, request.into_parts().0, next).await);
        }
        let address = self.address(&request);
        let note = cookie(request.headers(), NOTE)
            .map(|note| percent_decode_str(&note).decode_utf8_lossy().into_owned());
        let recorder = Recorder::attach(&self.site, &address, &mut request);
        let (person, mut response) = self.run(request, next).await;
        recorder.finish(response.status(), error_of(&response)).await;
        let back = if is_get { &address } else { "/" };
        let has_sso = response.status() == 401 && self.has_sso().await;
        let error = response.extensions().get().map(|error| Page::of_error(error, back, has_sso));
        if let Some(page) = error.or_else(|| response.extensions_mut().remove()) {
            let cluster = frame::cluster_name(&self.site, &person).await;
            *response.body_mut() =
                frame::document(&page, &person, &cluster, &address, note.as_deref()).0.into();
            let headers = response.headers_mut();
            headers.remove(header::CONTENT_LENGTH);
            headers
                .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
            headers.insert(header::CONTENT_SECURITY_POLICY, assets::POLICY.clone());
            let shown = note.and_then(|_| format!("{NOTE}=; Path=/; Max-Age=0").parse().ok());
            shown.map(|removal| headers.append(header::SET_COOKIE, removal));
        }
        protect(response)
    }
}

/// Adds the headers that every answer has, unless it has its own.
fn protect(mut response: Response) -> Response {
    for (name, value) in [
        (
            header::CONTENT_SECURITY_POLICY,
            "default-src 'none'; frame-ancestors 'none'; sandbox allow-downloads",
        ),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
        (header::CACHE_CONTROL, "no-store"),
        // Without this, other sites could embed images of repositories.
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    ] {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}
