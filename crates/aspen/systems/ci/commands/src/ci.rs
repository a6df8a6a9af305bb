//! The `aspen ci` command: the runs of pipelines.

mod cache;
mod logs;
mod show;

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use aspen_ci::limits::{MAX_PIPELINE_BYTES, MAX_RUN_PAGE};
use aspen_ci::requests::{CancelRun, GetRun, ListRuns, ReadArtifact, RepeatRun, StartRun};
use aspen_ci::{Pipeline, Run};
use aspen_client::Client;
use aspen_command::{Failure, Globals, Outcome, Session, ended_with};
use aspen_forge::RepoName;
use aspen_forge_commands::forge::{git, repo_or_origin};
use clap::{Args, Subcommand};
use net_commands::process::Signals;
use net_console::size;
use serde_json::json;

use self::logs::Logs;

const FILE: &str = ".aspen/ci.json";

#[derive(Debug, Args)]
pub(crate) struct CiArguments {
    #[command(subcommand)]
    command: CiCommand,
    /// The repository [default: that of the clone in this folder]
    #[arg(long, global = true, env = "ASPEN_REPO", value_name = "TEAM/NAME")]
    repo: Option<RepoName>,
}

#[derive(Debug, Subcommand)]
enum CiCommand {
    /// List the runs of a repository, newest first.
    #[command(
        alias = "runs",
        after_help = "Examples:\n  aspen ci ls team/app\n  aspen ci ls --patch 3"
    )]
    Ls {
        /// The repository [default: that of the clone in this folder]
        #[arg(value_name = "REPO")]
        name: Option<RepoName>,
        /// Only the runs of this patch.
        #[arg(long, value_name = "NUMBER")]
        patch: Option<u64>,
        /// Runs to list.
        #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=MAX_RUN_PAGE as i64))]
        limit: u32,
    },
    /// Show a run with its jobs.
    #[command(after_help = "Examples:\n  aspen ci show team/app/12\n  aspen ci show 12")]
    Show(Named),
    /// Print the logs of a run, or of one of its jobs.
    #[command(after_help = "\
Examples:
  aspen ci logs team/app/12 --follow
  aspen ci logs 12 test

With --follow, the exit code is 0 only if the run, or the job, succeeds. Ctrl-C does not cancel the run.")]
    Logs {
        #[command(flatten)]
        named: Named,
        /// Only this job.
        job: Option<String>,
        /// Keep printing until the end.
        #[arg(short, long)]
        follow: bool,
    },
    /// Start a run, whatever the triggers say. Needs the capability pipelines.
    #[command(
        after_help = "Examples:\n  aspen ci run team/app\n  aspen ci run team/app v1.0 --follow\n  aspen ci run --patch 3"
    )]
    Run {
        /// The repository [default: that of the clone in this folder]
        #[arg(value_name = "REPO")]
        name: Option<RepoName>,
        /// A branch or a tag [default: the default branch]
        #[arg(value_name = "REF")]
        ref_name: Option<String>,
        /// Test this open patch.
        #[arg(long, value_name = "NUMBER", conflicts_with = "ref_name")]
        patch: Option<u64>,
        /// Print the logs until the run ends, and exit with its result.
        #[arg(short, long)]
        follow: bool,
    },
    /// Stop a run.
    #[command(after_help = "Example:\n  aspen ci cancel team/app/12")]
    Cancel(Named),
    /// Start a new run for the commit of a finished or blocked run. Needs the capability pipelines.
    #[command(after_help = "Example:\n  aspen ci rerun team/app/12 --follow")]
    Rerun {
        #[command(flatten)]
        named: Named,
        /// Print the logs until the run ends, and exit with its result.
        #[arg(short, long)]
        follow: bool,
    },
    /// List the artifacts of a run, or download those of a job as a tar archive.
    #[command(after_help = "\
Examples:
  aspen ci artifacts team/app/12
  aspen ci artifacts team/app/12 build              # writes build.tar
  aspen ci artifacts team/app/12 build -o - | tar x")]
    Artifacts {
        #[command(flatten)]
        named: Named,
        /// The job whose artifacts are downloaded.
        job: Option<String>,
        /// A new file for the archive, or - for standard output [default: JOB.tar]
        #[arg(short, long, value_name = "FILE", requires = "job")]
        output: Option<PathBuf>,
    },
    /// List and remove the files that jobs keep for later runs.
    #[command(subcommand)]
    Cache(cache::CacheCommand),
    /// Check a pipeline file, and list all its errors. Needs no cluster.
    #[command(after_help = "Examples:\n  aspen ci check\n  aspen ci check new.json")]
    Check {
        /// The file [default: .aspen/ci.json of the clone in this folder]
        file: Option<PathBuf>,
    },
}

#[derive(Debug, Args)]
struct Named {
    /// TEAM/NAME/NUMBER; NUMBER in a clone; or TEAM/NAME for the newest run.
    run: RunName,
}

/// A run as users name it. It has at least one of both.
#[derive(Clone, Debug, PartialEq, Eq)]
struct RunName {
    repo: Option<RepoName>,
    number: Option<u64>,
}

impl FromStr for RunName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let name = match (text.parse(), text.parse(), text.rsplit_once('/')) {
            (Ok(number), ..) => Some((None, Some(number))),
            (_, Ok(repo), _) => Some((Some(repo), None)),
            (_, _, Some((repo, number))) => repo
                .parse()
                .ok()
                .zip(number.parse().ok())
                .map(|(repo, number)| (Some(repo), Some(number))),
            (_, _, None) => None,
        };
        let (repo, number) = name.ok_or("expected a run such as team/app/12, or 12 in a clone")?;
        Ok(Self { repo, number })
    }
}

impl Named {
    async fn read(self, client: &Client, default: Option<RepoName>) -> Result<Run, Failure> {
        let repo = repo_or_origin(self.run.repo.or(default))?;
        let number = match self.run.number {
            Some(number) => number,
            None => {
                let newest =
                    client.send(ListRuns { limit: Some(1), ..ListRuns::of(repo.clone()) }).await?;
                newest
                    .runs
                    .first()
                    .ok_or_else(|| Failure::not_found(format!("{repo} has no runs")))?
                    .number
            }
        };
        Ok(client.send(GetRun::now(repo, number)).await?)
    }
}

pub(super) async fn run(session: &Session, arguments: CiArguments) -> Result<Outcome, Failure> {
    let CiArguments { command, repo } = arguments;
    // This command needs no cluster.
    if let CiCommand::Check { file } = command {
        return check(file);
    }
    let client = aspen_forge_commands::forge::client(session)?;
    let Globals { json: is_json, quiet: is_quiet, .. } = session.globals;
    let logs = |should_follow| Logs { client, should_follow, is_json, is_quiet };
    let started = async |run: Run, follow: bool| {
        if follow { logs(true).of_new(run).await } else { Ok(show::started(&run)) }
    };
    match command {
        CiCommand::Ls { name, patch, limit } => {
            let list = ListRuns {
                patch,
                limit: Some(limit),
                ..ListRuns::of(repo_or_origin(name.or(repo))?)
            };
            Ok(show::list(&client.send(list).await?))
        }
        CiCommand::Show(named) => Ok(show::details(&named.read(client, repo).await?)),
        CiCommand::Logs { named, job, follow } => {
            logs(follow).of(named.read(client, repo).await?, job).await
        }
        CiCommand::Run { name, ref_name, patch, follow } => {
            let start = StartRun { repo: repo_or_origin(name.or(repo))?, ref_name, patch };
            started(client.send(start).await?, follow).await
        }
        CiCommand::Cancel(named) => {
            let old = named.read(client, repo).await?.summary;
            let run = client.send(CancelRun { repo: old.repo, number: old.number }).await?;
            let verb = if run.summary.status.is_final() { "has stopped" } else { "is stopping" };
            Ok(show::details(&run).with_text(format!("the run {} {verb}", run.summary.id())))
        }
        CiCommand::Rerun { named, follow } => {
            let old = named.read(client, repo).await?.summary;
            started(client.send(RepeatRun { repo: old.repo, number: old.number }).await?, follow)
                .await
        }
        CiCommand::Artifacts { named, job: None, .. } => {
            Ok(show::artifacts(&named.read(client, repo).await?))
        }
        CiCommand::Artifacts { named, job: Some(job), output } => {
            let run = named.read(client, repo).await?;
            let mut signals = Signals::listen()?;
            tokio::select! {
                saved = save(client, &run, &job, output) => saved,
                code = signals.next_code() => Ok(ended_with(code)),
            }
        }
        CiCommand::Cache(command) => cache::run(client, repo_or_origin(repo)?, command).await,
        CiCommand::Check { file } => check(file),
    }
}

fn check(file: Option<PathBuf>) -> Result<Outcome, Failure> {
    let root = || git(&["rev-parse", "--show-cdup"]).unwrap_or_default();
    let path = file.unwrap_or_else(|| Path::new(&root()).join(FILE));
    let name = path.display();
    let bytes = aspen_command::input::read(&path, MAX_PIPELINE_BYTES, "pipeline")?;
    Ok(match Pipeline::parse(&bytes) {
        Ok(pipeline) => {
            let jobs: Vec<&str> = pipeline.jobs.iter().map(|job| job.name.as_str()).collect();
            let json = json!({ "is_valid": true, "jobs": jobs, "errors": [] });
            Outcome::new(json, format!("{name} is valid. Its jobs: {}", jobs.join(", ")))
        }
        Err(errors) => {
            let json = json!({ "is_valid": false, "errors": show::errors_json(&errors) });
            let lines: Vec<String> =
                errors.iter().map(|error| format!("{name}: {error}")).collect();
            Outcome::new(json, lines.join("\n")).negative()
        }
    })
}

/// Downloads the artifacts of a job. The file gets its name only when it is complete.
async fn save(
    client: &Client,
    run: &Run,
    job: &str,
    output: Option<PathBuf>,
) -> Result<Outcome, Failure> {
    let path = output.unwrap_or_else(|| format!("{job}.tar").into());
    if path == Path::new("-") {
        if io::stdout().is_terminal() {
            return Err(Failure::usage(
                "a tar archive is no text; pipe it to \"tar x\", or name a file",
            ));
        }
        return download(client, run, job, &mut io::stdout()).await.map(|_| ended_with(0));
    }
    let cannot =
        |error: io::Error| Failure::other(format!("cannot write {}: {error}", path.display()));
    if path.exists() {
        return Err(Failure::other(format!(
            "{} exists already; remove it, or name another file with -o",
            path.display()
        )));
    }
    let folder = path.parent().unwrap_or(Path::new("."));
    let mut file =
        tempfile::Builder::new().make_in(folder, |path| File::create_new(path)).map_err(cannot)?;
    let bytes = download(client, run, job, &mut file).await?;
    file.persist_noclobber(&path).map_err(|error| cannot(error.error))?;
    let name = path.display().to_string();
    Ok(Outcome::new(
        json!({ "job": job, "file": name, "size_bytes": bytes }),
        format!("wrote {name} ({})", size(bytes)),
    ))
}

async fn download(
    client: &Client,
    run: &Run,
    job: &str,
    out: &mut impl Write,
) -> Result<u64, Failure> {
    let repo = run.summary.repo.clone();
    let number = run.summary.number;
    let mut read = ReadArtifact { repo, number, job: job.to_owned(), from: 0 };
    loop {
        let bytes = client.send(read.clone()).await?.bytes;
        let written = out.write_all(&bytes).and_then(|()| out.flush());
        written.map_err(|error| Failure::other(format!("cannot write the archive: {error}")))?;
        if bytes.is_empty() {
            return Ok(read.from);
        }
        read.from += bytes.len() as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_named_by_its_repository_its_number_or_both() {
        let name = |repo: &str, number| Ok(RunName { repo: repo.parse().ok(), number });
        assert_eq!("team/app/12".parse(), name("team/app", Some(12)));
        assert_eq!("12".parse(), name("", Some(12)));
        assert_eq!("team/12".parse(), name("team/12", None));
        for text in ["", "app", "team/app/x", "a/b/c/1"] {
            assert!(text.parse::<RunName>().is_err(), "{text}");
        }
    }
}
