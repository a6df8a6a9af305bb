//! The forge's web pages that list the commits of a git revision or a path, and that show one commit.

use aspen_forge::Oid;
use aspen_forge_server::ApiResult;
use axum::response::Response;
use maud::{Markup, html};

use super::changes::{Changes, failure};
use super::files::{breadcrumbs, empty};
use crate::layout::{Tab, notice, skip_pager};
use crate::limits::ROWS_PER_PAGE;
use crate::read::{self, Commit, Details, Log};
use crate::text::{visible_lines, when};
use crate::visit::{Visit, not_found};

pub(crate) async fn list(mut visit: Visit, words: &[&str]) -> ApiResult<Response> {
    let open = visit.open().await?;
    let Some(location) = read::location(&open, words).await? else {
        return visit.render(empty).await;
    };
    let skip = visit.query.skip();
    let log = Log { path: &location.path, skip, ..Log::of(location.commit, ROWS_PER_PAGE) };
    let (commits, has_more) = read::log(&open.git, log).await?;
    let write = move |visit: &Visit| {
        // Further pages name the commit, so that a push does not shift them.
        let pages = visit.links.at("history", &location.commit.to_string(), &location.path) + "?";
        let files = visit.links.at("tree", &location.revision, &location.path);
        let main = html! {
            (breadcrumbs(visit, &location, html! { a.button href=(files) { "Browse" } }))
            @if commits.is_empty() { p.box.empty { "No commits." } } @else { (rows(visit, &commits)) }
            (skip_pager(&pages, skip, ROWS_PER_PAGE, has_more))
        };
        visit.frame(Tab::History, &format!("History of {}", location.label()), main)
    };
    visit.render(write).await
}

pub(crate) fn rows(visit: &Visit, commits: &[Commit]) -> Markup {
    html! {
        ul.box.rows {
            @for commit in commits {
                li {
                    div {
                        a.title href=(visit.links.commit(commit.id)) { (subject(commit)) }
                        small { (commit.author) " · " (when(commit.time_ms, visit.now_ms)) }
                    }
                    small.side { (id(visit, commit.id)) }
                }
            }
        }
    }
}

fn subject(commit: &Commit) -> &str {
    if commit.subject.is_empty() { "(no message)" } else { &commit.subject }
}

/// The short id of a commit, as a link.
pub(crate) fn id(visit: &Visit, id: Oid) -> Markup {
    html! { a.id href=(visit.links.commit(id)) { (format!("{id:.8}")) } }
}

pub(crate) async fn commit(mut visit: Visit, word: &str) -> ApiResult<Response> {
    let open = visit.open().await?;
    let location =
        read::location(&open, &[word]).await?.filter(|location| location.path.is_empty());
    let id = location.ok_or_else(|| not_found("there is no such commit"))?.commit;
    let details = read::details(&open.git, id).await?;
    let changes = Changes::read(&visit, &open.git, details.parents.first().copied(), id).await;
    let write = move |visit: &Visit| {
        let changes =
            changes.map_or_else(|error| failure(&error), |own| own.html(visit, &mut |_, _| None));
        let main = html! { (heading(visit, &details)) (changes) };
        visit.frame(Tab::History, subject(&details.commit), main)
    };
    visit.render(write).await
}

fn heading(visit: &Visit, details: &Details) -> Markup {
    let Details { commit, committer, committed_ms, parents, body, is_cut } = details;
    html! {
        div.bar {
            h1.grow { (subject(commit)) }
            a.button href=(visit.links.at("tree", &commit.id.to_string(), b"")) { "Browse files" }
        }
        div.box {
            @if !body.is_empty() { pre.plain.message { (visible_lines(body)) } }
            @if *is_cut { (notice(html! { "This is only the start of the message." })) }
            div.head {
                span.grow {
                    b { (commit.author) } " wrote this " (when(commit.time_ms, visit.now_ms))
                    @if *committer != commit.author {
                        " · " b { (committer) } " committed it " (when(*committed_ms, visit.now_ms))
                    }
                }
                @if !parents.is_empty() {
                    small {
                        (if parents.len() == 1 { "parent" } else { "parents" })
                        @for parent in parents { " " (id(visit, *parent)) }
                    }
                }
                small { "commit " code { (commit.id) } }
            }
        }
        @if parents.len() > 1 { p.soft { "The diff compares this merge with its first parent." } }
    }
}
