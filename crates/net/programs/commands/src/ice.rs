//! `ice`: stops all changes of the mesh in an emergency.

use std::time::Duration;

use clap::{Args, Subcommand};
use net_host::activity::{of_node, overview};
use net_node::NodeId;
use net_operators::limits::{MAX_ADMIN_TEXT_BYTES, MAX_FREEZE};
use net_operators::{Command, EntryId};
use net_types::UnixMillis;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::admin::{clock, millis, parse_up_to};
use crate::audit::words;
use crate::input::confirm;
use crate::operators::{AdminSession, Signer};
use crate::{Column, Exit, Failure, Mesh, Printer, aborted_by_signal};

const COLUMNS: &[Column] =
    &[("ID", "id"), ("WHAT", "what"), ("BY", "by"), ("STATE", "state"), ("UNTIL", "until")];
/// Moves that a preview names.
const MAX_NAMED: usize = 20;

/// `ice`.
#[derive(Debug, Subcommand)]
pub enum IceCommand {
    /// Stop all changes on all nodes: moves, repairs, and changes of daemons. What runs keeps running
    #[command(after_help = "\
Examples:
  net-mesh ice freeze --reason 'bad deploy' --preview         show what it would affect, and change nothing
  net-mesh ice freeze --reason 'bad deploy' --ttl 10m
  net-mesh ice freeze --reason 'bad deploy' --yes             do not ask")]
    Freeze(FreezeOptions),
    /// End a freeze before its time
    #[command(after_help = "\
Examples:
  net-mesh ice thaw")]
    Thaw,
    /// Show whether the mesh is frozen, and the commands that wait for a second operator
    #[command(after_help = "\
Examples:
  net-mesh ice ls")]
    Ls,
    /// Sign a command of another operator, which then takes effect
    #[command(after_help = "\
Examples:
  net-mesh ice ls                                      find its id, and read what you sign
  net-mesh --identity bob ice sign 3fa2b1c0")]
    Sign {
        /// Id of the command, or its beginning
        id: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

/// What `ice freeze` takes.
#[derive(Debug, Args)]
pub struct FreezeOptions {
    /// Why. All nodes and the audit show it
    #[arg(long, value_parser = parse_reason)]
    pub reason: String,
    /// Time after which the freeze ends by itself, up to 24h
    #[arg(long, value_name = "TIME", value_parser = |text: &str| parse_up_to(text, MAX_FREEZE), default_value = "10m")]
    pub ttl: Duration,
    /// Show what a freeze would affect, and change nothing
    #[arg(long)]
    pub preview: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
}

fn parse_reason(text: &str) -> Result<String, String> {
    match text.len() {
        0..=MAX_ADMIN_TEXT_BYTES => Ok(text.to_owned()),
        bytes => Err(format!("the reason has {bytes} bytes. Use {MAX_ADMIN_TEXT_BYTES} at most")),
    }
}

/// Runs an emergency command.
pub async fn run(
    mesh: &Mesh,
    signer: &Signer,
    command: &IceCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    if let IceCommand::Freeze(options) = command {
        let seen = tokio::select! {
            seen = preview(mesh) => seen?,
            stopped = aborted_by_signal() => return stopped,
        };
        if options.preview {
            return printer.record(&seen);
        }
        // The result is the freeze; this is for the person who decides.
        printer.note(&told(&seen));
        if !options.yes {
            confirm("Freeze the mesh?")?;
        }
    }
    let mut session = match AdminSession::open(mesh, signer, printer).await {
        Err(failure) if matches!(command, IceCommand::Ls) => {
            return Err(ls_of_node(mesh, failure, printer).await);
        }
        session => session?,
    };
    match command {
        IceCommand::Freeze(options) => {
            let (reason, ttl_ms) = (options.reason.clone(), millis(options.ttl));
            if session.command(Command::Freeze { reason, ttl_ms }, printer).await? {
                return state(&session, printer);
            }
            Ok(())
        }
        IceCommand::Thaw => match session.command(Command::Thaw {}, printer).await? {
            true => state(&session, printer),
            false => Ok(()),
        },
        IceCommand::Ls => ls(&session, printer),
        IceCommand::Sign { id, yes } => sign(&mut session, id, *yes, printer).await,
    }
}

/// Says whether the mesh is frozen.
fn state(session: &AdminSession<'_>, printer: &Printer) -> Result<(), Failure> {
    let (conditions, _) = session.admin().conditions(net_clock::now());
    printer.record(&match &conditions.freeze {
        Some(freeze) => json!({
            "state": "frozen", "reason": freeze.reason, "by": author(&freeze.by, printer),
            "until": clock(freeze.until),
        }),
        None => json!({ "state": "not frozen" }),
    })
}

/// What a freeze would affect now.
async fn preview(mesh: &Mesh) -> Result<Value, Failure> {
    let (logs, daemons) = (mesh.logs(), mesh.daemons());
    let (overview, logs, daemons) = tokio::join!(
        // It has the nodes that store or run something. Commands are nodes too, as long as they run.
        overview(&mesh.node, mesh.gate.node()),
        timeout(mesh.timeout, logs.list_known()),
        timeout(mesh.timeout, daemons.list()),
    );
    let overview = overview?;
    let late =
        |_| Failure::new(Exit::Timeout, "cannot list the logs in time. Try a longer --timeout");
    let (logs, silent) = logs.map_err(late)??;
    // Without an answer, the number of daemons is unknown.
    let daemons = daemons.ok().and_then(Result::ok);
    let (count, daemons) = (daemons.as_ref().map(Vec::len), daemons.unwrap_or_default());
    let to = |node: Option<u64>| node.map(|node| NodeId(node).to_string()).unwrap_or_default();
    let moving = daemons.iter().filter(|it| it.target.is_some() && it.target != it.host);
    let moving = moving.map(|it| format!("daemon {} to {}", it.name, to(it.target)));
    let logs_moving = logs.iter().filter(|log| log.manifest.is_changing());
    let moving = moving.chain(logs_moving.map(|log| format!("log {}", log.manifest.name)));
    let short = logs.iter().filter(|log| {
        log.manifest.members.len() < log.manifest.wanted.max(log.manifest.settings.replicas)
    });
    Ok(json!({
        "nodes": overview.nodes.len() as u64 + overview.more_nodes,
        "silent_nodes": silent.len(),
        "daemons": count,
        "logs": logs.len(),
        "logs_with_missing_replicas": short.count(),
        "moving_now": moving.take(MAX_NAMED).collect::<Vec<_>>(),
    }))
}

/// The same in words.
fn told(seen: &Value) -> String {
    let number = |key: &str| seen[key].as_u64().unwrap_or_default();
    let count = |key: &str, one: &str| match seen[key].as_u64() {
        None => format!("All {one}s"),
        Some(1) => format!("1 {one}"),
        Some(count) => format!("{count} {one}s"),
    };
    let mut text = format!(
        "a freeze stops moves, repairs and changes of daemons on {}. {} and {} keep working where they are. What fails is \
         not replaced",
        count("nodes", "node"),
        count("daemons", "daemon"),
        count("logs", "log")
    );
    if number("logs_with_missing_replicas") > 0 {
        text += &format!(". {} stay short of replicas", count("logs_with_missing_replicas", "log"));
    }
    let moving = seen["moving_now"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let moving = moving.collect::<Vec<_>>().join(", ");
    if !moving.is_empty() {
        text += &format!(". These moves have begun and will end: {moving}");
    }
    text
}

/// Who has frozen the mesh, with the name of the machine if it was a node.
fn author(by: &str, printer: &Printer) -> String {
    let id = by.strip_prefix("node ").and_then(|id| u64::from_str_radix(id, 16).ok());
    id.map_or_else(|| by.to_owned(), |id| printer.title(NodeId(id)))
}

fn frozen_row(reason: &str, by: &str, until: UnixMillis, printer: &Printer) -> Value {
    json!({
        "id": null, "what": format!("freeze the mesh: {reason}"), "by": author(by, printer),
        "state": "frozen", "until": clock(until),
    })
}

/// Prints the freeze that the asked node obeys, because the log cannot be read. The command fails in any case,
/// since the node may not know the newest entries.
async fn ls_of_node(mesh: &Mesh, failure: Failure, printer: &Printer) -> Failure {
    let node = mesh.gate.node();
    let Ok(activity) = of_node(&mesh.node, node).await else { return failure };
    let rows = activity.frozen.iter();
    let rows = rows.map(|it| frozen_row(&it.reason, &it.by, UnixMillis(it.until_ms), printer));
    if let Err(failure) = printer.table(&rows.collect(), COLUMNS) {
        return failure;
    }
    let state = if activity.frozen.is_some() { "frozen" } else { "not frozen" };
    let name = printer.name_of(node);
    let message = format!("the mesh is {state}, as far as the node {name} knows; {failure}");
    Failure { message, ..failure }
}

fn ls(session: &AdminSession<'_>, printer: &Printer) -> Result<(), Failure> {
    let admin = session.admin();
    let (conditions, _) = admin.conditions(net_clock::now());
    let frozen =
        conditions.freeze.iter().map(|it| frozen_row(&it.reason, &it.by, it.until, printer));
    let waiting = admin.waiting();
    let waiting = waiting.map(|(id, waiting, by)| {
        json!({
            "id": id.to_string(), "what": words(&waiting.command, printer), "by": by,
            "state": "waits for a second operator", "until": clock(waiting.until),
        })
    });
    let rows: Value = frozen.chain(waiting).collect();
    if rows.as_array().is_some_and(Vec::is_empty) {
        printer.note("the mesh is not frozen, and no command waits for a second operator");
    }
    printer.table(&rows, COLUMNS)
}

/// Signs a waiting command.
async fn sign(
    session: &mut AdminSession<'_>,
    id: &str,
    yes: bool,
    printer: &Printer,
) -> Result<(), Failure> {
    let is_meant = |entry: &EntryId| !id.is_empty() && entry.to_string().starts_with(id);
    let admin = session.admin();
    let waiting = admin.waiting().filter(|(entry, ..)| is_meant(entry));
    let found = waiting.map(|(entry, waiting, by)| (entry, waiting.command.clone(), by.to_owned()));
    let [(entry, command, by)] = &found.collect::<Vec<_>>()[..] else {
        let message =
            format!("no single command {id:?} waits for a signature. See: net-mesh ice ls");
        return Err(Failure::new(Exit::NotFound, message));
    };
    let what = words(command, printer);
    if !yes {
        confirm(&format!("{by} wants to {what}. Sign this?"))?;
    }
    session.command(Command::Sign { entry: entry.0.to_vec().into() }, printer).await?;
    printer.record(&json!({ "id": entry.to_string(), "what": what, "state": "done" }))
}
