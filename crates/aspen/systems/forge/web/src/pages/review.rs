//! The forge's web page for one issue or patch. It shows the timeline and, for a patch, the commits and the
//! diff with line comments.

use std::collections::{BTreeMap, BTreeSet};

use aspen_forge::requests::Remark;
use aspen_forge::{Action, Entry, Holder, Line, Patch, Review, ReviewKind, State, Summary};
use aspen_forge_server::{ApiResult, Preview};
use axum::response::Response;
use maud::{Markup, html};

use super::changes::{Changes, failure};
use super::history::{self, id};
use super::reviews::badge;
use super::runs;
use crate::actions::{comment_form, line_form, review_form, state_button, version};
use crate::layout::{Page, Tab};
use crate::limits::{MAX_SHOWN_PATCH_COMMITS, MAX_SHOWN_PATCH_RUNS};
use crate::markdown::{Markdown, Style};
use crate::read::{self, Log, is_plain_path};
use crate::text::{count, visible, when};
use crate::visit::{Visit, not_found};

pub(crate) async fn issue(visit: Visit, number: u64) -> ApiResult<Response> {
    let review = visit.forge().review(&visit.repo, ReviewKind::Issue, number).await?;
    let write = move |visit: &Visit| {
        let branch = visit.repo.settings.default_branch.as_str();
        let mut talk = Conversation::new(visit, &review, branch);
        let main = html! { (heading(visit, &review.summary)) (talk.timeline()) };
        frame(visit, &review, main)
    };
    visit.render(write).await
}

pub(crate) async fn patch(mut visit: Visit, number: u64) -> ApiResult<Response> {
    let review = visit.forge().review(&visit.repo, ReviewKind::Patch, number).await?;
    let patch = review.summary.patch.clone().ok_or_else(|| not_found("there is no such patch"))?;
    if visit.query.get::<String>("seen").is_some_and(|seen| seen != version(&patch)) {
        return visit.render(move |visit: &Visit| changed(visit, &review.summary)).await;
    }
    // Opened after the patch was read, so that the cache has the patch's head.
    let open = visit.open().await?;
    let preview = visit.forge().preview_patch(&open.git, &patch).await;
    let work = async {
        let Some(preview) = preview.as_ref().map_err(Clone::clone)? else { return Ok(None) };
        let log =
            Log { without: Some(preview.onto), ..Log::of(patch.head, MAX_SHOWN_PATCH_COMMITS) };
        let changes = Changes::of_merge(&visit, preview, &patch);
        tokio::try_join!(
            read::log(&open.git, log),
            changes,
            shifted(&visit, &review, &patch, preview)
        )
        .map(Some)
    };
    let obstacles = async {
        let preview = preview.as_ref().map_err(Clone::clone)?;
        visit.forge().obstacles(&visit.repo, &review, preview.as_ref()).await
    };
    // The talk about a patch stays readable if git or the pipelines fail.
    let (work, obstacles, runs) = tokio::join!(
        work,
        obstacles,
        runs::newest(&visit, Some(number), None, MAX_SHOWN_PATCH_RUNS)
    );
    let write = move |visit: &Visit| {
        let head = patch.head.to_string();
        let mut talk = Conversation::new(visit, &review, &head);
        if let Ok(Some((.., shifted))) = &work {
            talk.threads.retain(|(path, _), _| !shifted.contains(path));
            talk.reply = chosen_line(visit).map(|(path, line)| {
                let known = (!shifted.contains(path.as_bytes())).then_some(line);
                let form = line_form(&visit.links, &review.summary, path.as_bytes(), known);
                ((path.into_bytes(), line), form)
            });
        }
        let work = html! {
            @match &work {
                Ok(Some(((commits, has_more), changes, _))) => {
                    h2 #commits { @if *has_more { "The newest " } (count(commits.len() as u64, "commit")) }
                    @if !commits.is_empty() { (history::rows(visit, commits)) }
                    (changes.html(visit, &mut |path, line| talk.thread(path, line)))
                }
                Ok(None) => p.box.notice #changes {
                    "There is no diff: the branch " code { (visible(patch.base.as_str())) }
                    " is gone, or shares no history with this patch."
                },
                Err(error) => (failure(error)),
            }
        };
        let main = html! {
            (heading(visit, &review.summary))
            (talk.timeline())
            @if review.summary.state == State::Open {
                (verdict(visit, &patch, &obstacles))
                @let is_ready = obstacles.as_ref().is_ok_and(Vec::is_empty);
                @if visit.may_write() { (review_form(&visit.links, &review.summary, &patch, is_ready)) }
            }
            @match &runs {
                Ok(list) if list.runs.is_empty() => {}
                Ok(list) => { h2 { "Runs" } (runs::rows(visit, &list.runs)) }
                Err(error) => p.box.notice { "Cannot list the runs: " (error.message) "." },
            }
            (work)
        };
        frame(visit, &review, main)
    };
    visit.render(write).await
}

/// Stands in place of a patch that has got another commit or base while the person read it.
fn changed(visit: &Visit, review: &Summary) -> Page {
    let main = html! {
        h1 { (visible(&review.title)) }
        p.alert.warn role="alert" { "The patch has changed while you read it: it has another commit or base." }
        a.button.primary href=(visit.links.page(format_args!("patches/{}", review.number))) { "Read it again" }
    };
    visit.frame(Tab::Patches, &review.title, main)
}

/// The line of the diff that the person wants to comment on.
fn chosen_line(visit: &Visit) -> Option<(String, u32)> {
    let is_valid =
        |path: &String| is_plain_path(path.as_bytes()) && !path.contains(char::is_control);
    visit
        .query
        .get("path")
        .filter(is_valid)
        .zip(visit.query.get("line"))
        .filter(|_| visit.may_write())
}

/// The files with comments that the merge leaves other than the head has them. Their lines have other numbers.
async fn shifted(
    visit: &Visit,
    review: &Review,
    patch: &Patch,
    preview: &Preview,
) -> ApiResult<BTreeSet<Vec<u8>>> {
    let paths = review.comments().filter_map(|entry| match &entry.action {
        Action::Comment { line: Some(line), .. } if line.commit == patch.head => Some(&line.path),
        _ => None,
    });
    let chosen = chosen_line(visit).map(|(path, _)| path);
    let paths: BTreeSet<_> = paths.chain(&chosen).collect();
    if paths.is_empty() || preview.result == patch.head {
        return Ok(BTreeSet::new());
    }
    let names =
        paths.iter().flat_map(|path| [patch.head, preview.result].map(|id| format!("{id}:{path}")));
    let found = preview.git.objects(&names.collect::<Vec<_>>()).await?;
    let all = paths.iter().zip(found.chunks_exact(2));
    Ok(all
        .filter(|(_, both)| both[0] != both[1])
        .map(|(path, _)| path.as_bytes().to_vec())
        .collect())
}

fn heading(visit: &Visit, review: &Summary) -> Markup {
    html! {
        h1 { (visible(&review.title)) " " span.soft { "#" (review.number) } }
        div.bar {
            (badge(review.state))
            span.grow.soft {
                b { (review.author) } " opened this " (review.kind().name()) " " (when(review.created_ms, visit.now_ms))
                @if let Some(patch) = &review.patch {
                    " · " code.ref { (visible(patch.branch.as_str())) }
                    " → " code.ref { (visible(patch.base.as_str())) }
                }
            }
            @if review.patch.is_some() { a.button href="#changes" { "Go to the diff" } }
            @if visit.may_write() { (state_button(&visit.links, review)) }
        }
    }
}

/// The approvals of an open patch, and what keeps it from being merged.
fn verdict(visit: &Visit, patch: &Patch, obstacles: &ApiResult<Vec<Remark>>) -> Markup {
    let [names, lapsed] = [false, true]
        .map(|is_lapsed| Vec::from_iter(patch.approvers(is_lapsed).map(Holder::as_str)));
    html! {
        p.box.readiness {
            @if names.is_empty() { "Commit " (id(visit, patch.head)) " has no approvals." }
            @else { b.good { "✓ " (names.join(", ")) } " approved commit " (id(visit, patch.head)) "." }
            @if !lapsed.is_empty() {
                " " span.warn { "No longer counted: " (lapsed.join(", ")) " (token revoked or expired)." }
            }
            @match obstacles {
                Ok(all) if all.is_empty() => " The patch can be merged.",
                Ok(all) => @for obstacle in all { br; span.warn { "Not ready: " (visible(&obstacle.text)) "." } },
                Err(error) => {
                    br; span.warn { "Cannot tell whether it can be merged: " (visible(&error.message)) "." }
                }
            }
        }
    }
}

/// Adds the form for a comment, and the commands. The commands for a patch name the commit that the page shows.
fn frame(visit: &Visit, whole: &Review, main: Markup) -> Page {
    let review = &whole.summary;
    let number = whole.summary.number.to_string();
    let with = |page: Page, verb: &str, rest: &[&str]| {
        page.command(
            [
                &["repo", review.kind().name(), verb, &number],
                rest,
                &["--repo", visit.repo.name.as_str()],
            ]
            .concat(),
        )
    };
    let main = html! { (main) @if visit.may_write() { (comment_form(&visit.links, review)) } };
    let tab = if review.patch.is_some() { Tab::Patches } else { Tab::Issues };
    let page =
        with(visit.frame(tab, &format!("{} #{number}", review.title), main), "comment", &["Text"]);
    match (review.state, &review.patch) {
        (State::Open, Some(patch)) => {
            let head = patch.head.to_string();
            let seen = ["--commit", &head, "--base", patch.base.as_str()];

            with(with(with(page, "checkout", &[]), "approve", &seen), "merge", &seen)
        }
        (State::Open, None) => with(page, "close", &[]),
        (State::Closed, _) => with(page, "reopen", &[]),
        (State::Merged, _) => page,
    }
}

/// The comments and events of a review. Each comment is shown once: in the diff if its line is there.
struct Conversation<'a> {
    visit: &'a Visit,
    review: &'a Review,
    markdown: Markdown<'a>,
    /// The comments on each line of the patch's head, with their positions in the timeline.
    threads: BTreeMap<(Vec<u8>, u32), Thread<'a>>,
    in_diff: BTreeSet<usize>,
    /// The form for a new comment, with its line.
    reply: Option<((Vec<u8>, u32), Markup)>,
}

impl<'a> Conversation<'a> {
    /// Relative links of comments start at `revision`.
    fn new(visit: &'a Visit, review: &'a Review, revision: &'a str) -> Self {
        let head = review.summary.patch.as_ref().map(|patch| patch.head);
        let mut threads = BTreeMap::<_, Vec<_>>::new();
        for (index, entry) in review.timeline.iter().enumerate() {
            if let Action::Comment { text, line: Some(line) } = &entry.action
                && Some(line.commit) == head
                && !text.is_empty()
            {
                let anchor = (line.path.clone().into_bytes(), line.number);
                threads.entry(anchor).or_default().push((index, entry, text.as_str()));
            }
        }
        let markdown = Markdown::new(&visit.links, revision, b"", Style::Comment);
        Self { visit, review, markdown, threads, in_diff: BTreeSet::new(), reply: None }
    }

    fn thread(&mut self, path: &[u8], line: u32) -> Option<Markup> {
        let anchor = (path.to_vec(), line);
        let thread = self.threads.remove(&anchor).unwrap_or_default();
        let reply = self.reply.take_if(|reply| reply.0 == anchor);
        self.in_diff.extend(thread.iter().map(|(index, ..)| index));
        (!thread.is_empty() || reply.is_some()).then(|| html! {
            @for (index, entry, text) in thread { (self.comment(index, entry, text, None)) }
            @if let Some((_, form)) = reply { (form) }
})
    }

    fn comment(&mut self, index: usize, entry: &Entry, text: &str, line: Option<&Line>) -> Markup {
        let visit = self.visit;
        let head = self.review.summary.patch.as_ref().map(|own| own.head);
        html! {
            article.box.comment id={ "C" (index) } {
                div.head {
                    b { (entry.author) }
                    small.grow { a href={ "#C" (index) } { (when(entry.time_ms, visit.now_ms)) } }
                    @if let Some(editor) = &entry.editor { span.label { "edited by " (editor) } }
                    @if let Some(Line { commit, path, number }) = line {
                        @let file = visit.links.at("tree", &commit.to_string(), path.as_bytes());
                        @let link = is_plain_path(path.as_bytes()).then(|| format!("{file}?source=1#L{number}"));
                        a href=[link] { code { (visible(path)) ":" (number) } }
                        @if Some(*commit) != head { span.label { "outdated" } }
                    }
                }
                (self.markdown.render(text))
            }
        }
    }

    /// Call it after the diff is written.
    fn timeline(&mut self) -> Markup {
        let visit = self.visit;
        let Review { summary, text, timeline, .. } = self.review;
        html! {
            div.timeline {
                @if !text.trim().is_empty() {
                    article.box.comment {
                        div.head { b { (summary.author) } small { (when(summary.created_ms, visit.now_ms)) } }
                        (self.markdown.render(text))
                    }
                }
                @for (index, entry) in timeline.iter().enumerate() {
                    @match &entry.action {
                        Action::Comment { text, line } if !text.is_empty() && !self.in_diff.contains(&index) => {
                            (self.comment(index, entry, text, line.as_ref()))
                        }
                        action => p.event {
                            b { (entry.author) } " " (event(visit, index, action))
                            " " (when(entry.time_ms, visit.now_ms))
                        },
                    }
                }
            }
        }
    }
}

fn event(visit: &Visit, index: usize, action: &Action) -> Markup {
    html! {
        @match action {
            Action::Comment { text, .. } if text.is_empty() => "wrote a comment that was removed",
            Action::Comment { line, .. } => {
                "commented"
                @if let Some(line) = line { " on " a href={ "#C" (index) } { (visible(&line.path)) ":" (line.number) } }
            }
            Action::Revise { head, .. } => { "pushed " (id(visit, *head)) }
            Action::Retarget { base, .. } => { "changed the base to " code.ref { (visible(base.as_str())) } }
            Action::Approve { head, .. } => { span.good { "approved" } " " (id(visit, *head)) }
            Action::Merge { strategy, commit, .. } => {
                "merged this as " (id(visit, *commit)) " (" (strategy.name()) ")"
            }
            Action::Close {} => "closed this",
            Action::Reopen {} => "reopened this",
            Action::OpenIssue { .. } | Action::OpenPatch { .. } => "opened this",
        }
    }
}

/// The comments on one line: their positions in the timeline, their entries and their texts.
type Thread<'a> = Vec<(usize, &'a Entry, &'a str)>;
