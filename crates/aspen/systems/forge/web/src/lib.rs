//! The pages of the forge, at `/repos`: files, history, issues, patches and pipelines. They only read, and have
//! no JavaScript.
//!
//! The node's other APIs share this origin, so a script in a page could use them. Three things prevent one:
//! - Templates escape all text. Only `markdown.rs` and `code.rs` turn text into HTML themselves.
//! - Every answer has a Content-Security-Policy that allows no script (`layout.rs`).
//! - Raw files are plain text, images or downloads, in a sandbox (`pages/raw.rs`).
//!
//! Invariants: a page of a repository needs a `Visit`, which only a reader of that repository gets
//! (`visit.rs`); git gets object ids as revisions, and paths only after `--` (`read.rs`); every page is bounded
//! ([`limits`]).

mod code;
mod layout;
pub mod limits;
mod markdown;
mod pages;
mod read;
mod terminal;
mod text;
mod url;
mod visit;

use std::sync::Arc;

use aspen_door::{Access, OwnAddress, Web};
use aspen_forge_server::{ApiResult, Forge};
use axum::Router;
use axum::extract::State;
use axum::http::request::Parts;
use axum::middleware::map_response;
use axum::response::Response;
use axum::routing::get;

use crate::url::Query;
use crate::visit::{Pages, Visit, not_found};

/// The pages at `/repos`.
pub fn page(forge: Arc<Forge>) -> Web {
    let routes = Router::new()
        .route("/style.css", get(layout::style))
        .route("/", get(answer))
        .fallback(get(answer))
        .layer(map_response(layout::protect));
    // The pages check tokens themselves: browsers send them as passwords.
    Web::new(url::ROOT, routes.with_state(Arc::new(Pages::new(forge)))).open_to(Access::Everyone)
}

async fn answer(
    State(pages): State<Arc<Pages>>,
    OwnAddress(origin): OwnAddress,
    request: Parts,
) -> Response {
    route(pages, origin, &request).await.unwrap_or_else(layout::error)
}

/// Splits the path itself, since the router's parameters must be UTF-8 and names of files need not be.
async fn route(pages: Arc<Pages>, origin: String, request: &Parts) -> ApiResult<Response> {
    let person = pages.forge.visitor(&request.headers).await?;
    let query = Query::of(request.uri.query());
    let words: Vec<&str> = request.uri.path().split('/').filter(|word| !word.is_empty()).collect();
    let (visit, page) = match &words[..] {
        [] => return pages::repos::list(&pages, &person, None, &query, origin).await,
        [team] => return pages::repos::list(&pages, &person, Some(team), &query, origin).await,
        [team, name, page @ ..] => {
            (Visit::admit(pages, &person, team, name, query, origin).await?, page)
        }
    };
    match page {
        [] => pages::files::show(visit, &[]).await,
        ["tree", place @ ..] => pages::files::show(visit, place).await,
        ["raw", place @ ..] => pages::raw::file(visit, place).await,
        ["history", place @ ..] => pages::history::list(visit, place).await,
        ["commit", id] => pages::history::commit(visit, id).await,
        ["branches"] => pages::refs::branches(visit).await,
        ["tags"] => pages::refs::tags(visit).await,
        ["issues"] => pages::reviews::issues(visit).await,
        ["issues", number] => pages::review::issue(visit, url::number(number)?).await,
        ["patches"] => pages::reviews::patches(visit).await,
        ["patches", number] => pages::review::patch(visit, url::number(number)?).await,
        ["runs"] => pages::runs::list(visit).await,
        ["runs", run] => pages::runs::show(visit, url::number(run)?).await,
        ["runs", run, "log", job] => pages::job::log(visit, url::number(run)?, job).await,
        ["runs", run, "text", job] => pages::job::text(visit, url::number(run)?, job).await,
        ["runs", run, "artifact", job] => pages::job::artifact(visit, url::number(run)?, job).await,
        _ => Err(not_found("there is no such page")),
    }
}
