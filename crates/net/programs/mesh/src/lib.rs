//! The `aspen mesh` command: runs a node without the consistent store, and inspects a mesh of such nodes.
//!
//! The commands for logs, files, daemons and calls are in `net-commands`, since clusters have them too.

mod aggregator;
mod approvals;
mod args;
mod caps;
mod chain;
mod db;
mod failure;
mod identity;
mod inspect;
mod limits;
mod logs;
mod machine;
mod mcp;
mod measure;
mod metrics;
mod print;
mod restore;
mod secret;
mod serve;
mod tools;

use clap::Args;
use net_commands::attach::{Attached, Role};
use net_commands::paths::Paths;
use net_commands::{Failure, Printer, aborted_by_signal, reserve};
use net_host::questions::Query;

use crate::args::{CapCommand, Command, PeerCommand, RouteCommand};

/// The arguments of `aspen mesh`.
#[derive(Args)]
#[command(after_help = "\
`log`, `blob`, `daemon`, `channel`, `rpc`, `sql`, `top`, `admin` and `backup` work in a mesh as in a cluster.

Examples:
  aspen mesh start                       run a node until Ctrl-C, and make its mesh the current context
  aspen mesh graph                       show all nodes of the mesh
  aspen log append events/door open      store an event in a log")]
pub struct MeshArguments {
    #[command(subcommand)]
    command: Command,
}

impl MeshArguments {
    /// Whether the command runs a node.
    pub fn is_start(&self) -> bool {
        matches!(self.command, Command::Start(_))
    }

    /// Runs the command. `mesh start` calls `on_start` just before it announces its node.
    #[net_task::boxed(?Send)]
    pub async fn run(
        &self,
        paths: &Paths,
        on_start: &dyn Fn(),
        printer: &Printer,
    ) -> Result<(), Failure> {
        match &self.command {
            Command::Start(options) => serve::run(paths, options, on_start, printer).await,
            Command::Identity { command } => identity::run(paths, command, printer),
            Command::Secret { command } => secret::run(paths, command, printer).await,
            Command::Cap { command: CapCommand::Detect } => machine::detect(paths, printer),
            Command::Cap { command: CapCommand::Admit(terms) } => {
                caps::admit(paths, terms, printer)
            }
            Command::Typegen { command } if tools::run_offline(command, printer)? => Ok(()),
            command => {
                let work = async |attached: &Attached| ask(paths, attached, command).await;
                Attached::run(paths, role(command), printer, work).await
            }
        }
    }
}

fn role(command: &Command) -> Role {
    match command {
        Command::Status
        | Command::Health
        | Command::Peer { .. }
        | Command::Route { .. }
        | Command::Graph { .. }
        | Command::Cap { .. } => Role::OBSERVER.with_names(),
        Command::Aggregator { .. } => Role { uses_identity: Some(true), ..Role::OBSERVER },
        Command::InitLogs { .. } | Command::Merge { .. } | Command::Forget { .. } => {
            Role::PEER.with_names()
        }
        _ => Role::PEER,
    }
}

/// Runs a command that needs a running node.
async fn ask(paths: &Paths, attached: &Attached, command: &Command) -> Result<(), Failure> {
    let Attached { mesh, printer, .. } = attached;
    match command {
        Command::Status => printer.record(&mesh.ask(Query::Status).await?),
        Command::Health => inspect::health(mesh, printer).await,
        Command::Peer { command: PeerCommand::Ls { why } } => {
            printer.table(&mesh.ask(Query::Peers).await?, print::peer_columns(*why))
        }
        Command::Route { command: RouteCommand::Ls } => {
            printer.table(&mesh.ask(Query::Routes).await?, print::ROUTE_COLUMNS)
        }
        Command::Graph { dot: true } => print::dot(&mesh.ask(Query::Members).await?, printer),
        Command::Graph { dot: false } => {
            printer.table(&mesh.ask(Query::Members).await?, print::NODE_COLUMNS)
        }
        Command::InitLogs { force } => tokio::select! {
            done = logs::init(mesh, *force, printer) => done,
            stopped = aborted_by_signal() => stopped,
        },
        Command::Merge { into, yes } => tokio::select! {
            done = logs::merge(mesh, into, *yes, printer) => done,
            stopped = aborted_by_signal() => stopped,
        },
        Command::Forget { gone } => Ok(mesh.blobs.forget_node(*gone).await?),
        Command::Cap { command } => caps::run(paths, mesh, command, printer).await,
        Command::Reserve(options) => reserve::reserve(mesh, options, printer).await,
        Command::Reservations => reserve::reservations(mesh, printer).await,
        Command::Aggregator { command } => aggregator::run(mesh, command, printer).await,
        Command::Tool { command } => tools::run(paths, mesh, command, printer).await,
        Command::Typegen { command } => tools::run_typegen(mesh, command, printer).await,
        Command::Chain { command } => chain::run(paths, mesh, command, printer).await,
        Command::Db { command } => db::run(mesh, command, printer).await,
        Command::Ping(options) => measure::ping(mesh, options, printer).await,
        Command::Bench(options) => measure::bench(mesh, options, printer).await,
        Command::Mcp(options) => mcp::run(paths, attached, options, printer).await,
        Command::Start(_) | Command::Identity { .. } | Command::Secret { .. } => Ok(()),
    }
}
