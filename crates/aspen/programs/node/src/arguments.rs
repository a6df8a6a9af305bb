//! The command line: one node, or what stands in its place.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use net_console::Shell;

use crate::dev::DevArguments;
use crate::recover::RecoverArguments;
use crate::settings::NodeArguments;
use crate::setup::{InitArguments, JoinArguments};

/// A node of an Aspen cluster.
#[derive(Debug, Parser)]
#[command(
    version,
    about,
    args_conflicts_with_subcommands = true,
    after_help = "\
Examples:
  aspen-node dev                                   a test cluster of three nodes, until Ctrl-C
  aspen-node init --host 192.0.2.10                the first machine of a cluster, with tokens and TLS
  aspen-node join aspen-invite-...                 each other machine
  aspen-node                                       start that node again
  aspen-node --data-dir ./node-1                   a cluster of one node, without tokens

Flags win over environment variables, variables over the settings file. Exit codes: 0 stopped
normally, 2 invalid settings, 1 any other error."
)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    #[command(flatten)]
    pub(crate) node: NodeArguments,
}

/// What to do instead of running one node.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Init(Box<InitArguments>),
    Join(Box<JoinArguments>),
    Dev(DevArguments),
    Recover(RecoverArguments),
    /// Print a completion script for your shell
    #[command(after_help = "\
Add the line for your shell to its startup file.

Examples:
  source <(aspen-node completions bash)            ~/.bashrc
  source <(aspen-node completions zsh)             ~/.zshrc, after compinit
  aspen-node completions fish | source             ~/.config/fish/config.fish")]
    Completions {
        /// The shell
        shell: Shell,
    },
    /// Write a man page for each command to a folder
    #[command(hide = true)]
    #[command(after_help = "\
Example:
  aspen-node man-pages ./man && man ./man/aspen-node.1")]
    ManPages {
        /// The folder; it is created if it does not exist
        folder: PathBuf,
    },
}
