//! `blob` and `transfer`: the shared commands, with the blobs of a cluster.

use std::time::Duration;

use aspen_blobs::{Attempts, ClusterBlobs, ReleaseBlobs, Rights};
use aspen_client::Client;
use net_blobs::Blobs;
use net_commands::blobs::{BlobCommand, TransferCommand, run as run_blob, transfer};

use super::{Shared, lost_access};
use crate::outcome::{Exit, Failure};

/// Time for a member to read all keys.
const READ_ALL: Duration = Duration::from_secs(600);

/// What the token must allow.
fn rights(command: &BlobCommand) -> Rights {
    match command {
        BlobCommand::Get { .. } | BlobCommand::Show { .. } => Rights::Read,
        BlobCommand::Put(_) | BlobCommand::Pin { .. } => Rights::Write,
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

pub(super) async fn run(client: &Client, shared: Shared<BlobCommand>) -> Result<(), Failure> {
    let mut attempts = Attempts::begin(client);
    loop {
        match attempt_once(client, &shared).await {
            Err(failure)
                if failure.exit == Exit::NotConnected
                    && can_repeat(&shared.command)
                    && attempts.retry() => {}
            done => return done,
        }
    }
}

async fn attempt_once(client: &Client, shared: &Shared<BlobCommand>) -> Result<(), Failure> {
    let blobs = ClusterBlobs::open(client, rights(&shared.command)).await?;
    let (mut mesh, printer) = shared.reach(client, blobs.member()).await?;
    mesh.blobs = Blobs::clone(&blobs);
    if let BlobCommand::Gc { older_than, dry_run: false } = &shared.command {
        let release = ReleaseBlobs { age_ms: older_than.as_millis() as u64 };
        let lost = client.send_within(release, READ_ALL).await?.lost_count;
        if lost > 0 {
            printer.note(&format!(
                "warning: {lost} blobs that values, objects or repositories need are on no member; the log of the \
                 member that answered has their hashes"
            ));
        }
    }
    match (run_blob(&mesh, &shared.command, &printer).await, &shared.command) {
        (Err(failure), BlobCommand::Put(_)) if failure.exit == Exit::Denied => {
            ClusterBlobs::open(client, Rights::Write).await?;
            Err(lost_access("store the blob", "Run the command again"))
        }
        (done, _) => done,
    }
}

pub(super) async fn run_transfer(
    client: &Client,
    shared: Shared<TransferCommand>,
) -> Result<(), Failure> {
    let rights = match shared.command {
        TransferCommand::SendDir { .. } => Rights::Write,
        TransferCommand::RecvDir { .. } => Rights::Read,
    };
    let blobs = ClusterBlobs::open(client, rights).await?;
    let (mut mesh, printer) = shared.reach(client, blobs.member()).await?;
    mesh.blobs = Blobs::clone(&blobs);
    transfer(&mesh, &shared.command, &printer).await
}
