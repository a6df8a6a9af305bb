//! The forge's web pages that list issues and patches.

use aspen_api::ErrorCode;
use aspen_forge::requests::ListReviews;
use aspen_forge::{ReviewKind, State, Summary};
use aspen_forge_server::ApiResult;
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};

use crate::actions::issue_form;
use crate::layout::{Tab, pager};
use crate::limits::ROWS_PER_PAGE;
use crate::text::{count, visible, when};
use crate::visit::Visit;

const FILTERS: [(&str, &str, Option<State>); 4] = [
    ("open", "Open", Some(State::Open)),
    ("merged", "Merged", Some(State::Merged)),
    ("closed", "Closed", Some(State::Closed)),
    ("all", "All", None),
];

pub(crate) async fn issues(visit: Visit) -> ApiResult<Response> {
    list(visit, ReviewKind::Issue, (Tab::Issues, "Issues")).await
}

pub(crate) async fn patches(visit: Visit) -> ApiResult<Response> {
    list(visit, ReviewKind::Patch, (Tab::Patches, "Patches")).await
}

/// Leads from a reference such as `#1` to the issue or the patch with that number.
pub(crate) async fn find(visit: Visit, number: u64) -> ApiResult<Response> {
    let list = match visit.forge().review(&visit.repo, ReviewKind::Patch, number).await {
        Err(error) if error.code == ErrorCode::NotFound => "issues",
        found => found.map(|_| "patches")?,
    };
    Ok(Redirect::to(&visit.links.page(format_args!("{list}/{number}"))).into_response())
}

async fn list(
    visit: Visit,
    kind: ReviewKind,
    (tab, title): (Tab, &'static str),
) -> ApiResult<Response> {
    let wanted = visit.query.get::<String>("state").unwrap_or_default();
    let (filter, _, state) = FILTERS.into_iter().find(|own| own.0 == wanted).unwrap_or(FILTERS[0]);
    let repo = visit.repo.name.clone();
    let before = visit.query.get("before");
    let request = ListReviews { repo, kind, state, before, limit: ROWS_PER_PAGE as u32 };
    let list = visit.forge().reviews(&visit.repo, &request).await?;
    let write = move |visit: &Visit| {
        let page = title.to_lowercase();
        let main = html! {
            nav.bar.filter aria-label="State" {
                @for (word, name, state) in FILTERS {
                    @if kind == ReviewKind::Patch || state != Some(State::Merged) {
                        a href={ "?state=" (word) } aria-current=[(word == filter).then_some("page")] { (name) }
                    }
                }
                @if kind == ReviewKind::Patch && visit.may_write() {
                    a.button.primary href=(visit.links.page("patches/new")) { "New patch" }
                }
            }
            ul.box.rows {
                @for review in &list.reviews { (row(visit, &page, review)) }
                @if list.reviews.is_empty() { li.empty { "No " @if state.is_some() { (filter) " " } (page) "." } }
            }
            (pager(None, list.before.map(|before| format!("?state={filter}&before={before}"))))
            @if kind == ReviewKind::Issue && visit.may_write() { (issue_form(&visit.links)) }
        };
        let repo = visit.repo.name.as_str();
        let page =
            visit.frame(tab, title, main).command(["repo", kind.name(), "ls", "--repo", repo]);
        match kind {
            ReviewKind::Issue => page.command(["repo", "issue", "create", "Title", "--repo", repo]),
            ReviewKind::Patch => {
                page.program("git", ["push", "-o", "patch=Title", "origin", "BRANCH"])
            }
        }
    };
    visit.render(write).await
}

pub(crate) fn badge(state: State) -> Markup {
    html! { span class={ "badge " (state.name()) } { (state.name()) } }
}

fn row(visit: &Visit, page: &str, review: &Summary) -> Markup {
    let approvals = review.independent_approvals() as u64;
    html! {
        li {
            (badge(review.state))
            div {
                a.title href=(visit.links.page(format_args!("{page}/{}", review.number))) { (visible(&review.title)) }
                small {
                    "#" (review.number) " · " (review.author) " opened it " (when(review.created_ms, visit.now_ms))
                    @if let Some(patch) = &review.patch {
                        " · " (visible(patch.branch.as_str())) " → " (visible(patch.base.as_str()))
                    }
                }
            }
            small.side {
                @if approvals > 0 { span.good { (count(approvals, "approval")) } }
                @if review.comment_count > 0 { span { (count(review.comment_count, "comment")) } }
            }
        }
    }
}
