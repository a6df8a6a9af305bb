//! The commands for consumer groups: `log consume`, `log consumers` and `log group`.

use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use clap::{Args, Subcommand};
use net_redex::consumers::{ConsumeOptions, DeadLetter, GroupOptions, GroupStatus, Outcome};
use net_redex::limits::MAX_DEAD_LETTERS;
use net_redex::{Log, Logs, Position};
use serde_json::json;

use crate::admin::millis;
use crate::input::{confirm, parse_time, text_or_base64};
use crate::{Columns, Failure, Printer, columns, until_stopped};

const GROUP: Columns<GroupStatus> = columns!(|it| {
    group: it.group,
    subject: it.options.subject,
    consumers: it.consumers,
    position: it.position,
    lag: it.lag,
    in_flight: it.in_flight,
    retrying: it.retrying,
    dead_letters: it.dead_letters,
    trimmed: it.trimmed;
    max_attempts: it.options.max_attempts,
    backoff_ms: it.options.backoff_ms,
    max_backoff_ms: it.options.max_backoff_ms,
});
/// A dead letter, and its data unless the log has trimmed it.
const DEAD_LETTER: Columns<(DeadLetter, Option<Bytes>)> = columns!(|(it, data)| {
    seq: it.sequence,
    attempts: it.attempts,
    reason: it.reason,
    event: data.as_ref().map(|data| text_or_base64(data)),
});

/// Names a consumer group.
#[derive(Debug, Args)]
pub struct GroupName {
    /// Name of the log
    pub log: String,
    /// Name of the consumer group
    pub group: String,
}

/// What `log consume` takes.
#[derive(Debug, Args)]
pub struct ConsumeLog {
    /// The group.
    #[command(flatten)]
    pub name: GroupName,
    /// The group gets only events whose subject matches: * is one word, and a final > is the rest
    #[arg(long, value_name = "FILTER")]
    subject: Option<String>,
    /// Where a new group begins: start, end, a sequence number, a date, or an age such as 1h
    #[arg(long, value_name = "POSITION", default_value = "start", value_parser = parse_position)]
    from: Position,
    /// Exit after this number of events
    #[arg(long, short = 'c', value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
}

/// `log group`.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List the events that a group has given up, with the reasons
    #[command(after_help = "Examples:\n  aspen log group dead-letters orders billing")]
    DeadLetters(GroupName),
    /// Deliver dead letters again
    #[command(after_help = "\
Examples:
  aspen log group retry orders billing                 all dead letters, after a bug is repaired
  aspen log group retry orders billing 17")]
    Retry {
        /// The group.
        #[command(flatten)]
        name: GroupName,
        /// Sequence number of one dead letter [default: all]
        seq: Option<u64>,
    },
    /// Forget dead letters. Their events stay in the log
    #[command(after_help = "Examples:\n  aspen log group drop orders billing 17")]
    Drop {
        /// The group.
        #[command(flatten)]
        name: GroupName,
        /// Sequence number of one dead letter [default: all]
        seq: Option<u64>,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Have a group continue at another event, also while its consumers run
    #[command(after_help = "\
Examples:
  aspen log group reset orders billing --to 1h         handle the events of the last hour again
  aspen log group reset orders billing --to 2027-01-02T08:00:00Z
  aspen log group reset orders billing --to end        skip all waiting events")]
    Reset {
        /// The group.
        #[command(flatten)]
        name: GroupName,
        /// start, end, a sequence number, a date, or an age such as 1h
        #[arg(long, value_name = "POSITION", value_parser = parse_position)]
        to: Position,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Remove a group with its position and its dead letters
    #[command(after_help = "Examples:\n  aspen log group rm orders billing")]
    Rm {
        /// The group.
        #[command(flatten)]
        name: GroupName,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

impl GroupCommand {
    /// The group that it is about.
    pub fn name(&self) -> &GroupName {
        match self {
            Self::DeadLetters(name)
            | Self::Retry { name, .. }
            | Self::Drop { name, .. }
            | Self::Reset { name, .. }
            | Self::Rm { name, .. } => name,
        }
    }
}

fn parse_position(text: &str) -> Result<Position, &'static str> {
    let ago = |age: Duration| net_clock::now().0.saturating_sub(millis(age));
    let date = |text: &str| {
        Some(millis(humantime::parse_rfc3339_weak(text).ok()?.duration_since(UNIX_EPOCH).ok()?))
    };
    let time =
        || parse_time(text).ok().map(ago).or(date(text)).or(date(&format!("{text}T00:00:00Z")));
    match (text, text.parse()) {
        ("start", _) => Ok(Position::Start),
        ("end", _) => Ok(Position::Last(0)),
        (_, Ok(event)) => Ok(Position::Event(event)),
        _ => time().map(Position::Time).ok_or(
            "use start, end, a number, a date such as 2027-01-02T08:00:00Z, or an age such as 1h",
        ),
    }
}

pub(super) async fn list(log: &Log, printer: &Printer) -> Result<(), Failure> {
    let groups = log.groups().await?;
    for GroupStatus { group, .. } in
        groups.iter().filter(|it| it.dead_letters >= MAX_DEAD_LETTERS as u64)
    {
        printer.note(&format!(
            "{group} takes no new events, since it has too many dead letters. See them with: aspen log group \
             dead-letters {} {group}",
            log.name()
        ));
    }
    printer.list(&GROUP, groups)
}

pub(super) async fn consume(
    logs: &Logs,
    options: &ConsumeLog,
    printer: &Printer,
) -> Result<(), Failure> {
    let group = GroupOptions { subject: options.subject.clone(), ..GroupOptions::default() };
    let settings = ConsumeOptions { group, start: options.from, ..ConsumeOptions::default() };
    let consumer =
        logs.open(&options.name.log).await?.consume(&options.name.group, settings).await?;
    let print = async {
        for _ in 0..options.count.unwrap_or(u64::MAX) {
            let Some(message) = consumer.next().await? else { break };
            if message.lost > 0 {
                printer.note(&format!(
                    "{} events were dropped before the group read them",
                    message.lost
                ));
            }
            if !super::print_event(&message.event, printer)? {
                consumer.settle(message.receipt, Outcome::Release);
                break;
            }
            consumer.settle(message.receipt, Outcome::Ack);
        }
        Ok(consumer.flush().await?)
    };
    let done = tokio::select! {
        done = print => done,
        stopped = until_stopped() => stopped,
    };
    consumer.close().await;
    done
}

pub(super) async fn run(
    logs: &Logs,
    command: &GroupCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    let GroupName { log, group } = command.name();
    let log = logs.open(log).await?;
    let ask = |yes: bool, question: String| if yes { Ok(()) } else { confirm(&question) };
    let cleared = |field: &str, seq: Option<u64>, count: u64| match seq {
        Some(seq) if count == 0 => {
            Err(Failure::not_found(format!("event {seq} is no dead letter of {group}")))
        }
        _ => printer.record(&json!({ "group": group, field: count })),
    };
    match *command {
        GroupCommand::DeadLetters(_) => {
            let letters = log.dead_letters(group).await?;
            let sequences: Vec<u64> = letters.iter().map(|it| it.sequence).collect();
            let mut events = log.events_at(&sequences).await?.into_iter().peekable();
            let with_data = |letter: DeadLetter| {
                let event = events.next_if(|event| event.seq == letter.sequence);
                (letter, event.map(|event| event.data))
            };
            printer.list(&DEAD_LETTER, letters.into_iter().map(with_data))
        }
        GroupCommand::Retry { seq, .. } => {
            cleared("retried", seq, log.retry_dead_letters(group, seq).await?)
        }
        GroupCommand::Drop { seq, yes, .. } => {
            let which =
                seq.map_or("all dead letters".to_owned(), |seq| format!("the dead letter {seq}"));
            ask(yes, format!("Drop {which} of the group {group}?"))?;
            cleared("dropped", seq, log.drop_dead_letters(group, seq).await?)
        }
        GroupCommand::Reset { to, yes, .. } => {
            let next = log.sequence_at(to).await?;
            ask(
                yes,
                format!(
                    "Have the group {group} continue at event {next}, which repeats or skips events?"
                ),
            )?;
            let position = log.reset_group(group, Position::Event(next)).await?;
            printer.record(&json!({ "group": group, "position": position }))
        }
        GroupCommand::Rm { yes, .. } => {
            ask(yes, format!("Remove the group {group} with its position and its dead letters?"))?;
            Ok(log.remove_group(group).await?)
        }
    }
}
