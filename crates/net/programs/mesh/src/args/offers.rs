//! The arguments of `aspen mesh cap` and `aspen mesh aggregator`.

use std::time::Duration;

use clap::{Args, Subcommand};
use net_node::EntityId;

const CONDITIONS: &str = "\
Examples:
  aspen mesh cap find --where 'gpu.vram_gb >= 40 and not region:eu'
  aspen mesh cap find --where 'nrpc:embed or model.id ^= llama3'

Conditions:
  KEY                      the node has the tag
  KEY:VALUE  KEY != VALUE  the value is, or is not, VALUE
  KEY ^= START  *= PART    the text starts with START, or contains PART
  KEY =~ /PATTERN/         the text matches a regular expression
  KEY >= 40  < 8  in 4..16 compare a number or a version
  KEY ~ 1.4                the version is compatible with 1.4
Combine conditions with and, or, not and parentheses.";

#[derive(Subcommand)]
pub(crate) enum CapCommand {
    /// List nodes and their capabilities
    #[command(after_help = "\
Examples:
  aspen mesh cap ls
  aspen mesh cap ls 3d40                   show all tags of one node")]
    Ls {
        /// Node id or identity, or the first digits
        target: Option<String>,
    },
    /// List the nodes that match a condition
    #[command(after_help = CONDITIONS)]
    Find {
        /// Condition; see below
        #[arg(long = "where", value_name = "CONDITION")]
        only: String,
    },
    /// Explain why nodes match a condition, or do not
    #[command(after_help = "\
Examples:
  aspen mesh cap explain --where 'gpu.vram_gb >= 40 and region:eu'
  aspen mesh cap explain --where 'gpu.vram_gb >= 40' 3d40")]
    Explain {
        /// Condition; see `mesh cap find --help`
        #[arg(long = "where", value_name = "CONDITION")]
        only: String,
        /// Node id or identity, or the first digits
        target: Option<String>,
    },
    /// Show the hardware and software of this machine, and how each was detected
    #[command(after_help = "\
Examples:
  aspen mesh cap detect

A node announces these to its mesh. To correct a value: aspen mesh cap announce hardware.memory_gb=16
To hide a value: aspen mesh start --withhold hardware.gpu, or withhold = [..] in config.toml")]
    Detect,
    /// Add tags to a node on this machine, or show its tags. They survive a restart
    #[command(after_help = "\
Examples:
  aspen mesh cap announce region:eu rack:7
  aspen mesh cap announce --remove rack:7")]
    Announce {
        /// Tags to add: WORD or KEY:VALUE
        #[arg(value_delimiter = ',')]
        tags: Vec<String>,
        /// Tag to remove; can be repeated
        #[arg(long, value_name = "TAG")]
        remove: Vec<String>,
    },
    /// Add an identity to a group by signing a membership token. Services can admit groups. Needs no node
    #[command(after_help = "\
Examples:
  aspen --identity authority mesh cap admit 3d40..660c --group ops --ttl 7days
  aspen --identity ann rpc call printer.clear --member TOKEN

Prints the token for the member, and the full name of the group for services: AUTHORITY/NAME.")]
    Admit(Admit),
}

#[derive(Args)]
pub(crate) struct Admit {
    /// Identity of the member: 64 digits
    pub(crate) member: EntityId,
    /// Name of the group
    #[arg(long, value_name = "NAME")]
    pub(crate) group: String,
    /// How long the membership lasts
    #[arg(long, default_value = "30days", value_parser = humantime::parse_duration)]
    pub(crate) ttl: Duration,
    /// Generation of the authority. A higher generation revokes all tokens of earlier generations
    #[arg(long, default_value_t = 0)]
    pub(crate) generation: u32,
}

#[derive(Subcommand)]
pub(crate) enum AggregatorCommand {
    /// List groups and their aggregators
    #[command(after_help = "\
Examples:
  aspen --node ID@HOST:4747 mesh aggregator ls")]
    Ls,
    /// Print the latest summary of a group
    #[command(after_help = "\
Examples:
  aspen --node ID@HOST:4747 mesh aggregator show europe")]
    Show {
        /// Name of the group
        group: String,
    },
    /// Create a group. --identity must be an operator of the aggregators
    #[command(after_help = "\
Examples:
  aspen --identity ops --node ID@HOST:4747 mesh aggregator create europe --template europe --replicas 2")]
    Create {
        /// Name of the new group
        group: String,
        /// Template from the settings of the aggregators
        #[arg(long)]
        template: String,
        /// Number of aggregators; each makes the whole summary
        #[arg(long, default_value_t = 1)]
        replicas: usize,
    },
    /// Change the number of aggregators of a group
    #[command(after_help = "\
Examples:
  aspen --identity ops --node ID@HOST:4747 mesh aggregator scale europe --replicas 3")]
    Scale {
        /// Name of the group
        group: String,
        /// Number of aggregators
        #[arg(long)]
        replicas: usize,
    },
    /// Delete a group
    #[command(after_help = "\
Examples:
  aspen --identity ops --node ID@HOST:4747 mesh aggregator rm europe")]
    Rm {
        /// Name of the group
        group: String,
    },
}
