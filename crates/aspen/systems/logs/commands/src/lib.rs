//! The `aspen log`, `aspen daemon` and `aspen admin` commands, in a cluster or a mesh. The commands themselves
//! are in `net-commands`.
//!
//! In a cluster, the client first asks a member for access, with its token. It then reaches all nodes through
//! that member.

pub mod admin;
mod intents;

use aspen_api::ErrorCode;
use aspen_blobs::{ClusterBlobs, Rights};
use aspen_command::members::lost_access;
use aspen_command::{Cluster, Entry, Exit, Failure, Outcome, Scope, Section, Session};
use aspen_logs::{ClusterLogs, is_internal};
use net_blobs::Blobs;
use net_commands::attach::Role;
use net_commands::daemons::{DaemonCommand, run as run_daemon};
use net_commands::logs::{LogCommand, run as run_log};

/// The commands.
pub fn entries() -> Vec<Entry> {
    let log = Entry::subcommands("log", "Append events to replicated logs, and follow them", log);
    let daemon =
        Entry::subcommands("daemon", "Run programs that read logs and move between nodes", daemon);
    let admin = Entry::arguments(
        "admin",
        "Take nodes out of service, act in emergencies, and read the audit",
        admin::run,
    );
    let all = [
        log.section(Section::Data),
        daemon.section(Section::Work),
        admin.section(Section::Operation),
    ];
    all.map(|entry| entry.scope(Scope::Both)).into()
}

async fn log(session: &Session, command: LogCommand) -> Result<Outcome, Failure> {
    if let Some(paths) = session.mesh(false)? {
        let work = async |mesh: &_, printer: &_| run_log(mesh, &command, printer).await;
        return session.in_mesh(&paths, Role::PEER.with_names(), work).await;
    }
    let Cluster { client, source: token, .. } = session.cluster()?;
    let opened = ClusterLogs::open(client, intents::of_log(&command)?).await;
    let logs = match (opened, &command) {
        // The member then lists only the logs that the client has asked for.
        (Err(error), LogCommand::Ls { prefix }) if error.code == ErrorCode::Forbidden => {
            ClusterLogs::open(client, intents::own_logs(token, prefix).ok_or(error)?).await?
        }
        (opened, _) => opened?,
    };
    let (mesh, printer) = session.through(logs.gate()).await?;
    match (run_log(&mesh, &command, &printer).await, &command) {
        (Err(failure), LogCommand::Append(append))
            if failure.exit == Exit::Denied && !is_internal(&append.log) =>
        {
            ClusterLogs::open(client, intents::of_log(&command)?).await?;
            let what = format!("append to the log {}", append.log);
            return Err(lost_access(&what, "See which events it has, and append the others"));
        }
        (done, _) => done?,
    }
    Ok(Outcome::written())
}

async fn daemon(session: &Session, command: DaemonCommand) -> Result<Outcome, Failure> {
    if let Some(paths) = session.mesh(false)? {
        let work = async |mesh: &_, printer: &_| run_daemon(mesh, &command, printer).await;
        return session.in_mesh(&paths, Role::PEER.with_names(), work).await;
    }
    let Cluster { client, source: token, .. } = session.cluster()?;
    let mut wants = intents::of_daemon(&command)?;
    let mut logs = match (ClusterLogs::open(client, wants.clone()).await, &command) {
        // The member then lists only the daemons that the client has asked for.
        (Err(error), DaemonCommand::Ls) if error.code == ErrorCode::Forbidden => {
            ClusterLogs::open(client, intents::own_daemons(token).ok_or(error)?).await?
        }
        (opened, _) => opened?,
    };
    if let DaemonCommand::Update { name, .. } = &command {
        // The new program reads and writes what the old one did.
        let shown = logs.daemons().show(name).await;
        let settings = shown?.settings;
        wants.extend(intents::of_program(&settings.inputs, settings.output.as_deref())?);
        logs = ClusterLogs::open(client, wants).await?;
    } else if let DaemonCommand::Fork(fork) = &command {
        let inputs = logs.daemons().show(&fork.parent).await?.settings.inputs;
        wants.extend(intents::of_program(&inputs, fork.output.as_deref())?);
        logs = ClusterLogs::open(client, wants).await?;
    }
    let (mut mesh, printer) = session.through(logs.gate()).await?;
    let blobs = if command.uploads_module() {
        Some(ClusterBlobs::open(client, Rights::Write).await?)
    } else {
        None
    };
    if let Some(blobs) = &blobs {
        mesh.blobs = Blobs::clone(blobs);
    }
    run_daemon(&mesh, &command, &printer).await?;
    Ok(Outcome::written())
}
