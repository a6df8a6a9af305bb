//! The `aspen job` command: its arguments, and the request that each subcommand sends.

mod follow;
mod options;
mod rules;
mod schedule;
pub mod show;

use aspen_client::Client;
use aspen_command::{Failure, Globals, Outcome, Session, Text};
use aspen_jobs::requests::{
    Admission, Admitted, CancelJob, CancelJobs, GetJob, GetJobStats, ListJobs, RemoveJob, RetryJob,
};
use aspen_jobs::{Job, JobId, JobStatus, JobType, NewJob, Tag, shortened};
use aspen_worker::Link;
use clap::{Args, Subcommand};
use net_commands::input::confirm;
use net_commands::list_json;
use serde_json::json;

use self::follow::Follow;
use self::options::{CommandOptions, DataOptions, Timing, named};
pub use self::options::{Settings, parse_pool, parse_variable};
use self::rules::LimitArguments;
use self::schedule::ScheduleCommand;

/// Whether a command waits for the job that it submits.
#[derive(Debug, Args)]
pub struct Launch {
    /// Print the id of the job, and do not wait for it.
    #[arg(long)]
    detach: bool,
}

impl Launch {
    /// Submits a job, and shows its output until it ends.
    pub async fn run(self, session: &Session, job: NewJob) -> Result<Outcome, Failure> {
        let client = session.client()?;
        let Globals { json, quiet, .. } = session.globals;
        let admitted = aspen_worker::submit(client, job).await?;
        if self.detach {
            Ok(submitted(client, admitted).await)
        } else {
            Follow { client, id: admitted.id, is_quiet: quiet || json }.run(json).await
        }
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum JobCommand {
    /// Submit a job for the workers of a type.
    #[command(
        alias = "create",
        after_help = "\
Examples:
  aspen job submit resize --data '{\"width\": 200}' --wait
  aspen job submit mail --data-file mail.json --retries 5 --idempotency-key order-42
  aspen job submit publish --after resize-41 --after resize-42

Prints the id of the job; with --wait, its result."
    )]
    Submit {
        /// The type of the job.
        #[arg(value_name = "TYPE")]
        job_type: JobType,
        /// Wait until the job is finished, and print its result. Ctrl-C ends the wait, not the job.
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        data: DataOptions,
        #[command(flatten)]
        settings: Settings,
        #[command(flatten)]
        timing: Timing,
    },
    /// Run a script or a command on a worker, or a WebAssembly module on a node, and show its output.
    #[command(after_help = "\
Examples:
  aspen job run --file backup.sh --secrets app/db
  aspen job run --pool db --detach -- pg_dump shop --file /backups/shop.sql
  aspen job run --image ./debian-root --network host -- curl https://example.com
  aspen job run --file resize.wasm --data '{\"width\": 200}'

The exit code is that of the command. Ctrl-C cancels the job.
A command runs again later, without a retry, after: echo 30s > $ASPEN_RUN_AGAIN; exit 0
Commands need a worker: aspen job worker start --allow-shell")]
    Run {
        #[command(flatten)]
        launch: Launch,
        #[command(flatten)]
        command: CommandOptions,
        #[command(flatten)]
        settings: Settings,
        #[command(flatten)]
        timing: Timing,
    },
    /// Submit a job at regular times, or once.
    #[command(subcommand)]
    Schedule(ScheduleCommand),
    /// List jobs, the newest first.
    #[command(after_help = "\
Examples:
  aspen job ls --status failed
  aspen job ls --type resize --limit 1000
  aspen job ls --tag schedule=nightly")]
    Ls {
        #[command(flatten)]
        filter: Filter,
        /// Most jobs to show.
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
    },
    /// Show a job with its data and its result.
    #[command(
        after_help = "Examples:\n  aspen job show resize-42\n  aspen job show resize-42 --json | jq .result"
    )]
    Show {
        /// The job.
        id: JobId,
    },
    /// Count the jobs of each type, and their workers.
    #[command(after_help = "Example:\n  aspen job status")]
    Status,
    /// Limit how many jobs of a type run at once and how often they start, over all workers.
    Limit(LimitArguments),
    /// Start no more jobs of a type. Running jobs finish, and new jobs wait.
    #[command(after_help = "Example:\n  aspen job pause mail")]
    Pause {
        /// The type of the jobs.
        #[arg(value_name = "TYPE")]
        job_type: JobType,
    },
    /// Let the jobs of a paused type start.
    #[command(after_help = "Example:\n  aspen job resume mail")]
    Resume {
        /// The type of the jobs.
        #[arg(value_name = "TYPE")]
        job_type: JobType,
    },
    /// Wait until a job is finished, and print its result.
    #[command(after_help = "Example:\n  aspen job wait resize-42")]
    Wait {
        /// The job.
        id: JobId,
    },
    /// Print what a job has logged. The newest 4 MiB are kept.
    #[command(after_help = "Example:\n  aspen job logs shell-7 --follow")]
    Logs {
        /// The job.
        id: JobId,
        /// Continue until the job is finished.
        #[arg(short, long)]
        follow: bool,
    },
    /// Give failed or cancelled jobs all their attempts again, or start jobs that wait for their time.
    #[command(after_help = "\
Examples:
  aspen job retry resize-42
  aspen job retry --status failed --type resize --yes")]
    Retry(Selection),
    /// Cancel jobs. The worker of a running job stops it.
    #[command(after_help = "\
Examples:
  aspen job cancel resize-42 --reason 'wrong picture'
  aspen job cancel --status pending --tag customer=42")]
    Cancel {
        #[command(flatten)]
        selection: Selection,
        /// Why, for people who look at the job.
        #[arg(long)]
        reason: Option<String>,
    },
    /// Remove finished jobs with their results and logs. Nodes do that themselves after a day, or after 30 days
    /// for failed jobs.
    #[command(
        after_help = "Examples:\n  aspen job rm resize-42\n  aspen job rm --status failed --yes"
    )]
    Rm(Selection),
}

/// Which jobs a list has.
#[derive(Debug, Default, Args)]
pub struct Filter {
    /// Only jobs with this status.
    #[arg(long, value_parser = named(JobStatus::ALL, JobStatus::name))]
    status: Option<JobStatus>,
    /// Only jobs of this type.
    #[arg(long = "type", value_name = "TYPE")]
    job_type: Option<JobType>,
    /// Only jobs with this tag.
    #[arg(long)]
    tag: Option<Tag>,
}

/// Jobs by their ids, or all jobs with a status.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// The jobs. Without any, --status selects them.
    #[arg(value_name = "ID", required_unless_present = "status")]
    #[arg(conflicts_with_all = ["status", "job_type", "tag"])]
    ids: Vec<JobId>,
    #[command(flatten)]
    filter: Filter,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
}

pub(super) async fn run(session: &Session, command: JobCommand) -> Result<Outcome, Failure> {
    let client = session.client()?;
    let follow = |id| Follow { client, id, is_quiet: session.globals.quiet };
    match command {
        JobCommand::Submit { job_type, wait, data, settings, timing } => {
            let job = NewJob::new(job_type, data.bytes()?);
            let admitted = aspen_worker::submit(client, timing.of(settings.of(job))).await?;
            if wait {
                follow(admitted.id).result().await
            } else {
                Ok(submitted(client, admitted).await)
            }
        }
        JobCommand::Run { launch, command, settings, timing } => {
            let job = command.job(session, timing.is_late()).await?;
            launch.run(session, timing.of(settings.of(job))).await
        }
        JobCommand::Schedule(command) => schedule::run(session, command).await,
        JobCommand::Ls { filter, limit } => {
            let mut jobs = list(client, filter, limit as usize + 1).await?;
            let has_more = jobs.len() > limit as usize;
            jobs.truncate(limit as usize);
            Ok(show::list(&jobs, has_more))
        }
        JobCommand::Show { id } => {
            let mut details =
                client.send(GetJob { should_include_data: true, ..GetJob::now(id) }).await?;
            details.data = client.load(details.data).await?;
            details.result = client.load(details.result).await?;
            Ok(show::details(&details))
        }
        JobCommand::Status => Ok(show::stats(client.send(GetJobStats {}).await?)),
        JobCommand::Limit(arguments) => rules::limit(client, arguments).await,
        JobCommand::Pause { job_type } => rules::pause(client, job_type, true).await,
        JobCommand::Resume { job_type } => rules::pause(client, job_type, false).await,
        JobCommand::Wait { id } => follow(id).result().await,
        JobCommand::Logs { id, follow } => {
            Follow { client, id, is_quiet: true }.logs(follow, session.globals.json).await
        }
        JobCommand::Retry(selection) => {
            let retry = async |id| Ok(show::standing(&client.send(RetryJob { id }).await?));
            selection.change(client, "Retry", retry).await
        }
        JobCommand::Cancel { selection, reason } => {
            let reason = reason.map(shortened);
            if let Some(status) = selection.filter.status {
                let Filter { job_type, tag, .. } = selection.filter;
                let before = None;
                let cancel =
                    CancelJobs { status, job_type, tag, before, reason, is_dry_run: false };
                return cancel_all(client, cancel, selection.yes).await;
            }
            let cancel = async |id| {
                Ok(show::standing(&client.send(CancelJob { id, reason: reason.clone() }).await?))
            };
            selection.change(client, "Cancel", cancel).await
        }
        JobCommand::Rm(selection) => {
            if !selection.yes && !selection.ids.is_empty() {
                let ids = show::texts(&selection.ids).join(", ");
                confirm(&format!("Remove {ids} with the results and logs?"))?;
            }
            let remove = async |id| Ok(client.send(RemoveJob { id }).await.map(|_| "removed")?);
            selection.change(client, "Remove", remove).await
        }
    }
}

/// The outcome of a submit that does not wait.
async fn submitted(client: &Client, Admitted { id, admission }: Admitted) -> Outcome {
    let note = match admission {
        Admission::Created => follow::lacks_worker(client, &id.job_type).await,
        Admission::Duplicate => {
            Some("this job has the idempotency key; no new one was submitted".to_owned())
        }
        Admission::Skipped => Some("this job is unfinished; no new one was submitted".to_owned()),
    };
    let json = json!({ "id": id.to_string(), "is_new": admission == Admission::Created });
    Outcome { note, ..Outcome::new(json, id.to_string()) }
}

/// Has the leader cancel all selected jobs. Jobs that are submitted after the question stay.
async fn cancel_all(
    client: &Client,
    mut cancel: CancelJobs,
    yes: bool,
) -> Result<Outcome, Failure> {
    let send = async |first: CancelJobs| {
        let mut pages = client.pages(first);
        let mut count = 0;
        let mut before = None;
        while let Some(page) = pages.next().await {
            let page = page?;
            (count, before) = (count + page.count, before.or(Some(page.before)));
        }
        Ok::<_, Failure>((count, before))
    };
    if !yes {
        let (count, before) = send(CancelJobs { is_dry_run: true, ..cancel.clone() }).await?;
        if count > 0 {
            confirm(&format!("Cancel {count} jobs?"))?;
        }
        cancel.before = if count > 0 { before } else { Some(0) };
    }
    let (count, _) = send(cancel).await?;
    Ok(Outcome::new(json!({ "count": count }), format!("cancelled jobs: {count}")))
}

/// The newest jobs that pass a filter.
pub async fn list(client: &Client, filter: Filter, limit: usize) -> Result<Vec<Job>, Failure> {
    let Filter { status, job_type, tag } = filter;
    let first = ListJobs { status, job_type, tag, before: None, limit: limit.try_into().ok() };
    let mut pages = client.pages(first);
    let mut jobs = Vec::new();
    while jobs.len() < limit
        && let Some(page) = pages.next().await
    {
        jobs.extend(page?.jobs);
    }
    Ok(jobs)
}

impl Selection {
    /// Changes each job, the oldest first. `change` says what has become of it.
    async fn change(
        self,
        client: &Client,
        verb: &str,
        change: impl AsyncFn(JobId) -> Result<&'static str, Failure>,
    ) -> Result<Outcome, Failure> {
        let mut ids = self.ids;
        let is_filtered = self.filter.status.is_some();
        if is_filtered {
            ids.extend(
                list(client, self.filter, usize::MAX).await?.into_iter().rev().map(|job| job.id),
            );
            if !self.yes && !ids.is_empty() {
                confirm(&format!("{verb} {} jobs?", ids.len()))?;
            }
        }
        let mut changed = Vec::new();
        let mut lines = Vec::new();
        for id in ids {
            let status = match change(id.clone()).await {
                Ok(status) => status,
                // The job has moved on since it was listed.
                Err(failure)
                    if is_filtered && ["CONFLICT", "NOT_FOUND"].contains(&failure.code) =>
                {
                    continue;
                }
                Err(failure) if changed.is_empty() => return Err(failure),
                Err(failure) => {
                    let message = format!(
                        "{} ({} jobs before it were changed)",
                        failure.message,
                        changed.len()
                    );
                    return Err(Failure { message, ..failure });
                }
            };
            lines.push(format!("{id} is {status}"));
            changed.push(json!({ "id": id.to_string(), "status": status }));
        }
        let note = changed.is_empty().then(|| "no job was changed".to_owned());
        let outcome = Outcome::new(list_json(changed), "");
        Ok(Outcome { text: Text::lines(&lines), note, ..outcome })
    }
}
