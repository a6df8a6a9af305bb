//! The arguments of the `aspen admin` command.

use std::time::Duration;

use clap::{Args, Subcommand};
use net_operators::limits::MAX_MAINTENANCE;

use super::{parse_up_to, parse_word};
use crate::audit::AuditOptions;
use crate::ice::IceCommand;
use crate::input::parse_time;
use crate::operators::OperatorCommand;
use crate::preview::Consent;

/// `admin`.
#[derive(Debug, Subcommand)]
pub enum AdminCommand {
    /// The commands about one node.
    #[command(flatten)]
    Node(NodeCommand),
    /// The commands for emergencies.
    #[command(flatten)]
    Emergency(IceCommand),
    /// Add and remove the people who may use `admin`
    #[command(subcommand)]
    Operator(OperatorCommand),
    /// Show who did what
    #[command(after_help = "\
Examples:
  aspen admin audit
  aspen admin audit --follow --who alice
  aspen --json admin audit | jq -r 'select(.effect == \"refused\").what'")]
    Audit(AuditOptions),
}

/// The commands about one node.
#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// Give a node nothing new. It keeps its replicas and daemons
    #[command(after_help = "\
Examples:
  aspen admin cordon --node db-2                the machine db-2
  aspen admin cordon --node 3d40                in a mesh: the node whose id begins so
  aspen admin cordon                            in a mesh: the node of this machine")]
    Cordon(Consent),
    /// End a cordon or a drain
    #[command(alias = "resume")]
    #[command(after_help = "\
Examples:
  aspen admin uncordon --node db-2")]
    Uncordon(Consent),
    /// Move all daemons of a node to other nodes, and give it nothing new until `admin uncordon`
    #[command(after_help = "\
Examples:
  aspen admin drain --node db-2 --drain-for 30s")]
    Drain(DrainOptions),
    /// Prepare a node for a repair: move its daemons and the leadership of its logs away. Its replicas stay
    #[command(after_help = "\
Examples:
  aspen admin enter-maintenance --node db-2
  aspen admin enter-maintenance --node db-2 --for 8h

Returns once you can stop the node. Other nodes replace its replicas after the time of --for, not
before, so that a repair copies no data. Fails if something stays on the node, or would stop without it,
and says what and why.")]
    EnterMaintenance(MaintenanceOptions),
    /// End a maintenance. A cordon of the node stays
    #[command(after_help = "\
Examples:
  aspen admin exit-maintenance --node db-2")]
    ExitMaintenance(Consent),
    /// Restart the daemons of a node, one at a time. They keep their states
    #[command(after_help = "\
Examples:
  aspen admin restart-all-daemons --node db-2")]
    RestartAllDaemons(Consent),
    /// Take a node off the avoid lists, so that it gets daemons again at once
    #[command(after_help = "\
Examples:
  aspen admin clear-avoid-list --node db-2")]
    ClearAvoidList(Consent),
    /// Move a node's replicas of logs to other nodes. They stay away for an hour, or while it is cordoned
    #[command(after_help = "\
Examples:
  aspen admin drop-replicas --node db-2 --preview
  aspen admin drop-replicas --node db-2 clicks orders")]
    DropReplicas {
        /// The logs [default: all]
        #[arg(value_parser = parse_word)]
        logs: Vec<String>,
        /// Whether to ask first.
        #[command(flatten)]
        consent: Consent,
    },
    /// Let the daemons of a node move at once if another node is better, also pinned daemons
    #[command(after_help = "\
Examples:
  aspen admin invalidate-placement --node db-2")]
    InvalidatePlacement(Consent),
    /// List the nodes that are cordoned or in maintenance
    #[command(after_help = "\
Examples:
  aspen admin ls")]
    Ls,
}

/// What `admin drain` takes.
#[derive(Debug, Args)]
pub struct DrainOptions {
    /// Time for the moves. Daemons that no node took are stopped then, until one does
    #[arg(long, value_name = "TIME", value_parser = parse_time, default_value = "30s")]
    pub drain_for: Duration,
    /// Continue although something would stop or be at risk without the node. Lists that first
    #[arg(long)]
    pub force: bool,
    /// Whether to ask first.
    #[command(flatten)]
    pub consent: Consent,
}

/// What `admin enter-maintenance` takes.
#[derive(Debug, Args)]
pub struct MaintenanceOptions {
    /// Time until other nodes replace the replicas of the node, up to 30 days
    #[arg(long = "for", value_name = "TIME", value_parser = |text: &str| parse_up_to(text, MAX_MAINTENANCE), default_value = "2h")]
    pub lasts: Duration,
    /// Time for daemons and leadership to move
    #[arg(long, value_name = "TIME", value_parser = parse_time, default_value = "5m")]
    pub drain_for: Duration,
    /// Continue although something would stop or be at risk without the node. Lists that first
    #[arg(long)]
    pub force: bool,
    /// Whether to ask first.
    #[command(flatten)]
    pub consent: Consent,
}
