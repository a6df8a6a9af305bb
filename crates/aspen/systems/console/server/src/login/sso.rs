//! Single sign-on at the HTTP port: for browsers, and for `aspen login NAME`.
//!
//! Invariant: a login ends in the browser that has begun it, since only its cookie has the state and the PKCE
//! verifier. So any member can receive the redirect.

use aspen_api::codec::Wire;
use aspen_api::{ApiError, ErrorCode, Request, SecretText, invalid};
use aspen_console_ui::{PageResult, Visit, cookie};
use aspen_identity::limits::SIGN_ON_TIME;
use aspen_identity::sso::{BeginSignOn, Challenge, FinishSignOn, Proof, SIGN_ON_PATH, SignOn};
use aspen_listener::{Access, OwnAddress, Refusal, Web};
use aspen_part::Site;
use aspen_secrets::GetNodeAuthority;
use axum::body::Bytes;
use axum::extract::DefaultBodyLimit;
use axum::http::HeaderMap;
use axum::http::header::SET_COOKIE;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};

use super::{begin, holder_of, own_page};
use crate::limits::MAX_SIGN_ON_BYTES;

fn cookie_name(site: &Site) -> &'static str {
    if site.ports.has_tls { "__Host-aspen-sign-on" } else { "aspen-sign-on" }
}

fn callback_uri(OwnAddress(origin): &OwnAddress) -> String {
    format!("{origin}/login/callback")
}

/// Sends the browser to the provider.
pub(super) async fn start(visit: Visit, own: OwnAddress) -> PageResult {
    let site = &visit.site;
    let begun = site.others.ask(&BeginSignOn { redirect_uri: Some(callback_uri(&own)) }).await?;
    let Challenge::Code { url, state, verifier } = begun else {
        return Err(invalid("the leader has begun another kind of login").into());
    };
    let next = visit.query.text("next")?;
    // A browser drops a long cookie.
    let next = if next.len() < 2_000 && !next.contains(';') { own_page(&next) } else { "/" };
    let cookie = format!(
        "{}={state}:{}:{next}; Path=/; Max-Age={}; HttpOnly; SameSite=Lax{}",
        cookie_name(site),
        verifier.expose(),
        SIGN_ON_TIME.as_secs(),
        if site.ports.has_tls { "; Secure" } else { "" }
    );
    Ok(([(SET_COOKIE, cookie)], Redirect::to(&url)).into_response())
}

/// Receives the browser from the provider.
pub(super) async fn callback(visit: Visit, own: OwnAddress, headers: HeaderMap) -> PageResult {
    let refused = |text: &str| Err(ApiError::new(ErrorCode::Unauthorized, text).into());
    let saved = cookie(&headers, cookie_name(&visit.site)).unwrap_or_default();
    let (verifier, next) = match saved.splitn(3, ':').collect::<Vec<_>>()[..] {
        [state, verifier, next] if state == visit.query.text("state")? => (verifier, next),
        _ => return refused("this login has expired, or has begun in another browser. Try again"),
    };
    let Some(code) = visit.query.optional::<String>("code")? else {
        let why = [visit.query.text("error")?, visit.query.text("error_description")?].join(" ");
        return refused(&format!("the identity provider refuses: {why}"));
    };
    let verifier = SecretText::new(verifier.to_owned());
    let proof =
        Proof::Code { code: SecretText::new(code), verifier, redirect_uri: callback_uri(&own) };
    match visit.site.others.ask(&FinishSignOn { proof, address: String::new() }).await? {
        SignOn::Done { login, .. } => {
            begin(&visit, &holder_of(&visit, login.expose()).await?, own_page(next)).await
        }
        SignOn::Pending { .. } => refused("the identity provider has not confirmed you"),
    }
}

/// Passes on a request of the command line. An error is a record too.
async fn pass_on<R: Request>(Extension(site): Extension<Site>, body: Bytes) -> Response {
    let answer = match R::from_bytes(body) {
        Ok(request) => site.others.ask(&request).await,
        Err(error) => Err(invalid(error.to_string())),
    };
    match answer {
        Ok(reply) => reply.to_bytes().into_response(),
        Err(error) => {
            let error = ApiError::new(error.code, error.message);
            let body = error.to_bytes();
            (Refusal(error).into_response().status(), body).into_response()
        }
    }
}

async fn authority(Extension(site): Extension<Site>) -> Result<String, Refusal> {
    Ok(site.others.ask(&GetNodeAuthority {}).await?.certificate.unwrap_or_default())
}

/// What [`SIGN_ON_PATH`] describes.
pub(crate) fn for_commands(site: &Site) -> Web {
    let routes = Router::new()
        .route("/authority", get(authority))
        .route("/begin", post(pass_on::<BeginSignOn>))
        .route("/finish", post(pass_on::<FinishSignOn>))
        .layer(DefaultBodyLimit::max(MAX_SIGN_ON_BYTES))
        .layer(Extension(site.clone()));
    Web::new(SIGN_ON_PATH, routes).open_to(Access::Everyone)
}
