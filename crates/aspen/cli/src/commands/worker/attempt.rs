//! One attempt: the worker starts a keeper for it, and passes its output on to the job's log.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::process::Stdio;
use std::time::Duration;

use aspen_api::runs_commands;
use aspen_client::Client;
use aspen_jobs::shell::ShellJob;
use aspen_jobs::work::Outcome;
use aspen_worker::{Interruption, Task};
use bytes::Bytes;
use net_console::size;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{ChildStdout, Command};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::Start;
use super::files::Files;
use super::keeper::{self, Launch, Report};
use super::mask::Mask;
use super::tree;
use crate::commands::TokenSource;
use crate::commands::run::variables;
use crate::commands::secrets_call::Secrets;

/// Variables of the worker that a job gets too. Others, such as its token, stay with the worker.
const INHERITED: [&str; 6] = ["PATH", "HOME", "USER", "LANG", "TZ", "TMPDIR"];

/// Runs the jobs of a worker.
pub(super) struct Runner<'w> {
    pub(super) client: &'w Client,
    pub(super) token: &'w TokenSource,
    pub(super) start: &'w Start,
    /// Whether the worker was told to stop.
    pub(super) is_closing: Cell<bool>,
}

/// What a keeper gets, and what the log must not show.
struct Prepared {
    launch: Launch,
    script: Bytes,
    input: Bytes,
    secrets: Vec<String>,
}

fn failed(error: String) -> Outcome {
    Outcome::Failed { error, is_final: false }
}

impl Runner<'_> {
    /// Runs a job and finishes it.
    pub(super) async fn run(&self, task: Task) {
        let (id, begun) = (&task.job().id, Instant::now());
        self.start.note(&format!("{id} started (attempt {})", task.job().attempts));
        let outcome = match self.attempt(&task).await {
            // A service manager signals all processes at once. That is no fault of the job.
            Ok(Outcome::Failed { error, .. })
                if self.is_closing.get() && keeper::is_termination(&error) =>
            {
                Outcome::Released {}
            }
            Ok(outcome) => outcome,
            Err(error) => failed(format!("the worker cannot run it: {error}")),
        };
        let how = match (&outcome, task.interruption()) {
            (Outcome::Completed { .. }, _) => "completed".to_owned(),
            (Outcome::Failed { error, .. }, None) => format!("failed: {error}"),
            (_, Some(Interruption::TimedOut)) => "failed: timeout".to_owned(),
            (_, Some(Interruption::Cancelled)) => "was cancelled".to_owned(),
            (_, Some(Interruption::Replaced)) => "was stopped".to_owned(),
            (_, Some(Interruption::Shutdown) | None) => "was given back".to_owned(),
        };
        let time =
            humantime::format_duration(Duration::from_millis(begun.elapsed().as_millis() as u64));
        match task.finish(outcome).await {
            true => self.start.note(&format!("{id} {how} ({time})")),
            false => self
                .start
                .note(&format!("{id} {how}, but the cluster had ended the attempt before")),
        }
    }

    /// Fetches the job's files, runs its command, and stores what it leaves.
    async fn attempt(&self, task: &Task) -> io::Result<Outcome> {
        let mut files = Files::default();
        let prepared = tokio::select! {
            prepared = self.prepare(task, &mut files) => prepared,
            _ = task.interrupted() => Err(Outcome::Released {}),
        };
        let result = match prepared {
            Ok(prepared) => match self.keep(task, prepared).await? {
                Outcome::Completed { result } => result,
                outcome => return Ok(outcome),
            },
            Err(outcome) => return Ok(outcome),
        };
        tokio::select! {
            biased;
            stored = files.store(self.client, task) => Ok(match stored {
                Ok(packed) => Outcome::Completed { result: packed.map_or(result, Bytes::from) },
                Err(error) => failed(error),
            }),
            _ = task.interrupted() => Ok(Outcome::Released {}),
        }
    }

    async fn prepare(&self, task: &Task, files: &mut Files) -> Result<Prepared, Outcome> {
        let (job, start) = (task.job(), self.start);
        let (shell, script, input) = match runs_commands(job.id.job_type.as_str()) {
            true => {
                let invalid = |error| Outcome::Failed {
                    error: format!("invalid data for a command: {error}"),
                    is_final: true,
                };
                let mut shell = ShellJob::from_data(task.data()).map_err(invalid)?;
                let input = std::mem::take(&mut shell.input);
                (shell, task.file().clone(), input.into())
            }
            // The submitter of such a job has no say in what runs.
            false => (
                ShellJob { args: start.command.clone(), ..ShellJob::default() },
                Bytes::new(),
                task.data().clone(),
            ),
        };
        let secrets = self.secrets(&shell.secrets).await.map_err(failed)?;
        let inputs = files.fetch(self.client, task, &shell).await.map_err(failed)?;
        let outputs = files.expect(&shell, start.max_archive).map_err(failed)?;
        let inherited = INHERITED
            .iter()
            .filter_map(|name| Some(((*name).to_owned(), std::env::var(name).ok()?)));
        let mut env: BTreeMap<String, String> = inherited.collect();
        env.extend(start.user.iter().flat_map(|user| user.variables()));
        env.extend(shell.env.into_iter().chain(secrets.clone()));
        env.insert("ASPEN_JOB_ID".to_owned(), job.id.to_string());
        env.insert("ASPEN_ATTEMPT".to_owned(), job.attempts.to_string());
        let launch = Launch {
            args: shell.args,
            env,
            script_bytes: script.len() as u64,
            input_bytes: input.len() as u64,
            has_own_folder: runs_commands(job.id.job_type.as_str()),
            inputs,
            working_dir: shell.working_dir,
            outputs,
            user: start.user.as_ref().map(|user| user.ids),
            max_memory: start.max_memory,
            max_processes: start.max_processes,
        };
        Ok(Prepared { launch, script, input, secrets: secrets.into_values().collect() })
    }

    async fn secrets(&self, paths: &[String]) -> Result<BTreeMap<String, String>, String> {
        if paths.is_empty() {
            return Ok(BTreeMap::new());
        }
        let read =
            async { variables(&Secrets::new(self.client, self.token)?, "secret", paths, "").await };
        read.await
            .map_err(|failure| format!("the worker cannot read its secrets: {}", failure.message))
    }

    /// Has a keeper run the command.
    async fn keep(&self, task: &Task, prepared: Prepared) -> io::Result<Outcome> {
        let Prepared { launch, script, input, secrets } = prepared;
        // This path also works after an upgrade has replaced the file.
        let mut keeper = Command::new("/proc/self/exe");
        keeper
            .arg0("aspen-cli")
            .arg(keeper::COMMAND)
            .env_clear()
            .envs(std::env::var_os("TMPDIR").map(|dir| ("TMPDIR", dir)));
        keeper.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut keeper = keeper.spawn()?;
        let pipes = keeper.stdin.take().zip(keeper.stdout.take());
        let (mut leash, output) =
            pipes.ok_or_else(|| io::Error::other("the keeper has no pipes"))?;
        let (mut exceeded, too_much) = (None, Notify::new());
        let hold = async {
            let line = [serde_json::to_vec(&launch)?, b"\n".to_vec()].concat();
            for part in [&line[..], &script, &input] {
                leash.write_all(part).await?;
            }
            exceeded = self.until_stop(task, &too_much).await;
            // The keeper stops the job when this pipe closes.
            drop(leash);
            io::Result::Ok(())
        };
        let mut mask = Mask::new(secrets);
        let log = self.log(task, output, &mut mask, &too_much);
        let session = keeper.id();
        let end = async {
            let ended = keeper.wait_with_output().await;
            if !ended.as_ref().is_ok_and(|ended| ended.status.success()) {
                session.into_iter().for_each(tree::kill_session);
            }
            ended
        };
        let (logged, ended) = tokio::select! {
            ended = async { tokio::join!(log, end) } => ended,
            // If the keeper has closed the pipe, its report says why.
            never = async { drop(hold.await); std::future::pending().await } => never,
        };
        if logged > self.start.max_output {
            exceeded = Some(format!(
                "it wrote more than {} of output (--max-output)",
                size(self.start.max_output)
            ));
        }
        let ended = ended?;
        let Ok(Report { error, result }) = serde_json::from_slice(&ended.stderr) else {
            return Ok(failed(format!(
                "the process that watched it was killed ({})",
                ended.status
            )));
        };
        Ok(match exceeded.or(error) {
            Some(error) => failed(error),
            None => Outcome::Completed { result: result.into() },
        })
    }

    /// Waits until the job is to stop. Returns why, if its time is over.
    async fn until_stop(&self, task: &Task, too_much: &Notify) -> Option<String> {
        let limit = self.start.max_time;
        tokio::select! {
            _ = task.interrupted() => None,
            () = too_much.notified() => None,
            () = sleep(limit) => Some(format!("it ran longer than {} (--max-time)", humantime::format_duration(limit))),
        }
    }

    /// Logs the output up to its limit. Returns how many bytes there were.
    async fn log(
        &self,
        task: &Task,
        mut output: ChildStdout,
        mask: &mut Mask,
        too_much: &Notify,
    ) -> u64 {
        let (mut buffer, mut bytes) = (vec![0; 64 << 10], 0);
        while let Ok(read @ 1..) = output.read(&mut buffer).await {
            let room = self.start.max_output.saturating_sub(bytes).min(read as u64);
            bytes += read as u64;
            task.log(&mask.part(&buffer[..room as usize]));
            if bytes > self.start.max_output {
                too_much.notify_one();
                break;
            }
            task.log_room().await;
        }
        task.log(&mask.rest());
        bytes
    }
}
