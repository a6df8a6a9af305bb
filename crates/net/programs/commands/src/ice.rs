//! The `aspen admin` subcommands for emergencies, which two operators sign.

mod args;
pub(crate) mod freeze;

pub use args::{FreezeOptions, IceCommand, OfDaemon};
use net_host::activity::of_node;
use net_node::NodeId;
use net_operators::{Command, EntryId, Order};
use net_types::UnixMillis;
use serde_json::{Value, json};

use crate::admin::{clock, millis, subject};
use crate::audit::words;
use crate::operators::{AdminSession, Signer};
use crate::preview::{Consent, Preview};
use crate::{Column, Exit, Failure, Mesh, Printer};

const COLUMNS: &[Column] =
    &[("ID", "id"), ("WHAT", "what"), ("BY", "by"), ("STATE", "state"), ("UNTIL", "until")];

/// Runs an emergency command.
#[net_task::boxed(?Send)]
pub async fn run(
    mesh: &Mesh,
    signer: &Signer,
    command: &IceCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    let mut session = match AdminSession::open(mesh, signer, printer).await {
        Err(failure) if matches!(command, IceCommand::Status) => {
            return Err(ls_of_node(mesh, failure, printer).await);
        }
        session => session?,
    };
    let (order, consent) = match command {
        IceCommand::Freeze(FreezeOptions { reason, ttl, consent }) => {
            let freeze = Command::Freeze { reason: reason.clone(), ttl_ms: millis(*ttl) };
            return set_freeze(mesh, &mut session, freeze, *consent, printer).await;
        }
        IceCommand::Thaw(consent) => {
            return set_freeze(
                mesh,
                &mut session,
                Command::Thaw {},
                Consent { yes: true, ..*consent },
                printer,
            )
            .await;
        }
        IceCommand::Status => return ls(&session, printer),
        IceCommand::Sign { id, consent } => {
            return sign(mesh, &mut session, id, *consent, printer).await;
        }
        IceCommand::FlushAvoidLists(consent) => (Order::FlushAvoidLists {}, consent),
        IceCommand::ForceEvictReplica { log, from, consent } => {
            let node = subject(mesh, &session.admin(), from).await?.0;
            (Order::ForceEvictReplica { node, log: log.clone() }, consent)
        }
        IceCommand::ForceRestartDaemon(OfDaemon { daemon, consent }) => {
            (Order::ForceRestartDaemon { daemon: daemon.clone() }, consent)
        }
        IceCommand::ForceCutover(OfDaemon { daemon, consent }) => (
            Order::ForceCutover { daemon: daemon.clone(), to: target(mesh, daemon).await? },
            consent,
        ),
        IceCommand::KillMigration(OfDaemon { daemon, consent }) => (
            Order::KillMigration { daemon: daemon.clone(), to: target(mesh, daemon).await? },
            consent,
        ),
    };
    session.order(mesh, order, *consent, printer).await
}

/// The node that a daemon is moving to.
async fn target(mesh: &Mesh, daemon: &str) -> Result<u64, Failure> {
    let message = || format!("the daemon {daemon} is not moving. See: aspen daemon show {daemon}");
    mesh.daemons().show(daemon).await?.target.ok_or_else(|| Failure::new(Exit::NotFound, message()))
}

/// Begins or ends a freeze.
async fn set_freeze(
    mesh: &Mesh,
    session: &mut AdminSession<'_>,
    command: Command,
    consent: Consent,
    printer: &Printer,
) -> Result<(), Failure> {
    let is_wanted =
        consent.obtain(Preview::of(mesh, &session.admin(), &command, printer), printer).await?;
    if is_wanted && session.command(command, printer).await? {
        state(session, printer)
    } else {
        Ok(())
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
    mesh: &Mesh,
    session: &mut AdminSession<'_>,
    id: &str,
    consent: Consent,
    printer: &Printer,
) -> Result<(), Failure> {
    let is_meant = |entry: &EntryId| !id.is_empty() && entry.to_string().starts_with(id);
    let admin = session.admin();
    let waiting = admin.waiting().filter(|(entry, ..)| is_meant(entry));
    let found = waiting.map(|(entry, waiting, by)| (entry, waiting.command.clone(), by.to_owned()));
    let [(entry, command, by)] = &found.collect::<Vec<_>>()[..] else {
        let message =
            format!("no single command {id:?} waits for a signature. See: aspen admin status");
        return Err(Failure::new(Exit::NotFound, message));
    };
    let what = words(command, printer);
    let preview = async {
        let preview = Preview::of(mesh, &admin, command, printer).await?;
        Ok(Preview { what: format!("{by} wants to {what}"), ..preview })
    };
    if !consent.obtain(preview, printer).await? {
        return Ok(());
    }
    session.command(Command::Sign { entry: entry.0.to_vec().into() }, printer).await?;
    printer.record(&json!({ "id": entry.to_string(), "what": what, "state": "done" }))
}
