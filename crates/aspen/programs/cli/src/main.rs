//! The command line of a cluster.
//!
//! stdout carries the result alone, stderr everything else, so that a command can stand in a script. With
//! `--json` there is exactly one document. [`outcome::Exit`] lists the exit codes.

mod args;
mod commands;
mod dates;
mod help;
mod input;
mod options;
mod outcome;
mod ticket;
mod token;
mod values;

use std::process::ExitCode;
use std::time::Duration;

use aspen_auth::Token;
use aspen_client::{Client, ClientOptions};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches};
use net_commands::{Printer, usage_failure};

use crate::args::Cli;
use crate::commands::forge::saved::TokenFile;
use crate::commands::mesh::words;
use crate::commands::{Command, OfCluster, TokenSource};
use crate::outcome::{Exit, Failure, Outcome};
use crate::ticket::TicketSource;

fn main() -> ExitCode {
    #[cfg(target_os = "linux")]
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
    let matches = help::command().try_get_matches().map_err(suggest)?;
    let source = match matches.value_source("ticket") {
        Some(ValueSource::EnvVariable) => TicketSource::Environment,
        _ => TicketSource::Flag,
    };
    let mut cli = Cli::from_arg_matches(&matches)?;
    if matches.value_source("context") == Some(ValueSource::CommandLine)
        && cli.ticket.take().is_some()
        && source == TicketSource::Flag
    {
        return Err(Cli::command()
            .error(ErrorKind::ArgumentConflict, "give --context or --ticket, not both"));
    }
    Ok((cli, source))
}

fn run(mut cli: Cli, named_by: TicketSource) -> Result<Outcome, Failure> {
    let command = match cli.command {
        Command::OfCluster(command) => command,
        Command::Context(command) => return commands::context::run(command),
        Command::Completions { shell } => {
            return Ok(commands::completions::script(shell, &mut words::help(Cli::command())));
        }
        Command::ManPages { folder } => {
            return commands::completions::manual(&folder, words::help(Cli::command()));
        }
    };
    commands::check(&command)?;
    if let OfCluster::Token(command) = &command
        && let Some(outcome) = command.offline()
    {
        return outcome;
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
    match &command {
        OfCluster::Repo(command) => cli.ticket = command.ticket().or(cli.ticket),
        OfCluster::Login(arguments) => {
            if let Some(login) = arguments.text()? {
                (cli.ticket, cli.token) = (Some(login), None);
            }
        }
        _ => {}
    }
    let Cli { ticket, context, token, timeout, json, .. } = cli;
    runtime.block_on(
        Connection { ticket, context, token, named_by, timeout, is_json: json }.run(command),
    )
}

/// The global options that say which cluster is asked, and by whom.
struct Connection {
    ticket: Option<String>,
    context: Option<String>,
    token: Option<String>,
    named_by: TicketSource,
    timeout: Duration,
    is_json: bool,
}

impl Connection {
    async fn run(self, command: OfCluster) -> Result<Outcome, Failure> {
        let Self { ticket: given, context, token: typed, named_by, timeout, is_json } = self;
        let token = typed.as_deref().filter(|given| !given.trim().is_empty());
        let token = token.map(|given| token::token_from("--token", given)).transpose()?;
        let target = ticket::find(given.as_deref(), context.as_deref(), named_by)?;
        let token = match &command {
            OfCluster::Repo(command) => command.piped_token()?.or(token),
            _ => token,
        };
        let in_context = target.context.as_ref().filter(|_| token.is_none());
        let token = token.or(target.token.clone());
        let mut source = TokenSource::new(token.as_ref().map(Token::to_text), given.as_deref());
        let in_file = target.context.as_ref().map(|context| context.file().to_owned());
        source.given_in = typed.as_deref().map(|given| given.trim().into()).or(in_file);
        let file = TokenFile::of(&target.ticket.cluster_id);
        let file = file.filter(|_| token.is_none() && commands::uses_saved_token(&command));
        let saved = file.as_ref().map(TokenFile::read).transpose()?.flatten();
        let file = file.filter(|_| saved.is_some());
        let token = token.or(saved).map(|token| token.record().clone());
        let options = ClientOptions { deadline: timeout, token, ..ClientOptions::default() };
        let client = Client::connect(&target.ticket, options)
            .map_err(|error| Failure::not_connected(error.to_string()))?;
        let find =
            move || Some(ticket::find(given.as_deref(), context.as_deref(), named_by).ok()?.ticket);
        client.follow_ticket(&target.ticket, find);
        let is_about_members = matches!(command, OfCluster::Cluster(_));
        let outcome = async {
            if commands::shows_log_times(&command, is_json) {
                dates::read_clocks(&client).await?;
            }
            commands::run(&client, &target, &source, command).await
        };
        let outcome = outcome.await;
        if let (Some(context), Ok(_)) = (in_context, &outcome) {
            commands::context::refresh(&client, (context, &target), is_about_members).await;
        }
        client.shutdown().await;
        outcome.map_err(|failure| match (file, in_context) {
            (Some(file), _) => file.explain(failure),
            (None, Some(context)) => commands::context::explain(context, failure),
            (None, None) => failure,
        })
    }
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
