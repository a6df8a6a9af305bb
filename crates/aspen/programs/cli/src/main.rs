//! The command line of a cluster.
//!
//! stdout carries the result alone, stderr everything else, so that a command can stand in a script. With
//! `--json` there is exactly one document. [`outcome::Exit`] lists the exit codes.

mod args;
mod commands;
mod dates;
mod input;
mod options;
mod outcome;
mod ticket;
mod token;
mod values;

use std::process::ExitCode;

use aspen_auth::Token;
use aspen_client::{Client, ClientOptions};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches};
use net_commands::{Printer, usage_failure};

use crate::args::Cli;
use crate::commands::forge::saved::TokenFile;
use crate::commands::mesh::words;
use crate::commands::{Command, OfCluster, TokenCommand, TokenSource};
use crate::outcome::{Exit, Failure, Outcome};
use crate::ticket::TicketSource;

fn main() -> ExitCode {
    if aspen_runner::keep_if_asked() {
        return ExitCode::SUCCESS;
    }
    let (cli, source) = match parse() {
        Ok(parsed) => parsed,
        Err(error) => return refuse_usage(&error),
    };
    let printer = Printer::new(cli.json).quiet(cli.quiet);
    start_logs(cli.verbose);
    match run(cli, source) {
        Ok(outcome) => outcome.print(&printer),
        Err(failure) => {
            printer.failure(&Failure { message: words::own(&failure.message), ..failure })
        }
    }
}

/// Names the command that is meant if somebody leaves out the word `cluster`.
fn suggest(mut error: clap::Error) -> clap::Error {
    let Some(ContextValue::String(typed)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let command = Cli::command();
    let is_there = |group: &clap::Command| group.find_subcommand(typed).is_some();
    if command.find_subcommand("cluster").is_some_and(is_there) {
        let meant = ContextValue::Strings(vec![format!("cluster {typed}")]);
        error.insert(ContextKind::SuggestedSubcommand, meant);
    }
    error
}

/// The parsed command line, and the source of the ticket.
fn parse() -> Result<(Cli, TicketSource), clap::Error> {
    let matches = words::help(Cli::command()).try_get_matches().map_err(suggest)?;
    let source = match matches.value_source("ticket") {
        Some(ValueSource::EnvVariable) => TicketSource::Environment,
        _ => TicketSource::Flag,
    };
    Ok((Cli::from_arg_matches(&matches)?, source))
}

fn run(mut cli: Cli, named_by: TicketSource) -> Result<Outcome, Failure> {
    let command = match cli.command {
        Command::OfCluster(command) => command,
        Command::Completions { shell } => {
            return Ok(commands::completions::script(shell, &mut words::help(Cli::command())));
        }
        Command::ManPages { folder } => {
            return commands::completions::manual(&folder, words::help(Cli::command()));
        }
    };
    commands::check(&command)?;
    if let OfCluster::Token(TokenCommand::Offline(command)) = &command {
        return commands::token::offline(command);
    }
    if let OfCluster::Ci(arguments) = &command
        && let Some(outcome) = arguments.offline()
    {
        return outcome;
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::not_connected(format!("cannot start: {error}")))?;
    if let OfCluster::Backup(arguments) = &command
        && arguments.is_offline()
    {
        return runtime.block_on(arguments.run(None));
    }
    if let OfCluster::Repo(command) = &command {
        cli.ticket = command.ticket().or(cli.ticket);
    }
    let token = cli.token.as_deref().filter(|given| !given.trim().is_empty());
    let token = token.map(|given| token::token_from("--token", given)).transpose()?;
    let ticket = ticket::find(cli.ticket.as_deref(), named_by)?;
    let token = match &command {
        OfCluster::Repo(command) => command.piped_token()?.or(token),
        _ => token,
    };
    let mut source = TokenSource::new(token.as_ref().map(Token::to_text), cli.ticket.as_deref());
    source.given_in = cli.token.as_deref().map(|given| given.trim().into());
    let file = TokenFile::of(&ticket.cluster_id);
    let file = file.filter(|_| token.is_none() && commands::uses_saved_token(&command));
    let saved = file.as_ref().map(TokenFile::read).transpose()?.flatten();
    let file = file.filter(|_| saved.is_some());
    let options = ClientOptions {
        deadline: cli.timeout,
        token: token.or(saved).map(|token| token.record().clone()),
        ..ClientOptions::default()
    };
    let is_json = cli.json;
    runtime.block_on(async {
        let client = Client::connect(&ticket, options)
            .map_err(|error| Failure::not_connected(error.to_string()))?;
        let given = cli.ticket;
        client.follow_ticket(&ticket, move || ticket::find(given.as_deref(), named_by).ok());
        let outcome = async {
            if commands::shows_log_times(&command, is_json) {
                dates::read_clocks(&client).await?;
            }
            commands::run(&client, &ticket, &source, command).await
        };
        let outcome = outcome.await;
        client.shutdown().await;
        match file {
            Some(file) => outcome.map_err(|failure| file.explain(failure)),
            None => outcome,
        }
    })
}

/// Help and version are results; anything else is a usage error, in JSON if that was asked for.
fn refuse_usage(error: &clap::Error) -> ExitCode {
    let is_asked_for = matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
    let is_json = std::env::args_os().any(|arg| arg == "--json");
    if is_asked_for || !is_json {
        // Nothing can be said if even that fails.
        let _ = error.print();
        let exit = if is_asked_for { Exit::Done } else { Exit::Usage };
        return ExitCode::from(exit.code());
    }
    Printer::new(true).failure(&usage_failure(error))
}

fn start_logs(verbose: u8) {
    let filter = match verbose {
        0 => return,
        1 => "aspen_client=debug,warn",
        _ => "aspen_client=trace,debug",
    };
    net_console::start_logs("ASPEN_LOG", filter);
}
