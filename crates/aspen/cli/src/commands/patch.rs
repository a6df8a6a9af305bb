//! `patch`: branches that people review and merge.

use aspen_ci::requests::ListRuns;
use aspen_client::Client;
use aspen_forge::requests::{GetPatchDiff, OpenPatch, Place, Step};
use aspen_forge::{Branch, RefName, RepoName, ReviewKind, Strategy};
use clap::{Args, Subcommand};
use serde_json::json;

use super::forge::reviews::{ListArguments, Reviews, details};
use super::forge::{addresses, clone_url, failed, git, remotes, repo_or_origin, text_of, try_git};
use crate::outcome::{Exit, Failure, Outcome, Text};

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
  git push origin login && aspen-cli patch create 'Add login'
  aspen-cli patch create 'Fix the crash' --branch fix --base release/1.0 --text - < notes.md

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
        after_help = "Examples:\n  aspen-cli patch ls\n  aspen-cli --json patch ls --state merged"
    )]
    Ls(ListArguments),
    /// Show a patch with its comments and approvals, or its changes.
    #[command(
        after_help = "Examples:\n  aspen-cli patch show 8\n  aspen-cli patch show 8 --diff | less"
    )]
    Show {
        /// The patch.
        number: u64,
        /// Print only what the patch changes.
        #[arg(long)]
        diff: bool,
    },
    /// Fetch a patch, and switch to it as the local branch patch/NUMBER.
    #[command(after_help = "Example:\n  aspen-cli patch checkout 8")]
    Checkout {
        /// The patch.
        number: u64,
        /// Reset the local branch, even if it has commits that the patch lacks.
        #[arg(long)]
        force: bool,
    },
    /// Add a comment to a patch.
    #[command(after_help = "\
Examples:
  aspen-cli patch comment 8 'Please add a test.'
  aspen-cli patch comment 8 'This can overflow.' --line src/main.rs:42")]
    Comment {
        /// The patch.
        number: u64,
        /// The comment in Markdown; - reads standard input.
        text: String,
        /// The line that the comment is about.
        #[arg(long, value_name = "PATH:LINE", value_parser = parse_place)]
        line: Option<Place>,
    },
    /// Approve a patch. The next push to its branch ends the approval.
    #[command(after_help = "\
Examples:
  aspen-cli patch approve 8
  aspen-cli patch approve 8 --commit $(git rev-parse HEAD)")]
    Approve {
        /// The patch.
        number: u64,
        /// Fail unless the patch is still at this commit, which you have reviewed.
        #[arg(long, value_name = "ID")]
        commit: Option<String>,
    },
    /// Merge a patch into its base, by default with a merge commit.
    #[command(after_help = "\
Examples:
  aspen-cli patch merge 8
  aspen-cli patch merge 8 --squash --delete-branch")]
    Merge(MergeArguments),
    /// Close a patch without merging it.
    #[command(after_help = "Example:\n  aspen-cli patch close 8")]
    Close {
        /// The patch.
        number: u64,
    },
    /// Open a closed patch again, at the newest commit of its branch.
    #[command(after_help = "Example:\n  aspen-cli patch reopen 8")]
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
    /// Delete the branch of the patch in the cluster, unless it is protected or the default branch.
    #[arg(long)]
    delete_branch: bool,
}

fn parse_place(text: &str) -> Result<Place, &'static str> {
    let place = text
        .rsplit_once(':')
        .and_then(|(path, line)| Some(Place { path: path.to_owned(), line: line.parse().ok()? }));
    place.ok_or("write a file and a line, such as src/main.rs:42")
}

impl MergeArguments {
    fn step(self) -> Result<Step, Failure> {
        let strategy = match (self.squash, self.fast_forward) {
            (true, _) => Strategy::Squash,
            (_, true) => Strategy::FastForward,
            _ => Strategy::Merge,
        };
        let (commit, message) = (self.commit, self.message.map(text_of).transpose()?);
        Ok(Step::Merge { strategy, commit, message, should_delete_branch: self.delete_branch })
    }
}

pub(super) async fn run(client: &Client, arguments: PatchArguments) -> Result<Outcome, Failure> {
    let patches =
        Reviews { client, repo: repo_or_origin(arguments.repo)?, kind: ReviewKind::Patch };
    match arguments.command {
        PatchCommand::Create { title, branch, base, text } => {
            let (repo, branch) = (patches.repo.clone(), branch.map_or_else(current_branch, Ok)?);
            let text = text_of(text.unwrap_or_default())?;
            Ok(patches.opened(&client.send(OpenPatch { repo, title, text, branch, base }).await?))
        }
        PatchCommand::Ls(arguments) => patches.list(arguments).await,
        PatchCommand::Show { number, diff: false } => show(&patches, number).await,
        PatchCommand::Show { number, diff: true } => diff(&patches, number).await,
        PatchCommand::Checkout { number, force } => checkout(&patches, number, force).await,
        PatchCommand::Comment { number, text, line } => {
            patches.change(number, Step::Comment { text: text_of(text)?, place: line }).await
        }
        PatchCommand::Approve { number, commit } => {
            patches.change(number, Step::Approve { commit }).await
        }
        PatchCommand::Merge(arguments) => patches.change(arguments.number, arguments.step()?).await,
        PatchCommand::Close { number } => patches.change(number, Step::Close {}).await,
        PatchCommand::Reopen { number } => patches.change(number, Step::Reopen {}).await,
    }
}

fn current_branch() -> Result<Branch, Failure> {
    let branch = git(&["branch", "--show-current"]).ok().and_then(|name| name.parse().ok());
    branch.ok_or_else(|| Failure::usage("no branch is checked out here. Pass --branch"))
}

async fn show(patches: &Reviews<'_>, number: u64) -> Result<Outcome, Failure> {
    let (review, repo) = (patches.get(number).await?, patches.repo.clone());
    let newest = ListRuns { repo, patch: Some(number), commit: None, before: None, limit: Some(1) };
    let run = match patches.client.send(newest).await.map_err(Failure::from) {
        Ok(list) => list.runs.into_iter().next(),
        // The node has no pipelines.
        Err(failure) if failure.exit == Exit::Unavailable => None,
        Err(failure) => return Err(failure),
    };
    let head = review.summary.patch.as_ref().map(|patch| patch.head);
    let line = run.as_ref().map(|run| {
        let stale = if Some(run.commit) == head { "" } else { " of an earlier commit" };
        format!("{} (run {}{stale})", run.status.name(), run.number)
    });
    let mut outcome = details(&review, line);
    outcome.json["run"] = json!(run.map(|run| {
        json!({ "number": run.number, "status": run.status.name(), "commit": run.commit.to_string() })
    }));
    Ok(outcome)
}

async fn diff(patches: &Reviews<'_>, number: u64) -> Result<Outcome, Failure> {
    let found = patches.client.send(GetPatchDiff { repo: patches.repo.clone(), number }).await?;
    let json = json!({
        "head": found.head.to_string(),
        "diff": String::from_utf8_lossy(&found.diff),
        "is_truncated": found.is_truncated,
    });
    let outcome = Outcome { text: Text::Raw(found.diff.into()), ..Outcome::new(json, "") };
    Ok(match found.is_truncated {
        true => outcome.negative().with_note(format!(
            "the diff is too large, and this is only its start. Run \"aspen-cli patch checkout {number}\", and use git diff"
        )),
        false => outcome,
    })
}

async fn checkout(patches: &Reviews<'_>, number: u64, force: bool) -> Result<Outcome, Failure> {
    let Reviews { client, repo, .. } = patches;
    patches.get(number).await?;
    let remote = match remotes().into_iter().find(|(_, other)| other == repo) {
        Some((remote, _)) => remote,
        None => {
            let unreachable = || failed("no member tells its HTTP address. Add a git remote");
            clone_url(addresses(client).await?.first().ok_or_else(unreachable)?, repo)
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
        return Err(failed(format!(
            "your branch {branch} has commits that the patch lacks. Pass --force to drop them"
        )));
    }
    git(&["switch", "--quiet", "--force-create", &branch, &head])?;
    let text = format!("switched to {branch} at {head:.12}");
    Ok(Outcome::new(json!({ "branch": branch, "head": head }), text))
}
