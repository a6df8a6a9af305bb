//! Runs one attempt of a job: the runner fetches the job's inputs, runs it in a keeper process, and stores its
//! outputs.

use std::collections::BTreeMap;

use aspen_api::{ApiError, runs_commands};
use aspen_jobs::shell::{ShellJob, exit_code_in};
use aspen_jobs::work::Outcome;
use aspen_worker::Task;
use bytes::Bytes;
use net_console::size;
use net_types::UnixMillis;
use tokio::io::AsyncReadExt;
use tokio::process::ChildStdout;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::files::Files;
use crate::keeper::{Ending, Launch, Report};
use crate::mask::Mask;
use crate::{Runner, keeper_handle};

type Variables = BTreeMap<String, String>;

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

impl Runner {
    /// Runs a job, and returns the outcome with which the caller finishes the task.
    ///
    /// `secrets` reads the secrets of a job, and returns their fields as variables. It is called again
    /// while the cluster is unavailable.
    pub async fn run(
        &self,
        task: &Task,
        secrets: impl AsyncFn(&ShellJob) -> Result<Variables, ApiError>,
    ) -> Outcome {
        let mut files = Files::default();
        let prepared = tokio::select! {
            prepared = self.prepare(task, &mut files, secrets) => prepared,
            outcome = self.give_up(task) => Err(outcome),
        };
        let result = match prepared {
            Ok(prepared) => match self.keep(task, prepared).await {
                Ok(Ending::Completed(result)) => Bytes::from(result),
                // Otherwise any patch could keep its run going for ever, beyond its time limits.
                Ok(Ending::RunAgain(_)) if task.job().is_of_pipeline() => {
                    return failed(
                        "a job of a pipeline cannot use $ASPEN_RUN_AGAIN; give it retries"
                            .to_owned(),
                    );
                }
                Ok(Ending::RunAgain(delay)) => {
                    let delay_ms = delay.as_millis().try_into().unwrap_or(u64::MAX);
                    return Outcome::Postponed { delay_ms };
                }
                Ok(Ending::Lost(error)) => return Outcome::Crashed { error },
                Err(error) if exit_code_in(&error).is_some() => {
                    return self.fail_with_archives(task, &files, error).await;
                }
                Err(error) => return failed(error),
            },
            Err(outcome) => return outcome,
        };
        tokio::select! {
            biased;
            stored = files.store(&self.client, task) => match stored {
                Ok(packed) => Outcome::Completed { result: packed.map_or(result, Bytes::from) },
                Err(error) => failed(error),
            },
            outcome = self.give_up(task) => outcome,
        }
    }

    /// Stores the files that a failed command has left. Its own error counts, whatever happens to them.
    async fn fail_with_archives(&self, task: &Task, files: &Files, error: String) -> Outcome {
        let stored = tokio::select! {
            biased;
            stored = files.store(&self.client, task) => stored,
            _ = self.give_up(task) => Ok(None),
        };
        match stored.inspect_err(|why| task.log(format!("[{why}]\n").as_bytes())) {
            Ok(Some(packed)) => Outcome::FailedWithResult { error, result: packed.into() },
            Ok(None) | Err(_) => failed(error),
        }
    }

    /// Ends a wait for the cluster. The job's own time limit stands still meanwhile, and a blob may be lost.
    async fn give_up(&self, task: &Task) -> Outcome {
        let limit = self.options.limits.time;
        let Err(_) = timeout(limit, task.interrupted()).await else { return Outcome::Released {} };
        let limit = humantime::format_duration(limit);
        failed(format!("the worker has waited {limit} for its secrets or files (--max-time)"))
    }

    /// The command of a job, its script and its input.
    fn command(&self, task: &Task) -> Result<(ShellJob, Bytes, Bytes), Outcome> {
        if !runs_commands(task.job().id.job_type.as_str()) {
            // The submitter of such a job has no say in what runs.
            let own = ShellJob { args: self.options.command.clone(), ..ShellJob::default() };
            return Ok((own, Bytes::new(), task.data().clone()));
        }
        let mut shell = ShellJob::from_data(task.data()).map_err(|error| Outcome::Failed {
            error: format!("invalid data for a command: {error}"),
            is_final: true,
        })?;
        self.check(&shell).map_err(|error| failed(error.to_owned()))?;
        let input = std::mem::take(&mut shell.input);
        Ok((shell, task.file().clone(), input.into()))
    }

    async fn prepare(
        &self,
        task: &Task,
        files: &mut Files,
        secrets: impl AsyncFn(&ShellJob) -> Result<Variables, ApiError>,
    ) -> Result<Prepared, Outcome> {
        let job = task.job();
        let (mut shell, script, input) = self.command(task)?;
        let secrets = if shell.secrets.is_empty() {
            Variables::new()
        } else {
            task.retry(|| secrets(&shell)).await.map_err(|error| {
                failed(format!("the worker cannot read its secrets: {}", error.message))
            })?
        };
        if let Some(blob) = &shell.image {
            files.image = Some(self.images.get(&self.client, task, blob).await.map_err(failed)?);
        }
        let inputs =
            files.fetch(&self.client, task, &shell, self.max_disk()).await.map_err(failed)?;
        let outputs = files.expect(&shell, self.options.limits.archive).map_err(failed)?;
        shell.env.extend(secrets.clone());
        shell.env.insert("ASPEN_JOB_ID".to_owned(), job.id.to_string());
        shell.env.extend(job.options.traceparent.clone().map(|it| ("TRACEPARENT".to_owned(), it)));
        shell.env.insert("ASPEN_ATTEMPT".to_owned(), job.attempts.to_string());
        let scheduled = net_clock::date(UnixMillis(job.scheduled_ms));
        shell.env.insert(
            "ASPEN_SCHEDULED_AT".to_owned(),
            humantime::format_rfc3339_seconds(scheduled).to_string(),
        );
        let image = files.image.as_ref().and_then(|image| image.folder());
        let launch = Launch {
            script_bytes: script.len() as u64,
            input_bytes: input.len() as u64,
            inputs,
            outputs,
            ..self.launch(shell, runs_commands(job.id.job_type.as_str()), image)
        };
        Ok(Prepared { launch, script, input, secrets: secrets.into_values().collect() })
    }

    /// Has a keeper run the command, within the limits on time and output.
    async fn keep(&self, task: &Task, prepared: Prepared) -> Report {
        let Prepared { launch, script, input, secrets } = prepared;
        let limits = self.options.limits;
        let mut is_late = false;
        let mut logged = 0;
        let too_much = Notify::new();
        let stop = async {
            tokio::select! {
                _ = task.interrupted() => {}
                () = too_much.notified() => {}
                () = sleep(limits.time) => is_late = true,
            }
        };
        let log = async |output| {
            logged = log(task, output, Mask::new(secrets), limits.output).await;
            if logged > limits.output {
                too_much.notify_one();
            }
        };
        let report = keeper_handle::run(&launch, (script, input), log, stop).await;
        if logged > limits.output {
            return Err(format!(
                "it wrote more than {} of output (--max-output)",
                size(limits.output)
            ));
        }
        if is_late {
            let limit = humantime::format_duration(limits.time);
            return Err(format!("it ran longer than {limit} (--max-time)"));
        }
        report.unwrap_or_else(|error| Err(format!("the worker cannot run it: {error}")))
    }
}

/// Logs the output up to its limit. Returns how many bytes there were.
async fn log(task: &Task, mut output: ChildStdout, mut mask: Mask, limit: u64) -> u64 {
    let mut buffer = vec![0; 64 << 10];
    let mut bytes = 0;
    while let Ok(read @ 1..) = output.read(&mut buffer).await {
        let remaining = limit.saturating_sub(bytes).min(read as u64);
        bytes += read as u64;
        for part in buffer[..remaining as usize].chunks(4 << 10) {
            task.log(&mask.part(part));
            // Heartbeats and other jobs share the thread.
            tokio::task::yield_now().await;
        }
        if bytes > limit {
            break;
        }
        task.log_space().await;
    }
    task.log(&mask.rest());
    bytes
}
