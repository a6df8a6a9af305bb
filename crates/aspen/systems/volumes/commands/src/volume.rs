//! The `aspen volume` command: file systems that many machines mount.

mod files;
mod snapshots;

use std::path::PathBuf;

use aspen_command::{Columns, Failure, Outcome, Session, columns, list_pages, taken};
use aspen_volumes::{
    CreateVolume, ListVolumes, RemoveVolume, SetVolumeQuota, ShowVolume, VolumeInfo,
};
use clap::Subcommand;
use net_commands::input::{confirm, parse_bytes};
use net_console::size;
use serde_json::json;

const VOLUME: Columns<VolumeInfo> = columns!(|it| {
    name: it.volume.name,
    inodes: it.inodes,
    used_bytes: it.used_bytes,
    quota_bytes: it.quota_bytes,
    free_bytes: it.free_bytes,
    snapshots: it.snapshots,
    created_at_ms: it.created_at_ms;
    id: format!("{:016x}", it.volume.id),
});

#[derive(Debug, Subcommand)]
pub(crate) enum VolumeCommand {
    /// Create an empty volume. Your user owns its top folder.
    #[command(after_help = "\
Examples:
  aspen volume create shared
  aspen volume create team/cache --quota 50GB")]
    Create {
        /// The volume.
        name: String,
        /// Limit the sizes of all its files together, such as 50GB.
        #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
        quota: Option<u64>,
    },
    /// List volumes.
    #[command(after_help = "Example:\n  aspen volume ls team/")]
    Ls {
        /// Only names that start with this.
        prefix: Option<String>,
    },
    /// Show the usage and the quota of a volume.
    #[command(after_help = "Example:\n  aspen volume show shared")]
    Show {
        /// The volume.
        name: String,
    },
    /// Change the quota of a volume.
    #[command(after_help = "\
Examples:
  aspen volume set shared --quota 1TB
  aspen volume set shared --no-quota")]
    Set {
        /// The volume.
        name: String,
        /// Limit the sizes of all its files together, such as 50GB.
        #[arg(long, value_name = "SIZE", value_parser = parse_bytes, required_unless_present = "no_quota")]
        quota: Option<u64>,
        /// Remove the limit.
        #[arg(long, conflicts_with = "quota")]
        no_quota: bool,
    },
    /// Remove a volume with all its files and snapshots.
    #[command(after_help = "Example:\n  aspen volume rm shared")]
    Rm {
        /// The volume.
        name: String,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
        /// Remove it although it is mounted.
        #[arg(long)]
        force: bool,
    },
    /// List a folder without mounting the volume.
    #[command(after_help = "Example:\n  aspen volume files shared reports")]
    Files {
        /// The volume.
        name: String,
        /// The folder in the volume.
        #[arg(default_value = "/")]
        path: PathBuf,
    },
    /// Store a file without mounting the volume. It appears when it is complete.
    #[command(after_help = "Example:\n  aspen volume put shared reports/may.pdf may.pdf")]
    Put(files::Transfer),
    /// Read a file without mounting the volume.
    #[command(after_help = "Example:\n  aspen volume get shared reports/may.pdf may.pdf")]
    Get(files::Transfer),
    /// Keep read-only states of a volume. Each mount has them in its hidden folder .snapshots.
    #[command(after_help = "\
Examples:
  aspen volume snapshot shared
  aspen volume snapshot ls shared
  aspen volume get shared .snapshots/before-upgrade/reports/may.pdf may.pdf")]
    Snapshot(snapshots::Snapshots),
}

/// The user and the group of this process.
fn owner() -> (u32, u32) {
    (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw())
}

pub(super) async fn run(session: &Session, command: VolumeCommand) -> Result<Outcome, Failure> {
    let client = session.client()?;
    match command {
        VolumeCommand::Create { name, quota } => {
            let (uid, gid) = owner();
            client
                .send(CreateVolume { name: name.clone(), quota_bytes: quota, uid, gid })
                .await
                .map_err(taken)?;
            let note = format!("mount it with: aspen mount {name} FOLDER");
            Ok(Outcome::new(json!({ "name": name, "quota_bytes": quota }), "created")
                .with_note(note))
        }
        VolumeCommand::Ls { prefix } => {
            let list = ListVolumes { prefix: prefix.unwrap_or_default(), after: None };
            list_pages(client, list, usize::MAX, &VOLUME, "no volumes", |page| (page.volumes, 0))
                .await
        }
        VolumeCommand::Show { name } => {
            Ok(Outcome::record(&VOLUME, &client.send(ShowVolume { name }).await?))
        }
        VolumeCommand::Set { name, quota, no_quota: _ } => {
            client.send(SetVolumeQuota { name: name.clone(), quota_bytes: quota }).await?;
            Ok(Outcome::new(json!({ "name": name, "quota_bytes": quota }), "OK"))
        }
        VolumeCommand::Rm { name, yes, force } => {
            if !yes {
                let info = client.send(ShowVolume { name: name.clone() }).await?;
                let used = size(info.used_bytes);
                let snapshots = if info.snapshots > 0 { " and snapshots" } else { "" };
                confirm(&format!("Remove {name} ({used}) with all its files{snapshots}?"))?;
            }
            client.send(RemoveVolume { name: name.clone(), is_forced: force }).await?;
            Ok(Outcome::new(json!({ "name": name, "was_deleted": true }), "removed"))
        }
        VolumeCommand::Files { name, path } => files::list(client, &name, &path).await,
        VolumeCommand::Put(transfer) => transfer.put(session).await,
        VolumeCommand::Get(transfer) => transfer.get(session).await,
        VolumeCommand::Snapshot(command) => command.run(client).await,
    }
}
