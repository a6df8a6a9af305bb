//! The `aspen blob` command: files by their hashes, in a cluster or a mesh.

use std::time::Duration;

use aspen_blobs::{Attempts, ClusterBlobs, ReleaseBlobs, Rights};
use aspen_command::members::lost_access;
use aspen_command::{Entry, Exit, Failure, Outcome, Scope, Section, Session};
use net_blobs::Blobs;
use net_commands::attach::Role;
use net_commands::blobs::{BlobCommand, run as run_blob};

/// Time for a member to read all keys.
const READ_ALL: Duration = Duration::from_secs(600);

/// Age at which nodes delete unnamed blobs by themselves.
const USUAL_AGE: Duration = Duration::from_secs(24 * 3_600);

/// The commands.
pub fn entries() -> Vec<Entry> {
    let blob = Entry::subcommands("blob", "Store files and folders by their hashes", run);
    vec![blob.section(Section::Data).scope(Scope::Both)]
}

/// What the token must allow.
fn rights(command: &BlobCommand) -> Rights {
    match command {
        BlobCommand::Get { .. } | BlobCommand::Show { .. } | BlobCommand::RecvDir { .. } => {
            Rights::Read
        }
        BlobCommand::Put(_) | BlobCommand::Pin { .. } | BlobCommand::SendDir { .. } => {
            Rights::Write
        }
        BlobCommand::Ls
        | BlobCommand::Unpin { .. }
        | BlobCommand::Gc { .. }
        | BlobCommand::Scrub { .. }
        | BlobCommand::Policy(_)
        | BlobCommand::Status => Rights::Manage,
    }
}

/// Whether a command can be repeated with another member: it has read no pipe, and written to none.
fn can_repeat(command: &BlobCommand) -> bool {
    match command {
        BlobCommand::Put(options) => options.file.as_os_str() != "-",
        BlobCommand::Get { out, .. } => out.as_ref().is_some_and(|out| out.as_os_str() != "-"),
        _ => true,
    }
}

async fn run(session: &Session, command: BlobCommand) -> Result<Outcome, Failure> {
    let paths = session.mesh(false)?;
    if matches!(command, BlobCommand::Gc { older_than, dry_run: false, yes: false } if older_than < USUAL_AGE)
    {
        net_commands::input::confirm(
            "Delete the blobs without a name for good, also those of the last day?",
        )?;
    }
    if let Some(paths) = paths {
        let work = async |mesh: &_, printer: &_| run_blob(mesh, &command, printer).await;
        return session.in_mesh(&paths, Role::PEER.with_names(), work).await;
    }
    let mut attempts = Attempts::begin(session.client()?);
    loop {
        match attempt_once(session, &command).await {
            Err(failure)
                if failure.exit == Exit::NotConnected
                    && can_repeat(&command)
                    && attempts.retry() => {}
            done => return done.map(|()| Outcome::written()),
        }
    }
}

async fn attempt_once(session: &Session, command: &BlobCommand) -> Result<(), Failure> {
    let client = session.client()?;
    let blobs = ClusterBlobs::open(client, rights(command)).await?;
    let (mut mesh, printer) = session.through(blobs.member().into()).await?;
    mesh.blobs = Blobs::clone(&blobs);
    if let BlobCommand::Gc { older_than, dry_run: false, .. } = command {
        let release = ReleaseBlobs { age_ms: older_than.as_millis() as u64 };
        let lost = client.send_within(release, READ_ALL).await?.lost_count;
        if lost > 0 {
            printer.note(&format!(
                "warning: {lost} blobs that values, objects or repositories need are on no member; the log of the \
                 member that answered has their hashes"
            ));
        }
    }
    match (run_blob(&mesh, command, &printer).await, command) {
        (Err(failure), BlobCommand::Put(_)) if failure.exit == Exit::Denied => {
            ClusterBlobs::open(client, Rights::Write).await?;
            Err(lost_access("store the blob", "Run the command again"))
        }
        (done, _) => done,
    }
}
