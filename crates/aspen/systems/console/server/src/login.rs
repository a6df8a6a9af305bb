//! Login and logout of the web console. A user logs in by single sign-on, with a link from `aspen console`, or
//! with a pasted invitation or token.

pub(crate) mod sso;

use std::sync::Arc;

use aspen_api::service::{Caller, Routes, Services};
use aspen_api::{ApiError, SecretText};
use aspen_console::{ConsoleLink, CreateConsoleLink};
use aspen_console_ui::limits::{LINK_LIFE, LOGIN_TIMEOUT};
use aspen_console_ui::session::{Pass, is_local};
use aspen_console_ui::{Form, Page, PageResult, Person, Visit, copy, done, hidden, notice};
use aspen_identity::people::{AcceptInvitation, LogOut};
use aspen_listener::Credentials;
use aspen_part::Site;
use axum::Router;
use axum::http::header::SET_COOKIE;
use axum::response::{AppendHeaders, IntoResponse};
use axum::routing::{get, post};
use maud::html;

/// The requests that the console answers itself. The node adds those of the overview, which need all its parts.
pub fn requests(site: &Site) -> Routes {
    Routes::default().on(&Arc::new(site.clone()), create_link)
}

async fn create_link(
    site: Arc<Site>,
    caller: Caller,
    _: CreateConsoleLink,
) -> Result<ConsoleLink, ApiError> {
    let person = Person::of(&site, caller.token.map(|token| token.0)).await?;
    let code = Pass::Link.issue(&site, &person).await?;
    // This follows the issue, so that a rotation cannot fall between the two.
    if let (Person::Trusted, aspen_api::service::Origin::Mesh(peer)) = (&person, caller.origin)
        && (site.mesh.lacks_new_secret(peer.node_id()) || site.mesh.is_guest(peer.node_id()))
    {
        let text = "the console needs a token, or a ticket with the current mesh secret";
        return Err(ApiError::new(aspen_api::ErrorCode::Forbidden, text));
    }
    let path = SecretText::new(format!("login?code={code}"));
    Ok(ConsoleLink { path, ttl_ms: LINK_LIFE.as_millis() as u64, is_local: is_local(&code) })
}

pub(crate) fn routes() -> Router<Services> {
    // A link must outlast the `HEAD` of a program that checks it.
    Router::new()
        .route("/", get(with_link).head(async || ()).post(with_token))
        .route("/sso", get(sso::start))
        .route("/callback", get(sso::callback))
}

pub(crate) fn logout_routes() -> Router<Services> {
    Router::new().route("/", post(log_out))
}

async fn with_link(visit: Visit) -> PageResult {
    let Some(code) = visit.query.optional::<String>("code")? else {
        visit.person.require_login()?;
        return done("/", "");
    };
    match Pass::Link.redeem(&visit.site, &code).await {
        Err(_) if visit.session.is_some() => {
            done("/", "The link has ended. You are still in your earlier session.")
        }
        person => begin(&visit, &person?, "/").await,
    }
}

async fn holder_of(visit: &Visit, login: &str) -> Result<Person, ApiError> {
    let shown: Credentials = login.parse()?;
    Person::of(&visit.site, Some(shown.token().cloned().unwrap_or_default())).await
}

async fn with_token(visit: Visit, form: Form) -> PageResult {
    let text = form.text("token")?;
    let Some((_, request)) = AcceptInvitation::parse(&text)? else {
        return begin(&visit, &holder_of(&visit, &text).await?, own_page(&form.text("next")?))
            .await;
    };
    let issued = visit.site.others.ask(&request).await?;
    visit.mark_audited();
    let login = issued.login.unwrap_or(issued.token);
    let login = login.expose();
    // A session ends after some hours, so the person needs the login itself.
    Page::new(format!("Welcome, {}", request.name)).show(html! {
        (notice(html! { "Save this login in your password manager. The cluster cannot show it again." }))
        p { "It opens this console, and it works with " code { "aspen login" } "." }
        div.copyable { pre #login .commands.credential { (login) } (copy(login)) }
        form method="post" action="/login" { (hidden("token", login)) button.primary { "Continue" } }
    })
}

/// The link, unless a browser could take it for another site.
fn own_page(link: &str) -> &str {
    let is_plain = link.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    let page = link.strip_prefix('/').filter(|page| page.starts_with(char::is_alphabetic));
    if is_plain && page.is_some_and(|page| !page.starts_with("login")) { link } else { "/" }
}

async fn begin(visit: &Visit, person: &Person, link: &str) -> PageResult {
    let secret = Pass::Session.issue(&visit.site, person).await?;
    // People need the console most while the cluster can write neither a session nor a line of the audit.
    if !is_local(&secret)
        && person.token().is_some()
        && visit.site.ports.tokens != aspen_part::TokenPolicy::Ignored
    {
        let mut own = visit.clone();
        own.person = person.clone();
        own.ask(aspen_identity::LogIn { machine: "the console".to_owned() }).await?;
    }
    let note = match person {
        _ if is_local(&secret) => {
            "The cluster cannot store your session. It lasts an hour, at this member only.".into()
        }
        // Anybody can send a link with a token of their own.
        Person::Holder(_, token) => format!("You are logged in as {}.", token.holder),
        _ => String::new(),
    };
    with_cookie(visit, &secret, done(link, &note))
}

async fn log_out(visit: Visit) -> PageResult {
    let mut note = "You have logged out.";
    if let Some(secret) = &visit.session
        && (is_local(secret) || Pass::Session.end(&visit.site, secret).await.is_err())
    {
        note = "This browser has logged out. The cluster could not end the session, so a copy of its cookie still works.";
    }
    // After `aspen console`, the token is that of the command line, and stays.
    let token =
        visit.person.token().and_then(|record| aspen_auth::Token::decode(record.clone()).ok());
    if token.is_some_and(|token| token.claims().session() == Some("")) {
        // Only the session has had the token, so a failure leaves nothing open.
        let _ = tokio::time::timeout(LOGIN_TIMEOUT, visit.ask(LogOut {})).await;
    }
    with_cookie(&visit, "", done("/login", note))
}

fn with_cookie(visit: &Visit, secret: &str, answer: PageResult) -> PageResult {
    Ok((AppendHeaders([(SET_COOKIE, Pass::cookie(&visit.site, secret))]), answer?).into_response())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_login_leads_to_no_other_site() {
        assert_eq!(super::own_page("/keys?prefix=a/"), "/keys?prefix=a/");
        for link in [
            "//evil.example",
            "/\\evil.example",
            "/\t/evil.example",
            "https://evil.example",
            "/a\r\nb",
        ] {
            assert_eq!(super::own_page(link), "/");
        }
    }
}
