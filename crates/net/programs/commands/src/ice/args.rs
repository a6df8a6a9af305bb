//! The arguments of the `aspen admin` subcommands for emergencies.

use std::time::Duration;

use clap::{Args, Subcommand};
use net_operators::limits::{MAX_ADMIN_TEXT_BYTES, MAX_FREEZE};

use crate::admin::{parse_up_to, parse_word};
use crate::preview::Consent;

/// The commands of `admin` for emergencies.
#[derive(Debug, Subcommand)]
pub enum IceCommand {
    /// Stop all changes on all nodes: moves, repairs, and changes of daemons. What runs keeps running
    #[command(after_help = "\
Examples:
  aspen admin freeze --reason 'bad deploy' --preview         show what it would affect, and change nothing
  aspen admin freeze --reason 'bad deploy' --ttl 10m
  aspen admin freeze --reason 'bad deploy' --yes             do not ask")]
    Freeze(FreezeOptions),
    /// End a freeze before its time
    #[command(after_help = "\
Examples:
  aspen admin thaw")]
    Thaw(Consent),
    /// Empty the avoid lists of all nodes
    #[command(after_help = "\
Examples:
  aspen admin flush-avoid-lists")]
    FlushAvoidLists(Consent),
    /// Take the replica of a log from a node for an hour, even if no other node can have it
    #[command(after_help = "\
Examples:
  aspen admin force-evict-replica clicks --from db-2")]
    ForceEvictReplica {
        /// The log
        #[arg(value_parser = parse_word)]
        log: String,
        /// The node. It may be offline
        #[arg(long, value_name = "NODE")]
        from: String,
        /// Whether to ask first.
        #[command(flatten)]
        consent: Consent,
    },
    /// Restart a daemon now: also if it hangs, or waits in a crash loop
    #[command(after_help = "\
Examples:
  aspen admin force-restart-daemon resize")]
    ForceRestartDaemon(OfDaemon),
    /// Finish the move of a daemon whose host does not hand it over
    #[command(after_help = "\
Examples:
  aspen admin force-cutover resize")]
    ForceCutover(OfDaemon),
    /// Give up the move of a daemon
    #[command(after_help = "\
Examples:
  aspen admin kill-migration resize")]
    KillMigration(OfDaemon),
    /// Show whether the mesh is frozen, and the commands that wait for a second operator
    #[command(after_help = "\
Examples:
  aspen admin status")]
    Status,
    /// Sign a command of another operator, which then takes effect
    #[command(after_help = "\
Examples:
  aspen admin status                          find its id, and read what you sign
  aspen --identity bob admin sign 3fa2b1c0")]
    Sign {
        /// Id of the command, or its beginning
        id: String,
        /// Whether to ask first.
        #[command(flatten)]
        consent: Consent,
    },
}

/// What `admin freeze` takes.
#[derive(Debug, Args)]
pub struct FreezeOptions {
    /// Why. All nodes and the audit show it
    #[arg(long, value_parser = parse_reason)]
    pub reason: String,
    /// Time after which the freeze ends by itself, up to 24h
    #[arg(long, value_name = "TIME", value_parser = |text: &str| parse_up_to(text, MAX_FREEZE), default_value = "10m")]
    pub ttl: Duration,
    /// Whether to ask first.
    #[command(flatten)]
    pub consent: Consent,
}

fn parse_reason(text: &str) -> Result<String, String> {
    match text.len() {
        0..=MAX_ADMIN_TEXT_BYTES => Ok(text.to_owned()),
        bytes => Err(format!("the reason has {bytes} bytes. Use {MAX_ADMIN_TEXT_BYTES} at most")),
    }
}

/// A command about a daemon.
#[derive(Debug, Args)]
pub struct OfDaemon {
    /// Name of the daemon or of its replica
    #[arg(value_parser = parse_word)]
    pub daemon: String,
    /// Whether to ask first.
    #[command(flatten)]
    pub consent: Consent,
}
