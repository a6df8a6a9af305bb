//! The `aspen volume snapshot` commands.

use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, columns, taken};
use aspen_volumes::{
    CreateVolumeSnapshot, ListVolumeSnapshots, RemoveVolumeSnapshot, SNAPSHOTS_NAME,
    SetSnapshotSchedule, ShowVolume, Snapshot, SnapshotSchedule,
};
use clap::{Args, Subcommand};
use net_commands::input::{confirm, parse_seconds};
use net_types::Exit;
use serde_json::json;

const SNAPSHOT: Columns<Snapshot> = columns!(|it| {
    name: it.name,
    inodes: it.inodes,
    size_bytes: it.size_bytes,
    every_s: it.every_s,
    created_at_ms: it.created_at_ms;
    path: format!("{SNAPSHOTS_NAME}/{}", it.name),
});

const SCHEDULE: Columns<SnapshotSchedule> = columns!(|it| {
    every_s: it.every_s,
    keep: it.keep,
    last_at_ms: it.last_at_ms,
});

/// Without a subcommand, it is short for `create`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct Snapshots {
    /// The volume. This is short for: aspen volume snapshot create VOLUME [NAME].
    #[arg(required = true)]
    volume: Option<String>,
    /// The name of the new snapshot. The default is the time in UTC.
    name: Option<String>,
    #[command(subcommand)]
    command: Option<SnapshotCommand>,
}

#[derive(Debug, Subcommand)]
enum SnapshotCommand {
    /// Create a snapshot. It stays until you remove it.
    #[command(after_help = "\
Examples:
  aspen volume snapshot create shared
  aspen volume snapshot create shared before-upgrade")]
    Create {
        /// The volume.
        volume: String,
        /// The name of the snapshot. The default is the time in UTC.
        name: Option<String>,
    },
    /// List the snapshots of a volume, oldest first.
    #[command(after_help = "Example:\n  aspen volume snapshot ls shared")]
    Ls {
        /// The volume.
        volume: String,
    },
    /// Show a snapshot.
    #[command(after_help = "Example:\n  aspen volume snapshot show shared before-upgrade")]
    Show {
        /// The volume.
        volume: String,
        /// The snapshot.
        name: String,
    },
    /// Remove a snapshot, and free the space that only it needs.
    #[command(after_help = "Example:\n  aspen volume snapshot rm shared before-upgrade")]
    Rm {
        /// The volume.
        volume: String,
        /// The snapshot.
        name: String,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
    /// Create snapshots at an interval, and keep the newest.
    #[command(subcommand)]
    Schedule(ScheduleCommand),
}

#[derive(Debug, Subcommand)]
enum ScheduleCommand {
    /// Create a schedule, or change the schedule with this interval. The first snapshot follows at once.
    #[command(
        alias = "set",
        after_help = "\
Examples:
  aspen volume snapshot schedule create shared --every 1h --keep 24
  aspen volume snapshot schedule create shared --every 1d --keep 30"
    )]
    Create {
        /// The volume.
        volume: String,
        /// The interval, such as 1h.
        #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
        every: u64,
        /// Keep this many of the schedule's snapshots, and remove its older snapshots.
        #[arg(long, value_name = "COUNT")]
        keep: u32,
    },
    /// List the schedules of a volume.
    #[command(after_help = "Example:\n  aspen volume snapshot schedule ls shared")]
    Ls {
        /// The volume.
        volume: String,
    },
    /// Remove a schedule. Its snapshots stay.
    #[command(after_help = "Example:\n  aspen volume snapshot schedule rm shared --every 1h")]
    Rm {
        /// The volume.
        volume: String,
        /// The interval of the schedule.
        #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
        every: u64,
    },
}

impl Snapshots {
    pub(super) async fn run(self, client: &Client) -> Result<Outcome, Failure> {
        let short_form =
            SnapshotCommand::Create { volume: self.volume.unwrap_or_default(), name: self.name };
        match self.command.unwrap_or(short_form) {
            SnapshotCommand::Create { volume, name } => {
                let created =
                    client.send(CreateVolumeSnapshot { volume, name }).await.map_err(taken)?;
                let note = format!("each mount has it in {SNAPSHOTS_NAME}/{}", created.name);
                Ok(Outcome::record(&SNAPSHOT, &created).with_text(&created.name).with_note(note))
            }
            SnapshotCommand::Ls { volume } => {
                let list = client.send(ListVolumeSnapshots { volume }).await?;
                Ok(Outcome::list(&SNAPSHOT, list.snapshots, "no snapshots"))
            }
            SnapshotCommand::Show { volume, name } => {
                Ok(Outcome::record(&SNAPSHOT, &find(client, &volume, &name).await?))
            }
            SnapshotCommand::Rm { volume, name, yes } => {
                if !yes {
                    find(client, &volume, &name).await?;
                    confirm(&format!("Remove the snapshot {name} of {volume}?"))?;
                }
                let json = json!({ "volume": volume, "name": name, "was_deleted": true });
                client.send(RemoveVolumeSnapshot { volume, name }).await?;
                Ok(Outcome::new(json, "removed"))
            }
            SnapshotCommand::Schedule(command) => command.run(client).await,
        }
    }
}

async fn find(client: &Client, volume: &str, name: &str) -> Result<Snapshot, Failure> {
    let list = client.send(ListVolumeSnapshots { volume: volume.to_owned() }).await?;
    list.snapshots.into_iter().find(|snapshot| snapshot.name == name).ok_or_else(|| {
        Failure::new(Exit::NotFound, format!("the volume {volume} has no snapshot {name:?}"))
    })
}

impl ScheduleCommand {
    async fn run(self, client: &Client) -> Result<Outcome, Failure> {
        match self {
            Self::Create { volume, every, keep } => {
                let json = json!({ "volume": volume, "every_s": every, "keep": keep });
                client
                    .send(SetSnapshotSchedule { volume, every_s: every, keep: Some(keep) })
                    .await?;
                Ok(Outcome::new(json, "OK"))
            }
            Self::Ls { volume } => {
                let info = client.send(ShowVolume { name: volume }).await?;
                Ok(Outcome::list(&SCHEDULE, info.schedules, "no schedules"))
            }
            Self::Rm { volume, every } => {
                let json = json!({ "volume": volume, "every_s": every, "was_deleted": true });
                client.send(SetSnapshotSchedule { volume, every_s: every, keep: None }).await?;
                Ok(Outcome::new(json, "removed")
                    .with_note("its snapshots stay until you remove them"))
            }
        }
    }
}
