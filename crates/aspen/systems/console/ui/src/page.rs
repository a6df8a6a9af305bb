//! The response type of the web console's page handlers. The middleware adds the layout.

use aspen_api::{ApiError, ErrorCode};
use aspen_listener::Refusal;
use axum::Extension;
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};

use crate::text::{shell_word, visible};
use crate::{alert, encode, hidden};

/// The result of a handler.
pub type PageResult = Result<Response, Stop>;

/// Ends a handler early, with `?`.
pub enum Stop {
    /// Shown as a page, or above the form that has caused it.
    Error(Box<ApiError>),
    /// Any other answer.
    Response(Box<Response>),
}

impl<E: Into<ApiError>> From<E> for Stop {
    fn from(error: E) -> Self {
        Self::Error(Box::new(error.into()))
    }
}

impl IntoResponse for Stop {
    fn into_response(self) -> Response {
        match self {
            Self::Response(response) => *response,
            Self::Error(error) => (Extension((*error).clone()), Refusal(*error)).into_response(),
        }
    }
}

/// A page without its frame.
#[derive(Clone, Default)]
#[must_use]
pub struct Page {
    pub(crate) title: String,
    pub(crate) header: Option<Markup>,
    pub(crate) trail: Vec<(String, String)>,
    pub(crate) actions: Markup,
    pub(crate) commands: Vec<String>,
    pub(crate) main: Markup,
}

impl Page {
    /// A page with this title and heading.
    pub fn new(title: impl AsRef<[u8]>) -> Self {
        Self { title: visible(title), ..Self::default() }
    }

    /// Adds a link to a page above this one.
    pub fn under(mut self, title: impl AsRef<[u8]>, link: impl Into<String>) -> Self {
        self.trail.push((visible(title), link.into()));
        self
    }

    /// Buttons beside the heading.
    pub fn actions(self, actions: Markup) -> Self {
        Self { actions, ..self }
    }

    /// Replaces the heading and its buttons. The page then brings its own `h1`.
    pub fn header(self, header: Markup) -> Self {
        Self { header: Some(header), ..self }
    }

    /// Adds a command that does the same: the arguments of `aspen`, which are quoted here.
    pub fn command<'w>(self, words: impl IntoIterator<Item = &'w str>) -> Self {
        self.program("aspen", words)
    }

    /// The same for another program.
    pub fn program<'w>(mut self, program: &str, words: impl IntoIterator<Item = &'w str>) -> Self {
        self.commands.push(
            words.into_iter().fold(program.to_owned(), |line, word| line + " " + &shell_word(word)),
        );
        self
    }

    /// The answer. Elements with an `id` and the attribute `data-live` stay up to date: while a browser shows
    /// them, the handler runs again and again.
    pub fn show(self, main: Markup) -> PageResult {
        Ok(self.content(main).into_response())
    }

    /// Like [`Page::show`], for a page that gets further parts.
    pub fn content(self, main: Markup) -> Self {
        Self { main, ..self }
    }

    /// The headers and the whole document, for a handler that sends it in pieces. `path` selects the section.
    pub async fn framed(
        &self,
        visit: &crate::Visit,
        path: &str,
    ) -> (axum::http::HeaderMap, String) {
        let cluster = crate::frame::cluster_name(&visit.site, &visit.person).await;
        let headers = [(header::CONTENT_SECURITY_POLICY, crate::assets::POLICY.clone())];
        (
            headers.into_iter().collect(),
            crate::frame::document(self, &visit.person, &cluster, path, None).0,
        )
    }

    /// `back` is the page to show after a login.
    pub(crate) fn of_error(error: &ApiError, back: &str, has_sso: bool) -> Self {
        let title = match error.code {
            ErrorCode::Unauthorized => {
                return Self { main: login(error, back, has_sso), ..Self::new("Log in") };
            }
            ErrorCode::NotFound => "Not found",
            ErrorCode::Forbidden => "No access",
            ErrorCode::TooLarge => "Too large",
            ErrorCode::QuotaExceeded => "Quota exceeded",
            ErrorCode::InvalidRequest | ErrorCode::InvalidToken => "Invalid request",
            code if code.is_unavailable() => "The cluster cannot answer",
            _ => "The request has failed",
        };
        Self {
            main: html! { (alert(error)) p { a href="/" { "Go to the overview" } } },
            ..Self::new(title)
        }
    }
}

impl IntoResponse for Page {
    fn into_response(self) -> Response {
        Extension(self).into_response()
    }
}

fn login(error: &ApiError, back: &str, has_sso: bool) -> Markup {
    html! {
        @if !error.message.is_empty() { (alert(error)) }
        form.card.stack.narrow method="post" action="/login" {
            @if has_sso {
                div { a.button.primary href=(crate::link("/login/sso", &[("next", back.as_bytes())])) { "Use single sign-on" } }
            }
            p { @if has_sso { "Or run" } @else { "Run" } " this command, and open the link that it prints:" }
            pre.commands { "aspen console" }
            (hidden("next", back))
            label { "Or paste your invitation, login or token" input type="password" name="token" required autocomplete="current-password"; }
            div { button.primary[!has_sso] { "Log in" } }
        }
    }
}

/// The cookie that carries the note of [`done`] to the next page.
pub(crate) const NOTE: &str = "aspen-note";

/// Ends an action: leads to a page, which says what has happened.
pub fn done(link: &str, note: &str) -> PageResult {
    let note = encode(&note[..note.floor_char_boundary(500)]);
    let cookie = format!("{NOTE}={note}; Path=/; Max-Age=30; HttpOnly; SameSite=Strict");
    Ok(([(header::SET_COOKIE, cookie)], Redirect::to(link)).into_response())
}

/// Bytes that the browser saves, and never shows.
pub fn download(file_name: impl AsRef<[u8]>, length: u64, body: Body) -> PageResult {
    let name = encode(file_name.as_ref().rsplit(|byte| *byte == b'/').next().unwrap_or_default());
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, length.to_string()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename*=UTF-8''{name}")),
    ];
    Ok((headers, body).into_response())
}
