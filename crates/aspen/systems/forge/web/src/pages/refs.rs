//! The forge's web page for branches and tags.

use aspen_forge::Branch;
use aspen_forge_server::ApiResult;
use axum::response::Response;
use maud::{Markup, html};

use crate::layout::{Tab, notice, skip_pager};
use crate::limits::{MAX_PAGE_LISTING_BYTES, PAGE_GIT_TIME, ROWS_PER_PAGE};
use crate::read;
use crate::text::{visible, when};
use crate::url::encode;
use crate::visit::Visit;

const HEADS: &str = "refs/heads/";
const TAGS: &str = "refs/tags/";

pub(crate) async fn branches(visit: Visit) -> ApiResult<Response> {
    list(visit, HEADS, "Branches").await
}

pub(crate) async fn tags(visit: Visit) -> ApiResult<Response> {
    list(visit, TAGS, "Tags").await
}

/// The refs below a prefix, newest first.
async fn list(mut visit: Visit, prefix: &'static str, title: &'static str) -> ApiResult<Response> {
    let git = visit.open().await?.git;
    let skip = visit.query.skip();
    let count = format!("--count={}", skip + ROWS_PER_PAGE + 1);
    let format =
        "--format=%(refname)%00%(creatordate:unix)%00%(objecttype)%(*objecttype)%00%(subject)";
    let call = git.call(["for-each-ref", "--sort=-creatordate", &count, format, prefix]);
    let output = read::start(call.within(PAGE_GIT_TIME), MAX_PAGE_LISTING_BYTES).await?;
    let write = move |visit: &Visit| {
        let lines: Vec<_> = read::fields(&output.bytes, b'\n').skip(skip).collect();
        let main = html! {
            nav.bar.filter aria-label="Kind" {
                @for (name, page) in [("Branches", "branches"), ("Tags", "tags")] {
                    a href=(visit.links.page(page)) aria-current=[(name == title).then_some("page")] { (name) }
                }
            }
            ul.box.rows {
                @for line in lines.iter().take(ROWS_PER_PAGE) { (row(visit, line).unwrap_or_default()) }
                @if lines.is_empty() { li.empty { "No " (title.to_lowercase()) "." } }
            }
            @if output.is_cut {
                (notice(html! { "The list is too long. See the rest with " code { "git ls-remote" } "." }))
            }
            (skip_pager("?", skip, ROWS_PER_PAGE, lines.len() > ROWS_PER_PAGE))
        };
        visit.frame(Tab::Refs, title, main)
    };
    visit.render(write).await
}

fn row(visit: &Visit, line: &[u8]) -> Option<Markup> {
    let mut fields = line.split(|byte| *byte == 0);
    let full = str::from_utf8(fields.next()?).ok()?;
    let time = read::parse::<u64>(fields.next()?);
    let kinds = fields.next()?;
    let subject = fields.next()?;
    let name = full.strip_prefix(HEADS).or(full.strip_prefix(TAGS))?;
    let branch = full.strip_prefix(HEADS).and_then(|name| name.parse::<Branch>().ok());
    // A short name means the branch, unless it looks like a commit or a full name.
    let is_clear = branch.is_some()
        && !name.starts_with("refs/")
        && name.find('/').unwrap_or(name.len()) != 40;
    let link = |view| visit.links.at(view, if is_clear { name } else { full }, b"");
    let settings = &visit.repo.settings;
    let has_files = !kinds.ends_with(b"blob") && !kinds.ends_with(b"tree");
    let may_propose =
        visit.may_write() && branch.as_ref().is_some_and(|it| *it != settings.default_branch);
    Some(html! {
        li {
            div {
                a.title href=[has_files.then(|| link("tree"))] { (visible(name)) }
                @if let Some(branch) = &branch {
                    @if *branch == settings.default_branch { " " span.label { "default" } }
                    @if settings.is_protected(branch) { " " span.label { "protected" } }
                }
                small {
                    (visible(&subject[..subject.len().min(300)]))
                    @if let Some(time) = time { " · " (when(time.saturating_mul(1_000), visit.now_ms)) }
                }
            }
            small.side {
                @if may_propose { a href={ (visit.links.page("patches/new")) "?branch=" (encode(name)) } { "New patch" } }
                @if has_files { a href=(link("history")) { "History" } }
            }
        }
    })
}
