//! The `aspen backup` command: all data of a cluster, in a folder or on an S3 server.

use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aspen_api::SecretText;
use aspen_backup::{
    BackupSchedule, ClusterAccess, ListBackupSchedules, RemoveBackupSchedule, SetBackupSchedule,
};
use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, Session, columns};
use clap::{Args, Subcommand};
use net_backup::{Archive, BackupKey, RecoveryKey, is_s3};
use net_commands::attach::Role;
use net_commands::backup::{self, ArchiveCommand, ClusterKey, Create, finish, watch};
use net_types::Progress;
use serde_json::json;

use crate::restore::source::reach;

/// Time for a cluster that may be gone.
pub(crate) const CLUSTER_TIMEOUT: Duration = Duration::from_secs(5);

const SCHEDULE: Columns<BackupSchedule> = columns!(|it| {
    location: it.location,
    cron: it.cron,
    keep: NonZeroU64::new(it.keep),
    last_backup: it.last_backup,
    next: aspen_schedules::local_time(it.due_ms, &it.timezone),
    failure: it.failure;
    failure_count: it.failure_count,
    last_backup_ms: it.last_backup_ms,
    due_ms: it.due_ms,
    timezone: it.timezone,
    credentials: it.credentials,
});

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Back up everything, while the cluster works. Later backups copy only the changes.
    #[command(after_help = "\
Examples:
  aspen backup create ./backups
  aspen backup create s3://offsite/aspen --keep 14
  sudo aspen init --restore ./backups                 a new cluster with all data
  aspen mesh start --restore ./backups                a new mesh with all data")]
    Create(Create),
    /// Have the cluster back itself up.
    #[command(subcommand)]
    Schedule(ScheduleCommand),
    #[command(flatten)]
    Archive(ArchiveCommand),
}

#[derive(Debug, Subcommand)]
pub(crate) enum ScheduleCommand {
    /// Create a schedule, or replace that of the location. The first backup begins at once.
    #[command(
        alias = "set",
        after_help = "\
Example:
  aspen secret put backup/s3 AWS_ACCESS_KEY_ID=.. AWS_SECRET_ACCESS_KEY=.. AWS_ENDPOINT_URL=https://..
  aspen backup schedule create s3://offsite/aspen --cron \"0 3 * * *\" --keep 14 --credentials backup/s3"
    )]
    Create(NewSchedule),
    /// List the schedules, with their last backups and failures.
    #[command(after_help = "Example:\n  aspen backup schedule ls")]
    Ls,
    /// Show a schedule.
    #[command(after_help = "Example:\n  aspen backup schedule show s3://offsite/aspen")]
    Show {
        /// The location of its backups.
        location: String,
    },
    /// Remove a schedule. Its backups stay.
    #[command(after_help = "Example:\n  aspen backup schedule rm s3://offsite/aspen")]
    Rm {
        /// The location of its backups.
        location: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct NewSchedule {
    /// s3://BUCKET/PREFIX, or a folder that all members have mounted at the same path.
    location: String,
    /// When: minute, hour, day, month and weekday.
    #[arg(long, value_name = "EXPRESSION")]
    cron: String,
    /// The time zone of --cron.
    #[arg(long, value_name = "ZONE", default_value = "UTC")]
    timezone: String,
    /// Remove all but the newest scheduled backups [default: keep all]
    #[arg(long, value_name = "COUNT")]
    keep: Option<NonZeroU64>,
    /// The secret with the fields AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_ENDPOINT_URL and AWS_REGION
    /// [default: these variables in the environment of each node]
    #[arg(long, value_name = "SECRET")]
    credentials: Option<String>,
    /// A file with the recovery key. A cluster from `aspen init` needs none [default: recovery.key in your
    /// config folder, which is created]
    #[arg(long, value_name = "FILE")]
    recovery_key_file: Option<PathBuf>,
}

/// The key of the chosen cluster, if it answers soon. It may be gone.
pub(crate) fn key_of(session: &Session) -> ClusterKey<'_> {
    Box::pin(async {
        let access = ClusterAccess::Client(session.client().ok()?);
        tokio::time::timeout(CLUSTER_TIMEOUT, access.backup_key()).await.ok()?.ok()?
    })
}

/// The key for new backups, if the cluster has one. It rejects a file with another key.
async fn own_key(client: &Client, file: Option<&Path>) -> Result<Option<BackupKey>, Failure> {
    let key = ClusterAccess::Client(client).backup_key().await?;
    if let Some((key, file)) = key.as_ref().zip(file)
        && RecoveryKey::load(file)?.backup_key(0).id() != key.id()
    {
        return Err(Failure::usage(
            "the cluster has another recovery key. Leave out --recovery-key-file",
        ));
    }
    Ok(key)
}

pub(crate) async fn run(session: &Session, command: BackupCommand) -> Result<Outcome, Failure> {
    let printer = &session.printer();
    match &command {
        // These work when the cluster is gone.
        BackupCommand::Archive(command) => {
            let objects = reach(session, &command.location().location).await?;
            backup::run(command, objects, key_of(session), printer).await?;
        }
        BackupCommand::Create(options) => {
            if let Some(paths) = session.mesh(false)? {
                let work =
                    async |mesh: &_, printer: &_| backup::create(mesh, options, printer).await;
                return session.in_mesh(&paths, Role::PEER, work).await;
            }
            let client = session.client()?;
            let at = &options.at;
            let archive = match own_key(client, at.recovery_key_file.as_deref()).await? {
                Some(key) => {
                    Archive::open_or_create(reach(session, &at.location).await?, key).await?.0
                }
                None => backup::open_or_create(at, printer).await?,
            };
            let progress = Arc::<Progress>::default();
            let create = aspen_backup::create(client, &archive, progress.clone());
            finish(&archive, &watch(printer, &progress, create).await?, options, printer).await?;
        }
        BackupCommand::Schedule(command) => return schedule(session.client()?, command).await,
    }
    Ok(Outcome::written())
}

/// A location as the cluster stores it: the path of a folder is absolute.
pub(crate) fn normalised(location: &str) -> String {
    let folder = std::path::absolute(location).ok().filter(|_| !location.contains("://"));
    let location = folder.map_or(location.to_owned(), |folder| folder.display().to_string());
    location.trim_end_matches('/').to_owned()
}

async fn schedule(client: &Client, command: &ScheduleCommand) -> Result<Outcome, Failure> {
    let all = async || client.send(ListBackupSchedules {}).await.map(|list| list.schedules);
    match command {
        ScheduleCommand::Create(options) => create_schedule(client, options).await,
        ScheduleCommand::Ls => Ok(Outcome::list(&SCHEDULE, all().await?, "no schedules")),
        ScheduleCommand::Show { location } => {
            let location = normalised(location);
            let found = all().await?.into_iter().find(|it| it.location == location);
            let missing = format!("{location} has no schedule; see `aspen backup schedule ls`");
            let found = found.ok_or_else(|| Failure::not_found(missing))?;
            Ok(Outcome::record(&SCHEDULE, &found).with_sections(&["due_ms"], []))
        }
        ScheduleCommand::Rm { location } => {
            let location = normalised(location);
            client.send(RemoveBackupSchedule { location: location.clone() }).await?;
            Ok(Outcome::new(json!({ "location": location, "was_removed": true }), "removed"))
        }
    }
}

async fn create_schedule(client: &Client, options: &NewSchedule) -> Result<Outcome, Failure> {
    let file = options.recovery_key_file.as_deref();
    let (key, note) = if own_key(client, file).await?.is_some() {
        (String::new(), "Test it and your recovery key with `aspen backup verify`.".to_owned())
    } else {
        let (key, notice) = net_commands::recovery::read_or_create_key(file, &options.location)?;
        let more =
            "\nAlso keep the seal key (--seal-key-file): no backup has it, and secrets need it.";
        (key.backup_key(0).to_text(), notice + more)
    };
    let schedule = BackupSchedule {
        location: normalised(&options.location),
        cron: options.cron.clone(),
        timezone: options.timezone.clone(),
        keep: options.keep.map_or(0, NonZeroU64::get),
        credentials: options.credentials.clone(),
        due_ms: 0,
        last_backup: String::new(),
        last_backup_ms: None,
        failure: None,
        failure_count: 0,
    };
    let secret = SecretText::new(key);
    let set = client.send(SetBackupSchedule { schedule, key: secret }).await?;
    let text = format!(
        "the first backup to {} begins now; `aspen backup schedule ls` shows its result",
        set.location
    );
    let outcome = Outcome::new(SCHEDULE.json(&set), text).with_note(note);
    Ok(if is_s3(&set.location) {
        outcome
    } else {
        outcome.and_note("Any member may lead, so each one must have this folder.")
    })
}
