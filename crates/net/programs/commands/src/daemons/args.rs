//! The arguments of the `aspen daemon` command.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};

/// `daemon`.
#[derive(Debug, Subcommand)]
pub enum DaemonCommand {
    /// Run a program on a node that can run it
    #[command(after_help = "\
Examples:
  aspen daemon run counter.wasm --input clicks --output totals
  aspen daemon run detector.wasm --input pictures --output finds --require 'hardware.memory_gb >= 16'
  aspen daemon run resize.wasm --input images --replicas 3    each event goes to one of three replicas
  aspen daemon run count.wasm --input clicks --replicas 4 --key user
  aspen daemon run ledger.wasm --input payments --standbys 2  two other nodes have the state ready")]
    Run(RunDaemon),
    /// List daemons, and the nodes that they are on
    #[command(after_help = "\
Examples:
  aspen daemon ls")]
    Ls,
    /// Show a daemon: its state, its node, and how far it has read
    #[command(after_help = "\
Examples:
  aspen daemon show counter")]
    Show {
        /// Name of the daemon
        name: String,
    },
    /// Print what a daemon logs, and why it stopped
    #[command(after_help = "\
Examples:
  aspen daemon logs counter
  aspen daemon logs counter --follow")]
    Logs {
        /// Name of the daemon
        name: String,
        /// Wait for more lines until Ctrl-C
        #[arg(long, short)]
        follow: bool,
    },
    /// Move a daemon to a node while events arrive, and keep it there
    #[command(after_help = "\
Examples:
  aspen daemon migrate counter --to db-2
  aspen daemon migrate counter --auto")]
    Migrate {
        /// Name of the daemon
        name: String,
        /// Name of the node, as `aspen top` shows it, or the start of its id
        #[arg(long, value_name = "NODE", required_unless_present = "auto")]
        to: Option<String>,
        /// Let the mesh choose its node again
        #[arg(long, conflicts_with = "to")]
        auto: bool,
    },
    /// Show why a daemon runs where it does, and the score of each node
    #[command(after_help = "\
Examples:
  aspen daemon why resize
Nodes are sorted by the replicas in their zone, then by points. Fewer are better.")]
    Why {
        /// Name of the daemon
        name: String,
    },
    /// Start a new daemon with the present state and the inputs of another one
    #[command(after_help = "\
Examples:
  aspen daemon fork ledger --name trial --module v2.wasm --output trial-totals")]
    Fork(ForkDaemon),
    /// List the ancestors of a fork, and check their proofs
    #[command(after_help = "\
Examples:
  aspen daemon lineage trial")]
    Lineage {
        /// Name of the daemon
        name: String,
    },
    /// Leave out the event at which a daemon crashes. The event stays in its log
    #[command(after_help = "\
Examples:
  aspen daemon skip counter 1042")]
    Skip {
        /// Name of the daemon or of its replica
        name: String,
        /// Sequence number of the event, as `daemon show` shows it
        event: u64,
    },
    /// Discard the state of a daemon, and handle its events again, for example after a bug is repaired
    #[command(after_help = "\
Examples:
  aspen daemon rewind totals --to 0
  aspen daemon rewind totals --to 1200,0 --yes    one event for each input

The daemon starts with an empty state. Its new outputs follow the old outputs in their log.")]
    Rewind {
        /// Name of the daemon
        name: String,
        /// Sequence number of the first event to handle
        #[arg(long, required = true, value_name = "EVENT", value_delimiter = ',')]
        to: Vec<u64>,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Change the number of replicas that share the events of a daemon
    #[command(after_help = "\
Examples:
  aspen daemon scale resize 5
  aspen daemon scale ledger 1 --standbys 2

Prints from which event of each input the new number counts.")]
    Scale {
        /// Name of the daemon
        name: String,
        /// Number of replicas, 1 to 255
        #[arg(value_parser = clap::value_parser!(u32).range(1..=255))]
        replicas: u32,
        /// Number of nodes that have the state of each replica ready, up to 8 [default: as before]
        #[arg(long, value_name = "N")]
        standbys: Option<u32>,
        /// Do not ask before keys go to replicas that lack their state
        #[arg(long, short)]
        yes: bool,
    },
    /// Have another program continue with the state of a daemon
    #[command(after_help = "\
Examples:
  aspen daemon update counter new.wasm")]
    Update {
        /// Name of the daemon
        name: String,
        /// The new module
        module: PathBuf,
    },
    /// Stop a daemon. Its identity and its state stay
    #[command(after_help = "\
Examples:
  aspen daemon stop counter")]
    Stop {
        /// Name of the daemon
        name: String,
    },
    /// Start a daemon that was stopped, where it left off
    #[command(after_help = "\
Examples:
  aspen daemon start counter")]
    Start {
        /// Name of the daemon
        name: String,
    },
    /// Remove a daemon that was stopped, with its state. Its input and output logs stay
    #[command(after_help = "\
Examples:
  aspen daemon rm counter
  aspen daemon rm counter --yes    do not ask for confirmation")]
    Rm {
        /// Name of the daemon
        name: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

/// Start of the names of programs that are part of a node's program.
const NATIVE: &str = "native:";

/// What `daemon run` takes.
#[derive(Debug, Args)]
pub struct RunDaemon {
    /// The module, as WebAssembly or in its text format, or `native:KIND` for a daemon that is part of a node's
    /// program
    pub module: PathBuf,
    /// Log whose events the daemon gets; can be repeated
    #[arg(long, value_name = "LOG", required = true)]
    pub input: Vec<String>,
    /// Log for its outputs
    #[arg(long, value_name = "LOG")]
    pub output: Option<String>,
    /// Name of the daemon [default: the name of the file]
    #[arg(long)]
    pub name: Option<String>,
    /// What a node must have, such as 'hardware.memory_gb >= 16'
    #[arg(long, value_name = "PREDICATE")]
    pub require: Option<String>,
    /// Number of replicas that share the events, up to 255. Each has a state of its own
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=255))]
    pub replicas: u32,
    /// Number of other nodes that have the state ready, up to 8. One of them takes over when the daemon's node
    /// fails
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub standbys: u32,
    /// Field of JSON events, such as user or user.id. Events with equal values go to the same replica
    #[arg(long, value_name = "FIELD")]
    pub key: Option<String>,
}

/// What `daemon fork` takes.
#[derive(Debug, Args)]
pub struct ForkDaemon {
    /// The daemon whose state is copied. It keeps running
    pub parent: String,
    /// Name of the fork
    #[arg(long)]
    pub name: String,
    /// Its module, or `native:KIND` [default: the program of the parent]
    #[arg(long)]
    pub module: Option<PathBuf>,
    /// Log for its outputs [default: none; its outputs are dropped]
    #[arg(long, value_name = "LOG")]
    pub output: Option<String>,
}

/// The program, if nodes have it.
pub(super) fn native(module: &Path) -> Option<&str> {
    module.to_str().filter(|module| module.starts_with(NATIVE))
}

impl DaemonCommand {
    /// Whether the command stores a module as a blob.
    pub fn uploads_module(&self) -> bool {
        matches!(self, Self::Run(RunDaemon { module, .. }) | Self::Update { module, .. }
            | Self::Fork(ForkDaemon { module: Some(module), .. }) if native(module).is_none())
    }
}

impl RunDaemon {
    /// The name of the daemon.
    pub fn name(&self) -> String {
        let kind =
            native(&self.module).and_then(|native| native.strip_prefix(NATIVE)).map(str::to_owned);
        let stem = || self.module.file_stem().map(|stem| stem.to_string_lossy().into_owned());
        self.name.clone().or(kind).or_else(stem).unwrap_or_default()
    }
}
