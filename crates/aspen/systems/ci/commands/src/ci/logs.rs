//! Prints the logs of a pipeline run for `aspen ci`, line by line. Following a run outlasts outages of the
//! cluster.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use aspen_api::Request;
use aspen_ci::limits::MAX_RUN_WAIT_MS;
use aspen_ci::requests::{GetRun, ReadRunLog};
use aspen_ci::{JobState, Run, RunStatus, RunSummary};
use aspen_client::Client;
use aspen_command::values::json_value;
use aspen_command::{Exit, Failure, Outcome, ended_with};
use aspen_worker::retry;
use futures_util::future::try_join_all;
use net_commands::process::Signals;
use net_commands::{output_closed, say};
use net_types::visible;
use serde_json::json;

use super::show;

/// Time for which a run must stand still before the user is told why.
const HINT_DELAY: Duration = Duration::from_secs(2);
/// Maximum size in bytes of a line that wait for its end.
const MAX_LINE_BYTES: usize = 64 << 10;
/// The exit code if no program reads the output any more: 128 and SIGPIPE.
const CLOSED: u8 = 141;

/// How logs are printed.
pub(super) struct Logs<'c> {
    pub(super) client: &'c Client,
    pub(super) should_follow: bool,
    pub(super) is_json: bool,
    pub(super) is_quiet: bool,
}

/// Why printing ends early.
enum Halt {
    Closed,
    Failed(Failure),
}

impl Logs<'_> {
    fn note(&self, text: &str) {
        if !self.is_quiet {
            say(text);
        }
    }

    async fn ask<R: Request>(&self, request: R) -> Result<R::Reply, Halt> {
        let answer = match self.client.send(request.clone()).await {
            Err(error) if self.should_follow && error.code.is_retryable() => {
                retry(self.client, request).await
            }
            answer => answer,
        };
        answer.map_err(|error| Halt::Failed(error.into()))
    }

    /// Follows a run that was just started.
    pub(super) async fn of_new(&self, run: Run) -> Result<Outcome, Failure> {
        self.note(&format!("run {}", run.summary.id()));
        self.of(run, None).await
    }

    /// Prints the log of one job, or of all.
    pub(super) async fn of(&self, run: Run, job: Option<String>) -> Result<Outcome, Failure> {
        let id = run.summary.id();
        let mut signals = Signals::listen()?;
        let print = async {
            match job {
                Some(job) => self.of_job(&run, &job).await,
                None => self.of_all(&run).await,
            }
        };
        let printed = tokio::select! {
            printed = print => printed,
            () = output_closed() => Err(Halt::Closed),
            code = signals.next_code() => {
                return Ok(ended_with(code).with_note(format!("this does not stop the run: aspen ci show {id}")));
            }
        };
        match printed {
            Ok(outcome) => Ok(outcome),
            // The result of the run is unknown, so this must not look like success.
            Err(Halt::Closed) => Ok(ended_with(if self.should_follow { CLOSED } else { 0 })),
            Err(Halt::Failed(failure)) => Err(failure),
        }
    }

    /// The exit code tells the result only to a user who has waited for it.
    fn ended(&self, is_success: bool, note: String) -> Outcome {
        let exit = if is_success || !self.should_follow { Exit::Done } else { Exit::Failed };
        Outcome { exit, ..ended_with(0) }.with_note(note)
    }

    async fn of_job(&self, run: &Run, job: &str) -> Result<Outcome, Halt> {
        let state = tokio::select! {
            state = self.stream(&run.summary, job, 0) => state?,
            Err(halt) = self.until_end(run.clone()), if self.should_follow => return Err(halt),
        };
        Ok(self.ended(state == JobState::Success, format!("{job}: {}", state.name())))
    }

    async fn of_all(&self, run: &Run) -> Result<Outcome, Halt> {
        let width = run.jobs.iter().map(|job| job.name.len()).max().unwrap_or_default();
        let mut live = Vec::new();
        let summary = &run.summary;
        for job in &run.jobs {
            let stream = self.stream(summary, &job.name, width);
            if self.should_follow && !job.state.is_final() {
                live.push(stream);
            } else {
                stream.await?;
            }
        }
        let run = if self.should_follow {
            tokio::try_join!(try_join_all(live), self.until_end(run.clone()))?.1
        } else {
            run.clone()
        };
        Ok(self.ended(run.summary.status == RunStatus::Success, show::sentence(&run)))
    }

    /// Waits for the end of a run, and says why it stands still.
    async fn until_end(&self, mut run: Run) -> Result<Run, Halt> {
        let mut told = None;
        while !run.summary.status.is_final() {
            let news = run.summary.note.clone().filter(|note| told.as_ref() != Some(note));
            let wait_ms =
                if news.is_some() { HINT_DELAY.as_millis() as u64 } else { MAX_RUN_WAIT_MS };
            let RunSummary { repo, number, version: known_version, .. } = run.summary;
            run = self.ask(GetRun { repo, number, known_version, wait_ms }).await?;
            if let Some(news) = news.filter(|_| run.summary.version == known_version) {
                self.note(told.insert(news));
            }
        }
        Ok(run)
    }

    /// Prints the log of a job, and returns its state. Lines start with its name, unless `width` is 0.
    async fn stream(&self, run: &RunSummary, job: &str, width: usize) -> Result<JobState, Halt> {
        let wait_ms = if self.should_follow { MAX_RUN_WAIT_MS } else { 0 };
        let mut read = ReadRunLog {
            repo: run.repo.clone(),
            number: run.number,
            job: job.to_owned(),
            from: 0,
            wait_ms,
        };
        let mut rest = Vec::new();
        loop {
            let log = self.ask(read.clone()).await?;
            if log.is_expired {
                say(&format!("[the log of {job} has expired]"));
            } else if log.from > read.from {
                say(&format!(
                    "[{} older bytes of the log of {job} are not kept: a log keeps 4 MiB, or less while the \
                     quota for jobs is almost full (aspen start --job-storage-mib)]",
                    log.from - read.from
                ));
            }
            read.from = log.from + log.bytes.len() as u64;
            let is_last = log.is_complete || (!self.should_follow && log.bytes.is_empty());
            rest.extend_from_slice(&log.bytes);
            let lines = rest.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
            let end =
                if is_last || rest.len() - lines > MAX_LINE_BYTES { rest.len() } else { lines };
            self.write(job, width, rest.drain(..end).as_slice()).map_err(|error| {
                match error.kind() {
                    io::ErrorKind::BrokenPipe => Halt::Closed,
                    _ => Halt::Failed(Failure::other(format!("cannot write the log: {error}"))),
                }
            })?;
            if is_last {
                return Ok(log.state);
            }
        }
    }

    fn write(&self, job: &str, width: usize, lines: &[u8]) -> io::Result<()> {
        let mut out = io::stdout().lock();
        let mut text = Vec::new();
        if self.is_json && !lines.is_empty() {
            return writeln!(
                out,
                "{}",
                visible(&json!({ "job": job, "log": json_value(lines) }).to_string())
            );
        }
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            if width > 0 {
                write!(text, "{job:<width$} | ")?;
            }
            text.extend_from_slice(line);
            text.extend((width > 0 && !line.ends_with(b"\n")).then_some(b'\n'));
        }
        if out.is_terminal() {
            write!(out, "{}", visible(&String::from_utf8_lossy(&text)))?;
        } else {
            out.write_all(&text)?;
        }
        out.flush()
    }
}
