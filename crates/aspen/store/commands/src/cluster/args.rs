//! The subcommands of `aspen cluster`, with their arguments and help.

use aspen_api::MemberId;
use aspen_command::values::parse_addr;
use clap::{Args, Subcommand};
use net_types::PeerAddr;

use super::change::LeaveOptions;

/// Chooses the member to ask.
#[derive(Debug, Args)]
pub(crate) struct AnyNode {
    /// Ask this member [default: the first that answers]
    #[arg(long, value_name = "MACHINE")]
    pub(crate) node: Option<String>,
}

/// Chooses the member that runs the operation.
#[derive(Debug, Args)]
pub(crate) struct FirstNode {
    /// Use this member [default: the first one in the ticket]
    #[arg(long, value_name = "MACHINE")]
    pub(crate) node: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum UpgradeCommand {
    /// Turn on the features of the new version, and close the way back.
    ///
    /// First install the new version on one machine after the other, and restart it. Until you finish, the
    /// cluster stores its data in the old formats, so each machine can go back to the old version. Afterwards,
    /// the old version can only restore a backup from before.
    #[command(after_help = "Example:\n  aspen cluster status\n  aspen cluster upgrade finish")]
    Finish,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Create a cluster of one node: the first one in the ticket.
    #[command(after_help = "Example:\n  aspen --ticket cluster-ticket.txt cluster init")]
    Init,
    /// Print the command with which one more machine joins.
    #[command(after_help = "\
Anyone with an invitation can become a server, and so can read everything. It works once.

Examples:
  aspen cluster invite
  aspen cluster invite --agent    for a machine that only holds files and logs, and runs daemons")]
    Invite {
        /// Let the machine join only as an agent, which cannot read keys or secrets
        #[arg(long)]
        agent: bool,
        /// Time in which it can be used, at most 24h.
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = aspen_command::values::parse_life)]
        expires_in: std::time::Duration,
    },
    /// Print the authority of the nodes' TLS certificates, in PEM.
    #[command(after_help = "\
Example:
  aspen cluster authority > ca.pem && curl --cacert ca.pem https://192.0.2.10:7080/readyz")]
    Authority,
    /// Replace the seal key and the key that encrypts secrets, and encrypt all secrets again.
    #[command(after_help = "\
The cluster keeps working. Logins and the recovery key stay valid.

Examples:
  aspen cluster rotate-keys
  aspen cluster rotate-keys --all               every key that members share
  aspen cluster rotate-keys --keep-seal-key     if the nodes cannot write their key files")]
    RotateKeys {
        /// Replace only the key that encrypts the secrets.
        #[arg(long, group = "which")]
        keep_seal_key: bool,
        /// Also replace the cluster's key, the key of backups, the TLS authority and the mesh secret. Needs the
        /// recovery key.
        #[arg(long, group = "which")]
        all: bool,
        /// A file with the recovery key [default: `ASPEN_RECOVERY_KEY`, or a question]
        #[arg(long, value_name = "FILE", requires = "all")]
        recovery_key_file: Option<std::path::PathBuf>,
        /// Instead, replace a lost or leaked recovery key, and print the new one.
        #[arg(long, group = "which")]
        new_recovery_key: bool,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// Let a restored cluster take over the clients, and run its hooks, schedules, jobs and pipelines.
    ///
    /// They may repeat what the old cluster did after the backup. Stop the old cluster first.
    #[command(after_help = "Example:\n  aspen cluster release")]
    Release,
    /// List the servers and agents, and their roles.
    #[command(aliases = ["ls", "members"], after_help = "Example:\n  aspen --json cluster status")]
    Status,
    /// Check all members and all data. Exit code 0 only if nothing is wrong.
    #[command(after_help = "\
Examples:
  aspen cluster health                   each cause, what still works, and what to do first
  aspen cluster health --without db-2    may I stop this machine now?
  aspen cluster health --node db-2       does this one member serve writes?")]
    Health {
        /// List only what would stop or be at risk without this member. May be repeated
        #[arg(long, value_name = "MACHINE")]
        without: Vec<String>,
        /// Check only whether this member serves reads and writes. Without a name: the first node of the ticket
        /// that answers, and no token is needed
        #[arg(long, value_name = "MACHINE", conflicts_with = "without")]
        node: Option<Option<String>>,
    },
    /// List the objects, repositories, values and logs that have no good copy. Exit code 1 if there are any.
    #[command(
        after_help = "Examples:\n  aspen cluster lost\n  aspen --json cluster lost | jq -r '.items[].name'"
    )]
    Lost,
    /// Show the Raft state of a node.
    #[command(after_help = "Example:\n  aspen cluster metrics --node db-2")]
    Metrics {
        #[command(flatten)]
        of: AnyNode,
    },
    /// Print a node's metrics as Prometheus text.
    #[command(after_help = "Example:\n  aspen cluster prometheus | grep aspen_")]
    Prometheus {
        #[command(flatten)]
        of: AnyNode,
    },
    /// Print a ticket with all members. It is a secret: it gives access to the cluster.
    #[command(after_help = "\
Example:
  (umask 077; aspen cluster ticket > ticket.txt)")]
    Ticket,
    /// Replace the mesh secret, which is in all tickets. Nodes and clients keep working.
    #[command(after_help = "\
Examples:
  aspen cluster rotate-secret               1. members use a new secret, and accept the old one too
  (umask 077; aspen cluster ticket > t)     2. give the new ticket to your clients
  aspen cluster rotate-secret --finish      3. old tickets become invalid

Run these commands on a member, whose own ticket is always current. Daemons keep their keys.")]
    RotateSecret {
        /// Stop accepting the old secret. Clients with old tickets lose their connections
        #[arg(long)]
        finish: bool,
        /// With --finish: exclude members that do not have the new secret yet
        #[arg(long, requires = "finish")]
        force: bool,
    },
    /// Accept that the cluster has fewer voters than it once had, so that health stops reporting it.
    #[command(after_help = "Example:\n  aspen cluster accept-size")]
    AcceptSize,
    /// Add a node as a learner: it copies the data and does not vote.
    #[command(after_help = "\
Examples:
  aspen cluster add-learner --node-id 2 --addr '{\"id\":\"<64 hex>\",\"addrs\":[{\"Ip\":\"10.0.0.2:7000\"}]}'
  aspen cluster add-learner --node-id 2 --addr <64 hex>@10.0.0.2:7000")]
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
  aspen cluster promote db-2
  aspen cluster promote db-4 --replace-node db-2    db-2 hands over its data, and db-4 votes instead")]
    Promote {
        /// The learner.
        #[arg(value_name = "MACHINE")]
        learner: String,
        /// Remove this voter in the same step, once it has handed over its data.
        #[arg(long, value_name = "MACHINE")]
        replace_node: Option<String>,
        /// Skip two checks: the learner has caught up, and the last change was five minutes ago.
        #[arg(long)]
        force: bool,
    },
    /// Set the voters. Voters that are not listed hand over their data, and leave the cluster.
    #[command(after_help = "Example:\n  aspen cluster change-membership db-1 db-2 db-3")]
    ChangeMembership {
        /// All new voters.
        #[arg(required = true, num_args = 1..=100, value_name = "MACHINE")]
        members: Vec<String>,
        #[command(flatten)]
        options: LeaveOptions,
    },
    /// Remove a member. It hands over its data first, and may be switched off when the command returns.
    #[command(after_help = "\
Examples:
  aspen cluster remove db-2
  aspen cluster remove db-2 --force    at once; lists what would be lost, and asks
  aspen cluster remove db-2 --stolen   also replaces every key that its disk had

A member that is lost for good is removed at once if the others have its data. After Ctrl-C the member stays,
and takes new work again within a minute.")]
    #[command(alias = "rm")]
    Remove {
        /// The member.
        #[arg(value_name = "MACHINE")]
        member: String,
        #[command(flatten)]
        options: LeaveOptions,
        #[command(flatten)]
        theft: super::stolen::StolenOptions,
    },
    /// Remove a member as `remove` does, or name a former one by its number. Its identity can never return.
    #[command(after_help = "\
Examples:
  aspen cluster expunge db-3
  aspen cluster expunge db-3 --force    also if it answers, and without a handover

Its tokens stay valid. If the machine was stolen, run `aspen cluster remove --stolen` instead.")]
    Expunge {
        /// The member.
        #[arg(value_name = "MACHINE")]
        member: String,
        #[command(flatten)]
        options: LeaveOptions,
    },
    /// Tell one node the new address of another node.
    #[command(after_help = "\
Example:
  aspen cluster update-peer --node-id db-2 --addr <64 hex>@10.0.0.2:7000 --node db-3")]
    UpdatePeer {
        /// The member that moved.
        #[arg(long, value_name = "MACHINE")]
        node_id: String,
        /// The node's identity and addresses.
        #[arg(long, value_parser = parse_addr)]
        addr: PeerAddr,
        #[command(flatten)]
        at: FirstNode,
    },
    /// End an upgrade to a new version.
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Hand over leadership to another voter.
    #[command(after_help = "Example:\n  aspen cluster transfer-leader --to db-3")]
    TransferLeader {
        /// The new leader [default: the leader chooses]
        #[arg(long, value_name = "MACHINE")]
        to: Option<String>,
    },
    /// Create a snapshot on one node and shorten its log.
    #[command(after_help = "Example:\n  aspen cluster snapshot --node db-2")]
    Snapshot {
        #[command(flatten)]
        of: FirstNode,
    },
}
