//! The forge's web forms for issues, patches and runs, and the requests that they send with the user's token.
//!
//! Invariant: an approval, a merge and a comment on a line name the commit and the base that their page has
//! shown. Its links and forms pass them on as `seen`, so that the next page can tell of a change.

use aspen_api::{ApiError, ErrorCode, invalid};
use aspen_ci::requests::{CancelRun, GetRun, RepeatRun};
use aspen_console_ui::{Form, Page, PageResult, Visit, button, done, facts, hidden};
use aspen_forge::requests::{ChangeReview, FileLine, GetReview, OpenIssue, OpenPatch, Step};
use aspen_forge::{Patch, RepoName, ReviewKind, State, Strategy, Summary};
use axum::http::Uri;
use maud::{Markup, html};

use crate::pages::settings;
use crate::text::visible;
use crate::url::{self, Links};
use crate::visit::not_found;

fn page_of(links: &Links, review: &Summary) -> String {
    let list = if review.patch.is_some() { "patches" } else { "issues" };
    links.page(format_args!("{list}/{}", review.number))
}

/// The page of a review for a person who has seen a version of it.
fn page_after(links: &Links, review: &Summary, seen: Option<String>) -> String {
    let query = seen.map(|seen| format!("?seen={}", url::encode(seen.as_bytes())));
    page_of(links, review) + &query.unwrap_or_default()
}

pub(crate) fn issue_form(links: &Links) -> Markup {
    html! {
        form #new .card.stack method="post" action=(links.page("issues/new")) {
            h2 { "New issue" }
            label { "Title" input name="title" required; }
            label { "Description, in Markdown" textarea name="text" rows="5" {} }
            div { button.primary { "Open issue" } }
        }
    }
}

/// The commit and the base of a patch, as the argument `seen`.
pub(crate) fn version(patch: &Patch) -> String {
    format!("{}-{}", patch.head, patch.base.as_str())
}

fn shown(patch: &Patch) -> Markup {
    html! { (hidden("commit", patch.head.to_string())) (hidden("base", patch.base.as_str())) (hidden("seen", version(patch))) }
}

pub(crate) fn comment_form(links: &Links, review: &Summary) -> Markup {
    let page = page_of(links, review);
    html! {
        form.card.stack method="post" action={ (page) "/comment" } {
            @if let Some(patch) = &review.patch { (shown(patch)) }
            label { "Your comment, in Markdown" textarea data-draft name="text" rows="4" required {} }
            div { button.primary { "Comment" } }
        }
    }
}

pub(crate) fn state_button(links: &Links, review: &Summary) -> Markup {
    let page = page_of(links, review);
    let seen = review.patch.as_ref().map(version);
    let fields = Vec::from_iter(seen.iter().map(|seen| ("seen", seen.as_bytes())));
    match review.state {
        State::Open => button(&format!("{page}/close"), &fields, "Close"),
        State::Closed => button(&format!("{page}/reopen"), &fields, "Reopen"),
        State::Merged => html! {},
    }
}

/// `line` is absent if the person must choose it.
pub(crate) fn line_form(links: &Links, review: &Summary, path: &[u8], line: Option<u32>) -> Markup {
    let page = page_of(links, review);
    let back = page_after(links, review, review.patch.as_ref().map(version));
    html! {
        form #reply .card.stack method="post" action={ (page) "/comment" } {
            (hidden("path", path))
            @if let Some(patch) = &review.patch {
                (shown(patch))
                @if let Some(line) = line { (hidden("line", line.to_string())) } @else {
                    p {
                        "The base has changed this file too, so the diff has other line numbers. Take the number from "
                        a href={ (links.at("tree", &patch.head.to_string(), path)) "?source=1" } { "the patch's file" } "."
                    }
                    label { "Line" input type="number" name="line" min="1" required; }
                }
            }
            label { "Comment on this line of " (visible(path)) textarea name="text" rows="3" required autofocus {} }
            div.bar { button.primary { "Add to the line" } a.button href=(back) { "Cancel" } }
        }
    }
}

pub(crate) fn review_form(
    links: &Links,
    review: &Summary,
    patch: &Patch,
    is_ready: bool,
) -> Markup {
    let page = page_of(links, review);
    html! {
        form.bar method="post" action={ (page) "/approve" } {
            (shown(patch))
            button { "Approve" }
            button.primary formaction={ (page) "/merge" } disabled[!is_ready] { "Merge…" }
        }
    }
}

pub(crate) async fn carry_out(visit: Visit, uri: Uri, form: Form) -> PageResult {
    visit.person.require_login()?;
    let unknown = || not_found("there is no such action");
    let words: Vec<&str> = uri.path().split('/').filter(|word| !word.is_empty()).collect();
    let [team, name, action @ ..] = &words[..] else { return Err(unknown().into()) };
    let repo: RepoName = format!("{team}/{name}").parse().map_err(|_| unknown())?;
    let action_on = Action { links: Links::of(&repo), visit, form, repo };
    match action {
        ["issues", "new"] => action_on.new_issue().await,
        ["patches", "new"] => action_on.new_patch().await,
        ["settings", verb] => {
            settings::change(&action_on.visit, &action_on.form, action_on.repo, verb).await
        }
        ["issues", number, verb] => {
            action_on.review(ReviewKind::Issue, url::number(number)?, verb).await
        }
        ["patches", number, verb] => {
            action_on.review(ReviewKind::Patch, url::number(number)?, verb).await
        }
        ["runs", number, verb @ ("rerun" | "cancel")] => {
            action_on.run(url::number(number)?, verb).await
        }
        _ => Err(unknown().into()),
    }
}

struct Action {
    visit: Visit,
    form: Form,
    repo: RepoName,
    links: Links,
}

impl Action {
    async fn new_issue(self) -> PageResult {
        let title = self.form.text("title")?;
        let text = self.form.lines("text")?;
        let issue = self.visit.ask(OpenIssue { repo: self.repo, title, text }).await?;
        done(&page_of(&self.links, &issue), "The issue is open.")
    }

    async fn new_patch(self) -> PageResult {
        let request = OpenPatch {
            repo: self.repo,
            title: self.form.text("title")?,
            text: self.form.lines("text")?,
            branch: self.form.required("branch")?,
            base: self.form.optional("base")?,
        };
        done(&page_of(&self.links, &self.visit.ask(request).await?), "The patch is open.")
    }

    /// The patch, if it still is as the form's page has shown it.
    async fn shown_patch(&self, number: u64) -> Result<(Summary, Patch), ApiError> {
        let review = self
            .visit
            .ask(GetReview { repo: self.repo.clone(), kind: ReviewKind::Patch, number })
            .await?
            .summary;
        let commit = self.form.text("commit")?;
        let base = self.form.text("base")?;
        match review
            .patch
            .clone()
            .filter(|it| it.head.to_string() == commit && it.base.as_str() == base)
        {
            Some(patch) => Ok((review, patch)),
            None => Err(ApiError::new(
                ErrorCode::Conflict,
                "the patch has changed since you loaded its page. Read it again",
            )),
        }
    }

    async fn review(self, kind: ReviewKind, number: u64, verb: &str) -> PageResult {
        let form = &self.form;
        let seen = self.form.optional("seen")?;
        let (step, note) = match verb {
            "close" => (Step::Close {}, "Closed."),
            "reopen" => (Step::Reopen {}, "Reopened."),
            "comment" => {
                let mut anchor = None;
                if let Some(path) = form.optional("path")? {
                    let commit = Some(self.shown_patch(number).await?.1.head);
                    anchor = Some(FileLine { path, line: form.required("line")?, commit });
                }
                (Step::Comment { text: form.lines("text")?, anchor }, "Your comment was added.")
            }
            "approve" => {
                let (_, patch) = self.shown_patch(number).await?;
                (
                    Step::Approve { commit: Some(patch.head.to_string()), base: Some(patch.base) },
                    "Approved.",
                )
            }
            "merge" => (self.merge(number).await?, "Merged."),
            _ => return Err(not_found("there is no such action").into()),
        };
        let review = self.visit.ask(ChangeReview { repo: self.repo, kind, number, step }).await?;
        done(&page_after(&self.links, &review, seen), note)
    }

    async fn merge(&self, number: u64) -> Result<Step, aspen_console_ui::Stop> {
        let (review, patch) = self.shown_patch(number).await?;
        let commit = patch.head.to_string();
        let branch = visible(patch.branch.as_str());
        let question = Page::new(format!("Merge #{number} into {}?", patch.base.as_str()))
            .under(&review.title, page_of(&self.links, &review))
            .command([
                "repo",
                "patch",
                "merge",
                &number.to_string(),
                "--commit",
                &commit,
                "--base",
                patch.base.as_str(),
                "--repo",
                self.repo.as_str(),
            ]);
        let preview = html! {
            (facts([
                ("Commit", html! { code { (commit) } }),
                ("Pushed by", html! { (patch.pusher) " to " (branch) }),
                ("Approvals", html! { (review.independent_approvals()) }),
            ]))
            label { "Strategy" select name="strategy" { @for it in Strategy::ALL { option { (it.name()) } } } }
            label { input type="checkbox" name="delete"; "Delete the branch " (branch) }
        };
        self.form.confirm(question, preview, "Merge")?;
        let strategy = Strategy::ALL.iter().find(|it| self.form.bytes("strategy") == it.name());
        Ok(Step::Merge {
            strategy: *strategy.ok_or_else(|| invalid("choose a strategy"))?,
            commit: Some(commit),
            message: None,
            base: Some(patch.base.clone()),
            should_delete_branch: !self.form.bytes("delete").is_empty(),
        })
    }

    async fn run(self, number: u64, verb: &str) -> PageResult {
        let Self { visit, form, repo, links } = self;
        let run = visit.ask(GetRun::now(repo.clone(), number)).await?.summary;
        let (title, effect) = match verb {
            "rerun" => {
                ("Run again", "The commands of this commit run on the workers, in your name.")
            }
            _ => ("Stop the run", "Running jobs are stopped, and later jobs do not start."),
        };
        let link = |number: u64| links.page(format_args!("runs/{number}"));
        let question = Page::new(format!("{title}?")).under(format!("Run {number}"), link(number));
        let what = facts([
            ("For", html! { (visible(run.target())) }),
            ("Commit", html! { code { (run.commit) } }),
        ]);
        form.confirm(
            question.command(["ci", verb, &format!("{repo}/{number}")]),
            html! { (what) p { (effect) } },
            title,
        )?;
        match verb {
            "rerun" => done(
                &link(visit.ask(RepeatRun { repo, number }).await?.summary.number),
                "A new run has started.",
            ),
            _ => done(
                &link(visit.ask(CancelRun { repo, number }).await?.summary.number),
                "The run was told to stop.",
            ),
        }
    }
}
