//! The `aspen admin` command: takes nodes out of service, and returns them to service.

mod args;
mod guard;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

pub use args::{AdminCommand, DrainOptions, MaintenanceOptions, NodeCommand};
use net_daemons::DaemonsError;
use net_node::NodeId;
use net_operators::describe::listed;
use net_operators::{Admin, Command, Order, Remaining, STOPPING};
use net_redex::NAMES_LOG;
use net_types::UnixMillis;
use serde_json::{Value, json};

use crate::audit::{self, AuditDescription};
use crate::input::parse_time;
use crate::operators::{AdminSession, Signer};
use crate::preview::{Consent, Preview};
use crate::{Column, Exit, Failure, Mesh, Printer, aborted_by_signal, ice, operators};

const COLUMNS: &[Column] = &[
    ("NODE", "node"),
    ("STATE", "state"),
    ("CORDONED", "cordoned"),
    ("UNTIL", "until"),
    ("STILL THERE", "remaining"),
];
/// Time between two looks at a node that empties itself.
const LOOK: Duration = Duration::from_secs(2);
/// Time for the report of a node, after the time in which it is to be empty.
const REPORT_TIME: Duration = Duration::from_secs(15);

/// A duration above zero, and up to a limit.
pub(crate) fn parse_up_to(text: &str, most: Duration) -> Result<Duration, String> {
    match parse_time(text)? {
        time if time <= most => Ok(time),
        _ => Err(format!("the time is too long. Use {} h at most", most.as_secs() / 3_600)),
    }
}

/// The name of a log or a daemon, as nodes store it.
pub(crate) fn parse_word(text: &str) -> Result<String, String> {
    if text.is_empty() || text.contains(char::is_whitespace) {
        Err("a name is one word".to_owned())
    } else {
        Ok(text.to_ascii_lowercase())
    }
}

pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A time for people.
pub(crate) fn clock(time: UnixMillis) -> String {
    humantime::format_rfc3339_seconds(net_clock::date(time)).to_string()
}

/// Runs a command of `admin`. `subject` is the node that `--node` names. `deeds` returns new audit lines that
/// the mesh does not have, such as those of a cluster.
pub async fn run(
    mesh: &Mesh,
    signer: &Signer,
    subject: Option<&str>,
    command: &AdminCommand,
    deeds: impl AsyncFn() -> Result<Vec<AuditDescription>, Failure>,
    printer: &Printer,
) -> Result<(), Failure> {
    match command {
        AdminCommand::Node(command) => run_on_node(mesh, signer, subject, command, printer).await,
        _ if subject.is_some() => {
            Err(Failure::usage("this command is about all nodes; leave out --node"))
        }
        AdminCommand::Emergency(command) => ice::run(mesh, signer, command, printer).await,
        AdminCommand::Operator(command) => operators::run(mesh, signer, command, printer).await,
        AdminCommand::Audit(options) => audit::run(mesh, options, deeds, printer).await,
    }
}

/// Runs a command about a node. Without a name, it is about the node that the mesh is reached through.
#[net_task::boxed(?Send)]
pub(crate) async fn run_on_node(
    mesh: &Mesh,
    signer: &Signer,
    node: Option<&str>,
    command: &NodeCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    let work = async {
        let mut session = AdminSession::open(mesh, signer, printer).await?;
        if matches!(command, NodeCommand::Ls) {
            return ls(&session, printer);
        }
        let id = match node {
            Some(text) => subject(mesh, &session.admin(), text).await?,
            None => mesh.gate.node(),
        };
        administer(mesh, &mut session, (id, node), command, printer).await
    };
    tokio::select! {
        done = work => done,
        stopped = aborted_by_signal() => stopped,
    }
}

/// The id of a node. A node that is away can be named by its whole id, if the mesh remembers it.
pub(crate) async fn subject(mesh: &Mesh, admin: &Admin, text: &str) -> Result<NodeId, Failure> {
    let failure = match mesh.resolve(text).await {
        Ok(found) => return Ok(found.entity_id.node_id()),
        Err(failure) => failure,
    };
    let is_id = failure.exit == Exit::NotFound && text.len() == 16;
    let Some(id) = u64::from_str_radix(text, 16).ok().filter(|_| is_id).map(NodeId) else {
        return Err(failure);
    };
    if admin.cordons().contains(&id) || admin.maintenances().contains_key(&id) {
        return Ok(id);
    }
    let (mut logs, _) = mesh.logs().list_known().await?;
    logs.extend(mesh.logs().status(NAMES_LOG).await.map(|status| status.log));
    let has_replica = logs.iter().any(|log| log.manifest.members().any(|member| member == id));
    if has_replica { Ok(id) } else { Err(failure) }
}

/// Refuses to wait for moves that a freeze forbids.
fn check_freeze(session: &AdminSession<'_>, then: &str) -> Result<(), Failure> {
    let Some(freeze) = session.admin().conditions(net_clock::now()).0.freeze else { return Ok(()) };
    let message = format!(
        "{freeze}. Nothing can leave the node. {then}. End the freeze with `aspen admin thaw`"
    );
    Err(Failure::new(Exit::Denied, message))
}

/// How a node takes part, in a word.
fn state_of(admin: &Admin, node: NodeId) -> &'static str {
    match (admin.maintenances().contains_key(&node), admin.cordons().contains(&node)) {
        (true, _) => "maintenance",
        (false, true) => "cordoned",
        (false, false) => "in service",
    }
}

async fn administer(
    mesh: &Mesh,
    session: &mut AdminSession<'_>,
    (id, name): (NodeId, Option<&str>),
    command: &NodeCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    let node = id.0;
    let done = |state: &str| printer.record(&json!({ "node": id.to_string(), "state": state }));
    let admin = session.admin();
    let show = async |consent: &Consent, command: Command| {
        consent.obtain(Preview::of(mesh, &admin, &command, printer), printer).await.map(drop)
    };
    match command {
        // The node checks these itself, and each can be taken back, so they do not ask.
        NodeCommand::Cordon(consent) if consent.preview => {
            show(consent, Command::Cordon { node }).await
        }
        NodeCommand::Uncordon(consent) if consent.preview => {
            show(consent, Command::Uncordon { node }).await
        }
        NodeCommand::ExitMaintenance(consent) if consent.preview => {
            show(consent, Command::ExitMaintenance { node }).await
        }
        NodeCommand::EnterMaintenance(MaintenanceOptions { consent, lasts, drain_for, .. })
            if consent.preview =>
        {
            show(
                consent,
                Command::EnterMaintenance {
                    node,
                    for_ms: millis(*lasts),
                    drain_ms: millis(*drain_for),
                },
            )
            .await
        }
        NodeCommand::Drain(DrainOptions { consent, .. }) if consent.preview => {
            consent.obtain(Preview::of_drain(mesh, &admin, id, printer), printer).await.map(drop)
        }
        NodeCommand::RestartAllDaemons(consent) => {
            session.order(mesh, Order::RestartDaemons { node }, *consent, printer).await
        }
        NodeCommand::ClearAvoidList(consent) => {
            session
                .order(
                    mesh,
                    Order::ClearAvoidList { node },
                    Consent { yes: true, ..*consent },
                    printer,
                )
                .await
        }
        NodeCommand::InvalidatePlacement(consent) => {
            session.order(mesh, Order::InvalidatePlacement { node }, *consent, printer).await
        }
        NodeCommand::DropReplicas { logs, consent } => {
            session
                .order(mesh, Order::DropReplicas { node, logs: logs.join(" ") }, *consent, printer)
                .await
        }
        NodeCommand::Cordon(_) => {
            session.command(Command::Cordon { node }, printer).await?;
            done("cordoned")
        }
        NodeCommand::Uncordon(_) | NodeCommand::ExitMaintenance(_) => {
            let is_cordon = matches!(command, NodeCommand::Uncordon(_));
            let end = if is_cordon {
                Command::Uncordon { node }
            } else {
                Command::ExitMaintenance { node }
            };
            session.command(end, printer).await?;
            let admin = session.admin();
            // After a drain the node takes no daemons until it is told, or starts again.
            if !admin.cordons().contains(&id) && reach(mesh, id, name).await.is_ok() {
                match mesh.daemons().resume(id).await {
                    // It takes daemons already.
                    Ok(()) | Err(DaemonsError::Invalid(_)) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            done(state_of(&admin, id))
        }
        NodeCommand::Drain(options) => {
            check_freeze(session, "Nothing was changed")?;
            reach(mesh, id, name).await?;
            let left = guard::drain(mesh, session, id, options, printer).await?;
            if left.is_empty() {
                return done("drained");
            }
            let message = format!(
                "no other node took these daemons in time, so they are stopped until one does: {}",
                left.join(", ")
            );
            Err(Failure::new(Exit::Timeout, message))
        }
        NodeCommand::EnterMaintenance(options) => {
            maintain(mesh, session, (id, name), options, printer).await
        }
        NodeCommand::Ls => Ok(()),
    }
}

async fn maintain(
    mesh: &Mesh,
    session: &mut AdminSession<'_>,
    (id, name): (NodeId, Option<&str>),
    options: &MaintenanceOptions,
    printer: &Printer,
) -> Result<(), Failure> {
    let is_there = reach(mesh, id, name).await.is_ok();
    if is_there {
        check_freeze(session, "Nothing was changed")?;
    }
    guard::enter(mesh, session, (id, is_there), options, printer).await?;
    if is_there {
        empty(mesh, session, id, options, printer).await?;
    } else {
        printer.note(
                    "the node does not answer, so it is not known whether it still runs daemons or leads logs. Check \
             with `daemon ls` and `log ls`",
                );
    }
    let until = clock(UnixMillis(net_clock::now().0.saturating_add(millis(options.lasts))));
    printer.record(&json!({
        "node": id.to_string(), "state": "maintenance", "replicas_stay_until": until,
        "confirmed_empty": is_there,
    }))
}

/// Connects to a node.
async fn reach(mesh: &Mesh, id: NodeId, name: Option<&str>) -> Result<(), Failure> {
    match name {
        Some(name) if id != mesh.gate.node() => mesh.reach(name, None).await.map(drop),
        Some(_) | None => Ok(()),
    }
}

/// What a node has said about what stays there, if it is in maintenance.
fn remaining(session: &AdminSession<'_>, node: NodeId) -> Result<Option<Vec<Remaining>>, Failure> {
    let found = session.log.admin().maintenances().get(&node).map(|it| it.remaining.clone());
    found.ok_or_else(|| Failure::other("another operator has ended the maintenance"))
}

/// Waits until a node in maintenance has given everything away.
async fn empty(
    mesh: &Mesh,
    session: &mut AdminSession<'_>,
    node: NodeId,
    options: &MaintenanceOptions,
    printer: &Printer,
) -> Result<(), Failure> {
    let begun = Instant::now();
    let mut said = String::new();
    loop {
        if let Some(mut remaining) = remaining(session, node)? {
            remaining.retain(|left| !options.force || left.what != STOPPING);
            if remaining.is_empty() {
                return Ok(());
            }
            let message = format!(
                "do not stop the node yet: {}. The node stays in maintenance. End that with: aspen admin \
                 exit-maintenance",
                listed(&remaining)
            );
            return Err(Failure::new(Exit::Timeout, message));
        }
        check_freeze(session, "It stays in maintenance")?;
        if begun.elapsed() > options.drain_for + REPORT_TIME {
            let message = format!(
                "the node {node} is in maintenance, and does not say whether it is empty. Check that it runs"
            );
            return Err(Failure::new(Exit::Timeout, message));
        }
        if let Ok(entry) = tokio::time::timeout(LOOK, session.log.next(None)).await {
            entry?;
            continue;
        }
        let progress = progress(mesh, node).await;
        if progress != said {
            printer.progress(&progress);
            said = progress;
        }
    }
}

/// What a node still has, for people who wait.
async fn progress(mesh: &Mesh, node: NodeId) -> String {
    let logs = mesh.logs().list_known().await.map(|(logs, _)| logs).unwrap_or_default();
    let led = logs.iter().filter(|log| log.leader == Some(node.0)).count();
    let daemons = mesh.daemons().list().await.unwrap_or_default();
    let running = daemons.iter().filter(|daemon| daemon.host == Some(node.0)).count();
    format!("the node still leads {led} logs and runs {running} daemons")
}

fn ls(session: &AdminSession<'_>, printer: &Printer) -> Result<(), Failure> {
    let admin = session.admin();
    let row = |node: &NodeId| {
        let maintenance = admin.maintenances().get(node);
        let state = match maintenance {
            Some(it) if it.remaining.is_none() => "entering maintenance",
            Some(it) if it.remaining.iter().flatten().any(|left| left.what != STOPPING) => {
                "drain failed"
            }
            Some(_) | None => state_of(&admin, *node),
        };
        let remaining = maintenance.and_then(|it| it.remaining.as_deref());
        json!({
            "node": node.to_string(), "state": state, "cordoned": admin.cordons().contains(node),
            "until": maintenance.map(|it| clock(it.until)),
            "remaining": remaining.map(listed).filter(|text| !text.is_empty()),
        })
    };
    let nodes: BTreeSet<&NodeId> =
        admin.cordons().iter().chain(admin.maintenances().keys()).collect();
    let rows: Value = nodes.into_iter().map(row).collect();
    if rows.as_array().is_some_and(Vec::is_empty) {
        printer.note("all nodes are in service. To repair one, use `admin enter-maintenance`");
    }
    printer.table(&rows, COLUMNS)
}
