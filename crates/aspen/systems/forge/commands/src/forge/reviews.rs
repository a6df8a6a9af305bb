//! Code that `aspen repo issue` and `aspen repo patch` share: their requests, and their output as text and
//! JSON.
//!
//! Invariant: texts of people are indented, so a comment cannot imitate an approval.

use aspen_client::Client;
use aspen_command::show::shown_time;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_forge::limits::MAX_FORGE_PAGE;
use aspen_forge::requests::{ChangeReview, FileLine, GetReview, ListReviews, Step};
use aspen_forge::{
    Action, Branch, Entry, Holder, Patch, RepoName, Review, ReviewKind, State, Summary,
};
use clap::{Args, ValueEnum};
use serde_json::{Value, json};

use super::text_of;

const ISSUE: Columns<Summary> = columns!(|it| {
    number: it.number,
    state: it.state.name(),
    author: it.author.as_str(),
    title: it.title;
    created_ms: it.created_ms,
    updated_ms: it.updated_ms,
    comment_count: it.comment_count,
});

const PATCH: Columns<Summary> = columns!(|it| {
    number: it.number,
    state: it.state.name(),
    author: it.author.as_str(),
    branch: it.patch.as_ref().map(|patch| patch.branch.as_str()),
    title: it.title;
    base: it.patch.as_ref().map(|patch| patch.base.as_str()),
    head: it.patch.as_ref().map(|patch| patch.head.to_string()),
    approvals: approvers(it, false),
    lapsed_approvals: approvers(it, true),
    merge_strategy: it.patch.as_ref().and_then(|patch| Some(patch.merged.as_ref()?.strategy.name())),
    merged_commit: it.patch.as_ref().and_then(|patch| Some(patch.merged.as_ref()?.commit.to_string())),
    created_ms: it.created_ms,
    updated_ms: it.updated_ms,
    comment_count: it.comment_count,
});

fn columns_of(kind: ReviewKind) -> Columns<'static, Summary> {
    if kind == ReviewKind::Issue { ISSUE } else { PATCH }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Wanted {
    Open,
    Closed,
    Merged,
    All,
}

#[derive(Debug, Args)]
pub(crate) struct ListArguments {
    /// Only this state.
    #[arg(long, value_enum, default_value = "open")]
    state: Wanted,
    /// Most lines to print.
    #[arg(long, value_name = "NUMBER", default_value = "100")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
}

#[derive(Debug, Args)]
pub(crate) struct SetArguments {
    /// The issue or the patch.
    pub(crate) number: u64,
    /// One line.
    #[arg(long)]
    title: Option<String>,
    /// A description in Markdown; - reads standard input.
    #[arg(long, allow_hyphen_values = true)]
    text: Option<String>,
}

impl SetArguments {
    pub(crate) fn step(self, base: Option<Branch>) -> Result<Step, Failure> {
        if self.title.is_none() && self.text.is_none() && base.is_none() {
            return Err(Failure::usage("name what to change, such as --title 'A new title'"));
        }
        Ok(Step::Amend { title: self.title, text: self.text.map(text_of).transpose()?, base })
    }
}

#[derive(Debug, Args)]
pub(crate) struct CommentArguments {
    /// The issue or the patch.
    pub(crate) number: u64,
    /// The comment in Markdown; - reads standard input.
    #[arg(required_unless_present = "remove")]
    text: Option<String>,
    /// Replace the text of this comment. "show" prints the numbers of comments.
    #[arg(long, value_name = "COMMENT")]
    edit: Option<u64>,
    /// Remove this comment.
    #[arg(long, value_name = "COMMENT", conflicts_with_all = ["text", "edit"])]
    remove: Option<u64>,
}

impl CommentArguments {
    pub(crate) fn step(self, anchor: Option<FileLine>) -> Result<Step, Failure> {
        let text = self.text.map(text_of).transpose()?;
        Ok(match self.edit.or(self.remove) {
            Some(comment) => Step::EditComment { comment, text },
            None => Step::Comment { text: text.unwrap_or_default(), anchor },
        })
    }
}

/// The issues or the patches of a repository.
pub(crate) struct Reviews<'c> {
    pub(crate) client: &'c Client,
    pub(crate) repo: RepoName,
    pub(crate) kind: ReviewKind,
}

impl Reviews<'_> {
    pub(crate) async fn get(&self, number: u64) -> Result<Review, Failure> {
        Ok(self.client.send(GetReview { repo: self.repo.clone(), kind: self.kind, number }).await?)
    }

    /// Takes a step, and prints where it has led.
    pub(crate) async fn change(&self, number: u64, step: Step) -> Result<Outcome, Failure> {
        let repo = self.repo.clone();
        let kind = self.kind;
        let summary =
            self.client.send(ChangeReview { repo, kind, number, step: step.clone() }).await?;
        let text = match (step, &summary.patch) {
            (Step::Comment { .. }, _) => "commented".to_owned(),
            (Step::EditComment { text: None, .. }, _) => "removed".to_owned(),
            (Step::Amend { .. } | Step::EditComment { .. }, _) => "changed".to_owned(),
            (Step::Approve { .. }, Some(patch)) => format!("approved {}", patch.head),
            (Step::Merge { .. }, Some(Patch { base, merged: Some(merged), .. })) => {
                format!("merged into {base} as {:.12}", merged.commit)
            }
            _ => summary.state.name().to_owned(),
        };
        Ok(Outcome::new(columns_of(kind).json(&summary), text))
    }

    pub(crate) async fn list(&self, arguments: ListArguments) -> Result<Outcome, Failure> {
        let state = match arguments.state {
            Wanted::Open => Some(State::Open),
            Wanted::Closed => Some(State::Closed),
            Wanted::Merged => Some(State::Merged),
            Wanted::All => None,
        };
        let most = arguments.limit as usize;
        let limit = arguments.limit.min(MAX_FORGE_PAGE as u32);
        let list =
            ListReviews { repo: self.repo.clone(), kind: self.kind, state, before: None, limit };
        let mut pages = self.client.pages(list);
        let mut all = Vec::new();
        while all.len() <= most
            && let Some(page) = pages.next().await
        {
            all.extend(page?.reviews);
        }
        let is_truncated = all.len() > most;
        all.truncate(most);
        let empty = if self.kind == ReviewKind::Issue { "no issues" } else { "no patches" };
        Ok(Outcome::list(&columns_of(self.kind), all, empty).with_truncation(is_truncated))
    }

    /// Prints the number of a new review.
    pub(crate) fn opened(&self, summary: &Summary) -> Outcome {
        let note = format!("opened {} {} in {}", self.kind.name(), summary.number, self.repo);
        Outcome::new(columns_of(self.kind).json(summary), summary.number.to_string())
            .with_note(note)
    }
}

fn approvers(summary: &Summary, is_lapsed: bool) -> Vec<&str> {
    summary.patch.iter().flat_map(|patch| patch.approvers(is_lapsed)).map(Holder::as_str).collect()
}

fn indented(text: &str) -> impl Iterator<Item = String> {
    text.trim_end().lines().map(|line| format!("    {line}").trim_end().to_owned())
}

/// An entry of a timeline as lines and as JSON. `comment` is the number that it has if it is a comment.
fn entry(
    Entry { author, time_ms, action, editor, .. }: &Entry,
    comment: u64,
) -> (Vec<String>, Value) {
    let (name, deed, commit) = match action {
        Action::Comment { line: None, .. } => ("comment", "commented".to_owned(), None),
        Action::Comment { line: Some(line), .. } => {
            let anchor = format!("{}:{}", line.path.escape_debug(), line.number);
            ("comment", format!("commented on {anchor} of"), Some(line.commit))
        }
        Action::Revise { head, .. } => ("push", "pushed".to_owned(), Some(*head)),
        Action::Retarget { base, .. } => ("retarget", format!("changed the base to {base}"), None),
        Action::Approve { head, .. } => ("approve", "approved".to_owned(), Some(*head)),
        Action::Merge { strategy, commit, .. } => {
            ("merge", format!("merged it ({}) as", strategy.name()), Some(*commit))
        }
        Action::Close {} => ("close", "closed it".to_owned(), None),
        Action::Reopen {} => ("reopen", "reopened it".to_owned(), None),
        Action::OpenIssue { .. } | Action::OpenPatch { .. } => {
            ("open", "opened it".to_owned(), None)
        }
    };
    let short = commit.map(|commit| format!(" {commit:.12}")).unwrap_or_default();
    let mut lines = vec![format!("{} {author} {deed}{short}", shown_time(*time_ms))];
    let commit = commit.map(|commit| commit.to_string());
    let mut json =
        json!({ "author": author.as_str(), "time_ms": time_ms, "action": name, "commit": commit });
    if let Action::Comment { text, line } = action {
        let verb = if text.is_empty() { "removed" } else { "edited" };
        let edited =
            editor.as_ref().map(|editor| format!(", {verb} by {editor}")).unwrap_or_default();
        lines[0] = format!("{} (comment {comment}{edited})", lines[0]);
        lines.extend(indented(text));
        (json["comment"], json["editor"]) =
            (json!(comment), json!(editor.as_ref().map(Holder::as_str)));
        json["text"] = json!(text);
        json["path"] = json!(line.as_ref().map(|line| &line.path));
        json["line"] = json!(line.as_ref().map(|line| line.number));
    }
    (lines, json)
}

/// A review with its text and its timeline. `status` has further lines about a patch, each with its name.
pub(crate) fn details(review: &Review, status: Vec<(&str, String)>) -> Outcome {
    let status: Vec<_> = status.iter().map(|(name, text)| format!("{name:<9}  {text}")).collect();
    let entries = review.timeline.iter().scan(0, |comments, own| {
        *comments += u64::from(matches!(own.action, Action::Comment { .. }));
        Some(entry(own, *comments))
    });
    let (blocks, timeline): (Vec<_>, Vec<_>) = entries.unzip();
    let text: Vec<_> = indented(&review.text).collect();
    let sections = [status, text].into_iter().chain(blocks).map(|lines| lines.join("\n"));
    Outcome::record(&columns_of(review.summary.kind()), &review.summary)
        .with_sections(&[], sections)
        .with("text", &review.text)
        .with("timeline", timeline)
}
