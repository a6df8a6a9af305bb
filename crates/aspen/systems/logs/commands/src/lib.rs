//! The `aspen log`, `aspen daemon` and `aspen admin` commands, in a cluster or a mesh. The commands themselves
//! are in `net-commands`.
//!
//! In a cluster, the client first asks a member for access, with its token. It then reaches all nodes through
//! that member.

pub mod admin;
mod intents;

use aspen_api::{ApiError, ErrorCode};
use aspen_blobs::{ClusterBlobs, Rights};
use aspen_client::Client;
use aspen_command::members::lost_access;
use aspen_command::{Entry, Exit, Failure, Outcome, Scope, Section, Session};
use aspen_logs::{ClusterLogs, Intent, is_internal};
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

/// Asks a member for access. A list shows what the token allows, if that is not all.
async fn open(client: &Client, wants: Vec<Intent>, is_list: bool) -> Result<ClusterLogs, ApiError> {
    let part = match wants.first().filter(|_| is_list).cloned() {
        Some(Intent::Read { prefix }) => Some(Intent::List { prefix, of_daemons: false }),
        Some(Intent::ReadDaemons { prefix }) => Some(Intent::List { prefix, of_daemons: true }),
        _ => None,
    };
    match (ClusterLogs::open(client, wants).await, part) {
        (Err(error), Some(part)) if error.code == ErrorCode::Forbidden => {
            ClusterLogs::open(client, vec![part]).await.map_err(|_| error)
        }
        (opened, _) => opened,
    }
}

async fn log(session: &Session, command: LogCommand) -> Result<Outcome, Failure> {
    if let Some(paths) = session.mesh(false)? {
        let work = async |mesh: &_, printer: &_| run_log(mesh, &command, printer).await;
        return session.in_mesh(&paths, Role::PEER.with_names(), work).await;
    }
    let client = session.client()?;
    let logs =
        open(client, intents::of_log(&command)?, matches!(command, LogCommand::Ls { .. })).await?;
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
    let client = session.client()?;
    let mut wants = intents::of_daemon(&command)?;
    // A new program needs the rights for its kind, and for the logs that the daemon has.
    wants.push(Intent::Allowed {});
    let is_list = matches!(command, DaemonCommand::Ls);
    let logs = open(client, wants, is_list).await?;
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
