//! HTTP APIs and pages of systems, which share one port.
//!
//! Invariants: a request reaches a handler only if its caller may use the page ([`Access`]); web pages of other
//! sites reach none, unless they show a valid token ([`Web::token_in_url`]).

use core::panic::Location;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use aspen_api::cluster::GetLeader;
use aspen_api::service::{Origin, Services};
use aspen_api::{ApiError, ErrorCode};
use aspen_part::TokenCheck;
use axum::extract::{DefaultBodyLimit, FromRequestParts, Request};
use axum::http::HeaderValue;
use axum::http::header::{AUTHORIZATION, HOST, ORIGIN};
use axum::http::request::Parts;
use axum::http::uri::{Authority, Scheme};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use net_listener::{Acceptor, Client, Listener, Stop, serve_http};
use thiserror::Error;

use crate::credentials::{Credentials, CredentialsError};
use crate::limits::MAX_WEB_BODY_BYTES;
use crate::refusal::Refusal;

/// An HTTP API or page of one system, under a path of the node's HTTP port.
///
/// ```ignore
/// async fn read(State(services): State<Services>, caller: Credentials) -> Result<String, Refusal> {
///     let answer = services.call(caller.token(), request).await?;
///     ..
/// }
/// Web::new("/notes", Router::new().route("/", get(read)))
/// ```
///
/// Extractors such as `Bytes` and `Json` take bodies of up to 1 MiB. Add the layer `DefaultBodyLimit::max` to
/// the routes to allow more.
pub struct Web {
    path: &'static str,
    routes: Router<Services>,
    access: Access,
    /// Checks tokens in the URL, if the page takes them.
    url_tokens: Option<TokenCheck>,
    /// Whether pages of other sites reach the handler.
    is_open_to_sites: bool,
    /// Where the program makes the value, for errors.
    made_at: &'static Location<'static>,
}

/// Who may use a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Callers that the node lets use its services. On a port beyond loopback, and wherever the node requires
    /// tokens, they need one.
    Callers,
    /// All programs of this machine. Programs of other machines need a token.
    Machine,
    /// Everyone.
    Everyone,
}

/// The address under which a caller has reached the node, such as `https://a.example:7080`. Handlers take it as
/// an argument, for links that they show to that caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnAddress(pub String);

impl<S: Sync> FromRequestParts<S> for OwnAddress {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let is_encrypted = parts.extensions.get() == Some(&Scheme::HTTPS)
            || parts.headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
        let host =
            parts.headers.get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
        let host = host.as_ref().map_or("localhost", Authority::as_str);
        Ok(Self(format!("{}://{host}", if is_encrypted { "https" } else { "http" })))
    }
}

/// The `Origin` of a request from a web page. It is among the extensions of requests for a page that is
/// [open to all sites](Web::open_to_sites).
#[derive(Clone, Debug)]
pub struct PageOrigin(pub HeaderValue);

/// The services as callers of the HTTP port have them.
#[derive(Clone)]
pub struct WebServices {
    /// For pages with [`Access::Callers`].
    pub callers: Services,
    /// For other pages: callers on this machine need no token.
    pub machine: Services,
    /// Tells authenticated clients from unauthenticated ones. `None` if callers need no token.
    pub check_token: Option<TokenCheck>,
}

/// Why pages cannot be on one port: a defect of the program.
#[derive(Debug, Error)]
pub enum WebError {
    /// Two pages have one path.
    #[error("two HTTP pages have the path {path}: those of {first} and {second}")]
    Taken {
        /// The path.
        path: &'static str,
        /// Where the program makes the first page.
        first: &'static Location<'static>,
        /// Where the program makes the second page.
        second: &'static Location<'static>,
    },
    /// A path is not like `/notes` or `/notes/v1`.
    #[error("{path:?} is not a path of HTTP pages, such as /notes/v1; it is that of {page}")]
    Path {
        /// The path.
        path: &'static str,
        /// Where the program makes the page.
        page: &'static Location<'static>,
    },
}

impl Web {
    /// Routes below a path, such as `/notes`. The page at `/` gets all requests that no other page takes.
    #[track_caller]
    pub fn new(path: &'static str, routes: Router<Services>) -> Self {
        Self {
            path,
            routes,
            access: Access::Callers,
            url_tokens: None,
            is_open_to_sites: false,
            made_at: Location::caller(),
        }
    }

    /// Lets others use the page too.
    #[must_use]
    pub fn open_to(self, access: Access) -> Self {
        Self { access, ..self }
    }

    /// Also takes the caller's token from `?token=`, since a browser cannot set headers of a WebSocket. With a
    /// valid token there, pages of other sites may call too: no browser adds it by itself.
    #[must_use]
    pub fn token_in_url(self, check: TokenCheck) -> Self {
        Self { url_tokens: Some(check), ..self }
    }

    /// Lets pages of all sites call, for a protocol that shows its token later. The handler gets a
    /// [`PageOrigin`], and must ask such a caller for a token even where others need none.
    #[must_use]
    pub fn open_to_sites(self) -> Self {
        Self { access: Access::Everyone, is_open_to_sites: true, ..self }
    }

    /// The routes with all that stands before their handlers.
    fn served(self, services: &WebServices) -> Router {
        let services = match self.access {
            Access::Callers => services.callers.clone(),
            Access::Machine | Access::Everyone => services.machine.clone(),
        };
        let routes = self.routes.with_state(services.clone());
        match self.access {
            Access::Everyone => routes,
            Access::Callers | Access::Machine => routes.layer(from_fn(move |request, next| {
                let services = services.clone();
                let check = self.url_tokens.clone();
                async move { admit(&services, check, request, next).await }
            })),
        }
    }
}

/// Answers a request if the token of its caller is valid, or the caller needs none.
/// Only a page with `url_tokens` serves the users of applications.
async fn admit(
    services: &Services,
    url_tokens: Option<TokenCheck>,
    request: Request,
    next: Next,
) -> Response {
    let admitted = match Credentials::of(request.headers()) {
        Ok(caller) => match url_tokens.zip(caller.token().cloned()) {
            Some((check, token)) => {
                check(Origin::Listener(HttpListener::NAME), token).await.map(drop)
            }
            // Every other valid token allows this request, and the node answers it from memory.
            None => services.call(caller.token(), GetLeader {}).await.map(drop),
        },
        Err(error) => Err(error.into()),
    };
    match admitted {
        Ok(()) => next.run(request).await,
        Err(error) => Refusal(error).into_response(),
    }
}

/// Tells the listener that a client is authenticated, whichever page it asks for. The page still checks its
/// rights.
async fn recognize(check_token: Option<TokenCheck>, request: Request, next: Next) -> Response {
    let Some(client) = request.extensions().get::<Client>().cloned() else {
        return next.run(request).await;
    };
    if !client.is_known() {
        let shown = Credentials::or_password(request.headers()).ok();
        let is_valid = match (check_token, shown.as_ref().and_then(Credentials::token)) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(check), Some(token)) => {
                check(Origin::Listener(HttpListener::NAME), token.clone()).await.is_ok()
            }
        };
        if is_valid {
            client.prove();
        }
    }
    match client.admit_body(request.headers()) {
        Ok(_permit) => next.run(request).await,
        Err(full) => {
            Refusal(ApiError::new(ErrorCode::AtCapacity, full.to_string())).into_response()
        }
    }
}

/// The paths of the pages that take tokens in their URLs.
type UrlTokens = Arc<[(&'static str, TokenCheck)]>;

/// Moves a token from the URL into the usual header. It is checked even if callers need none, because it lifts
/// the guard against other sites.
async fn take_url_token(
    pages: UrlTokens,
    mut request: Request,
    next: Next,
) -> Result<Response, Refusal> {
    let uri = request.uri().clone();
    let Some((_, check)) = pages.iter().find(|(path, _)| *path == uri.path()) else {
        return Ok(next.run(request).await);
    };
    let pairs = uri.query().unwrap_or_default().split('&');
    for token in pairs.filter_map(|pair| pair.strip_prefix("token=")) {
        let header = format!("Bearer {token}").parse().map_err(|_| CredentialsError::Scheme)?;
        request.headers_mut().append(AUTHORIZATION, header);
        let shown = Credentials::of(request.headers())?.token().cloned();
        check(Origin::Listener(HttpListener::NAME), shown.ok_or(CredentialsError::Scheme)?).await?;
        request.headers_mut().remove(ORIGIN);
    }
    Ok(next.run(request).await)
}

/// Moves the `Origin` of a request for one of `paths` past the guard against other sites.
fn take_origin(paths: &[&str], mut request: Request) -> Request {
    if paths.contains(&request.uri().path())
        && let Some(origin) = request.headers_mut().remove(ORIGIN)
    {
        request.extensions_mut().insert(PageOrigin(origin));
    }
    request
}

/// The HTTP port of a node, with the pages of all systems.
pub struct HttpListener {
    routes: Router,
    url_tokens: UrlTokens,
    open_to_sites: Arc<[&'static str]>,
}

impl HttpListener {
    /// A listener with these pages.
    pub fn new(pages: Vec<Web>, services: &WebServices) -> Result<Self, WebError> {
        let mut all = Router::new();
        let mut known: Vec<(&str, &Location<'_>)> = Vec::new();
        let url_tokens =
            pages.iter().filter_map(|page| Some((page.path, page.url_tokens.clone()?))).collect();
        let open_to_sites =
            pages.iter().filter(|page| page.is_open_to_sites).map(|page| page.path).collect();
        for page in pages {
            let path = page.path;
            let second = page.made_at;
            if !is_path(path) {
                return Err(WebError::Path { path, page: second });
            }
            if let Some((_, first)) = known.iter().find(|(known, _)| *known == path) {
                return Err(WebError::Taken { path, first, second });
            }
            known.push((path, second));
            let routes = page.served(services);
            all = match path {
                "/" => all.fallback_service(routes),
                _ => all.nest(path, routes),
            };
        }
        let check_token = services.check_token.clone();
        let recognize = from_fn(move |request, next| recognize(check_token.clone(), request, next));
        let routes = all.layer(DefaultBodyLimit::max(MAX_WEB_BODY_BYTES)).layer(recognize);
        Ok(Self { routes, url_tokens, open_to_sites })
    }
}

/// Whether the router takes a path as it stands.
fn is_path(path: &str) -> bool {
    let is_name = |name: &str| {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
        !name.is_empty() && name.chars().all(is_plain)
    };
    path == "/" || path.strip_prefix('/').is_some_and(|names| names.split('/').all(is_name))
}

impl Listener for HttpListener {
    const NAME: &'static str = "http";

    async fn serve(self, listener: Acceptor, stop: Stop) -> io::Result<()> {
        let scheme = if listener.is_encrypted() { Scheme::HTTPS } else { Scheme::HTTP };
        let routes = listener.hosts().clone().guard(self.routes).layer(Extension(scheme));
        let pages = self.url_tokens;
        let open_to_sites = self.open_to_sites;
        let url_tokens = from_fn(move |request, next| {
            take_url_token(pages.clone(), take_origin(&open_to_sites, request), next)
        });
        serve_http(listener, routes.layer(url_tokens), stop).await;
        Ok(())
    }
}
