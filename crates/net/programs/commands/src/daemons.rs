//! The `aspen daemon` command: programs that live on the mesh.

mod args;
mod explain;

use std::cell::Cell;
use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};

pub use args::{DaemonCommand, ForkDaemon, RunDaemon};
pub(crate) use explain::obstacles;
use net_blobs::KeepOptions;
use net_daemons::{DaemonInfo, Daemons, NewDaemon, NewFork, UNKNOWN_TYPE, history_of, line_of};
use net_node::NodeId;
use net_redex::Position;
use net_types::limits::MAX_WASM_MODULE_BYTES;
use serde_json::json;

use crate::input::{confirm, unreadable};
use crate::mesh::{node_id, node_ids};
use crate::{Columns, Exit, Failure, Mesh, Printer, Text, aborted_by_signal, columns};

/// A daemon, and the problems of its other replicas.
type Described = (DaemonInfo, Option<String>);

const DAEMON: Columns<Described> = columns!(|(it, replica_problems)| {
    name: it.name,
    state: it.phase,
    node: it.host.map(node_id),
    inputs: it.settings.inputs,
    output: it.settings.output,
    lag: it.lag,
    reason: it.reason;
    crashes_at: it.crashes_at,
    dropped_events: it.dropped,
    moves_to: it.target.map(node_id),
    move_problem: it.target_reason,
    replicas: it.settings.replicas.max(1),
    replica_problems: replica_problems,
    standbys: node_ids(&it.standbys),
    key: it.settings.key,
    shared_from: it.shared_from,
    requires: it.settings.requires,
    parent: it.parent,
    next_events: it.read,
    next_output: it.output_at,
    hosts_so_far: it.incarnation,
    program: it.program,
    identity: it.identity,
});
/// Time between two looks at a daemon that changes.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time for a change, unless --timeout says it.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time in which all nodes hear of the types of daemons that a new program has.
const OFFER_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for which the next node of a daemon may have a reason not to take it.
const REFUSAL: Duration = Duration::from_secs(3);
/// Time for a host that waits for a log to hand its daemon over.
const HANDOVER: Duration = Duration::from_secs(10);

/// Prints one daemon, with its state first.
fn print(daemon: &Described, printer: &Printer) -> Result<(), Failure> {
    printer.result(&DAEMON.json(daemon), &Text::Record(DAEMON.layout().starting_with("state")))
}

/// Stores a module where all nodes find it, and returns its name as a program.
async fn upload(mesh: &Mesh, name: &str, module: &Path) -> Result<String, Failure> {
    if let Some(native) = args::native(module) {
        return Ok(native.to_owned());
    }
    let fail = |error| unreadable(&module.display().to_string(), &error);
    let file = File::open(module).map_err(fail)?;
    let found = file.metadata().map_err(fail)?.len();
    if found > MAX_WASM_MODULE_BYTES as u64 {
        return Err(Failure::usage(format!(
            "{} has {found} bytes; a module has {MAX_WASM_MODULE_BYTES} at most",
            module.display()
        )));
    }
    let options = KeepOptions::named(&format!("program of {}", name.to_ascii_lowercase()));
    Ok(mesh.blobs.for_system().put(file, &options).await?.hash.to_string())
}

/// Polls a daemon until something is true of it, for at most the time of `--timeout`.
async fn until(
    mesh: &Mesh,
    name: &str,
    what: &str,
    is_done: impl Fn(&DaemonInfo) -> Result<bool, Failure>,
) -> Result<DaemonInfo, Failure> {
    let daemons = mesh.daemons();
    let time = mesh.work_time.unwrap_or(CHANGE_TIMEOUT);
    let mut reason = None;
    let poll = async {
        loop {
            let daemon = daemons.show(name).await?;
            if is_done(&daemon)? {
                return Ok(daemon);
            }
            reason = daemon.reason;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let polled = tokio::time::timeout(time, poll).await;
    polled.unwrap_or_else(|_| {
        let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        let message = format!(
            "{what} after {}{reason}. Allow more time with --timeout, or see: aspen daemon show {name}",
            humantime::format_duration(time)
        );
        Err(Failure::new(Exit::Timeout, message))
    })
}

/// Runs a command about daemons.
#[net_task::boxed(?Send)]
pub async fn run(mesh: &Mesh, command: &DaemonCommand, printer: &Printer) -> Result<(), Failure> {
    let daemons = mesh.daemons();
    let work = async {
        match command {
            DaemonCommand::Run(options) => start(mesh, &daemons, options, printer).await,
            DaemonCommand::Ls => {
                printer.list(&DAEMON, daemons.list().await?.into_iter().map(|it| (it, None)))
            }
            DaemonCommand::Show { name } => {
                print(&explain::describe(&daemons, name).await?, printer)
            }
            DaemonCommand::Logs { name, follow } => {
                daemons.show(name).await?;
                logs(mesh, name, *follow, printer).await
            }
            DaemonCommand::Why { name } => explain::why(&daemons, name, printer).await,
            DaemonCommand::Lineage { name } => explain::lineage(&daemons, name, printer).await,
            DaemonCommand::Fork(options) => fork(mesh, options, printer).await,
            DaemonCommand::Skip { name, event } => {
                daemons.skip(name, *event).await?;
                printer.record(&json!({ "name": name, "skipped": event }))
            }
            DaemonCommand::Migrate { name, to: None, .. } => Ok(daemons.unpin(name).await?),
            DaemonCommand::Migrate { name, to: Some(to), .. } => {
                let to = mesh.resolve(to).await?.entity_id.node_id();
                migrate(mesh, &daemons, name, to, printer).await
            }
            DaemonCommand::Update { name, module } => {
                daemons.show(name).await?;
                let program = upload(mesh, name, module).await?;
                daemons.update(name, &program).await?;
                let is_done = |daemon: &DaemonInfo| {
                    if daemon.settings.program != program {
                        let text = format!(
                            "the daemon refuses the program. See: aspen daemon logs {name}"
                        );
                        return Err(Failure::other(text));
                    }
                    Ok(daemon.program == program || !daemon.is_wanted)
                };
                until(mesh, name, "the daemon still runs the old program", is_done).await?;
                printer.record(&json!({ "name": name, "program": program }))
            }
            DaemonCommand::Stop { name } => {
                daemons.stop(name).await?;
                let is_stopped = |daemon: &DaemonInfo| Ok(daemon.phase == "stopped");
                until(mesh, name, "the daemon still runs", is_stopped).await.map(drop)
            }
            DaemonCommand::Start { name } => {
                daemons.start(name).await?;
                until(mesh, name, "the daemon does not run", runs).await.map(drop)
            }
            DaemonCommand::Scale { name, replicas, standbys, yes } => {
                if !yes {
                    confirm_scale(&daemons.show(name).await?, *replicas)?;
                }
                daemons.scale(name, *replicas, *standbys).await?;
                print_scaled(mesh, name, *replicas, printer).await
            }
            DaemonCommand::Rewind { name, to, yes } => {
                daemons.show(name).await?;
                if !yes {
                    confirm(&format!(
                        "Discard the state of the daemon {name}, and write its outputs again?"
                    ))?;
                }
                daemons.rewind(name, to.clone()).await?;
                print(&(until(mesh, name, "the daemon does not run", runs).await?, None), printer)
            }
            DaemonCommand::Rm { name, yes } => {
                if !yes {
                    confirm(&format!("Remove the daemon {name} with its state?"))?;
                }
                Ok(daemons.remove(name).await?)
            }
        }
    };
    tokio::select! {
        done = work => done,
        stopped = aborted_by_signal() => stopped,
    }
}

/// Asks before a change that separates keys from their state.
fn confirm_scale(daemon: &DaemonInfo, replicas: u32) -> Result<(), Failure> {
    let before = daemon.settings.replicas.max(1);
    if daemon.settings.key.is_none() || before == replicas {
        return Ok(());
    }
    let percent = (100 * before.abs_diff(replicas)).div_ceil(before.max(replicas));
    confirm(&format!(
        "About {percent} % of the keys go to other replicas, and lose their state until `daemon rewind`. Scale {}?",
        daemon.name
    ))
}

/// Waits until a new number of replicas counts, and prints from which events on.
async fn print_scaled(
    mesh: &Mesh,
    name: &str,
    replicas: u32,
    printer: &Printer,
) -> Result<(), Failure> {
    let is_done = |daemon: &DaemonInfo| Ok(!daemon.is_scaling || !daemon.is_wanted);
    let scaled = until(mesh, name, "the daemon has not changed", is_done).await?;
    if !scaled.is_wanted {
        printer.note("the daemon is stopped. The change counts when it starts again");
    }
    let inputs = scaled.settings.inputs.iter().zip(&scaled.shared_from);
    let from: serde_json::Map<_, _> =
        inputs.map(|(input, from)| (input.clone(), (*from).into())).collect();
    printer.record(&json!({ "name": name, "replicas": replicas, "from": from }))
}

/// Whether a daemon runs. Fails if it will not.
fn runs(daemon: &DaemonInfo) -> Result<bool, Failure> {
    match daemon.phase.as_str() {
        "failed" | "crash loop" | "stopped" => {
            let reason = daemon.reason.clone();
            let ended = || format!("the daemon does not run: {}", daemon.phase);
            Err(Failure::other(reason.unwrap_or_else(ended)))
        }
        phase => Ok(phase == "running" && !daemon.is_scaling),
    }
}

async fn migrate(
    mesh: &Mesh,
    daemons: &Daemons,
    name: &str,
    to: NodeId,
    printer: &Printer,
) -> Result<(), Failure> {
    let begun = Instant::now();
    let refused = Cell::new(None::<Instant>);
    daemons.move_to(name, to).await?;
    let stays = |reason: &str| Failure::other(format!("the daemon has not moved: {reason}"));
    let is_there = |daemon: &DaemonInfo| {
        if daemon.host == Some(to.0) {
            return Ok(!matches!(daemon.phase.as_str(), "starting" | "standby"));
        }
        if !daemon.is_wanted {
            return Err(stays("it is stopped"));
        }
        if daemon.target != Some(to.0) {
            return Err(stays(&format!(
                "node {to} was not ready in time, or the move was cancelled"
            )));
        }
        if daemon.phase == "waiting" && begun.elapsed() > HANDOVER {
            return Err(stays(daemon.reason.as_deref().unwrap_or("its node does not let it go")));
        }
        let Some(reason) = &daemon.target_reason else {
            refused.set(None);
            return Ok(false);
        };
        let since = refused.get().unwrap_or_else(Instant::now);
        refused.set(Some(since));
        if since.elapsed() > REFUSAL {
            Err(stays(&format!("node {to}: {reason}")))
        } else {
            Ok(false)
        }
    };
    let moved = match until(mesh, name, "the daemon has not moved", is_there).await {
        Ok(moved) => moved,
        Err(failure) => {
            let shown = daemons.show(name).await.ok().filter(|daemon| daemon.target == Some(to.0));
            if shown.is_some() {
                // It would move later by surprise. If this fails, the node has some more seconds.
                let _ = daemons.cancel_move(name).await;
            }
            return Err(failure);
        }
    };
    if let Some(reason) = moved.reason {
        printer.note(&format!("the daemon is {} there: {reason}", moved.phase));
    }
    let ms = begun.elapsed().as_millis() as u64;
    printer.record(&json!({ "name": name, "node": to.to_string(), "took_ms": ms }))
}

async fn start(
    mesh: &Mesh,
    daemons: &Daemons,
    options: &RunDaemon,
    printer: &Printer,
) -> Result<(), Failure> {
    let name = options.name();
    let program = upload(mesh, &name, &options.module).await?;
    let inputs = options.input.clone();
    let output = options.output.clone();
    let requires = options.require.clone();
    let replicas = options.replicas;
    let standbys = options.standbys;
    let new = NewDaemon {
        program,
        inputs,
        output,
        requires,
        replicas,
        standbys,
        key: options.key.clone(),
    };
    daemons.run(&name, new).await?;
    let begun = Instant::now();
    let is_started = |daemon: &DaemonInfo| match &daemon.reason {
        Some(reason) if reason.starts_with(UNKNOWN_TYPE) && begun.elapsed() > OFFER_TIMEOUT => {
            let advice = "Check its spelling, or start the program that has it first. native:counter is built in";
            Err(Failure::not_found(format!("{reason}. {advice}")))
        }
        _ => runs(daemon),
    };
    let started = until(mesh, &name, "no node runs the daemon", is_started).await;
    // It has never run, and would be in the way of the corrected command.
    if started.as_ref().is_err_and(|failure| failure.message.starts_with(UNKNOWN_TYPE)) {
        daemons.stop(&name).await?;
        until(mesh, &name, "the daemon still runs", |daemon| Ok(daemon.phase == "stopped")).await?;
        daemons.remove(&name).await?;
    }
    print(&(started?, None), printer)
}

async fn fork(mesh: &Mesh, options: &ForkDaemon, printer: &Printer) -> Result<(), Failure> {
    let ForkDaemon { parent, name, module, output } = options;
    let daemons = mesh.daemons();
    daemons.show(parent).await?;
    let program = match module {
        Some(module) => Some(upload(mesh, name, module).await?),
        None => None,
    };
    daemons.fork(name, NewFork { parent: parent.clone(), program, output: output.clone() }).await?;
    print(&(until(mesh, name, "no node runs the fork", runs).await?, None), printer)
}

async fn logs(
    mesh: &Mesh,
    name: &str,
    is_followed: bool,
    printer: &Printer,
) -> Result<(), Failure> {
    let log = mesh.logs().open(&history_of(name)).await?;
    let mut events =
        if is_followed { log.tail(Position::Start) } else { log.read(Position::Start).await? };
    while let Some(event) = events.next().await {
        let event = event?;
        if let Some(line) = line_of(&event.data) {
            let value = json!({ "at_ms": event.time.0, "text": line });
            let line = if line.starts_with("moved from ") { printer.renamed(&line) } else { line };
            if !printer.event(line.as_bytes(), &value)? {
                return Ok(());
            }
        }
    }
    Ok(())
}
