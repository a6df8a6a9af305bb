//! The `aspen repo patch` command: branches that people review and merge.

use aspen_ci::requests::ListRuns;
use aspen_ci::{RunStatus, RunSummary};
use aspen_client::Client;
use aspen_command::members::addresses;
use aspen_command::{Exit, Failure, Outcome, Text};
use aspen_forge::requests::{FileLine, GetPatchDiff, GetPatchStatus, OpenPatch, Remark, Step};
use aspen_forge::{Branch, RefName, RepoName, ReviewKind, State, Strategy, visible_code};
use clap::{Args, Subcommand};
use serde_json::json;

use super::forge::reviews::{CommentArguments, ListArguments, Reviews, SetArguments, details};
use super::forge::{git, remotes, repo_or_origin, text_of, try_git};

#[derive(Debug, Args)]
pub(crate) struct PatchArguments {
    /// The repository [default: that of the clone in the current folder]
    #[arg(long, global = true, env = "ASPEN_REPO", value_name = "TEAM/NAME")]
    repo: Option<RepoName>,
    #[command(subcommand)]
    command: PatchCommand,
}

#[derive(Debug, Subcommand)]
enum PatchCommand {
    /// Open a patch for a branch that you have pushed, and print its number.
    #[command(after_help = "\
Examples:
  git push origin login && aspen repo patch create 'Add login'
  aspen repo patch create 'Fix the crash' --branch fix --base release/1.0 --text - < notes.md

A push can open the patch too:
  git push -o patch='Add login' origin login")]
    Create {
        /// One line.
        title: String,
        /// The branch with the commits [default: the current branch]
        #[arg(long)]
        branch: Option<Branch>,
        /// The branch to merge them into [default: the default branch]
        #[arg(long, value_name = "BRANCH")]
        base: Option<Branch>,
        /// A description in Markdown; - reads standard input.
        #[arg(long, allow_hyphen_values = true)]
        text: Option<String>,
    },
    /// List patches, newest first.
    #[command(
        after_help = "Examples:\n  aspen repo patch ls\n  aspen --json repo patch ls --state merged"
    )]
    Ls(ListArguments),
    /// Show a patch with its comments and what keeps it from being merged, or its changes.
    #[command(
        after_help = "Examples:\n  aspen repo patch show 8\n  aspen repo patch show 8 --diff | less\n  \
                      aspen repo patch show 8 --diff --raw | git apply"
    )]
    Show {
        /// The patch.
        number: u64,
        /// Print only what a merge would change in the base.
        #[arg(long)]
        diff: bool,
        /// Do not escape control characters, for git apply. They can hide code from readers.
        #[arg(long, requires = "diff")]
        raw: bool,
    },
    /// Fetch a patch, and switch to it as the local branch patch/NUMBER.
    #[command(after_help = "Example:\n  aspen repo patch checkout 8")]
    Checkout {
        /// The patch.
        number: u64,
        /// Reset the local branch, even if it has commits that the patch lacks.
        #[arg(long)]
        force: bool,
    },
    /// Change the title, the text or the base of a patch.
    #[command(after_help = "\
Examples:
  aspen repo patch set 8 --title 'Add login and logout'
  aspen repo patch set 8 --base release/1.0")]
    Set {
        #[command(flatten)]
        set: SetArguments,
        /// The branch to merge it into. Another base ends the approvals.
        #[arg(long, value_name = "BRANCH")]
        base: Option<Branch>,
    },
    /// Add a comment to a patch, or edit or remove a comment.
    #[command(after_help = "\
Examples:
  aspen repo patch comment 8 'Please add a test.'
  aspen repo patch comment 8 'This can overflow.' --line src/main.rs:42
  aspen repo patch comment 8 'Please add two tests.' --edit 1
  aspen repo patch comment 8 --remove 1")]
    Comment {
        #[command(flatten)]
        comment: CommentArguments,
        /// The line that the comment is about.
        #[arg(long, value_name = "PATH:LINE", value_parser = parse_anchor, conflicts_with_all = ["edit", "remove"])]
        line: Option<FileLine>,
    },
    /// Approve a patch. The next push to its branch ends the approval.
    #[command(after_help = "\
Examples:
  aspen repo patch approve 8
  aspen repo patch approve 8 --commit $(git rev-parse HEAD)")]
    Approve {
        /// The patch.
        number: u64,
        /// Fail unless the patch is still at this commit, which you have reviewed.
        #[arg(long, value_name = "ID")]
        commit: Option<String>,
        /// Fail unless the patch still has this base. Needed if its base was changed.
        #[arg(long, value_name = "BRANCH")]
        base: Option<Branch>,
    },
    /// Merge a patch into its base, by default with a merge commit.
    #[command(after_help = "\
Examples:
  aspen repo patch merge 8
  aspen repo patch merge 8 --squash --delete-branch")]
    Merge(MergeArguments),
    /// Close a patch without merging it.
    #[command(after_help = "Example:\n  aspen repo patch close 8")]
    Close {
        /// The patch.
        number: u64,
    },
    /// Open a closed patch again, at the newest commit of its branch.
    #[command(after_help = "Example:\n  aspen repo patch reopen 8")]
    Reopen {
        /// The patch.
        number: u64,
    },
}

#[derive(Debug, Args)]
struct MergeArguments {
    /// The patch.
    number: u64,
    /// Add one commit with all changes of the patch.
    #[arg(long)]
    squash: bool,
    /// Move the base to the newest commit of the patch, without a new commit.
    #[arg(long, conflicts_with_all = ["squash", "message"])]
    fast_forward: bool,
    /// The message of the new commit; - reads standard input [default: title and text of the patch]
    #[arg(long, value_name = "TEXT")]
    message: Option<String>,
    /// Fail unless the patch is still at this commit.
    #[arg(long, value_name = "ID")]
    commit: Option<String>,
    /// Fail unless the patch still has this base.
    #[arg(long, value_name = "BRANCH")]
    base: Option<Branch>,
    /// Delete the branch of the patch in the cluster, unless it is protected or the default branch.
    #[arg(long)]
    delete_branch: bool,
}

fn parse_anchor(text: &str) -> Result<FileLine, &'static str> {
    let anchor = text.rsplit_once(':').and_then(|(path, line)| {
        Some(FileLine { path: path.to_owned(), line: line.parse().ok()?, commit: None })
    });
    anchor.ok_or("write a file and a line, such as src/main.rs:42")
}

impl MergeArguments {
    fn step(self) -> Result<Step, Failure> {
        let strategy = match (self.squash, self.fast_forward) {
            (true, _) => Strategy::Squash,
            (_, true) => Strategy::FastForward,
            _ => Strategy::Merge,
        };
        let commit = self.commit;
        let message = self.message.map(text_of).transpose()?;
        Ok(Step::Merge {
            strategy,
            commit,
            message,
            should_delete_branch: self.delete_branch,
            base: self.base,
        })
    }
}

pub(super) async fn run(client: &Client, arguments: PatchArguments) -> Result<Outcome, Failure> {
    let patches =
        Reviews { client, repo: repo_or_origin(arguments.repo)?, kind: ReviewKind::Patch };
    match arguments.command {
        PatchCommand::Create { title, branch, base, text } => {
            let repo = patches.repo.clone();
            let branch = branch.map_or_else(current_branch, Ok)?;
            let text = text_of(text.unwrap_or_default())?;
            Ok(patches.opened(&client.send(OpenPatch { repo, title, text, branch, base }).await?))
        }
        PatchCommand::Ls(arguments) => patches.list(arguments).await,
        PatchCommand::Show { number, diff: false, .. } => show(&patches, number).await,
        PatchCommand::Show { number, diff: true, raw } => diff(&patches, number, raw).await,
        PatchCommand::Checkout { number, force } => checkout(&patches, number, force).await,
        PatchCommand::Set { set, base } => patches.change(set.number, set.step(base)?).await,
        PatchCommand::Comment { comment, line } => {
            patches.change(comment.number, comment.step(line)?).await
        }
        PatchCommand::Approve { number, commit, base } => {
            patches.change(number, Step::Approve { commit, base }).await
        }
        PatchCommand::Merge(arguments) => merge(&patches, arguments).await,
        PatchCommand::Close { number } => patches.change(number, Step::Close {}).await,
        PatchCommand::Reopen { number } => patches.change(number, Step::Reopen {}).await,
    }
}

fn current_branch() -> Result<Branch, Failure> {
    let branch = git(&["branch", "--show-current"]).ok().and_then(|name| name.parse().ok());
    branch.ok_or_else(|| Failure::usage("no branch is checked out here. Pass --branch"))
}

async fn newest_run(patches: &Reviews<'_>, number: u64) -> Result<Option<RunSummary>, Failure> {
    let all = ListRuns::of(patches.repo.clone());
    let newest = ListRuns { patch: Some(number), limit: Some(1), ..all };
    match patches.client.send(newest).await.map_err(Failure::from) {
        Ok(list) => Ok(list.runs.into_iter().next()),
        // The node has no pipelines.
        Err(failure) if failure.exit == Exit::Unavailable => Ok(None),
        Err(failure) => Err(failure),
    }
}

async fn merge(patches: &Reviews<'_>, arguments: MergeArguments) -> Result<Outcome, Failure> {
    let number = arguments.number;
    let run = newest_run(patches, number).await?;
    let outcome = patches.change(number, arguments.step()?).await?;
    Ok(match run.filter(|run| run.status != RunStatus::Success) {
        Some(run) => outcome.with_note(format!(
            "warning: the newest run of the patch, {}, has the status {}. To refuse such merges into protected \
             branches, run: aspen repo set {} --require-run",
            run.id(),
            run.status.name(),
            run.repo
        )),
        None => outcome,
    })
}

fn texts(remarks: &[Remark]) -> Vec<&str> {
    remarks.iter().map(|remark| remark.text.as_str()).collect()
}

async fn show(patches: &Reviews<'_>, number: u64) -> Result<Outcome, Failure> {
    let review = patches.get(number).await?;
    let run = newest_run(patches, number).await?;
    let status = match review.summary.state {
        State::Open => {
            Some(patches.client.send(GetPatchStatus { repo: patches.repo.clone(), number }).await)
        }
        State::Closed | State::Merged => None,
    };
    let head = review.summary.patch.as_ref().map(|patch| patch.head);
    let mut lines = Vec::from_iter(run.as_ref().map(|run| {
        let stale = if Some(run.commit) == head { "" } else { " of an earlier commit" };
        ("pipeline", format!("{} (run {}{stale})", run.status.name(), run.number))
    }));
    // The talk about a patch stays readable if git fails.
    let status = match status.transpose() {
        Ok(status) => status,
        Err(error) => {
            lines.push(("merge", format!("cannot tell: {}", Failure::from(error).message)));
            None
        }
    };
    if let Some(status) = &status {
        lines.extend(status.obstacles.iter().map(|one| ("not ready", one.text.clone())));
        lines.extend(status.obstacles.is_empty().then(|| ("merge", "ready".to_owned())));
    }
    let mut outcome = details(&review, lines);
    outcome.json["run"] = json!(run.map(|run| {
        json!({ "number": run.number, "status": run.status.name(), "commit": run.commit.to_string() })
    }));
    outcome.json["obstacles"] = json!(status.as_ref().map(|status| texts(&status.obstacles)));
    outcome.json["conflicts"] = json!(status.as_ref().map(|status| texts(&status.conflicts)));
    Ok(outcome)
}

async fn diff(patches: &Reviews<'_>, number: u64, is_raw: bool) -> Result<Outcome, Failure> {
    let found = patches.client.send(GetPatchDiff { repo: patches.repo.clone(), number }).await?;
    let head = found.head;
    let base = &found.base;
    let json = json!({
        "head": head.to_string(),
        "base": base.as_str(),
        "diff": String::from_utf8_lossy(&found.diff),
        "is_truncated": found.is_truncated,
        "conflicts": texts(&found.conflicts),
        "warnings": texts(&found.warnings),
    });
    let cut = found.is_truncated.then_some("the diff is too large, and this is only its start");
    let warnings = cut.into_iter().chain(texts(&found.warnings));
    let warnings: String = warnings.map(|text| format!("warning: {text}\n")).collect();
    let mut notes = vec![format!("this is what the commit {head} changes in {base}")];
    if !warnings.is_empty() {
        notes.push(format!(
            "{warnings}to review the rest, run \"aspen repo patch checkout {number}\", and use git diff --text"
        ));
    }
    if !found.is_truncated && patches.get(number).await?.summary.state == State::Open {
        // The name of a branch can have characters that a shell obeys.
        let base = base.as_str().replace('\'', r"'\''");
        notes.push(format!(
            "to approve it: aspen repo patch approve {number} --commit {head} --base '{base}'"
        ));
    }
    if !found.conflicts.is_empty() {
        notes.push(format!(
            "the patch conflicts with its base in: {}",
            texts(&found.conflicts).join(", ")
        ));
    }
    // Lines get escapes also in a pipe, since pagers obey backspaces and colors. A pager also covers the notes,
    // so the warnings come first.
    let shown = warnings + &visible_code(&found.diff);
    let text = match shown.strip_suffix('\n').unwrap_or(&shown) {
        _ if is_raw => Text::Raw(found.diff.to_vec()),
        "" => Text::Nothing,
        lines => Text::Lines(lines.to_owned()),
    };
    let outcome = Outcome { text, ..Outcome::new(json, "") }.with_note(notes.join("\n"));
    Ok(if found.is_truncated { outcome.negative() } else { outcome })
}

async fn checkout(patches: &Reviews<'_>, number: u64, force: bool) -> Result<Outcome, Failure> {
    let Reviews { client, repo, .. } = patches;
    patches.get(number).await?;
    let remote = match remotes().into_iter().find(|(_, other)| other == repo) {
        Some((remote, _)) => remote,
        None => {
            let unreachable =
                || Failure::other("no member tells its HTTP address. Add a git remote");
            repo.clone_url(addresses(client).await?.first().ok_or_else(unreachable)?, false)
        }
    };
    git(&["fetch", "--quiet", "--no-tags", "--", &remote, RefName::of_patch(number).as_str()])?;
    let head = git(&["rev-parse", "--verify", "FETCH_HEAD"])?;
    // The author chooses the name of the patch's branch, so that name must not replace a local branch.
    let branch = format!("patch/{number}");
    let local = format!("refs/heads/{branch}");
    let holds = |arguments: &[&str]| try_git(arguments).map(|output| output.status.success());
    if !force
        && holds(&["show-ref", "--verify", &local])?
        && !holds(&["merge-base", "--is-ancestor", &local, &head])?
    {
        return Err(Failure::other(format!(
            "your branch {branch} has commits that the patch lacks. Pass --force to drop them"
        )));
    }
    git(&["switch", "--quiet", "--force-create", &branch, &head])?;
    let text = format!("switched to {branch} at {head}");
    Ok(Outcome::new(json!({ "branch": branch, "head": head }), text))
}
