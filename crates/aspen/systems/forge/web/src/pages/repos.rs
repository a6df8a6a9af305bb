//! The forge's web page that lists repositories.

use aspen_forge::Repo;
use aspen_forge::requests::ListRepos;
use aspen_forge_server::{ApiResult, Person};
use axum::response::Response;
use maud::{Markup, html};

use crate::layout::{Page, commands, pager};
use crate::text::{visible, when};
use crate::url::{Links, Query};
use crate::visit::{Pages, not_found};

/// The repositories that a person may read: all, or the repositories of one team.
pub(crate) async fn list(
    pages: &Pages,
    person: &Person,
    team: Option<&str>,
    query: &Query,
    origin: String,
) -> ApiResult<Response> {
    let example = format!("{}/app", team.unwrap_or("team"));
    example.parse::<aspen_forge::RepoName>().map_err(|_| not_found("there is no such team"))?;
    let team = team.map(str::to_owned);
    let after = query.get("after");
    let prefix = team.as_ref().map(|team| format!("{team}/")).unwrap_or_default();
    let list = pages.forge.repos(person, &ListRepos { prefix, after }).await?;
    let now_ms = pages.forge.site.member.wall().0;
    let write = move || {
        let main = html! {
            @if list.repos.is_empty() {
                div.card.begin {
                    h2 { "No repositories yet" }
                    p { "This page lists the repositories that you may read. To create one:" }
                    (commands(&[
                        format!("aspen repo create {example}"),
                        "aspen repo login".to_owned(),
                        format!("git push {origin}/git/{example}.git main"),
                    ]))
                }
            } @else {
                ul.box.rows { @for repo in &list.repos { (row(repo, now_ms)) } }
            }
            (pager(None, list.after.map(|name| format!("?after={name}"))))
        };
        let page = team.map_or(Page::new("Repositories"), |team| {
            Page::new(team).under("Repositories", crate::url::ROOT)
        });
        page.command(["repo", "ls"]).content(html! { div.forge { (main) } })
    };
    pages.render(write).await
}

fn row(repo: &Repo, now_ms: u64) -> Markup {
    let links = Links::of(&repo.name);
    let reviews = [("issues", "issue", repo.open_issues), ("patches", "patch", repo.open_patches)];
    html! {
        li {
            div {
                a.title href=(links.home()) { (repo.name) }
                @if !repo.settings.description.is_empty() { p { (visible(&repo.settings.description)) } }
                small {
                    @match repo.pushed_ms {
                        Some(time) => { "Pushed " (when(time, now_ms)) " · " (net_console::size(repo.bytes)) }
                        None => "Empty",
                    }
                }
            }
            small.side {
                @for (page, one, open) in reviews {
                    @if open > 0 { a href=(links.page(page)) { (open) " " (if open == 1 { one } else { page }) } }
                }
            }
        }
    }
}
