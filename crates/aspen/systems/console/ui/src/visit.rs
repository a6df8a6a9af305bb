//! [`Visit`]: the user behind a page request to the web console. A `Visit` sends API requests with that user's
//! token.

use std::sync::Arc;

use aspen_api::service::{BoxFuture, Origin, Services};
use aspen_api::{ApiError, ErrorCode, Needs, Request};
use aspen_auth::Verified;
use aspen_listener::HttpListener;
use aspen_part::{Site, TokenPolicy};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use bytes::Bytes;
use net_listener::Listener;
use net_types::lock;

use crate::audit::SharedAction;
use crate::{Fields, Stop};

const HTTP_ORIGIN: Origin = Origin::Listener(HttpListener::NAME);

/// The caller of a page.
#[derive(Clone)]
pub enum Person {
    /// Has not logged in. Only [`open_pages`](crate::open_pages) get such a caller.
    Anonymous,
    /// Has logged in with the ticket of a cluster that needs no tokens, and may do everything.
    Trusted,
    /// Has a valid token.
    Holder(Bytes, Arc<Verified>),
}

impl Person {
    /// Checks a token. `None` is for a caller that has proved the mesh's secret.
    #[net_task::boxed]
    pub async fn of(site: &Site, token: Option<Bytes>) -> Result<Self, ApiError> {
        match (token, site.ports.tokens.at(site.ports.host)) {
            (Some(token), _) => {
                let verified = (site.check_token)(HTTP_ORIGIN, token.clone()).await?;
                if verified.app_user.is_some() {
                    let text = "the console is not for the users of an application";
                    return Err(ApiError::new(ErrorCode::Unauthorized, text));
                }
                Ok(Self::Holder(token, Arc::new(verified)))
            }
            (None, Some(TokenPolicy::Ignored | TokenPolicy::Optional)) => Ok(Self::Trusted),
            (None, _) => Err(ApiError::new(
                ErrorCode::Unauthorized,
                "the console of this member needs a token",
            )),
        }
    }

    /// The record of the token.
    pub fn token(&self) -> Option<&Bytes> {
        if let Self::Holder(token, _) = self { Some(token) } else { None }
    }

    /// The team whose quotas the person uses.
    pub fn team(&self) -> Option<&str> {
        if let Self::Holder(_, verified) = self { verified.team.as_deref() } else { None }
    }

    /// `UNAUTHORIZED` for an unauthenticated client.
    pub fn require_login(&self) -> Result<(), ApiError> {
        match self {
            Self::Anonymous => Err(ApiError::new(ErrorCode::Unauthorized, "")),
            Self::Trusted | Self::Holder(..) => Ok(()),
        }
    }

    /// `FORBIDDEN` unless the person has some rights.
    pub fn require(&self, needs: &Needs<'_>) -> Result<(), ApiError> {
        let Self::Holder(_, verified) = self else { return self.require_login() };
        verified
            .grant
            .permits(needs)
            .map(drop)
            .map_err(|denied| ApiError::new(ErrorCode::Forbidden, denied.to_string()))
    }

    /// Whether the person may do everything.
    pub fn is_admin(&self) -> bool {
        self.require(&Needs::Admin("")).is_ok()
    }
}

/// What the guard has found out about a request.
#[derive(Clone)]
pub(crate) struct Admission {
    pub(crate) site: Arc<Site>,
    pub(crate) person: Person,
    pub(crate) session: Option<String>,
    /// The path and the query.
    pub(crate) address: String,
    pub(crate) action: SharedAction,
}

impl Admission {
    pub(crate) async fn check_again(&self) -> Result<(), ApiError> {
        match (&self.session, self.person.token()) {
            (Some(secret), _) => {
                crate::session::Pass::Session.redeem(&self.site, secret).await.map(drop)
            }
            (None, Some(token)) => Person::of(&self.site, Some(token.clone())).await.map(drop),
            (None, None) => Ok(()),
        }
    }
}

/// One request for a page. Handlers take it as an argument.
#[derive(Clone)]
pub struct Visit {
    /// The caller.
    pub person: Person,
    /// The part of the address after `?`.
    pub query: Fields,
    /// The secret in the caller's cookie, if it is valid.
    pub session: Option<String>,
    /// The node. It has all rights: call [`Person::require`] before you use more than its clock and its tables.
    pub site: Arc<Site>,
    services: Services,
    action: SharedAction,
}

impl FromRequestParts<Services> for Visit {
    type Rejection = Stop;

    async fn from_request_parts(parts: &mut Parts, services: &Services) -> Result<Self, Stop> {
        let unguarded =
            || ApiError::new(ErrorCode::InternalError, "the page is no part of the console");
        let Admission { site, person, session, action, .. } =
            parts.extensions.get().cloned().ok_or_else(unguarded)?;
        let query = Fields::parse(parts.uri.query().unwrap_or_default().as_bytes())?;
        Ok(Self { person, query, session, site, services: services.clone(), action })
    }
}

fn with_doubt(mut error: ApiError) -> ApiError {
    if error.code == ErrorCode::Timeout {
        error.message += ". The change may have happened: load the page again to see";
    }
    error
}

impl Visit {
    /// Sends a request with the person's token. It is checked, counted and audited as if `aspen` had sent
    /// it.
    pub fn ask<R: Request>(&self, request: R) -> BoxFuture<'_, Result<R::Reply, ApiError>> {
        Box::pin(async move {
            let (origin, token) = self.sender(&request.needs())?;
            let is_write = request.kind() == aspen_api::Kind::Write;
            if is_write {
                self.await_leader().await?;
                lock(&self.action).has_written = true;
            }
            let answer = self.services.of(origin).ask(token, &request).await;
            // The node removes the line of a request that has surely failed.
            let has_failed = answer.as_ref().is_err_and(|error| error.code != ErrorCode::Timeout);
            if !has_failed && request.audit().is_some() {
                self.mark_audited();
            }
            answer.map_err(|error| if is_write { with_doubt(error) } else { error })
        })
    }

    /// Says that this action has a line in the audit already, so that the console adds none.
    pub fn mark_audited(&self) {
        lock(&self.action).is_audited = true;
    }

    /// `UNAUTHORIZED` if the session or the token has ended since the request began. Call it during long
    /// transfers.
    #[net_task::boxed]
    pub async fn check_again(&self) -> Result<(), ApiError> {
        let Self { site, person, session, action, .. } = self.clone();
        Admission { site, person, session, address: String::new(), action }.check_again().await
    }

    /// As whom a request is sent. A node that checks no tokens refuses all listeners.
    fn sender(&self, needs: &Needs<'_>) -> Result<(Origin, Option<&Bytes>), ApiError> {
        self.person.require(needs)?;
        match self.person.token() {
            Some(token) if self.site.ports.tokens != TokenPolicy::Ignored => {
                Ok((HTTP_ORIGIN, Some(token)))
            }
            // The forge still knows people there by their tokens.
            Some(token) if needs.obeys_any_token() => Ok((Origin::Process, Some(token))),
            _ if self.person.is_admin() => Ok((Origin::Process, None)),
            _ => {
                let text = "this node checks no tokens, so your token opens only repositories. Log in without a token, or \
                            start the node with --enable-token-auth";
                Err(ApiError::new(ErrorCode::Forbidden, text))
            }
        }
    }

    /// A write to a leader that has just died cannot be repeated, but a read can.
    async fn await_leader(&self) -> Result<(), ApiError> {
        crate::session::SESSIONS.get(&self.site.store, &String::new()).await.map(drop)
    }

    /// Whether the token allows a request, so that a page can leave out its button.
    pub fn may(&self, request: &impl Request) -> bool {
        self.person.require(&request.needs()).is_ok()
    }

    /// The cluster's wall clock, in Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.site.member.wall().0
    }
}
