//! The `aspen backup` command: all data of a cluster, in a folder or on an S3 server.

use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::Arc;

use aspen_api::SecretText;
use aspen_backup::{
    BackupSchedule, ListBackupSchedules, Only, RemoveBackupSchedule, SetBackupSchedule,
};
use aspen_blobs::{ClusterBlobs, Rights};
use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, Session, Text, columns};
use aspen_logs::{ClusterLogs, Intent};
use clap::{Args, Subcommand};
use data_encoding::HEXLOWER;
use net_backup::{BackupKey, Restore, is_s3};
use net_commands::attach::Role;
use net_commands::backup::{self, ArchiveCommand, Create, RestoreOnly, finish, key_notice, watch};
use net_commands::{Mesh, Printer};
use net_types::Progress;
use serde_json::json;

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
  aspen start --data-dir ./new --restore ./backups    a new cluster with all data
  aspen mesh start --restore ./backups                a new mesh with all data")]
    Create(Create),
    /// Have the cluster back itself up.
    #[command(subcommand)]
    Schedule(ScheduleCommand),
    /// Undo a mistake in the running cluster: bring back keys, a bucket, a repository, a volume, a log or a
    /// file.
    ///
    /// Keys and objects get the values that the backup has. Newer ones stay, unless you pass --delete. A
    /// repository or a log comes back if it is missing. Contents that the cluster has lost come back too.
    #[command(after_help = "\
Examples:
  aspen backup restore ./backups --only keys:app/ --dry-run
  aspen backup restore ./backups --only bucket:photos --backup 20270301-030000-5f3a9c
  aspen backup restore ./backups --only repo:team/app
  aspen backup restore ./backups --only log:orders --as orders-monday
  aspen backup restore ./backups --only file:report.pdf")]
    Restore {
        #[command(flatten)]
        options: RestoreOnly,
        /// Also delete the keys or objects that the backup lacks.
        #[arg(long)]
        delete: bool,
    },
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
    /// The key that encrypts the backups. It is created if it is missing [default: backup.key in your config
    /// folder]
    #[arg(long, value_name = "FILE")]
    backup_key_file: Option<PathBuf>,
}

pub(crate) async fn run(session: &Session, command: BackupCommand) -> Result<Outcome, Failure> {
    let printer = &session.printer();
    match &command {
        // These work when the cluster is gone.
        BackupCommand::Archive(command) => backup::run(command, printer).await?,
        BackupCommand::Create(options) => {
            if let Some(paths) = session.mesh(false)? {
                let work =
                    async |mesh: &_, printer: &_| backup::create(mesh, options, printer).await;
                return session.in_mesh(&paths, Role::PEER, work).await;
            }
            let client = session.client()?;
            // No archive is begun for a caller without the right.
            client.send(ListBackupSchedules {}).await?;
            let archive = backup::open_or_create(&options.at, printer).await?;
            let progress = Arc::<Progress>::default();
            let create = aspen_backup::create(client, &archive, progress.clone());
            finish(&archive, &watch(printer, &progress, create).await?, options, printer).await?;
        }
        BackupCommand::Schedule(command) => return schedule(session.client()?, command).await,
        BackupCommand::Restore { options, delete } => {
            let paths = session.mesh(false)?;
            let opened =
                Restore::open(&backup::open(&options.at).await?, options.backup.as_deref()).await?;
            let work = async |mesh: &Mesh, printer: &_| {
                backup::restore(&opened, (&mesh.logs(), &mesh.blobs), options, printer).await
            };
            let done = async {
                match paths {
                    Some(_) if *delete => {
                        Err(Failure::usage("--delete is only for keys and buckets"))
                    }
                    Some(paths) => session.in_mesh(&paths, Role::PEER, work).await.map(drop),
                    None => restore(session.client()?, &opened, (options, *delete), printer).await,
                }
            };
            let done = done.await;
            opened.close().await;
            done?;
        }
    }
    Ok(Outcome::written())
}

async fn restore(
    client: &Client,
    opened: &Restore,
    (options, deletes): (&RestoreOnly, bool),
    printer: &Printer,
) -> Result<(), Failure> {
    let (kind, name) = &options.only;
    let blobs = ClusterBlobs::open(client, Rights::Manage).await?;
    if ["log", "file"].contains(&&**kind) || options.new_name.is_some() {
        if deletes {
            return Err(Failure::usage("--delete is only for keys and buckets"));
        }
        let logs = ClusterLogs::open(client, vec![Intent::Operate {}]).await?;
        return backup::restore(opened, (&logs, &blobs), options, printer).await;
    }
    let only = Only { kind, name, deletes, is_dry: options.dry_run };
    let changes =
        watch(printer, &opened.progress, aspen_backup::restore_only(client, &blobs, opened, only))
            .await?;
    let counts = [
        (changes.created, "brought back"),
        (changes.overwritten, "overwritten"),
        (changes.unchanged, "unchanged"),
        (changes.newer, if deletes { "deleted" } else { "newer and kept" }),
        (changes.expiring, "left out because they expire"),
        (changes.repaired_files, "lost contents brought back"),
    ];
    let counts: Vec<_> = counts
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!("{count} {what}"))
        .collect();
    let id = &opened.manifest.id;
    let dry = if options.dry_run { " (a dry run: nothing has changed)" } else { "" };
    let mut value = json!(changes);
    (value["backup"], value["is_dry_run"]) = (json!(id), json!(options.dry_run));
    printer.result(
        &value,
        &Text::Lines(format!("{kind}:{name} from the backup {id}: {}{dry}", counts.join(", "))),
    )
}

/// A location as the cluster stores it: the path of a folder is absolute.
fn normalised(location: &str) -> String {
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
    let file = backup::key_file(options.backup_key_file.clone())?;
    let key = BackupKey::load_or_create(&file)?;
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
    let secret = SecretText::new(HEXLOWER.encode(key.as_bytes()));
    let set = client.send(SetBackupSchedule { schedule, key: secret }).await?;
    let text = format!(
        "the first backup to {} begins now; `aspen backup schedule ls` shows its result",
        set.location
    );
    let outcome =
        Outcome::new(SCHEDULE.json(&set), text).with_note(key_notice(&file, &key)).and_note(
            "Also keep the seal key (--seal-key-file): no backup has it, and secrets need it.",
        );
    Ok(if is_s3(&set.location) {
        outcome
    } else {
        outcome.and_note("Any member may lead, so each one must have this folder.")
    })
}
