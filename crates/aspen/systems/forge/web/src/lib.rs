//! The pages of the forge, at `/repos`: files, history, issues, patches and pipelines. They are part of the
//! console, and `actions.rs` has their forms.
//!
//! The node's other APIs share this origin, so a script in a page could use them. Three things prevent one:
//! - Templates escape all text. Only `markdown.rs` turns text into HTML itself.
//! - Every answer has a Content-Security-Policy that allows only the console's script.
//! - Raw files are plain text, images or downloads, in a sandbox (`pages/raw.rs`).
//!
//! Invariants: a page of a repository needs a `Visit`, which only a reader of that repository gets
//! (`visit.rs`); git gets object ids as revisions, and paths only after `--` (`read.rs`); every page is bounded
//! ([`limits`]).

mod actions;
mod code;
mod layout;
pub mod limits;
mod markdown;
mod pages;
mod read;
mod url;
mod visit;

use std::sync::Arc;

use aspen_api::service::Caller;
use aspen_console_ui::{self as console, Stop, open_pages, text};
use aspen_forge_server::{ApiResult, Forge};
use aspen_listener::{OwnAddress, Web};
use axum::Router;
use axum::http::request::Parts;
use axum::response::Response;
use axum::routing::get;

pub use crate::markdown::render_anything;
use crate::visit::{Pages, Visit, not_found};

/// The pages at `/repos`. Callers who may clone without a token may also read them without a login.
pub fn page(forge: Arc<Forge>) -> Web {
    let pages = Arc::new(Pages::new(forge.clone()));
    let answer = get(move |console, OwnAddress(origin), request: Parts| async move {
        route(pages, console, origin, &request).await.map_err(Stop::from)
    });
    let list = answer.clone().post(pages::repos::create);
    let routes = Router::new().route("/", list).fallback(answer.post(actions::carry_out));
    open_pages(&forge.site, url::ROOT, routes)
}

/// Splits the path itself, since the router's parameters must be UTF-8 and names of files need not be.
async fn route(
    pages: Arc<Pages>,
    console: console::Visit,
    origin: String,
    request: &Parts,
) -> ApiResult<Response> {
    let token = console.person.token().cloned().map(aspen_api::service::ShownToken);
    let person = match console.person {
        console::Person::Anonymous => pages.forge.visitor(&request.headers).await?,
        _ => pages.forge.caller(&Caller { token, ..Caller::process() }).await?,
    };
    let words: Vec<&str> = request.uri.path().split('/').filter(|word| !word.is_empty()).collect();
    let (visit, page) = match &words[..] {
        [] => return pages::repos::list(&pages, &person, None, &console, origin).await,
        [team] => return pages::repos::list(&pages, &person, Some(team), &console, origin).await,
        [team, name, page @ ..] => {
            (Visit::admit(pages, &person, team, name, console, origin).await?, page)
        }
    };
    match page {
        [] if visit.is_pijul => visit.render(pages::pijul::channels).await,
        [] => pages::files::show(visit, &[]).await,
        ["tree", location @ ..] => pages::files::show(visit, location).await,
        ["raw", location @ ..] => pages::raw::file(visit, location).await,
        ["history", location @ ..] => pages::history::list(visit, location).await,
        ["commit", id] => pages::history::commit(visit, id).await,
        ["branches"] => pages::refs::branches(visit).await,
        ["tags"] => pages::refs::tags(visit).await,
        ["issues"] => pages::reviews::issues(visit).await,
        ["issues", number] => pages::review::issue(visit, url::number(number)?).await,
        ["patches"] => pages::reviews::patches(visit).await,
        ["patches", "new"] => pages::compare::show(visit).await,
        ["patches", number] => pages::review::patch(visit, url::number(number)?).await,
        ["reviews", number] => pages::reviews::find(visit, url::number(number)?).await,
        ["settings"] if !visit.is_pijul => visit.render(pages::settings::show).await,
        ["runs"] => pages::runs::list(visit).await,
        ["runs", run] => pages::runs::show(visit, url::number(run)?).await,
        ["runs", run, "log", job] => pages::job::log(visit, url::number(run)?, job).await,
        ["runs", run, "text", job] => pages::job::text(visit, url::number(run)?, job).await,
        ["runs", run, "artifact", job] => pages::job::artifact(visit, url::number(run)?, job).await,
        _ => Err(not_found("there is no such page")),
    }
}
