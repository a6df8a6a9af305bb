//! `admin`: takes nodes out of service, and back.

mod guard;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use net_daemons::DaemonsError;
use net_node::NodeId;
use net_operators::limits::MAX_MAINTENANCE;
use net_operators::{Admin, Command, Remaining, STOPPING};
use net_redex::NAMES_LOG;
use net_types::UnixMillis;
use serde_json::{Value, json};

use crate::input::parse_time;
use crate::operators::{AdminSession, Signer};
use crate::{Column, Exit, Failure, Mesh, Printer, aborted_by_signal};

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

/// `admin`.
#[derive(Debug, Subcommand)]
pub enum AdminCommand {
    /// Give a node nothing new. It keeps its replicas and daemons
    #[command(after_help = "\
Examples:
  net-mesh admin cordon --node db-2                the machine db-2
  net-mesh admin cordon --node 3d40                the node whose id begins so
  net-mesh admin cordon                            the node of this machine")]
    Cordon,
    /// End a cordon or a drain
    #[command(alias = "resume")]
    #[command(after_help = "\
Examples:
  net-mesh admin uncordon --node db-2")]
    Uncordon,
    /// Move all daemons of a node to other nodes, and give it nothing new until `admin uncordon`
    #[command(after_help = "\
Examples:
  net-mesh admin drain --node db-2 --drain-for 30s")]
    Drain(DrainOptions),
    /// Prepare a node for a repair: move its daemons and the leadership of its logs away. Its replicas stay
    #[command(after_help = "\
Examples:
  net-mesh admin enter-maintenance --node db-2
  net-mesh admin enter-maintenance --node db-2 --for 8h

Returns once you can stop the node. Other nodes replace its replicas after the time of --for, not
before, so that a repair copies no data. Fails if something stays on the node, or would stop without it,
and says what and why.")]
    EnterMaintenance(MaintenanceOptions),
    /// End a maintenance. A cordon of the node stays
    #[command(after_help = "\
Examples:
  net-mesh admin exit-maintenance --node db-2")]
    ExitMaintenance,
    /// List the nodes that are cordoned or in maintenance
    #[command(after_help = "\
Examples:
  net-mesh admin ls")]
    Ls,
}

/// What `admin drain` takes.
#[derive(Debug, Args)]
pub struct DrainOptions {
    /// Time for the moves. Daemons that no node took are stopped then, until one does
    #[arg(long, value_name = "TIME", value_parser = parse_time, default_value = "30s")]
    pub drain_for: Duration,
    /// Continue although something would stop or be at risk without the node. Lists that first
    #[arg(long)]
    pub force: bool,
}

/// What `admin enter-maintenance` takes.
#[derive(Debug, Args)]
pub struct MaintenanceOptions {
    /// Time until other nodes replace the replicas of the node, up to 30 days
    #[arg(long = "for", value_name = "TIME", value_parser = |text: &str| parse_up_to(text, MAX_MAINTENANCE), default_value = "2h")]
    pub lasts: Duration,
    /// Time for daemons and leadership to move
    #[arg(long, value_name = "TIME", value_parser = parse_time, default_value = "5m")]
    pub drain_for: Duration,
    /// Continue although something would stop or be at risk without the node. Lists that first
    #[arg(long)]
    pub force: bool,
}

/// A duration above zero, and up to a limit.
pub(crate) fn parse_up_to(text: &str, most: Duration) -> Result<Duration, String> {
    match parse_time(text)? {
        time if time <= most => Ok(time),
        _ => Err(format!("the time is too long. Use {} h at most", most.as_secs() / 3_600)),
    }
}

pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A time for people.
pub(crate) fn clock(time: UnixMillis) -> String {
    humantime::format_rfc3339_seconds(net_clock::date(time)).to_string()
}

/// Runs a command about a node. Without a name, it is about the node that the mesh is reached through.
pub async fn run(
    mesh: &Mesh,
    signer: &Signer,
    node: Option<&str>,
    command: &AdminCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    let work = async {
        let mut session = AdminSession::open(mesh, signer, printer).await?;
        if matches!(command, AdminCommand::Ls) {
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
async fn subject(mesh: &Mesh, admin: &Admin, text: &str) -> Result<NodeId, Failure> {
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
        "{freeze}. Nothing can leave the node. {then}. End the freeze with `net-mesh ice thaw`"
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
    command: &AdminCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    let node = id.0;
    let done = |state: &str| printer.record(&json!({ "node": id.to_string(), "state": state }));
    match command {
        AdminCommand::Cordon => {
            session.command(Command::Cordon { node }, printer).await?;
            done("cordoned")
        }
        AdminCommand::Uncordon | AdminCommand::ExitMaintenance => {
            let is_cordon = matches!(command, AdminCommand::Uncordon);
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
        AdminCommand::Drain(options) => {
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
        AdminCommand::EnterMaintenance(options) => {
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
        AdminCommand::Ls => Ok(()),
    }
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

fn listed(remaining: &[Remaining]) -> String {
    let lines = remaining.iter().map(|left| format!("{}: {}", left.what, left.why));
    lines.collect::<Vec<_>>().join("; ")
}

/// Waits until a node in maintenance has given everything away.
async fn empty(
    mesh: &Mesh,
    session: &mut AdminSession<'_>,
    node: NodeId,
    options: &MaintenanceOptions,
    printer: &Printer,
) -> Result<(), Failure> {
    let (begun, mut said) = (Instant::now(), String::new());
    loop {
        if let Some(mut remaining) = remaining(session, node)? {
            remaining.retain(|left| !options.force || left.what != STOPPING);
            if remaining.is_empty() {
                return Ok(());
            }
            let message = format!(
                "do not stop the node yet: {}. The node stays in maintenance. End that with: net-mesh admin \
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
