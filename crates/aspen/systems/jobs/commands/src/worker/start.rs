//! The `aspen job worker start` command: takes jobs, and runs a command for each.

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode};
use aspen_client::Client;
use aspen_command::{Exit, Failure, Outcome, TokenSource, ended_with};
use aspen_jobs::limits::MAX_WORKER_SLOTS;
use aspen_jobs::shell::ShellJob;
use aspen_jobs::work::{self, Offer};
use aspen_jobs::{JobType, Policy};
use aspen_runner::{GRACE, Runner, is_termination};
use aspen_secrets_commands::run::variables;
use aspen_secrets_commands::secrets_call::Secrets;
use aspen_worker::{Interruption, Task, Worker, WorkerOptions};
use clap::{ArgGroup, Args};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use net_commands::input::{parse_duration, parse_time};
use net_commands::process::Signals;
use net_commands::say;
use rustix::fs::{Access, access};
use tokio::time::{Instant, sleep, timeout};

use super::confine::Confinement;
use crate::job::parse_pool;

/// Time for the cluster to take the last outcomes of a worker that stops.
const LEAVE: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("work").required(true).multiple(true).args(["allow_shell", "types"]))]
#[command(after_help = "\
Examples:
  aspen job worker start --allow-shell --slots 4
  aspen job worker start --allow-shell --allow-network --work-dir /srv/jobs --mount /opt/rust
  aspen job worker start --allow-shell --sandbox vm --kernel /boot/vmlinuz-$(uname -r)
  aspen job worker start --allow-shell --pool db --sandbox none --user postgres
  aspen job worker start --type resize -- ./resize.sh

Commands that others send run in a sandbox. They see their own folder and the machine's programs, and have no network.

With --type, your command runs without a sandbox. It gets the data of a job on its standard input, and may write a result to the file $ASPEN_RESULT. Exit code 0 completes the job.
To run again later without a retry: echo 30s > $ASPEN_RUN_AGAIN; exit 0")]
pub(crate) struct Start {
    /// Run the scripts and commands that others send with `job run`, and the jobs of pipelines.
    #[arg(long)]
    allow_shell: bool,
    /// Run only the commands of this pool; can be repeated.
    #[arg(long = "pool", value_name = "NAME", value_parser = parse_pool, requires = "allow_shell")]
    pools: Vec<JobType>,
    /// Run COMMAND for the jobs of this type; can be repeated.
    #[arg(long = "type", value_name = "TYPE", requires = "command")]
    types: Vec<JobType>,
    /// Jobs that run at the same time.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=MAX_WORKER_SLOTS as i64))]
    slots: u32,
    /// A name for people [default: the machine and the process]
    #[arg(long)]
    name: Option<String>,
    /// Time for running jobs to finish when the worker is told to stop. Others get them afterwards.
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = parse_duration)]
    grace: Duration,
    /// If the worker dies, others get its jobs after this time.
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = parse_time)]
    lease: Duration,
    #[command(flatten)]
    confinement: Confinement,
    /// The command for --type.
    #[arg(last = true, value_name = "COMMAND", requires = "types")]
    command: Vec<String>,
    #[arg(from_global)]
    quiet: bool,
}

/// Whether a program exists, at its path or in `$PATH`, and may be executed.
fn can_run(program: &str) -> bool {
    let is_program = |path: &Path| path.is_file() && access(path, Access::EXEC_OK).is_ok();
    let folders = std::env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    if program.contains('/') {
        is_program(Path::new(program))
    } else {
        std::env::split_paths(&folders).any(|folder| is_program(&folder.join(program)))
    }
}

impl Start {
    fn note(&self, text: &str) {
        if !self.quiet {
            say(text);
        }
    }

    fn options(&self) -> Result<WorkerOptions, Failure> {
        if let Some(shell) = self.types.iter().find(|of| aspen_api::runs_commands(of.as_str())) {
            return Err(Failure::usage(format!(
                "jobs of the type {shell} need --allow-shell, not --type"
            )));
        }
        // A typing error would turn the whole queue into dead letters.
        if let Some(program) = self.command.first().filter(|program| !can_run(program)) {
            return Err(Failure::usage(format!(
                "cannot run {program}: there is no such executable file"
            )));
        }
        let shell = (self.allow_shell && self.pools.is_empty()).then(JobType::shell);
        let types = shell.iter().chain(&self.pools).chain(&self.types);
        let offers =
            types.map(|of| Offer { job_type: of.clone(), policy: Policy::default() }).collect();
        let slots = self.slots;
        let name = self.name.clone();
        let lease = self.lease;
        Ok(WorkerOptions { offers, slots, name, lease, ..WorkerOptions::default() })
    }

    pub(super) async fn run(
        &self,
        client: &Client,
        token: &TokenSource,
    ) -> Result<Outcome, Failure> {
        let mut options = self.options()?;
        let runner = self
            .confinement
            .runner(client, token, self.allow_shell, &self.command, &|text| self.note(text))
            .await?;
        let sandbox = runner.description();
        let mut signals = Signals::listen()?;
        options.sandbox = Some(sandbox.clone());
        let types: Vec<String> =
            options.offers.iter().map(|offer| offer.job_type.to_string()).collect();
        let worker = Worker::start(client.clone(), options)?;
        let name = worker.name();
        let slots = self.slots;
        let types = types.join(", ");
        self.note(&format!(
            "worker {name} takes jobs of the type {types}, {slots} at a time. Ctrl-C stops it"
        ));
        self.note(&format!("sandbox: {sandbox}"));
        let runner = Jobs { client, token, start: self, runner, is_closing: false.into() };
        let stop = async {
            signals.next().await;
            worker.close();
            runner.is_closing.set(true);
            if !self.grace.is_zero() {
                self.note("running jobs may finish; press Ctrl-C again to give them back now");
                let _ = timeout(self.grace, signals.next()).await;
            }
            worker.interrupt();
            tokio::select! {
                code = signals.next_code() => code,
                () = sleep(GRACE + LEAVE) => 1,
            }
        };
        let unanswered =
            "stopped before the cluster had all outcomes; other workers get these jobs";
        tokio::select! {
            worked = self.work(&worker, &runner) => worked.map(|()| ended_with(0)),
            code = stop => Ok(ended_with(code).with_note(unanswered)),
            never = self.tell_outages(&worker) => never,
        }
    }

    /// Runs jobs until the worker is closed and the cluster has all outcomes.
    async fn work(&self, worker: &Worker, runner: &Jobs<'_>) -> Result<(), Failure> {
        let mut running = FuturesUnordered::new();
        let ended = loop {
            tokio::select! {
                task = worker.next() => match task {
                    Ok(Some(task)) => running.push(runner.run(task)),
                    ended => break ended,
                },
                Some(()) = running.next() => {}
            }
        };
        if ended.is_err() {
            worker.interrupt();
        }
        while running.next().await.is_some() {}
        worker.finished().await;
        Ok(ended.map(drop)?)
    }

    /// Says when the cluster stops and begins to answer. Never returns.
    async fn tell_outages<T>(&self, worker: &Worker) -> T {
        let mut known = None;
        loop {
            known = worker.outage(known.is_some()).await;
            match &known {
                Some(error) => {
                    self.note(&format!("the cluster does not answer; retrying: {}", error.message));
                }
                None => self.note("the cluster answers again"),
            }
        }
    }
}

/// Runs the jobs of a worker, and says how they end.
struct Jobs<'w> {
    client: &'w Client,
    token: &'w TokenSource,
    start: &'w Start,
    runner: Runner,
    /// Whether the worker was told to stop.
    is_closing: Cell<bool>,
}

impl Jobs<'_> {
    /// Runs a job and finishes it.
    async fn run(&self, task: Task) {
        let id = &task.job().id;
        let begun = Instant::now();
        self.start.note(&format!("{id} started (attempt {})", task.job().attempts));
        let secrets = async |job: &ShellJob| {
            let read = async {
                let secrets = Secrets::new(self.client, self.token)?;
                variables(&secrets, "secret", &job.secrets, "", job.secrets_since_ms).await
            };
            read.await.map_err(|Failure { exit, message, .. }| match exit {
                Exit::NotConnected | Exit::Timeout => {
                    ApiError::new(ErrorCode::ServiceUnavailable, message)
                }
                _ => ApiError::new(ErrorCode::InvalidRequest, message),
            })
        };
        let outcome = match self.runner.run(&task, secrets).await {
            // A service manager signals all processes at once. That is no fault of the job.
            work::Outcome::Failed { error, .. } | work::Outcome::FailedWithResult { error, .. }
                if self.is_closing.get() && is_termination(&error) =>
            {
                work::Outcome::Released {}
            }
            outcome => outcome,
        };
        let how = match (&outcome, task.interruption()) {
            (work::Outcome::Completed { .. }, _) => "completed".to_owned(),
            (
                work::Outcome::Failed { error, .. } | work::Outcome::FailedWithResult { error, .. },
                None,
            ) => format!("failed: {error}"),
            (_, Some(Interruption::TimedOut)) => "failed: timeout".to_owned(),
            (work::Outcome::Crashed { error }, None) => format!("crashed: {error}"),
            (work::Outcome::Postponed { delay_ms }, None) => {
                format!("runs again in {}", aspen_command::show::duration(*delay_ms))
            }
            (_, Some(Interruption::Cancelled)) => "was cancelled".to_owned(),
            (_, Some(Interruption::Replaced)) => "was stopped".to_owned(),
            (_, Some(Interruption::Shutdown) | None) => "was given back".to_owned(),
        };
        let time =
            humantime::format_duration(Duration::from_millis(begun.elapsed().as_millis() as u64));
        if task.finish(outcome).await {
            self.start.note(&format!("{id} {how} ({time})"));
        } else {
            self.start.note(&format!("{id} {how}, but the cluster had ended the attempt before"));
        }
    }
}
