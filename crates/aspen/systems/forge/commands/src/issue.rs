//! The `aspen repo issue` command: reports and tasks of a repository.

use aspen_client::Client;
use aspen_command::{Failure, Outcome};
use aspen_forge::requests::{OpenIssue, Step};
use aspen_forge::{RepoName, ReviewKind};
use clap::{Args, Subcommand};

use super::forge::reviews::{CommentArguments, ListArguments, Reviews, SetArguments, details};
use super::forge::{repo_or_origin, text_of};

#[derive(Debug, Args)]
pub(crate) struct IssueArguments {
    /// The repository [default: that of the clone in the current folder]
    #[arg(long, global = true, env = "ASPEN_REPO", value_name = "TEAM/NAME")]
    repo: Option<RepoName>,
    #[command(subcommand)]
    command: IssueCommand,
}

#[derive(Debug, Subcommand)]
enum IssueCommand {
    /// Open an issue, and print its number.
    #[command(after_help = "\
Examples:
  aspen repo issue create 'Login fails' --text 'The button does nothing.'
  aspen repo issue create 'Crash at start' --repo team/app --text - < report.md")]
    Create {
        /// One line.
        title: String,
        /// A description in Markdown; - reads standard input.
        #[arg(long, allow_hyphen_values = true)]
        text: Option<String>,
    },
    /// List issues, newest first.
    #[command(
        after_help = "Examples:\n  aspen repo issue ls\n  aspen --json repo issue ls --state all"
    )]
    Ls(ListArguments),
    /// Show an issue with its comments.
    #[command(after_help = "Example:\n  aspen repo issue show 7")]
    Show {
        /// The issue.
        number: u64,
    },
    /// Change the title or the text of an issue.
    #[command(after_help = "Example:\n  aspen repo issue set 7 --title 'Login fails on phones'")]
    Set(SetArguments),
    /// Add a comment to an issue, or edit or remove a comment.
    #[command(after_help = "\
Examples:
  aspen repo issue comment 7 'Fixed in patch 8.'
  aspen repo issue comment 7 'Fixed in patch 9.' --edit 1
  aspen repo issue comment 7 --remove 1")]
    Comment(CommentArguments),
    /// Close an issue.
    #[command(after_help = "Example:\n  aspen repo issue close 7")]
    Close {
        /// The issue.
        number: u64,
    },
    /// Open a closed issue again.
    #[command(after_help = "Example:\n  aspen repo issue reopen 7")]
    Reopen {
        /// The issue.
        number: u64,
    },
}

pub(super) async fn run(client: &Client, arguments: IssueArguments) -> Result<Outcome, Failure> {
    let issues = Reviews { client, repo: repo_or_origin(arguments.repo)?, kind: ReviewKind::Issue };
    match arguments.command {
        IssueCommand::Create { title, text } => {
            let repo = issues.repo.clone();
            let text = text_of(text.unwrap_or_default())?;
            Ok(issues.opened(&client.send(OpenIssue { repo, title, text }).await?))
        }
        IssueCommand::Ls(arguments) => issues.list(arguments).await,
        IssueCommand::Show { number } => Ok(details(&issues.get(number).await?, Vec::new())),
        IssueCommand::Set(set) => issues.change(set.number, set.step(None)?).await,
        IssueCommand::Comment(comment) => issues.change(comment.number, comment.step(None)?).await,
        IssueCommand::Close { number } => issues.change(number, Step::Close {}).await,
        IssueCommand::Reopen { number } => issues.change(number, Step::Reopen {}).await,
    }
}
