//! The arguments of the `aspen log` command.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::groups::{ConsumeLog, GroupCommand};
use crate::input::{parse_bytes, parse_time};

/// `log`.
#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Create a log
    #[command(after_help = "\
Examples:
  aspen log create sensors/temperature                 three nodes store it, or all if there are fewer
  aspen log create sensors/temperature --replicas 3 --keep 7d
  aspen log create audit --replicas 5 --min-in-sync 4
  aspen log create metrics --keep-bytes 1GiB --sync 100ms")]
    Create(CreateLog),
    /// Append events, from arguments or from each line of stdin. Creates the log if it is missing
    #[command(after_help = "\
Examples:
  aspen log append sensors/temperature '{\"c\": 21.5}'
  tail -f app.log | aspen log append logs/app          one event per line
  aspen log append orders 17 --subject orders.eu.new --key ann --id order-17
  aspen log append pictures --file door.jpg")]
    Append(AppendLog),
    /// Print the events of a log, and new ones until Ctrl-C
    #[command(after_help = "\
Examples:
  aspen log tail sensors/temperature --from 0          all events, then new ones
  aspen log tail sensors/temperature                   the last 10 events, then new ones
  aspen log tail sensors/temperature --from 0 --end    all events that are there now
  aspen log tail sensors/temperature --since 1h        the events of the last hour, then new ones
  aspen log tail orders --from 0 --subject 'orders.*.new'
  aspen --json log tail sensors/temperature --last 100 with sequence numbers and times")]
    Tail(TailLog),
    /// Print events as a member of a consumer group, and acknowledge them
    #[command(after_help = "\
Examples:
  aspen log consume orders billing                     continues where the group has stopped
  aspen log consume orders europe --subject 'orders.eu.>' --count 10")]
    Consume(ConsumeLog),
    /// List the consumer groups of a log, with position, lag, retries and dead letters
    #[command(after_help = "\
Examples:
  aspen log consumers orders
  aspen --json log consumers orders | jq '.items[].lag'")]
    Consumers {
        /// Name of the log
        log: String,
    },
    /// Reset or remove a consumer group, and handle its dead letters
    #[command(subcommand)]
    Group(GroupCommand),
    /// List logs
    #[command(after_help = "\
Examples:
  aspen log ls
  aspen log ls sensors/                                the logs whose names begin so
  aspen log ls sys/                                    the logs of the mesh itself
  aspen --json log ls | jq -r '.items[].log'")]
    Ls {
        /// Beginning of the names [default: all logs]
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Show the settings of a log, its leader, and how far each replica is; without a name, what each node
    /// stores
    #[command(after_help = "\
Examples:
  aspen log show sensors/temperature
  aspen log show                                       zone, bytes, damage and last scrub of each node")]
    Show {
        /// Name of the log
        log: Option<String>,
    },
    /// Have each node read all its logs now, and repair damage from other replicas. Nodes do so themselves once
    /// a week, at a low pace
    #[command(after_help = "\
Examples:
  aspen log scrub                                      \"log show\" shows how far the nodes are
  aspen log scrub --wait                               fails if a log stays damaged, and lists these logs")]
    Scrub {
        /// Wait for the end, and show the result. After Ctrl-C the nodes continue
        #[arg(long)]
        wait: bool,
    },
    /// Change the number of replicas of a log, or which events it keeps
    #[command(after_help = "\
Examples:
  aspen log set orders --replicas 5
  aspen log set orders --keep 30d
  aspen log set mail --work-queue
  aspen log set orders --keep-all

Returns once the log has its replicas. After Ctrl-C the nodes continue.")]
    Set {
        /// Name of the log
        log: String,
        /// Nodes that keep the log, 1 to 16
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=16))]
        #[arg(required_unless_present_any = ["keep", "keep_events", "keep_bytes", "keep_all", "work_queue"])]
        replicas: Option<u8>,
        /// Which events it keeps.
        #[command(flatten)]
        retention: KeepEvents,
        /// Remove all limits that this command does not set
        #[arg(long)]
        keep_all: bool,
        /// Also drop the events before the oldest one that the consumer groups have not acknowledged
        #[arg(long)]
        work_queue: bool,
    },
    /// Move one replica of a log to another node
    #[command(after_help = "\
Examples:
  aspen log move orders --from db-1 --to db-4

Returns once the replica has moved. After Ctrl-C the nodes continue. The log then stays on its nodes
unless one fails; \"log set\" lets the nodes choose again.")]
    Move {
        /// Name of the log
        log: String,
        /// The node that gives its replica up
        #[arg(long, value_name = "NODE")]
        from: String,
        /// The node that gets it
        #[arg(long, value_name = "NODE")]
        to: String,
    },
    /// Drop old events
    #[command(after_help = "\
Examples:
  aspen log trim sensors/temperature --before 100000
  aspen log trim sensors/temperature --before 100000 --yes    do not ask for confirmation")]
    Trim {
        /// Name of the log
        log: String,
        /// Sequence number of the first event to keep. Space is freed in units of 4 MiB
        #[arg(long, value_name = "SEQ")]
        before: u64,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Continue logs with the copies that are left, after most of their replicas were lost
    #[command(after_help = "\
Examples:
  aspen log recover --all                              every log that has lost its majority, and the list of logs
  aspen log show orders                                which replicas are left, and how far each one is
  aspen log recover orders --from db-3                 one log, with the copy of this node")]
    Recover(RecoverLog),
    /// Remove a log with all its events
    #[command(after_help = "\
Examples:
  aspen log rm sensors/temperature
  aspen log rm sensors/temperature --yes               do not ask for confirmation")]
    Rm {
        /// Name of the log
        log: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

/// What `log create` takes.
#[derive(Debug, Args)]
pub struct CreateLog {
    /// Name of the log, such as sensors/temperature
    pub log: String,
    /// Nodes that store the log, 1 to 16 [default: 3, or all if there are fewer]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=16))]
    pub replicas: Option<u8>,
    /// Replicas that must have stored an event before `append` succeeds [default: a majority]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=16))]
    pub min_in_sync: Option<u8>,
    /// Which events it keeps.
    #[command(flatten)]
    pub retention: KeepEvents,
    /// Confirm events before they are on disk, and write them to disk after this time. Faster, but a power
    /// failure of most replicas at once loses the newest events
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub sync: Option<Duration>,
}

/// Which events a log keeps.
#[derive(Debug, Args)]
pub struct KeepEvents {
    /// Drop events that are older, such as 7d
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub keep: Option<Duration>,
    /// Drop the oldest events beyond this number
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub keep_events: Option<u64>,
    /// Drop the oldest events beyond this size, such as 10GB
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    pub keep_bytes: Option<u64>,
}

/// What `log append` takes.
#[derive(Debug, Args)]
pub struct AppendLog {
    /// Name of the log
    pub log: String,
    /// Events to append [default: each line of stdin]
    #[arg(allow_negative_numbers = true)]
    pub events: Vec<OsString>,
    /// Append a file as one event, up to 8 MiB; "-" reads stdin
    #[arg(long, conflicts_with = "events")]
    pub file: Option<PathBuf>,
    /// Subject and headers.
    #[command(flatten)]
    pub metadata: crate::metadata::MetadataOptions,
    /// Consumer groups handle events with the same key one at a time, in order
    #[arg(long)]
    pub key: Option<String>,
    /// Store the events once, even if this command is repeated. Not for lines of stdin
    #[arg(long)]
    pub id: Option<String>,
}

/// What `log recover` takes.
#[derive(Debug, Args)]
pub struct RecoverLog {
    /// Name of the log
    #[arg(required_unless_present = "all")]
    pub log: Option<String>,
    /// Recover every log that has lost its majority
    #[arg(long, conflicts_with = "log")]
    pub all: bool,
    /// Node whose copy is used [default: the node with the newest copy]
    #[arg(long, value_name = "NODE")]
    pub from: Option<String>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
}

/// What `log tail` takes.
#[derive(Debug, Args)]
pub struct TailLog {
    /// Name of the log
    pub log: String,
    /// Sequence number of the first event to print; 0 for all events
    #[arg(long, value_name = "SEQ")]
    pub from: Option<u64>,
    /// Begin with the last N events
    #[arg(long, value_name = "N", default_value_t = 10, conflicts_with = "from")]
    pub last: u64,
    /// Begin with the events of this time, such as 1h
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with_all = ["from", "last"])]
    pub since: Option<Duration>,
    /// Exit at the end of the log instead of waiting for new events
    #[arg(long)]
    pub end: bool,
    /// Print only events whose subject matches: * is one word, and a final > is the rest
    #[arg(long, value_name = "FILTER", default_value = "", hide_default_value = true)]
    pub subject: net_node::SubjectFilter,
    /// Exit after this number of events
    #[arg(long, short = 'c', value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
}
