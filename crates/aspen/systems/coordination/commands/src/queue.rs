//! The `aspen queue` command: queues of items for workers. Defines the arguments, and the request that each
//! subcommand sends.

mod consume;
mod show;
mod worker;

use std::path::PathBuf;
use std::time::Duration;

use aspen_api::Key;
use aspen_client::Client;
use aspen_command::values::millis;
use aspen_command::{Failure, Outcome, input, list_pages};
use aspen_coordination::limits::{MAX_QUEUE_BATCH, MAX_QUEUE_BATCH_BYTES};
use aspen_coordination::objects::ObjectKind;
use aspen_coordination::queue::{
    NewItem, QueueAck, QueueCreate, QueueDelete, QueueEnqueue, QueueExtend, QueueNack, QueuePart,
    QueuePeek, QueuePurge, QueueRedrive, QueueSettings, QueueStatus, Receipt, Verdict,
};
use clap::{Args, Subcommand};
use consume::Dequeue;
use net_commands::input::{confirm, parse_duration};
use serde_json::json;

use super::guarded::parse_ttl;
use super::objects::{ListOptions, json_name, judged};

#[derive(Debug, Subcommand)]
pub(crate) enum QueueCommand {
    /// Create a queue with settings of its own. Other queues exist from their first item on.
    #[command(after_help = "\
Example:
  aspen queue create mail --visibility 5min --max-attempts 10")]
    Create {
        /// The queue's name.
        name: Key,
        /// Time that a consumer has for an item before another one gets it.
        #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_ttl)]
        visibility: Duration,
        /// Drop items after this time [default: keep them]
        #[arg(long, value_name = "TIME", value_parser = parse_duration)]
        ttl: Option<Duration>,
        /// Deliveries after which an item becomes a dead letter; 0 for no limit.
        #[arg(long, value_name = "COUNT", default_value_t = 3)]
        max_attempts: u32,
    },
    /// Delete a queue with all its items.
    #[command(after_help = "Example:\n  aspen queue rm mail")]
    Rm {
        /// The queue's name.
        name: Key,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
    /// Add an item, and print its id.
    #[command(after_help = "\
Examples:
  aspen queue enqueue mail '{\"to\": 1}'
  aspen queue enqueue mail --file letter.json --delay 10min
  aspen queue enqueue mail '{\"to\": 1}' --group customer-1    in order, one at a time, for each group
  aspen queue enqueue mail '{\"to\": 1}' --dedup-id order-77   once in five minutes")]
    Enqueue {
        /// The queue's name.
        name: Key,
        /// The item, at most 1.5 MiB.
        #[arg(required_unless_present = "file")]
        payload: Option<String>,
        /// Read the item from a file; - reads standard input.
        #[arg(long, value_name = "PATH", conflicts_with = "payload")]
        file: Option<PathBuf>,
        #[command(flatten)]
        options: ItemOptions,
        /// Ignore the item if the queue got one with this id in the last five minutes.
        #[arg(long, value_name = "ID")]
        dedup_id: Option<String>,
    },
    /// Add several items, and print their ids.
    #[command(after_help = "\
Examples:
  aspen queue enqueue-batch mail one two three
  aspen queue enqueue-batch mail --file jobs.txt    an item for each line")]
    EnqueueBatch {
        /// The queue's name.
        name: Key,
        /// The items.
        #[arg(required_unless_present = "file")]
        payloads: Vec<String>,
        /// Read the items from the lines of a file; - reads standard input.
        #[arg(long, value_name = "PATH", conflicts_with = "payloads")]
        file: Option<PathBuf>,
        #[command(flatten)]
        options: ItemOptions,
    },
    /// Take the next item, print it, and have it until its visibility timeout. Exit code 3 if there is none.
    #[command(after_help = "\
Examples:
  aspen queue dequeue mail --wait                        print the next item, and wait for one if need be
  aspen queue dequeue mail --wait -- ./send              run a command with the item on standard input
  aspen queue dequeue mail --wait --forever -- ./send    the same for one item after the other
  aspen --json queue dequeue mail --max 10

A printed item is still in the queue: \"queue ack\" removes it. With a command, exit code 0 of the command
acknowledges the item, and any other one gives it back. The command has ASPEN_QUEUE, ASPEN_ITEM_ID and
ASPEN_ATTEMPT in its environment.")]
    Dequeue(Dequeue),
    /// Show the next items, and change nothing.
    #[command(after_help = "\
Examples:
  aspen queue peek mail
  aspen queue peek mail --all    delayed items and those that consumers have, too")]
    Peek {
        /// The queue's name.
        name: Key,
        /// Show items that cannot be taken now, too.
        #[arg(long)]
        all: bool,
        /// Most items to show.
        #[arg(long, default_value_t = 10)]
        limit: usize,
    },
    /// Acknowledge items: they are done, and leave the queue. Exit code 1 if the time of one was over.
    #[command(after_help = "Example:\n  aspen queue ack mail RECEIPT")]
    Ack {
        /// The queue's name.
        name: Key,
        /// The receipts that came with the items.
        #[arg(required = true, value_name = "RECEIPT")]
        receipts: Vec<Receipt>,
    },
    /// Give an item back, for a further attempt. Exit code 1 if its time was over.
    #[command(after_help = "\
Examples:
  aspen queue nack mail RECEIPT --delay 1min --error 'no route to host'
  aspen queue nack mail RECEIPT --reject    make it a dead letter")]
    Nack {
        /// The queue's name.
        name: Key,
        /// The receipt that came with the item.
        receipt: Receipt,
        /// Make it a dead letter.
        #[arg(long, conflicts_with_all = ["release", "delay"])]
        reject: bool,
        /// Do not count this attempt.
        #[arg(long)]
        release: bool,
        /// Time until it can be taken again.
        #[arg(long, value_name = "TIME", default_value = "0s", value_parser = parse_duration)]
        delay: Duration,
        /// What went wrong, for people who look at the queue.
        #[arg(long, value_name = "TEXT")]
        error: Option<String>,
    },
    /// Keep an item for longer. Exit code 1 if its time was over.
    #[command(after_help = "Example:\n  aspen queue extend mail RECEIPT --visibility 10min")]
    Extend {
        /// The queue's name.
        name: Key,
        /// The receipt that came with the item.
        receipt: Receipt,
        /// The time from now on.
        #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_ttl)]
        visibility: Duration,
    },
    /// List queues, and count their items.
    #[command(after_help = "Example:\n  aspen queue ls")]
    Ls(ListOptions),
    /// Show a queue's counts and settings.
    #[command(after_help = "Example:\n  aspen queue show mail")]
    Show {
        /// The queue's name.
        name: Key,
    },
    /// List dead letters: items that were rejected, or delivered too often.
    #[command(after_help = "Example:\n  aspen queue dlq mail")]
    Dlq {
        /// The queue's name.
        name: Key,
        /// Most items to show.
        #[arg(long, default_value_t = 100)]
        limit: usize,
    },
    /// Return dead letters to the queue, as if they had never been delivered.
    #[command(after_help = "\
Examples:
  aspen queue redrive mail 12
  aspen queue redrive mail --all")]
    Redrive {
        /// The queue's name.
        name: Key,
        /// The dead letter's id.
        #[arg(required_unless_present = "all")]
        item: Option<u64>,
        /// Return all dead letters.
        #[arg(long, conflicts_with = "item")]
        all: bool,
    },
    /// Remove all items of a queue.
    #[command(after_help = "\
Examples:
  aspen queue purge mail
  aspen queue purge mail --dead    the dead letters alone")]
    Purge {
        /// The queue's name.
        name: Key,
        /// Remove only dead letters.
        #[arg(long)]
        dead: bool,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
}

/// How an item is treated.
#[derive(Clone, Debug, Args)]
pub(crate) struct ItemOptions {
    /// Time until the item can be taken.
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = parse_duration)]
    delay: Duration,
    /// Drop the item after this time [default: the queue's setting]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    ttl: Option<Duration>,
    /// Deliver items of this group in order, one at a time.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
}

impl ItemOptions {
    fn item(&self, payload: bytes::Bytes, deduplication_id: Option<String>) -> NewItem {
        let ttl_ms = self.ttl.map(millis);
        let delay_ms = millis(self.delay);
        NewItem { payload, ttl_ms, delay_ms, group: self.group.clone(), deduplication_id }
    }
}

pub(super) async fn run(client: &Client, command: QueueCommand) -> Result<Outcome, Failure> {
    match command {
        QueueCommand::Create { name, visibility, ttl, max_attempts } => {
            let visibility_timeout_ms = millis(visibility);
            let ttl_ms = ttl.map(millis);
            let settings = QueueSettings { visibility_timeout_ms, ttl_ms, max_attempts };
            let create = QueueCreate { name: name.clone(), settings };
            let was_created = client.send(create).await?.was_created;
            let json = json!({ "name": json_name(&name), "was_created": was_created });
            Ok(if was_created {
                Outcome::new(json, "created")
            } else {
                Outcome::new(json, "exists already, with its old settings").negative()
            })
        }
        QueueCommand::Rm { name, yes } => {
            if !yes {
                confirm(&format!("Delete the queue {name} with all its items?"))?;
            }
            let was_deleted = client.send(QueueDelete { name: name.clone() }).await?.was_deleted;
            let json = json!({ "name": json_name(&name), "was_deleted": was_deleted });
            Ok(Outcome::new(json, if was_deleted { "deleted" } else { "was not there" }))
        }
        QueueCommand::Enqueue { name, payload, file, options, dedup_id } => {
            let payload = input::value(payload, file.as_deref())?.unwrap_or_default();
            enqueue(client, &name, vec![options.item(payload, dedup_id)]).await
        }
        QueueCommand::EnqueueBatch { name, payloads, file, options } => {
            let payloads = match file {
                Some(file) => input::document(&file)?.lines().map(str::to_owned).collect(),
                None => payloads,
            };
            let items = payloads.into_iter().map(|payload| options.item(payload.into(), None));
            enqueue(client, &name, items.collect()).await
        }
        QueueCommand::Dequeue(dequeue) => dequeue.run(client).await,
        QueueCommand::Peek { name, all, limit } => {
            let part = if all { QueuePart::Live } else { QueuePart::Next };
            list(client, name, part, limit).await
        }
        QueueCommand::Dlq { name, limit } => list(client, name, QueuePart::Dead, limit).await,
        QueueCommand::Ack { name, receipts } => {
            let result = client.send(QueueAck { name, receipts }).await?;
            Ok(settled(result.is_success(), "acknowledged"))
        }
        QueueCommand::Nack { name, receipt, reject, release, delay, error } => {
            let verdict = match (reject, release) {
                (true, _) => Verdict::Reject,
                (false, true) => Verdict::Release,
                (false, false) => Verdict::Retry,
            };
            let nack = QueueNack { name, receipt, verdict, delay_ms: millis(delay), error };
            Ok(settled(client.send(nack).await?.is_success, "given back"))
        }
        QueueCommand::Extend { name, receipt, visibility } => {
            let extend = QueueExtend { name, receipt, visibility_timeout_ms: millis(visibility) };
            Ok(settled(client.send(extend).await?.is_success, "extended"))
        }
        QueueCommand::Ls(options) => {
            let status = async |name| {
                Ok(Some(client.send(QueueStatus { name }).await?)
                    .filter(|it| it.settings.is_some()))
            };
            options.list(client, ObjectKind::Queue, &show::QUEUE, status).await
        }
        QueueCommand::Show { name } => {
            let status = client.send(QueueStatus { name: name.clone() }).await?;
            Ok(show::status(name, status))
        }
        QueueCommand::Redrive { name, item, all: _ } => {
            let count = client.send(QueueRedrive { name, item_id: item }).await?.count;
            let outcome = moved(count, "returned to the queue");
            match item {
                Some(id) if count == 0 => Err(Failure::not_found(format!("there is no item {id}"))),
                _ => Ok(outcome),
            }
        }
        QueueCommand::Purge { name, dead, yes } => {
            if !yes {
                let what = if dead { "dead letters" } else { "items" };
                confirm(&format!("Remove all {what} of the queue {name}?"))?;
            }
            let purge = QueuePurge { name, is_dead_only: dead };
            Ok(moved(client.send(purge).await?.count, "removed"))
        }
    }
}

/// Adds items, in as many requests as they need.
async fn enqueue(client: &Client, name: &Key, items: Vec<NewItem>) -> Result<Outcome, Failure> {
    let mut added = Vec::new();
    let mut items = items.into_iter().peekable();
    while items.peek().is_some() {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < MAX_QUEUE_BATCH
            && let Some(item) = items.next_if(|item| {
                batch.is_empty() || bytes + item.payload.len() <= MAX_QUEUE_BATCH_BYTES
            })
        {
            bytes += item.payload.len();
            batch.push(item);
        }
        added.extend(client.send(QueueEnqueue { name: name.clone(), items: batch }).await?.items);
    }
    Ok(show::enqueued(&added))
}

async fn list(
    client: &Client,
    name: Key,
    part: QueuePart,
    limit: usize,
) -> Result<Outcome, Failure> {
    let first = QueuePeek { name, part, after: 0, limit: limit.clamp(1, MAX_QUEUE_BATCH) as u32 };
    list_pages(client, first, limit, &show::ITEM, "no items", |page| (page.items, 0)).await
}

/// The outcome of a request with a receipt.
fn settled(is_success: bool, word: &str) -> Outcome {
    let why = "an item's time was over, or it was acknowledged or given back before";
    judged(Outcome::new(json!({ "is_success": is_success }), word), is_success, why)
}

fn moved(count: u64, word: &str) -> Outcome {
    let items = if count == 1 { "item" } else { "items" };
    Outcome::new(json!({ "status": "success", "count": count }), format!("{count} {items} {word}"))
}
