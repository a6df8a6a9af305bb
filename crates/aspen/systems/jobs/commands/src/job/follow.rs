//! Waits for a job in `aspen job`, and shows the job's log and progress meanwhile. A wait outlasts outages of
//! the cluster.

use std::future::pending;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use aspen_api::{ApiError, HOOK_JOBS, Request, Revision, SHELL_JOBS, runs_commands};
use aspen_client::Client;
use aspen_command::values::{json_value, millis};
use aspen_command::{Exit, Failure, Outcome, Text, ended_with};
use aspen_jobs::limits::MAX_JOB_WAIT;
use aspen_jobs::requests::{
    CancelJob, GetJob, GetJobStats, JobDetails, JobStats, ReadJobLog, Until,
};
use aspen_jobs::shell::exit_code_in;
use aspen_jobs::{Job, JobId, JobStatus, JobType};
use aspen_worker::{Link, retry};
use net_commands::process::Signals;
use net_commands::{output_closed, say};
use net_types::visible;
use serde_json::json;
use tokio::signal::unix::SignalKind;

use super::show;

/// Time after which the user is told that no worker takes the job.
const HINT_DELAY: Duration = Duration::from_secs(2);

/// A job that the user waits for.
pub(super) struct Follow<'c> {
    pub(super) client: &'c Client,
    pub(super) id: JobId,
    pub(super) is_quiet: bool,
}

/// What to do if a type is paused, or no worker takes its jobs.
pub(super) async fn lacks_worker(client: &Client, job_type: &JobType) -> Option<String> {
    let JobStats { types, workers, .. } = client.send(GetJobStats {}).await.ok()?;
    if types.iter().any(|of| of.job_type == *job_type && of.rules.is_paused) {
        return Some(format!(
            "the job waits, because its type is paused. Resume it: aspen job resume {job_type}"
        ));
    }
    let name = job_type.as_str();
    let is_built_in = *job_type == JobType::wasm() || name.starts_with(HOOK_JOBS);
    if is_built_in || workers.iter().any(|worker| worker.types.contains(job_type)) {
        return None;
    }
    let flags = match name.strip_prefix(SHELL_JOBS).filter(|_| runs_commands(name)) {
        Some("") => "--allow-shell".to_owned(),
        Some(pool) => format!("--allow-shell --pool {}", &pool[1..]),
        None => format!("--type {name} -- COMMAND"),
    };
    Some(format!(
        "the job waits, because no worker takes this type. Start one: aspen job worker start {flags}"
    ))
}

impl Follow<'_> {
    fn note(&self, text: &str) {
        if !self.is_quiet {
            say(text);
        }
    }

    /// Sends a request. After the first answer, an outage of the cluster is waited out.
    async fn ask<R: Request>(&self, request: R, is_first: bool) -> Result<R::Reply, ApiError> {
        match self.client.send(request.clone()).await {
            Err(error) if !is_first && error.code.is_retryable() => {
                self.note(&format!(
                    "the cluster does not answer, still waiting: {}",
                    error.message
                ));
                retry(self.client, request).await
            }
            answer => answer,
        }
    }

    /// Tells the user if the job has no worker. Never returns.
    async fn hint<T>(&self) -> T {
        tokio::time::sleep(HINT_DELAY).await;
        let status =
            self.client.send(GetJob::now(self.id.clone())).await.map(|found| found.job.status);
        if status == Ok(JobStatus::Pending)
            && let Some(note) = lacks_worker(self.client, &self.id.job_type).await
        {
            self.note(&note);
        }
        pending().await
    }

    /// Waits for the end of the job, and tells of its progress and its failed attempts.
    async fn finished(&self) -> Result<JobDetails, ApiError> {
        let mut revision = Revision(0);
        let mut told = None;
        loop {
            let until = Until::Changed { revision };
            let wait_ms = millis(MAX_JOB_WAIT);
            let get = GetJob { until, wait_ms, ..GetJob::now(self.id.clone()) };
            let details = self.ask(get, revision == Revision(0)).await?;
            if details.job.status.is_final() {
                return Ok(JobDetails {
                    result: self.client.load(details.result).await?,
                    ..details
                });
            }
            let news = show::news(&details.job).filter(|news| told.as_ref() != Some(news));
            if let Some(news) = news {
                self.note(told.insert(news));
            }
            revision = details.revision;
        }
    }

    /// Waits for the job, and gives its result.
    pub(super) async fn result(&self) -> Result<Outcome, Failure> {
        let mut signals = Signals::listen()?;
        tokio::select! {
            details = self.finished() => Ok(self.explained(ended(&details?, Exit::Failed))),
            code = signals.next_code() => Ok(self.left(code)),
            never = self.hint() => never,
        }
    }

    /// Says why the job has not completed. That is an error, which --quiet does not hide.
    fn explained(&self, mut outcome: Outcome) -> Outcome {
        if let Some(note) = outcome.note.take_if(|_| self.is_quiet) {
            say(&note);
        }
        outcome
    }

    /// The outcome if the user stops waiting.
    fn left(&self, code: u8) -> Outcome {
        ended_with(code).with_note(format!("the job continues: aspen job show {}", self.id))
    }

    /// Writes the log up to its present end, or until the job is finished. Returns the job, or nothing if no
    /// program reads the output any more.
    async fn stream(&self, should_follow: bool, is_json: bool) -> Result<Option<Job>, Failure> {
        let wait_ms = if should_follow { millis(MAX_JOB_WAIT) } else { 0 };
        let mut from = 0;
        let mut is_first = true;
        let mut cut = Vec::new();
        loop {
            let log = self.ask(ReadJobLog { id: self.id.clone(), from, wait_ms }, is_first).await?;
            if let Some(gap) = log.gap(from) {
                say(gap.trim_end());
            }
            (from, is_first) = (log.from + log.bytes.len() as u64, false);
            let is_last =
                from >= log.job.log_bytes && (log.job.status.is_final() || !should_follow);
            cut.extend_from_slice(&log.bytes);
            // A character may be split between two parts.
            let whole = if is_last { cut.len() } else { whole_characters(&cut) };
            match write(&cut.drain(..whole).collect::<Vec<u8>>(), is_json) {
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(None),
                Err(error) => {
                    let message = format!("cannot write the log: {error}");
                    return Err(Failure { exit: Exit::Failed, code: "OUTPUT_FAILED", message });
                }
                Ok(()) if is_last => return Ok(Some(log.job)),
                Ok(()) => {}
            }
        }
    }

    /// `job logs`.
    pub(super) async fn logs(
        &self,
        should_follow: bool,
        is_json: bool,
    ) -> Result<Outcome, Failure> {
        tokio::select! {
            streamed = self.stream(should_follow, is_json) => streamed.map(|_| ended_with(0)),
            () = output_closed() => Ok(ended_with(0)),
        }
    }

    /// Shows the output of the job until it is finished. With `is_json`, gives the job alone. Ctrl-C cancels
    /// it.
    pub(super) async fn run(&self, is_json: bool) -> Result<Outcome, Failure> {
        self.note(&format!("job {}", self.id));
        let mut signals = Signals::listen()?;
        let follow = async {
            if !is_json && self.stream(true, false).await?.is_none() {
                // The outcome of the job is unknown, so this must not look like success: 128 and SIGPIPE.
                return Ok(self.left(141));
            }
            let details = self.finished().await?;
            let code = details.job.error.as_deref().and_then(exit_code_in);
            let outcome = ended(&details, code.map_or(Exit::Failed, Exit::Command));
            Ok(if is_json { outcome } else { self.explained(outcome) })
        };
        let cancel = async {
            let signal = signals.next().await;
            if signal != SignalKind::interrupt() {
                return Ok(self.left(128 + signal.as_raw_value() as u8));
            }
            self.note("cancelling the job; press Ctrl-C again to stop waiting");
            let cancel =
                CancelJob { id: self.id.clone(), reason: Some("cancelled with Ctrl-C".to_owned()) };
            tokio::select! {
                Err(error) = self.client.send(cancel) => Err(error.into()),
                code = signals.next_code() => Ok(ended_with(code)),
            }
        };
        tokio::select! {
            outcome = follow => outcome,
            outcome = cancel => outcome,
            never = self.hint() => never,
        }
    }
}

/// The outcome of a finished job. `failed` is the exit code if it has not completed.
fn ended(details: &JobDetails, failed: Exit) -> Outcome {
    let job = &details.job;
    let outcome = show::details(details);
    if job.status != JobStatus::Completed {
        let id = &job.id;
        let error = job.error.as_deref().unwrap_or_default();
        let note = format!(
            "the job {id} {}: {error}\nto try again: aspen job retry {id}",
            job.status.phrase()
        );
        return Outcome { text: Text::Nothing, exit: failed, ..outcome }.with_note(note);
    }
    let text = if details.result.is_empty() {
        Text::Nothing
    } else {
        Text::Lines(String::from_utf8_lossy(&details.result).trim_end().to_owned())
    };
    Outcome { text, ..outcome }
}

/// The length of `bytes` without a character that they only begin.
fn whole_characters(bytes: &[u8]) -> usize {
    let last = bytes.utf8_chunks().last().map_or(&[][..], |chunk| chunk.invalid());
    match std::str::from_utf8(last) {
        Err(error) if error.error_len().is_none() => bytes.len() - last.len(),
        Ok(_) | Err(_) => bytes.len(),
    }
}

fn write(bytes: &[u8], is_json: bool) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match (is_json, out.is_terminal()) {
        _ if bytes.is_empty() => {}
        (true, _) => {
            writeln!(out, "{}", visible(&json!({ "log": json_value(bytes) }).to_string()))?;
        }
        (false, true) => write!(out, "{}", visible(&String::from_utf8_lossy(bytes)))?,
        (false, false) => out.write_all(bytes)?,
    }
    out.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_character_that_may_continue_is_held_back() {
        assert_eq!(whole_characters("aä".as_bytes()), 3);
        assert_eq!(whole_characters(&"a本".as_bytes()[..3]), 1);
        assert_eq!(whole_characters(b"a\xff"), 2);
        assert_eq!(whole_characters(b""), 0);
    }
}
