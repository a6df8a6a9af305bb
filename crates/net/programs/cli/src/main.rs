//! `net-mesh`: runs and inspects nodes of the mesh.
//!
//! Results go to stdout, everything else to stderr. With `--json`, each result is one JSON document. The exit
//! codes are in [`failure::Exit`].

mod aggregator;
mod approvals;
mod args;
mod attach;
mod backup;
mod blobs;
mod caps;
mod chain;
mod channel;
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
mod paths;
mod print;
mod secret;
mod serve;
mod tools;

use std::process::ExitCode;

use clap::{CommandFactory, Parser};
use net_commands::blobs::transfer;
use net_commands::rpc::{RpcCommand, Search};
use net_commands::{admin, audit, daemons, deck, ice, operators, publish, reserve, rpc};
use net_console::{Shell, completions, write_man_pages};
use net_health::Names;
use net_host::questions::Query;
use serde_json::json;

use crate::args::{
    CapCommand, ChannelCommand, Cli, Command, NodeCommand, PeerCommand, RouteCommand,
};
use crate::attach::Attached;
use crate::backup::BackupCommand;
use crate::failure::Failure;
use crate::paths::Paths;
use crate::print::Printer;

fn main() -> ExitCode {
    if let Some(code) = net_host::run_compiler() {
        return code;
    }
    if net_detect::run_helper(std::env::args_os().skip(1)) {
        return ExitCode::SUCCESS;
    }
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) if error.use_stderr() && std::env::args_os().any(|arg| arg == "--json") => {
            return Printer::new(true).failure(&net_commands::usage_failure(&error));
        }
        Err(error) => error.exit(),
    };
    let printer = Printer::new(cli.json).verbose(cli.verbose > 0);
    start_logs(cli.verbose);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = match runtime {
        Ok(runtime) => runtime.block_on(run(&cli, &printer)),
        Err(error) => Err(Failure::other(format!("cannot start: {error}"))),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => printer.failure(&failure),
    }
}

/// Prints the completion script of a shell.
fn complete(shell: Shell, printer: &Printer) -> Result<(), Failure> {
    let script = completions(shell, &mut Cli::command());
    let value = json!({ "shell": shell.to_string(), "script": String::from_utf8_lossy(&script) });
    printer.event(script.trim_ascii_end(), &value).map(drop)
}

async fn run(cli: &Cli, printer: &Printer) -> Result<(), Failure> {
    if let Command::Completions { shell } = &cli.command {
        return complete(*shell, printer);
    }
    if let Command::ManPages { folder } = &cli.command {
        return write_man_pages(Cli::command(), folder).map_err(|error| {
            Failure::usage(format!("cannot write man pages to {}: {error}", folder.display()))
        });
    }
    if let Command::Backup { command: BackupCommand::Archive(command) } = &cli.command {
        return net_commands::backup::run(backup::PROGRAM, command, printer).await;
    }
    let mut paths = Paths::find(cli)?;
    let subject = match &cli.command {
        Command::Admin { .. } => paths.take_subject(cli)?,
        _ => None,
    };
    for file in paths.exposed() {
        let file = file.display();
        printer.note(&format!("warning: other users can read {file}. Run: chmod 600 {file}"));
    }
    match &cli.command {
        Command::Identity { command } => identity::run(&paths, command, printer),
        Command::Secret { command } => secret::run(&paths, cli, command, printer).await,
        Command::Cap { command: CapCommand::Detect } => machine::detect(&paths, printer),
        Command::Cap { command: CapCommand::Admit(terms) } => caps::admit(&paths, terms, printer),
        Command::Typegen { command } if tools::run_offline(command, printer)? => Ok(()),
        Command::Node { command: NodeCommand::Start(options) } => {
            serve::run(&paths, options, printer).await
        }
        command => {
            // Answers find their way back through relays only to nodes that these know.
            let takes_part = matches!(
                command,
                Command::Pub(_)
                    | Command::Sub(_)
                    | Command::Channel { .. }
                    | Command::Log { .. }
                    | Command::Db { .. }
                    | Command::Chain { .. }
                    | Command::Blob { .. }
                    | Command::Transfer { .. }
                    | Command::Backup { .. }
                    | Command::Daemon { .. }
                    | Command::Admin { .. }
                    | Command::Ice { .. }
                    | Command::Operator { .. }
                    | Command::Audit(_)
                    | Command::Deck
                    | Command::Ping(_)
                    | Command::Bench(_)
                    | Command::Rpc { command: RpcCommand::Call(_) | RpcCommand::Stream(_) }
                    | Command::Rpc { command: RpcCommand::Show(_) }
                    | Command::Rpc { command: RpcCommand::Ls(Search { field: Some(_), .. }) }
                    | Command::Reserve(_)
                    | Command::Reservations
                    | Command::Mcp(_)
                    | Command::Tool { .. }
                    | Command::Typegen { .. }
            );
            // Operators sign with their identity, and connect with another one: several commands may run at
            // once.
            let signs = matches!(
                command,
                Command::Admin { .. }
                    | Command::Ice { .. }
                    | Command::Operator { .. }
                    | Command::Audit(_)
                    | Command::Deck
            );
            let is_named = takes_part && !signs && cli.identity.is_some();
            let is_operator = is_named || matches!(command, Command::Aggregator { .. });
            let attached = Attached::new(&paths, cli, takes_part, is_operator).await?;
            let result = ask(&paths, &attached, (command, subject.as_deref()), printer).await;
            attached.leave().await;
            result
        }
    }
}

/// The commands that need a running node.
async fn ask(
    paths: &Paths,
    attached: &Attached,
    (command, subject): (&Command, Option<&str>),
    printer: &Printer,
) -> Result<(), Failure> {
    let mesh = &attached.mesh;
    let has_nodes = matches!(
        command,
        Command::Node { .. }
            | Command::Peer { .. }
            | Command::Route { .. }
            | Command::Graph { .. }
            | Command::Cap { .. }
            | Command::Channel { .. }
            | Command::Log { .. }
            | Command::Blob { .. }
            | Command::Daemon { .. }
            | Command::Admin { .. }
            | Command::Ice { .. }
            | Command::Audit(_)
    );
    let names =
        if has_nodes { Names::of_machines(&mesh.machines().await) } else { Names::default() };
    let printer = &printer.clone().names(names);
    let done = match command {
        Command::Node { command: NodeCommand::Status } => {
            printer.record(&mesh.ask(Query::Status).await?)
        }
        Command::Node { command: NodeCommand::Health } => inspect::health(mesh, printer).await,
        Command::Peer { command: PeerCommand::Ls { why } } => {
            printer.table(&mesh.ask(Query::Peers).await?, print::peer_columns(*why))
        }
        Command::Route { command: RouteCommand::Ls } => {
            printer.table(&mesh.ask(Query::Routes).await?, print::ROUTE_COLUMNS)
        }
        Command::Graph { dot } => {
            let members = mesh.ask(Query::Members).await?;
            if *dot {
                print::dot(&members, printer)
            } else {
                printer.table(&members, print::NODE_COLUMNS)
            }
        }
        Command::Cap { command } => caps::run(paths, mesh, command, printer).await,
        Command::Rpc { command } => rpc::run(mesh, command, printer).await,
        Command::Reserve(options) => reserve::reserve(mesh, options, printer).await,
        Command::Reservations => reserve::reservations(mesh, printer).await,
        Command::Aggregator { command } => aggregator::run(mesh, command, printer).await,
        Command::Tool { command } => tools::run(paths, mesh, command, printer).await,
        Command::Typegen { command } => tools::run_typegen(mesh, command, printer).await,
        Command::Channel { command: ChannelCommand::Ls } => channel::ls(mesh, printer).await,
        Command::Chain { command } => chain::run(paths, mesh, command, printer).await,
        Command::Blob { command } => blobs::run(mesh, command, printer).await,
        Command::Daemon { command } => daemons::run(mesh, command, printer).await,
        Command::Deck => {
            let source = deck::MeshSource { mesh, signer: &paths.signer()? };
            deck::run(mesh, &source, deck::Model::new("net-mesh", &[]), printer).await
        }
        Command::Admin { command } => {
            admin::run(mesh, &paths.signer()?, subject, command, printer).await
        }
        Command::Ice { command } => ice::run(mesh, &paths.signer()?, command, printer).await,
        Command::Operator { command } => {
            operators::run(mesh, &paths.signer()?, command, printer).await
        }
        Command::Audit(options) => {
            audit::run(mesh, options, async || Ok(Vec::new()), printer).await
        }
        Command::Query(options) => net_commands::query::run(mesh, options, printer).await,
        Command::Transfer { command } => transfer(mesh, command, printer).await,
        Command::Backup { command } => backup::run(mesh, command, printer).await,
        Command::Db { command } => db::run(mesh, command, printer).await,
        Command::Log { command } => logs::run(mesh, command, printer).await,
        Command::Pub(options) => publish::publish(mesh, options, printer).await,
        Command::Sub(options) => publish::subscribe(mesh, options, printer).await,
        Command::Ping(options) => measure::ping(mesh, options, printer).await,
        Command::Bench(options) => measure::bench(mesh, options, printer).await,
        Command::Mcp(options) => mcp::run(paths, attached, options, printer).await,
        Command::Identity { .. }
        | Command::Secret { .. }
        | Command::Completions { .. }
        | Command::ManPages { .. }
        | Command::Node { command: NodeCommand::Start(_) } => Ok(()),
    };
    done.map_err(|failure| printer.explain(failure))
}

fn start_logs(verbose: u8) {
    let filter = match verbose {
        0 => "net=warn",
        1 => "net=info",
        _ => "net=debug",
    };
    net_console::start_logs("RUST_LOG", filter);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_an_example_and_every_argument_a_help() {
        fn check(command: &clap::Command) {
            let is_leaf = command.get_subcommands().next().is_none();
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(!is_leaf || help.contains("Example"), "{}", command.get_name());
            for argument in command.get_arguments() {
                assert!(argument.get_help().is_some(), "{} {argument}", command.get_name());
            }
            command.get_subcommands().for_each(check);
        }
        Cli::command().debug_assert();
        check(&Cli::command());
    }
}
