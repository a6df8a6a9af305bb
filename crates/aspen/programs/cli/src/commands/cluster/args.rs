//! The verbs of `cluster`, with their arguments and help.

use std::path::PathBuf;

use aspen_api::MemberId;
use clap::{Args, Subcommand};
use net_types::PeerAddr;

use super::change::DryRun;
use crate::values::parse_addr;

/// Chooses the member to ask.
#[derive(Debug, Args)]
pub(crate) struct AnyNode {
    /// Ask this member [default: the first that answers]
    #[arg(long, value_name = "ID")]
    pub(crate) node: Option<MemberId>,
}

/// Chooses the member that runs the operation.
#[derive(Debug, Args)]
pub(crate) struct FirstNode {
    /// Use this member [default: the first one in the ticket]
    #[arg(long, value_name = "ID")]
    pub(crate) node: Option<MemberId>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Create a cluster of one node: the first one in the ticket.
    #[command(after_help = "Example:\n  aspen-cli --ticket cluster-ticket.txt cluster init")]
    Init,
    /// Back up the cluster to a file. Writes continue meanwhile.
    #[command(after_help = "\
Examples:
  aspen-cli cluster backup monday.aspen
  aspen-node --data-dir ./restored --restore monday.aspen    a new cluster from it")]
    Backup {
        /// The file. It must not exist yet.
        file: PathBuf,
    },
    /// List the members and their roles.
    #[command(after_help = "Example:\n  aspen-cli --json cluster status")]
    Status,
    /// Check if a node serves reads and writes. Exit code 1 if it serves no writes.
    #[command(after_help = "\
Examples:
  aspen-cli cluster health
  aspen-cli cluster health --node 2")]
    Health {
        #[command(flatten)]
        of: AnyNode,
    },
    /// Show the Raft state of a node.
    #[command(after_help = "Example:\n  aspen-cli cluster metrics --node 2")]
    Metrics {
        #[command(flatten)]
        of: AnyNode,
    },
    /// Print a node's metrics as Prometheus text.
    #[command(after_help = "Example:\n  aspen-cli cluster prometheus | grep aspen_")]
    Prometheus {
        #[command(flatten)]
        of: AnyNode,
    },
    /// Print a ticket with all members. It is a secret: it gives access to the cluster.
    #[command(after_help = "\
Example:
  (umask 077; aspen-cli cluster ticket > ticket.txt)")]
    Ticket,
    /// Replace the mesh secret, which is in all tickets. Nodes and clients keep working.
    #[command(after_help = "\
Examples:
  aspen-cli cluster rotate-secret               1. members use a new secret, and accept the old one too
  (umask 077; aspen-cli cluster ticket > t)     2. give the new ticket to your clients
  aspen-cli cluster rotate-secret --finish      3. old tickets become invalid

Run these commands on a member, whose own ticket is always current. Daemons keep their keys.")]
    RotateSecret {
        /// Stop accepting the old secret. Clients with old tickets lose their connections
        #[arg(long)]
        finish: bool,
        /// With --finish: exclude members that do not have the new secret yet
        #[arg(long, requires = "finish")]
        force: bool,
    },
    /// Add a node as a learner: it copies the data and does not vote.
    #[command(after_help = "\
Examples:
  aspen-cli cluster add-learner --node-id 2 --addr '{\"id\":\"<64 hex>\",\"addrs\":[{\"Ip\":\"10.0.0.2:7000\"}]}'
  aspen-cli cluster add-learner --node-id 2 --addr <64 hex>@10.0.0.2:7000")]
    AddLearner {
        /// The node's number.
        #[arg(long)]
        node_id: MemberId,
        /// The node's identity and addresses.
        #[arg(long, value_parser = parse_addr)]
        addr: PeerAddr,
    },
    /// Make a learner a voter.
    #[command(after_help = "\
Examples:
  aspen-cli cluster promote 2
  aspen-cli cluster promote 4 --replace-node 2    4 votes instead of 2")]
    Promote {
        /// The learner's number.
        learner_id: MemberId,
        /// Remove this voter in the same step.
        #[arg(long)]
        replace_node: Option<MemberId>,
        /// Skip the checks: the learner has caught up, and the last change was five minutes ago.
        #[arg(long)]
        force: bool,
    },
    /// Set the voters. Voters that are not listed leave the cluster.
    #[command(after_help = "\
Examples:
  aspen-cli cluster change-membership 1 2 3
  aspen-cli cluster change-membership 1 --force    also with fewer than three voters")]
    ChangeMembership {
        /// The numbers of all new voters.
        #[arg(required = true, num_args = 1..=100, value_name = "ID")]
        members: Vec<MemberId>,
        /// Allow fewer than three voters, or too few that answer.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        plan: DryRun,
    },
    /// Remove a learner. It can be added again.
    #[command(after_help = "Example:\n  aspen-cli cluster remove-learner 4")]
    RemoveLearner {
        /// The learner's number.
        node_id: MemberId,
        #[command(flatten)]
        plan: DryRun,
    },
    /// Remove a dead member for good. Its identity can never return.
    #[command(after_help = "\
Examples:
  aspen-cli cluster expunge 3
  aspen-cli cluster expunge 3 --force    also if it lives

Its tokens stay valid. If the machine was stolen, also run `aspen-cli token revoke-key`.")]
    Expunge {
        /// The member's number.
        node_id: MemberId,
        /// Remove it even if it answers.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        plan: DryRun,
    },
    /// Tell one node the new address of another node.
    #[command(after_help = "\
Example:
  aspen-cli cluster update-peer --node-id 2 --addr <64 hex>@10.0.0.2:7000 --node 3")]
    UpdatePeer {
        /// The number of the node that moved.
        #[arg(long)]
        node_id: MemberId,
        /// The node's identity and addresses.
        #[arg(long, value_parser = parse_addr)]
        addr: PeerAddr,
        #[command(flatten)]
        at: FirstNode,
    },
    /// Hand over leadership to another voter.
    #[command(after_help = "Example:\n  aspen-cli cluster transfer-leader --to 3")]
    TransferLeader {
        /// The new leader [default: the leader chooses]
        #[arg(long)]
        to: Option<MemberId>,
    },
    /// Create a snapshot on one node and shorten its log.
    #[command(after_help = "Example:\n  aspen-cli cluster snapshot --node 2")]
    Snapshot {
        #[command(flatten)]
        of: FirstNode,
    },
}
