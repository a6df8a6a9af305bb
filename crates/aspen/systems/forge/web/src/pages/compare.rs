//! The forge's web page that compares two branches, and opens a patch for them.

use aspen_api::invalid;
use aspen_console_ui::{alert, hidden};
use aspen_forge::Branch;
use aspen_forge::requests::Remark;
use aspen_forge_server::{ApiResult, Git, OpenRepo};
use axum::response::Response;
use maud::{Markup, html};

use super::changes::{Changes, failure};
use super::history;
use crate::layout::{Tab, notice};
use crate::limits::{MAX_PAGE_LISTING_BYTES, MAX_SHOWN_PATCH_COMMITS, MAX_SUGGESTED_BRANCHES};
use crate::read::{self, Commit, Log};
use crate::text::{count, visible};
use crate::url::encode;
use crate::visit::{Visit, not_found};

/// What a merge of a branch would bring into its base.
struct Comparison {
    commits: Vec<Commit>,
    has_more: bool,
    conflicts: Vec<Remark>,
    changes: ApiResult<Changes>,
}

pub(crate) async fn show(mut visit: Visit) -> ApiResult<Response> {
    let open = visit.open().await?;
    let branches = newest_branches(&open.git).await?;
    let query = &visit.console.query;
    let base: Branch =
        query.optional("base")?.unwrap_or_else(|| visit.repo.settings.default_branch.clone());
    let branch: Option<Branch> = query.optional("branch")?;
    let Some(branch) = branch.or_else(|| branches.iter().find(|it| **it != base).cloned()) else {
        let main = html! { h1 { "New patch" } p.box.empty { "A patch needs a branch of its own. Push one first." } };
        let page = visit.frame(Tab::Patches, "New patch", main);
        return visit.render(move |_| page.program("git", ["push", "origin", "HEAD:BRANCH"])).await;
    };
    let comparison = Comparison::read(&visit, &open, &branch, &base).await;
    let write = move |visit: &Visit| {
        let branch = branch.as_str();
        let base = base.as_str();
        let main = html! {
            h1 { "New patch" }
            form.bar {
                label { "Merge the branch" input name="branch" value=(branch) list="branches" required; }
                label { "Into" input name="base" value=(base) list="branches" required; }
                datalist #branches { @for it in &branches { option value=(it.as_str()) {} } }
                button { "Compare" }
            }
            @match &comparison {
                Ok(comparison) => (comparison.html(visit, branch, base)),
                Err(error) => (alert(error)),
            }
        };
        let options = ["--branch", branch, "--base", base, "--repo", visit.repo.name.as_str()];
        visit
            .frame(Tab::Patches, "New patch", main)
            .command(["repo", "patch", "create", "Title"].into_iter().chain(options))
    };
    visit.render(write).await
}

async fn newest_branches(git: &Git) -> ApiResult<Vec<Branch>> {
    let count = format!("--count={MAX_SUGGESTED_BRANCHES}");
    let format = "--format=%(refname:lstrip=2)";
    let call = git.call(["for-each-ref", "--sort=-creatordate", &count, format, "refs/heads/"]);
    let output = read::start(read::bounded(call), MAX_PAGE_LISTING_BYTES).await?;
    Ok(read::fields(&output.bytes, b'\n').filter_map(read::parse).collect())
}

impl Comparison {
    async fn read(
        visit: &Visit,
        open: &OpenRepo,
        branch: &Branch,
        base: &Branch,
    ) -> ApiResult<Self> {
        let missing = |name: &Branch| not_found(format!("there is no branch {name}"));
        let head = read::tip(&open.git, &branch.to_ref()).await?.ok_or_else(|| missing(branch))?;
        let onto = read::tip(&open.git, &base.to_ref()).await?.ok_or_else(|| missing(base))?;
        let preview = visit.forge().preview(&open.git, onto, head).await?;
        let preview = preview.ok_or_else(|| invalid("these branches share no history"))?;
        let log = Log { without: Some(onto), ..Log::of(head, MAX_SHOWN_PATCH_COMMITS) };
        let (commits, has_more) = read::log(&open.git, log).await?;
        let query = format!("branch={}&base={}", encode(branch.as_str()), encode(base.as_str()));
        let changes = Changes::of_preview(visit, &preview, head, Some(query)).await;
        Ok(Self { commits, has_more, conflicts: preview.conflicts.clone(), changes })
    }

    fn html(&self, visit: &Visit, branch: &str, base: &str) -> Markup {
        let Some(first) = self.commits.last() else {
            return html! { p.box.empty { (visible(base)) " already has all commits of " (visible(branch)) "." } };
        };
        let conflicts = Vec::from_iter(self.conflicts.iter().map(|file| visible(&file.text)));
        html! {
            @if !conflicts.is_empty() { (notice(html! { "The branches conflict in " (conflicts.join(", ")) "." })) }
            @if visit.may_write() {
                form.card.stack method="post" action=(visit.links.page("patches/new")) {
                    (hidden("branch", branch)) (hidden("base", base))
                    label { "Title" input name="title" value=(first.subject) required; }
                    label { "Description, in Markdown" textarea data-draft name="text" rows="4" {} }
                    div.bar {
                        button.primary { "Open patch" }
                        span { code.ref { (visible(branch)) } " → " code.ref { (visible(base)) } }
                    }
                }
            }
            h2 { @if self.has_more { "The newest " } (count(self.commits.len() as u64, "commit")) }
            (history::rows(visit, &self.commits))
            (self.changes.as_ref().map_or_else(failure, |changes| changes.html(visit, &mut |_, _| None)))
        }
    }
}
