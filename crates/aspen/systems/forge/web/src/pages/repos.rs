//! The forge's web pages that list and create repositories.

use aspen_api::{Action, Needs, Over, Scope};
use aspen_console_ui::{Form, PageResult, Visit, done};
use aspen_forge::requests::{CreateRepo, ListRepos, NewSettings};
use aspen_forge::{Branch, Repo};
use aspen_forge_server::{ApiResult, Person};
use axum::response::Response;
use maud::{Markup, html};

use crate::layout::{Page, commands, pager};
use crate::text::{visible, when};
use crate::url::{Links, Query, ROOT};
use crate::visit::{Pages, not_found};

/// The repositories that a person may read: all, or the repositories of one team.
pub(crate) async fn list(
    pages: &Pages,
    person: &Person,
    team: Option<&str>,
    visit: &Visit,
    origin: String,
) -> ApiResult<Response> {
    let example = format!("{}/app", team.unwrap_or("team"));
    example.parse::<aspen_forge::RepoName>().map_err(|_| not_found("there is no such team"))?;
    let team = team.map(str::to_owned);
    let query = Query(visit.query.clone());
    let after = query.get("after");
    let prefix = team.as_ref().map(|team| format!("{team}/")).unwrap_or_default();
    let may_create =
        visit.person.require(&Needs::right(Action::Write, Over::AnyName(Scope::Repos))).is_ok();
    if may_create && query.bytes("new").is_some() {
        return pages.render(move || form(&prefix, &example)).await;
    }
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
        let page = team
            .map_or(Page::new("Repositories"), |team| Page::new(team).under("Repositories", ROOT));
        let new = html! { @if may_create { a.button.primary href="?new=1" { "New repository" } } };
        page.actions(new).command(["repo", "ls"]).content(html! { div.forge { (main) } })
    };
    pages.render(write).await
}

fn form(prefix: &str, example: &str) -> Page {
    let main = html! {
        form.card.stack.narrow method="post" action=(ROOT) {
            label { "Name, such as " (example) input name="name" value=(prefix) required autofocus; }
            label { "Description" input name="description"; }
            label { "Default branch" input name="branch" value="main" required; }
            label { input type="checkbox" name="protect"; "Protect it: after the first push, only merges change it" }
            div.bar { button.primary { "Create repository" } a.button href=(ROOT) { "Cancel" } }
        }
    };
    Page::new("New repository")
        .under("Repositories", ROOT)
        .command(["repo", "create", example])
        .content(main)
}

pub(crate) async fn create(visit: Visit, form: Form) -> PageResult {
    let branch: Branch = form.required("branch")?;
    let settings = NewSettings {
        description: form.optional("description")?,
        protect: Vec::from_iter((!form.bytes("protect").is_empty()).then(|| branch.clone())),
        default_branch: Some(branch),
        ..NewSettings::default()
    };
    let repo =
        visit.ask(CreateRepo { name: form.required("name")?, settings, is_pijul: false }).await?;
    done(Links::of(&repo.name).home(), "The repository was created.")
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
