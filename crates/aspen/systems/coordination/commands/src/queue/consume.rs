//! The `aspen queue dequeue` command: takes items, and prints them or runs a command for each item.

use std::ffi::OsString;
use std::time::Duration;

use aspen_api::{ApiError, Key};
use aspen_client::Client;
use aspen_command::values::shown_value;
use aspen_command::{Exit, Failure, Outcome, Text, ended_with};
use aspen_coordination::limits::MAX_QUEUE_BATCH;
use aspen_coordination::queue::{Delivered, QueueDequeue, Verdict};
use clap::Args;
use net_commands::Printer;
use net_commands::input::parse_duration;
use net_commands::process::Signals;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::worker::{Done, Next, Worker};
use super::{millis, show};
use crate::guarded::{WaitOptions, own_name, parse_ttl};

/// Time for which a running command has an item without an extension.
const VISIBILITY: Duration = Duration::from_secs(30);
/// Pause of a worker after a failure that passes.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(crate) struct Dequeue {
    /// The queue's name.
    name: Key,
    /// Wait for an item; at most so long, if a time is given: --wait=10s
    #[arg(long, value_name = "TIME", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "max", value_parser = parse_wait)]
    wait: Option<Duration>,
    /// Time to have the item before another consumer gets it [default: the queue's setting]
    #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
    visibility: Option<Duration>,
    /// Take up to this many items, and print each with its receipt in a line.
    #[arg(long, value_name = "COUNT", conflicts_with = "command")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=MAX_QUEUE_BATCH as i64))]
    max: Option<u32>,
    /// A name for people who look at the queue [default: the host, the process and a random number]
    #[arg(long, value_name = "NAME")]
    consumer: Option<String>,
    /// Run the command for one item after the other, until this process is interrupted.
    #[arg(long, requires = "command")]
    forever: bool,
    /// Command to run with the item on standard input.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// Reads how long to wait; `max` is without an end.
fn parse_wait(text: &str) -> Result<Duration, String> {
    match text {
        "max" => Ok(Duration::MAX),
        _ => parse_duration(text),
    }
}

impl Dequeue {
    /// How long to wait for an item.
    fn wait_options(&self) -> WaitOptions {
        match self.wait {
            Some(Duration::MAX) => WaitOptions { wait: None },
            None if !self.forever => WaitOptions { wait: Some(Duration::ZERO) },
            wait => WaitOptions { wait },
        }
    }

    pub(super) async fn run(self, client: &Client) -> Result<Outcome, Failure> {
        let consumer = self.consumer.clone().map_or_else(own_name, Ok)?;
        match self.command.split_first() {
            None => self.print(client, &consumer).await,
            Some((program, arguments)) => {
                let visibility = self.visibility.unwrap_or(VISIBILITY);
                let name = &self.name;
                let program = program.as_os_str();
                let consumer = &consumer;
                let is_forever = self.forever;
                self.work(&Worker {
                    client,
                    name,
                    visibility,
                    program,
                    arguments,
                    consumer,
                    is_forever,
                })
                .await
            }
        }
    }

    /// Takes items. If this process is asked to end before, the inner error is its exit code.
    async fn take(
        &self,
        client: &Client,
        consumer: &str,
        visibility: Option<Duration>,
        signals: &mut Signals,
    ) -> Result<Result<Vec<Delivered>, u8>, ApiError> {
        let ask = async |wait_ms| {
            let dequeue = QueueDequeue {
                name: self.name.clone(),
                consumer: consumer.to_owned(),
                max_items: self.max.unwrap_or(1),
                visibility_timeout_ms: visibility.map(millis),
                wait_ms,
            };
            Ok(client.send(dequeue).await?.items)
        };
        // The end of the request takes this consumer off the queue's list. Items that have come are not lost.
        tokio::select! {
            biased;
            taken = self.wait_options().repeat(|items: &Vec<_>| !items.is_empty(), ask) => taken.map(Ok),
            code = signals.next_code() => Ok(Err(code)),
        }
    }

    async fn print(&self, client: &Client, consumer: &str) -> Result<Outcome, Failure> {
        let mut signals = Signals::listen()?;
        let items = match self.take(client, consumer, self.visibility, &mut signals).await? {
            Ok(items) => items,
            Err(code) => return Ok(ended_with(code)),
        };
        if items.is_empty() {
            return Ok(nothing());
        }
        let shown: Vec<_> = items.iter().map(show::delivered).collect();
        let outcome = Outcome::new(json!({ "count": shown.len(), "items": shown }), "");
        let (text, note) = match (&items[..], self.max) {
            ([taken], None) => {
                let name = shown_value(self.name.as_bytes());
                let receipt = &taken.receipt;
                let note = format!("when it is done: aspen queue ack {name} {receipt}");
                (Text::Raw(taken.item.payload.to_vec()), Some(note))
            }
            (items, _) => {
                let line = |taken: &Delivered| {
                    format!("{}\t{}", taken.receipt, shown_value(&taken.item.payload))
                };
                (Text::lines(&items.iter().map(line).collect::<Vec<_>>()), None)
            }
        };
        Ok(Outcome { text, note, ..outcome })
    }

    /// Runs the command for one item, or for one after the other.
    async fn work(&self, worker: &Worker<'_>) -> Result<Outcome, Failure> {
        let mut signals = Signals::listen()?;
        let visibility = Some(worker.visibility);
        let mut next = None;
        loop {
            let result = if let Some(Next { taken, asked }) = next.take() {
                // A signal that came during the acknowledgement is for this process, not for the next command.
                if let Ok(code) = timeout(Duration::ZERO, signals.next_code()).await {
                    worker.give_back(&taken, Verdict::Release, None).await?;
                    return Ok(ended_with(code));
                }
                worker.work((&taken, Some(asked)), &mut signals, &mut next).await
            } else {
                match self.take(worker.client, worker.consumer, visibility, &mut signals).await {
                    Ok(Ok(items)) => match items.first() {
                        Some(taken) => worker.work((taken, None), &mut signals, &mut next).await,
                        None => return Ok(nothing()),
                    },
                    Ok(Err(code)) => return Ok(ended_with(code)),
                    Err(error) => Err(error.into()),
                }
            };
            match result {
                Ok(Done { code, is_interrupted }) if !self.forever || is_interrupted => {
                    return Ok(ended_with(code));
                }
                Ok(_) => {}
                Err(failure) if self.forever && is_passing(&failure) => {
                    Printer::new(false).failure(&failure);
                    sleep(PAUSE).await;
                }
                Err(failure) => return Err(failure),
            }
        }
    }
}

/// The outcome if no item came.
fn nothing() -> Outcome {
    let outcome = Outcome::new(json!({ "count": 0, "items": [] }), "");
    let note = Some("no item is ready".to_owned());
    Outcome { text: Text::Nothing, note, exit: Exit::NotFound, ..outcome }
}

/// Whether a worker that runs forever continues after a failure: an item was lost, or the cluster is away.
fn is_passing(failure: &Failure) -> bool {
    matches!(failure.exit, Exit::Failed | Exit::NotConnected)
}
