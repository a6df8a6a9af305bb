//! `backup`: all data of a cluster, in a folder or on an S3 server.

use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::Arc;

use aspen_api::SecretText;
use aspen_backup::{
    BackupSchedule, ListBackupSchedules, Only, RemoveBackupSchedule, SetBackupSchedule,
};
use aspen_blobs::{ClusterBlobs, Rights};
use aspen_client::Client;
use aspen_command::{Failure, Outcome, Session, Text};
use aspen_logs::{ClusterLogs, Intent};
use clap::{Args, Subcommand};
use data_encoding::HEXLOWER;
use net_backup::{BackupKey, Restore, is_s3};
use net_commands::attach::Role;
use net_commands::backup::{self, ArchiveCommand, Create, RestoreOnly, finish, key_notice, watch};
use net_commands::{Column, Mesh, Printer};
use net_types::Progress;
use serde_json::{Value, json};

const COLUMNS: &[Column] = &[
    ("LOCATION", "location"),
    ("CRON", "cron"),
    ("KEEP", "keep"),
    ("LAST BACKUP", "last_backup"),
    ("NEXT", "next"),
    ("FAILURE", "failure"),
];

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Back up everything, while the cluster works. Later backups copy only the changes.
    #[command(after_help = "\
Examples:
  aspen backup create ./backups
  aspen backup create s3://offsite/aspen --keep 14
  aspen start --data-dir ./new --restore ./backups          a new cluster with all data
  aspen mesh start --restore ./backups                     a new mesh with all data")]
    Create(Create),
    /// Have the cluster back itself up, or list the schedules. The first backup begins at once.
    #[command(after_help = "\
Examples:
  aspen secret put backup/s3 AWS_ACCESS_KEY_ID=.. AWS_SECRET_ACCESS_KEY=.. AWS_ENDPOINT_URL=https://..
  aspen backup schedule s3://offsite/aspen --cron \"0 3 * * *\" --keep 14 --credentials backup/s3
  aspen backup schedule                                list the schedules
  aspen backup schedule s3://offsite/aspen --remove")]
    Schedule(Schedule),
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

#[derive(Debug, Args)]
pub(crate) struct Schedule {
    /// s3://BUCKET/PREFIX, or a folder that all members have mounted at the same path.
    #[arg(requires = "change")]
    location: Option<String>,
    /// When: minute, hour, day, month and weekday.
    #[arg(long, value_name = "EXPRESSION", requires = "location", group = "change")]
    cron: Option<String>,
    /// The time zone of --cron [default: UTC]
    #[arg(long, value_name = "ZONE", requires = "cron", conflicts_with = "remove")]
    timezone: Option<String>,
    /// Remove all but the newest scheduled backups [default: keep all]
    #[arg(long, value_name = "COUNT", requires = "cron", conflicts_with = "remove")]
    keep: Option<NonZeroU64>,
    /// The secret with the fields AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_ENDPOINT_URL and AWS_REGION
    /// [default: these variables in the environment of each node]
    #[arg(long, value_name = "SECRET", requires = "cron", conflicts_with = "remove")]
    credentials: Option<String>,
    /// The key that encrypts the backups. It is created if it is missing [default: backup.key in your config
    /// folder]
    #[arg(long, value_name = "FILE", requires = "cron", conflicts_with = "remove")]
    backup_key_file: Option<PathBuf>,
    /// Remove the schedule. Its backups stay.
    #[arg(long, requires = "location", group = "change")]
    remove: bool,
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
        BackupCommand::Schedule(options) => schedule(session.client()?, options, printer).await?,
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

fn row(schedule: &BackupSchedule) -> Value {
    let mut row = json!(schedule);
    row["next"] = json!(aspen_schedules::local_time(schedule.due_ms, &schedule.timezone));
    row["keep"] = json!(NonZeroU64::new(schedule.keep));
    row
}

async fn schedule(client: &Client, options: &Schedule, printer: &Printer) -> Result<(), Failure> {
    let Some(location) = &options.location else {
        let all = client.send(ListBackupSchedules {}).await?.schedules;
        return printer.table(&all.iter().map(row).collect(), COLUMNS);
    };
    let folder = std::path::absolute(location).ok().filter(|_| !location.contains("://"));
    let location = folder.map_or(location.clone(), |folder| folder.display().to_string());
    let location = location.trim_end_matches('/').to_owned();
    let Some(cron) = options.cron.clone() else {
        client.send(RemoveBackupSchedule { location: location.clone() }).await?;
        return printer
            .result(&json!({ "location": location, "was_removed": true }), &Text::Nothing);
    };
    let file = backup::key_file(options.backup_key_file.clone())?;
    let key = BackupKey::load_or_create(&file)?;
    let schedule = BackupSchedule {
        location,
        cron,
        timezone: options.timezone.clone().unwrap_or_else(|| "UTC".to_owned()),
        keep: options.keep.map_or(0, NonZeroU64::get),
        credentials: options.credentials.clone(),
        due_ms: 0,
        last_backup: String::new(),
        last_backup_ms: None,
        failure: None,
        failure_count: 0,
    };
    let set = client
        .send(SetBackupSchedule { schedule, key: SecretText::new(HEXLOWER.encode(key.as_bytes())) })
        .await?;
    let text = format!(
        "the first backup to {} begins now; `aspen backup schedule` shows its result",
        set.location
    );
    printer.result(&row(&set), &Text::Lines(text))?;
    printer.note(&key_notice(&file, &key));
    printer
        .note("Also keep the seal key (--seal-key-file): no backup has it, and secrets need it.");
    if !is_s3(&set.location) {
        printer.note("Any member may lead, so each one must have this folder.");
    }
    Ok(())
}
