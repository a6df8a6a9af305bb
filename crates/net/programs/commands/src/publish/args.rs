//! The arguments of the `aspen channel` command.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

/// `pub`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  aspen channel pub sensors/temperature 21.5 21.6
  aspen channel pub notes -- --help                events that begin with a hyphen go after --
  tail -f app.log | aspen channel pub logs/app     one event per line
  aspen channel pub orders 17 --subject orders.eu.new -H Source:web
  aspen channel pub pictures --file door.jpg")]
pub struct Publish {
    /// Name of the channel, such as sensors/temperature
    pub channel: String,
    /// Events to publish [default: each line of stdin]
    #[arg(allow_negative_numbers = true)]
    pub events: Vec<OsString>,
    /// Publish a file as one event, up to 1 MiB; "-" reads stdin
    #[arg(long, conflicts_with = "events")]
    pub file: Option<PathBuf>,
    /// Subject and headers.
    #[command(flatten)]
    pub metadata: crate::metadata::MetadataOptions,
    /// Publish nothing until so many subscribers have connected. Slower subscribers miss the first events
    #[arg(long, value_name = "N", default_value = "1")]
    pub subscribers: std::num::NonZeroUsize,
    /// Time to wait for these subscribers
    #[arg(long, default_value = "5s", value_parser = humantime::parse_duration)]
    pub wait: Duration,
}

/// `sub`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  aspen channel sub sensors/temperature
  aspen --json channel sub sensors/              all channels below it, with channel and publisher
  aspen --json channel sub /                     all channels of the mesh
  aspen channel sub orders --subject 'orders.eu.>'
  aspen channel sub jobs --group workers         each event goes to one member of the group
  aspen channel sub sensors/temperature -c 1     one event")]
pub struct Subscribe {
    /// Channel name, such as sensors/temperature; sensors/ for all channels below it, / for all channels
    pub channel: String,
    /// Join this queue group: each event goes to one member
    #[arg(long, default_value = "", hide_default_value = true)]
    pub group: String,
    /// Print only events whose subject matches: * is one word, and a final > is the rest
    #[arg(
        long,
        value_name = "FILTER",
        conflicts_with = "group",
        default_value = "",
        hide_default_value = true
    )]
    pub subject: net_node::SubjectFilter,
    /// Exit after this number of events
    #[arg(long, short = 'c', value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
}
